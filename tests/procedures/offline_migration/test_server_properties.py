"""The new server.properties: each key that changes is explained, and none that would end the broker gets through."""

import pytest

from quorate.disks.kafka_disks.effective import effective_config
from quorate.disks.kafka_disks.log_dirs import read_settings
from quorate.metadata.findings import Severity
from quorate.procedures.offline_migration.formats import Target
from quorate.procedures.offline_migration.server_properties import Choices, Protocol, forecast, rewrite
from quorate.server.config.files import escaped, read_statements
from quorate.server.config.unused_keys import REMOVED_KEYS
from tests.procedures.offline_migration import stopped
from tests.procedures.offline_migration.hosts import manifest_of

MAP = "listener.security.protocol.map"
STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
SECURED = f"""listeners=IN://:9092
inter.broker.listener.name=IN
{MAP}=IN:SASL_SSL
sasl.mechanism.inter.broker.protocol=PLAIN
listener.name.in.plain.sasl.jaas.config=Module required \\
    password="hunter2";
"""


@pytest.fixture
def convert(tmp_path):
    def convert_one(text, choices=None, dynamic=None, **manifest):
        old, new = tmp_path / "old.properties", tmp_path / "new.properties"
        old.write_bytes(text if isinstance(text, bytes) else text.encode())
        before = read_settings(old)
        ran = effective_config(1, before, dynamic or {})
        made = rewrite(str(old), read_statements(old), ran, 1, manifest_of(**manifest), choices or Choices())
        new.write_bytes(made.content)
        after = read_settings(new)
        explained = {key for change in made.changes for key in (change.key, change.new_key) if key}
        assert explained == {key for key in before | after if before.get(key) != after.get(key)}
        assert all(f"# {one.action.capitalize()} {one.key}".encode() in made.content for one in made.changes)
        assert "hunter2" not in repr((made.changes, made.notices, made.blockers))
        if choices is None:
            foreseen = forecast(str(old), ran, manifest_of(**manifest).target)
            assert [(one.code, one.message) for one in foreseen] == [
                (one.code, one.message) for one in made.blockers
            ]
        return after, made

    return convert_one


def test_a_plain_broker_gets_its_role_and_the_controllers(convert):
    values, made = convert(
        "broker.id=1\nzookeeper.connect=zk\nzookeeper.ssl.keystore.password=hunter2\nplugin.key=1"
    )

    assert values == {
        "node.id": "1",
        "plugin.key": "1",
        "process.roles": "broker",
        "controller.quorum.bootstrap.servers": "c1:9093,[::1]:9094",
        "controller.listener.names": "CONTROLLER",
        "log.message.timestamp.after.max.ms": str(2**63 - 1),
        "log.cleaner.backoff.ms": "3600000",
        "log.segment.delete.delay.ms": "3600000",
        MAP: "PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
    }
    assert b"hunter2" not in made.content
    assert not made.blockers


def test_the_file_gets_the_dynamic_values_that_the_broker_ran_with(convert):
    stored = {
        "": {"log.retention.ms": "-1", "num.replica.fetchers": "4", "num.io.threads": "2"},
        "1": {"num.io.threads": "32", "leader.replication.throttled.rate": "1", "metrics.jmx.blacklist": "x"},
        "2": {"background.threads": "40"},
    }

    values, made = convert("log.retention.hours=1\nnum.replica.fetchers=1", dynamic=stored)

    wanted = {
        "log.retention.ms": "-1",
        "num.replica.fetchers": "4",
        "num.io.threads": "32",
        "metrics.jmx.exclude": "x",
    }
    assert wanted.items() <= values.items()
    assert not values.keys() & {
        "background.threads",
        "leader.replication.throttled.rate",
        "metrics.jmx.blacklist",
    }
    assert not made.blockers


def test_a_dynamic_listener_and_login_also_reach_the_controllers(convert):
    login = "listener.name.in.plain.sasl.jaas.config"
    own = {"listeners": "IN://:9092,OUT://:9093", MAP: "IN:SASL_SSL,OUT:SSL", login: "hunter2 of today"}

    values, made = convert(SECURED, dynamic={"1": own})

    assert (values["listeners"], values[MAP]) == (own["listeners"], "IN:SASL_SSL,OUT:SSL,CONTROLLER:SASL_SSL")
    assert values[login] == values["listener.name.controller.plain.sasl.jaas.config"] == own[login]
    assert made.secrets == (login,)
    assert any("clear text" in one and login in one for one in made.notices)


