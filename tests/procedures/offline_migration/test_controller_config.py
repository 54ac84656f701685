"""The controllers' files: they load, and have what the brokers decided by."""

import pytest

from quorate.controller.config import ControllerConfig
from quorate.disks.kafka_disks.effective import without_secrets
from quorate.disks.kafka_disks.inventory import secret_hash
from quorate.metadata.findings import Severity
from quorate.procedures.offline_migration.controller_config import ControllerChoices, controller_file
from quorate.procedures.offline_migration.formats import Controller, ControllersOf
from quorate.procedures.offline_migration.inspection import relevant
from tests.procedures.offline_migration.stopped import blockers, broker, config, converting, found, tree

THREE = tuple(Controller(id=100 + n, host="127.0.0.1", port=9093 + n) for n in range(3))
ACLS = {"authorizer.class.name": "kafka.security.auth.SimpleAclAuthorizer", "super.users": "User:admin"}
ANONYMOUS = {"super.users": "User:ANONYMOUS"}
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def converted(first, second=None, znodes=None, *, at_hand=True, **changes):
    files = [{"broker.id": str(id), **file} for id, file in ((1, first), (2, second or first))]
    secret = first.get("delegation.token.master.key")
    inventories = (
        broker(
            id,
            config=without_secrets(file),
            settings=relevant(file),
            token_secret=secret and secret_hash(secret),
        )
        for id, file in enumerate(files, 1)
    )
    return converting(znodes, *inventories, files=files[: int(at_hand)], **{"controllers": THREE} | changes)


def warned(done):
    return {code for code, _ in found(done.issues, Severity.WARNING)}


@pytest.fixture
def load(tmp_path):
    def load_one(done):
        path = tmp_path / "controller.properties"
        path.write_bytes(controller_file(THREE[1], THREE, "/var/lib/quorate/c", done.of_controllers))
        return ControllerConfig.load(path, {})[0]

    return load_one


def test_the_controllers_get_what_the_brokers_decided_by(load):
    file = ACLS | {
        "delegation.token.master.key": "hunter2",
        "delete.topic.enable": "false",
        "num.partitions": "6",
        "min.insync.replicas": "1",
        "log.retention.hours": "5",
        "num.io.threads": "3",
    }
    znodes = tree({"/config/brokers/<default>": config({"min.insync.replicas": "2"})})
    done = converted(file | ANONYMOUS, znodes=znodes)

    loaded = load(done)

    assert (loaded.node_id, loaded.listeners[0].port, len(loaded.bootstrap_servers)) == (101, 9094, 3)
    assert (loaded.has_authorizer, loaded.delegation_token_secret_key, loaded.num_partitions) == (
        True,
        "hunter2",
        6,
    )
    assert [loaded.static[key] for key in ("delete.topic.enable", "min.insync.replicas", "log.retention.hours")] == [
        "false", "2", "5",
    ]  # fmt: skip
    assert "num.io.threads" not in done.of_controllers
    assert "hunter2" not in repr((done.manifest, done.issues))


def test_a_secret_that_is_not_at_hand_is_named_and_leaves_the_manifest_alone():
    file = {"delegation.token.master.key": "hunter2"}

    done = converted(file, at_hand=False)

    assert warned(done) == {"controller-secret"}
    assert b"# MISSING: 'delegation.token.secret.key'" in controller_file(
        THREE[0], THREE, "/d", done.of_controllers
    )
    assert done.manifest == converted(file).manifest


def test_brokers_that_differ_give_the_stricter_value_and_a_warning(load):
    lax = {
        "super.users": "User:ops",
        "allow.everyone.if.no.acl.found": "true",
        "unclean.leader.election.enable": "true",
    }

    done = converted(lax, ACLS | {"delete.topic.enable": "false"}, controllers=THREE[:1])

    loaded = load(done)
    assert (loaded.has_authorizer, loaded.allow_everyone_if_no_acl_found) == (True, False)
    assert loaded.super_users == {"User:admin", "User:ops"}
    assert loaded.static["delete.topic.enable"] == loaded.static["unclean.leader.election.enable"] == "false"
    assert warned(done) == {"brokers-differ"}