@pytest.mark.parametrize(
    ("key", "value", "is_blocked"),
    [
        ("num.io.threads", "3", True),
        ("num.io.threads", "4", False),
        ("listener.name.a.plain.sasl.jaas.config", "other", True),
        ("listener.name.a.plain.sasl.jaas.config", "8", False),
        ("log.retention.ms", "1", False),
    ],
)
def test_set_cannot_make_the_broker_reject_its_dynamic_configs(convert, key, value, is_blocked):
    stored = {"1": {key: "8"}}

    _, made = convert("", Choices(settings={key: value}), stored, broker_configs=stored)

    assert [one.code for one in made.blockers] == ["set-dynamic"] * is_blocked


def test_the_hold_is_the_end_of_the_file_and_hides_the_old_values(convert, tmp_path):
    dynamic = {"": {"log.segment.delete.delay.ms": "7"}}
    values, made = convert("log.cleaner.backoff.ms=5", dynamic=dynamic)
    (tmp_path / "released").write_bytes(made.content.partition(b"# Remove the rest")[0])

    old = {"log.cleaner.backoff.ms": "5", "log.segment.delete.delay.ms": "7"}
    assert [values[key] for key in old] == ["3600000"] * 2
    assert read_settings(tmp_path / "released") == values | old


def test_the_hold_never_shortens_a_delay_or_overrides_the_operator(convert):
    values, _ = convert(
        "log.cleaner.backoff.ms=7200000", Choices(settings={"log.segment.delete.delay.ms": "1"})
    )

    assert (values["log.cleaner.backoff.ms"], values["log.segment.delete.delay.ms"]) == ("7200000", "1")


def test_the_voters_of_an_earlier_attempt_are_removed(convert):
    assert "controller.quorum.voters" not in convert("controller.quorum.voters=1@old:1")[0]


@pytest.mark.parametrize("end", [b"", b"\r\n", b"\\", b"\\\n"])
def test_the_operators_lines_stay_as_they_are(convert, end):
    kept = b"# gr\xfc\xdfe\r\n\r\nssl.key.password : a\\\r\n  b # c\r\n"

    values, made = convert(b"zookeeper.connect=a,\\\n b\n" + kept + b"zookeeper.connect=c\nlast=1" + end)

    assert kept in made.content
    assert (values["last"], values["process.roles"]) == ("1", "broker")


def test_no_key_that_kafka_4_removed_is_left(convert):
    keys = REMOVED_KEYS - {
        "eligible.leader.replicas.enable",
        "enable.zookeeper.id.generation",
    }  # not of that mode

    assert not keys & convert("".join(f"{key}=1\n" for key in keys))[0].keys()


@pytest.mark.parametrize(
    ("old", "key", "value"),
    [
        ("authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer", "authorizer.class.name", STANDARD),
        ("authorizer.class.name=kafka.security.authorizer.AclAuthorizer ", "authorizer.class.name", STANDARD),
        ("delegation.token.master.key=hunter2", "delegation.token.secret.key", "hunter2"),
        ("delegation.token.master.key=a\ndelegation.token.secret.key=b", "delegation.token.secret.key", "b"),
        ("host.name=h\nport=1", "listeners", "PLAINTEXT://h:1"),
        ("advertised.host.name=h\nport=1", "advertised.listeners", "PLAINTEXT://h:1"),
        ("listeners=SSL://:2\nport=1", "listeners", "SSL://:2"),
        ("listeners=CONTROLLER://:1,SSL://:2\ncontrol.plane.listener.name=controller", "listeners", "SSL://:2"),
        ("log.message.timestamp.difference.max.ms=5", "log.message.timestamp.after.max.ms", "5"),
        ("metric.reporters=a.B", "metric.reporters", "a.B,org.apache.kafka.common.metrics.JmxReporter"),
        ("log.dirs=/a, /b,", "log.dirs", "/a,/b"),
        ("listeners=SSL://:2,,", "listeners", "SSL://:2"),
        ("log.segment.bytes=${env:SIZE}", "log.segment.bytes", "${env:SIZE}"),
    ],
)  # fmt: skip
def test_a_setting_keeps_its_meaning(convert, old, key, value):
    values, made = convert(old)

    assert (values[key], made.blockers) == (value, ())