@pytest.mark.parametrize("controllers_of", ControllersOf)
@pytest.mark.parametrize(
    "listener", [{}, {"security.inter.broker.protocol": "SSL"}], ids=["plaintext", "tls"]
)
def test_controllers_that_would_need_an_anonymous_super_user_block(listener, controllers_of):
    done = converted(ACLS | listener, controllers_of=controllers_of)

    assert blockers(done) == [("anonymous-super-user", "the controllers' files")]


def test_the_anonymous_user_is_a_super_user_only_if_it_was_one_or_is_named(load):
    named = converted(ACLS, choices=ControllerChoices(settings=ANONYMOUS))
    as_before, alone = converted(ACLS | ANONYMOUS), converted(ACLS, controllers=THREE[:1])

    assert (load(named).super_users, warned(named)) == ({"User:ANONYMOUS"}, {"accepted-difference"})
    assert (load(as_before).super_users, warned(as_before)) == ({"User:ANONYMOUS"}, set())
    assert (load(alone).super_users, warned(alone)) == ({"User:admin"}, set())


@pytest.mark.parametrize("znode", ["/kafka-acl/Topic/orders", "/kafka-acl-extended/prefixed/Topic/ord"])
@pytest.mark.parametrize(("first", "lacking"), [({}, [1, 2]), (ACLS | ANONYMOUS, [2])], ids=["all", "one"])
def test_acls_block_if_a_broker_has_no_authorizer_until_its_remedy_is_followed(load, znode, first, lacking):
    acl = '{"principal":"User:a","permissionType":"Allow","operation":"Read","host":"*"}'
    files = first, {"num.partitions": "1"}, tree({znode: f'{{"version":1,"acls":[{acl}]}}'})

    done = converted(*files)

    assert blockers(done) == [("authorizer", f"broker {id}, server.properties") for id in lacking]
    key, value = done.issues[0].remedy.partition("--controller-set ")[2].split("=")
    accepted = converted(*files, choices=ControllerChoices(settings={key: value}))
    assert accepted.manifest is not None
    assert load(accepted).has_authorizer == bool(first)
    assert converted(ACLS | ANONYMOUS, znodes=files[2]).manifest is not None


def test_an_authorizer_for_the_controllers_alone_does_not_excuse_the_brokers():
    acl = '{"principal":"User:a","permissionType":"Allow","operation":"Read","host":"*"}'
    znodes = tree({"/kafka-acl/Topic/orders": f'{{"version":1,"acls":[{acl}]}}'})
    chosen = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"} | ANONYMOUS

    done = converted({}, znodes=znodes, choices=ControllerChoices(settings=chosen))

    assert {code for code, _ in blockers(done)} == {"authorizer"}


@pytest.mark.parametrize(
    ("mechanism", "login"),
    [
        ("PLAIN", f'{PLAIN} username="admin" password="hunter2" user_admin="hunter2";'),
        ("SCRAM-SHA-512", f'{SCRAM} username="admin" password="hunter2";'),
    ],
)
def test_the_controllers_accept_the_brokers_login_and_have_one_among_themselves(load, mechanism, login):
    file = ACLS | {
        "listener.security.protocol.map": "IN:SASL_PLAINTEXT",
        "inter.broker.listener.name": "IN",
        "sasl.enabled.mechanisms": f"GSSAPI,{mechanism}",
        "sasl.mechanism.inter.broker.protocol": mechanism,
        f"listener.name.in.{mechanism.lower()}.sasl.jaas.config": login,
    }

    done = converted(file)

    loaded = load(done)
    assert mechanism in done.of_controllers["sasl.enabled.mechanisms"]
    assert done.of_controllers["sasl.mechanism.controller.protocol"] == "PLAIN"
    own = done.of_controllers["listener.name.controller.plain.sasl.jaas.config"].split('"')[1]
    assert (loaded.super_users, warned(done)) == ({"User:admin", f"User:{own}"}, set())
    assert warned(converted(file, at_hand=False)) == {"controller-secret"}
    renamed = load(
        converted(file, choices=ControllerChoices(settings={"controller.listener.names": "QUORUM"}))
    )
    assert (renamed.listeners[0].name, list(renamed.listener_security)) == ("QUORUM", ["QUORUM"])


def test_kafkas_controllers_start_with_the_clusters_number_of_threads():
    stored = {
        f"/config/brokers/{name}": config({"num.io.threads": n})
        for name, n in (("<default>", "2"), (1, "32"))
    }

    done = converted({}, znodes=tree(stored), controllers_of=ControllersOf.KAFKA)

    assert done.of_controllers["num.io.threads"] == "2"