def test_a_broker_of_3_9_gets_no_limit_of_timestamps_that_overrides_those_of_topics(convert):
    values, _ = convert("log.message.timestamp.difference.max.ms=5", target=Target.KAFKA_3_9)

    assert {key: value for key, value in values.items() if "timestamp" in key} == {
        "log.message.timestamp.difference.max.ms": "5"
    }


def test_the_controllers_are_reached_as_securely_as_other_brokers(convert):
    values, _ = convert(SECURED)

    assert values[MAP] == "IN:SASL_SSL,CONTROLLER:SASL_SSL"
    assert values["sasl.mechanism.controller.protocol"] == "PLAIN"
    assert values["listener.name.controller.plain.sasl.jaas.config"] == 'Module required password="hunter2";'
    assert convert(SECURED, Choices(controller_security=Protocol.SSL))[0][MAP] == "IN:SASL_SSL,CONTROLLER:SSL"


@pytest.mark.parametrize(
    ("old", "code", "settled_by"),
    [
        ("log.segment.bytes=100000", "invalid-value", {"log.segment.bytes": "1048576"}),
        ("num.replica.fetchers=0", "invalid-value", {"num.replica.fetchers": "1"}),
        ("authorizer.class.name=my.Own", "authorizer", {"authorizer.class.name": "my.Own"}),
        ("listeners=CONTROLLER://:1", "listener-name", {"controller.listener.names": "QUORUM"}),
        ("authorizer.zookeeper.url=other:2181", "authorizer-zookeeper", None),
        ("zookeeper.metadata.migration.enable=true", "live-migration", None),
    ],
)
def test_a_setting_that_would_do_harm_blocks(convert, old, code, settled_by):
    assert [one.code for one in convert(old)[1].blockers] == [code]
    if settled_by is not None:
        assert f"--set {next(iter(settled_by))}=" in convert(old)[1].blockers[0].remedy
        assert not convert(old, Choices(settings=settled_by))[1].blockers


def test_a_key_that_set_cannot_change_is_corrected_in_the_file(convert):
    (blocker,) = convert("log.dirs=/a\nlog.dir=")[1].blockers

    assert blocker.remedy.startswith("in that file, remove it")


def test_kafka_3_9_keeps_what_only_4_rejects(convert):
    values, made = convert(
        "log.segment.bytes=100000\nlog.message.downconversion.enable=false", target=Target.KAFKA_3_9
    )

    assert (values["log.message.downconversion.enable"], made.blockers) == ("false", ())
    assert not any("Kafka 4" in notice for notice in made.notices)


@pytest.mark.parametrize(
    ("old", "manifest", "words"),
    [
        ("", {}, "rejects clients older than Kafka 2.1"),
        ("log.message.format.version=0.10.2", {}, "formats v0 and v1 stay readable"),
        (
            "password.encoder.secret=hunter2",
            {"broker_configs": {"1": {"ssl.key.password": None}}},
            "are unencrypted",
        ),
        ("quota.producer.default=1", {}, "no longer apply"),
    ],
)
def test_notices_name_the_effects_on_clients_and_operators(convert, old, manifest, words):
    assert any(words in notice for notice in convert(old, **manifest)[1].notices)


@pytest.mark.parametrize(
    ("default", "own", "blocks"), [(1, 3, True), (8, 17, True), (1, 2, False), (1, 4, False), (9, 4, False)]
)
def test_a_broker_must_get_back_from_the_clusters_number_of_threads(default, own, blocks):
    stored = {
        f"/config/brokers/{name}": stopped.config({"num.replica.fetchers": str(value)})
        for name, value in (("<default>", default), (1, own), (7, own))
    }

    issues = stopped.converting(stopped.tree(stored)).issues

    assert stopped.found(issues, Severity.BLOCKER) == [("threads-step", "/config/brokers/1")] * blocks


@pytest.mark.parametrize(("written", "secret"), [(b"\xc3\xa4", "Ã¤"), (b"\xe4", "ä"), (rb"\u00e4", "ä")])
def test_a_secret_keeps_the_value_that_java_reads(convert, written, secret):
    _, made = convert(b"delegation.token.master.key=" + written)

    assert f"\ndelegation.token.secret.key={escaped(secret)}\n".encode() in made.content