@pytest.mark.parametrize(
    "key",
    [
        "create.topic.policy.class.name",
        "alter.config.policy.class.name",
        "authorizer.class.name",
        "principal.builder.class",
        "listener.name.client.principal.builder.class",
    ],
)
def test_a_java_plugin_blocks_quorates_controllers_and_moves_to_kafkas(key):
    file, base = {key: "com.example.Plugin"} | ANONYMOUS, key.removeprefix("listener.name.client.")

    assert {code for code, _ in blockers(converted(file))} == {"java-plugin"}
    assert converted(file, controllers_of=ControllersOf.KAFKA).of_controllers[base] == "com.example.Plugin"
    settled = converted(file, choices=ControllerChoices(settings={base: ""}))
    assert settled.manifest is not None
    assert base not in settled.of_controllers


def test_a_python_authorizer_takes_the_place_of_a_java_one(load):
    file = {"authorizer.class.name": "com.example.Ranger"} | ANONYMOUS
    chosen = {"authorizer.class.name": "rules:Ranger", "authorizer.url": "u"}

    assert "--controller-set authorizer.class.name=MODULE:CLASS" in repr(converted(file).issues)
    assert load(converted(file, choices=ControllerChoices(settings=chosen))).authorizer_configs == chosen


def test_the_safer_number_wins_and_a_protection_that_is_given_up_is_named():
    key = "default.replication.factor"

    assert converted({key: "2"}, {key: "3"}).of_controllers[key] == "3"
    assert warned(converted({key: "3"}, choices=ControllerChoices(settings={key: ""}))) == {
        "accepted-difference"
    }


def with_plain(entry):
    return ACLS | {
        "security.inter.broker.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": entry,
    }


@pytest.mark.parametrize(
    ("options", "user"),
    [
        ("username='node'", "node"),
        ('/* username="former" */ username=node', "node"),
        ('user_a="username=other" username="a node"', "a node"),
        (r'username="corp\\node"', r"corp\node"),
        ("username=${file:/run/secrets:user}", "${file:/run/secrets:user}"),
    ],
)
def test_the_super_user_is_the_user_of_the_jaas_entry(options, user):
    done = converted(with_plain(f'{PLAIN} {options} password="pw";'))

    assert done.of_controllers["super.users"] == f"User:admin;User:{user}"


@pytest.mark.parametrize(
    ("entry", "code"),
    [
        ("${env:JAAS}", "controller-principal"),
        (f'{PLAIN} username="a;User:b" password="hunter2";', "controller-principal"),
        (f'{PLAIN} username="a" username="b" password="hunter2";', "controller-jaas"),
    ],
)
def test_an_unusable_jaas_user_is_reported_and_becomes_no_super_user(entry, code):
    done = converted(with_plain(entry))

    assert code in warned(done)
    assert done.of_controllers["super.users"] == "User:admin"
    assert "hunter2" not in repr(done.issues)


@pytest.mark.parametrize(("source", "secret"), [((2, 7, 2), "old"), ((2, 8, 0), "new")])
def test_the_controllers_get_the_token_secret_that_the_release_used(source, secret):
    file = {"broker.id": "1", "delegation.token.master.key": "old", "delegation.token.secret.key": "new"}
    first = broker(1, config=without_secrets(file), token_secret=secret_hash("new"))

    done = converting(None, first, broker(2), files=[file], source=source)

    assert done.of_controllers["delegation.token.secret.key"] == secret


def test_the_controllers_get_the_brokers_kerberos_settings(load):
    login = 'com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true keyTab="/k" principal="kafka/b1";'
    file = {
        "listener.security.protocol.map": "IN:SASL_PLAINTEXT",
        "inter.broker.listener.name": "IN",
        "sasl.kerberos.service.name": "kafka",
        "sasl.kerberos.principal.to.local.rules": "RULE:[1:$1]/L,DEFAULT",
        "listener.name.in.gssapi.sasl.jaas.config": login,
    }

    done = converted(file)

    kerberos = load(done).listener_security["CONTROLLER"].sasl.kerberos
    assert (kerberos.principal, len(kerberos.rules), warned(done)) == ("kafka/b1", 2, {"controller-jaas"})
