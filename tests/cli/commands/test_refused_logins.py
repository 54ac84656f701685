"""A refused login or certificate is no timeout: for every command that connects, and for the library."""

import json
import pathlib
import pickle
import socket

import pytest

import quorate
from quorate.testing import ensemble
from tests.cli.command import dev_cluster
from tests.rigs.commands import quorate as run_process
from tests.rigs.ports import free_port
from tests.rigs.secured import ADMIN, Certificates, jaas_config_entry, secured
from tools.pages.commands import commands

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_ACL = "--allow-principal User:a --topic t --operation Read"
_PLAN = "--reassignment-json-file plan.json"
ARGUMENTS = {
    "acls add": _ACL,
    "acls check": "--principal User:a --topic t --operation Read",
    "acls remove": f"{_ACL} --yes",
    "brokers demote": "--id 1",
    "brokers describe": "--id 1",
    "brokers drain": "--id 1",
    "brokers unregister": "--id 1",
    "brokers wait": "--id 1",
    "cluster ok-to-stop": "--broker 1",
    "configs alter": "--topic t --add-config retention.ms=1",
    "configs describe": "--topic t",
    "features disable": "--feature group.version",
    "features downgrade": "--feature group.version=0",
    "features upgrade": "--feature group.version=1",
    "guardrails remove": "protect.topic.t",
    "guardrails set": "protect.topic.t",
    "history diff": "--at 1",
    "history restore": "--at 1 --all --yes",
    "image cat": "/",
    "migrate verify": "--dump empty",
    "partitions elect-leaders": "--election-type preferred --all-topic-partitions",
    "partitions reassign cancel": _PLAN,
    "partitions reassign execute": _PLAN,
    "partitions reassign generate": "--topics-to-move-json-file topics.json --broker-list 1",
    "partitions reassign verify": _PLAN,
    "quorum add-controller": "2",
    "quorum move-leader": "2",
    "quorum remove-controller": "2",
    "quorum replace-controller": "2",
    "quorum unregister-controller": "--id 2",
    "quotas alter": "--user a --add-config producer_byte_rate=1",
    "snapshot rotate": ". --keep 1",
    "snapshot save": "backup",
    "tokens expire": "--hmac AAAA",
    "tokens renew": "--hmac AAAA",
    "topics alter": "--topic t --partitions 2",
    "topics create": "--topic t",
    "topics delete": "--topic t",
    "users alter": "--user a --password b",
    "users create": "--user a --password b",
    "users delete": "--user a",
    "zookeeper dump": "dump",
    "zookeeper get": "/",
    "zookeeper load": "empty --no-acls",
}
"""What a command needs before it connects."""
NEED_MORE = (
    "console",
    "kafka up",
    "migrate offline",
    "quorum check-controller",
    "storage hand-back",
    "storage recover",
    "storage take-over",
)
"""They serve until they are stopped, or first need Kafka's archives or a node's files."""
OPTIONS = {
    name: {option for parameter in command.params for option in parameter.opts}
    for name, command in commands().items()
    if not name.startswith(NEED_MORE)
}
OF_KAFKA = [name for name, options in OPTIONS.items() if "--profile" in options]
OF_ZOOKEEPER = [
    name
    for name, options in OPTIONS.items()
    if {"--zookeeper", "--timeout", "--output"} <= options and name not in OF_KAFKA
]


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "empty").touch()
    (tmp_path / "topics.json").write_text('{"version": 1, "topics": [{"topic": "t"}]}')
    (tmp_path / "plan.json").write_text(
        '{"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [1]}]}'
    )
    Certificates(tmp_path / "stranger").issue("me.pem", "me")


def written(settings):
    pathlib.Path("client").write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return "client"


def check_refused(run, name, words, reason):
    has_json = "--output" in OPTIONS[name]
    ran = run(*name.split(), *ARGUMENTS.get(name, "").split(), *words, *["--output=json"] * has_json)

    assert ran.code == 1, ran.err
    assert reason in ran.err
    if has_json:
        error = json.loads(ran.out)["error"]
        assert error["kind"] == "refused"
        assert "\n" not in error["what"]
        assert reason in error["why"]
        assert error["what_to_do"]


def check_raises(connection, expected, reason):
    with pytest.raises(expected) as caught, connection:
        pass
    assert reason in caught.value.why
    assert str(pickle.loads(pickle.dumps(caught.value))) == str(caught.value)


# --- Kafka's protocol

KAFKA_MISTAKES = [
    ({"sasl.jaas.config": jaas_config_entry(ADMIN, "wrong")}, quorate.Rejected, "password"),
    ({"ssl.truststore.location": "stranger/authority.pem"}, quorate.Rejected, "not trusted"),
    ({"ssl.truststore.location": "missing.pem"}, quorate.InvalidArgument, "No such file"),
]


@pytest.fixture(scope="module")
def kafka(tmp_path_factory):
    """The address of a controller that requires TLS and a login, and settings that it accepts."""
    directory = tmp_path_factory.mktemp("kafka")
    security = secured("sasl_ssl", directory)
    no_delay = {"connection.failed.authentication.delay.ms": "0"}
    spec = security.wanted(controllers=1, brokers=0, controller_settings=no_delay)
    with dev_cluster(directory / "cluster", spec) as ready:
        yield ready["bootstrap_controllers"], security.client_settings


def test_a_report_that_cannot_log_in_exits_with_1_and_gives_the_reason_for_its_parts(run, kafka):
    address, accepted = kafka
    mistake, _, reason = KAFKA_MISTAKES[0]
    target = ["--bootstrap", address, "--command-config", written(accepted | mistake)]

    ran = run("cluster", "report", "report.zip", *target, "--output=json")

    assert ran.code == 1, ran.err
    report = json.loads(ran.out)
    assert not report["complete"]
    assert reason in str(report["parts"])


@pytest.mark.parametrize("name", [name for name in OF_KAFKA if name != "cluster report"])
def test_a_command_that_cannot_log_in_to_a_cluster_exits_with_1(run, kafka, name):
    address, accepted = kafka
    for mistake, _, reason in KAFKA_MISTAKES:
        check_refused(
            run, name, ["--bootstrap", address, "--command-config", written(accepted | mistake)], reason
        )


@pytest.mark.parametrize(("mistake", "expected", "reason"), KAFKA_MISTAKES)
def test_a_feed_that_cannot_log_in_raises_the_exception_of_that_kind(kafka, mistake, expected, reason):
    address, accepted = kafka
    check_raises(quorate.Feed(address, config=accepted | mistake), expected, reason)


# --- ZooKeeper's protocol

_SASL = "quorate.zookeeper.sasl."
_TRUSTSTORE, _KEYSTORE = "zookeeper.ssl.truststore.location", "zookeeper.ssl.keystore.location"
_NO_LOGIN = {f"{_SASL}username": None, f"{_SASL}password": None}
_NO_KEYTAB = {
    f"{_SASL}mechanism": "GSSAPI",
    f"{_SASL}keytab": "missing",
    f"{_SASL}principal": "a@EXAMPLE.ORG",
}
ZOOKEEPER_MISTAKES = [
    ({f"{_SASL}password": "wrong"}, quorate.Rejected, "authentication failed"),
    (_NO_LOGIN, quorate.Rejected, "requires authentication"),
    (_NO_LOGIN | _NO_KEYTAB, quorate.InvalidArgument, "cannot be read"),
    ({_TRUSTSTORE: "missing.pem"}, quorate.InvalidArgument, "No such file"),
    ({_TRUSTSTORE: "stranger/authority.pem"}, quorate.Rejected, "not trusted"),
    ({_KEYSTORE: "stranger/me.pem"}, quorate.Rejected, "does not trust our certificate"),
    ({_KEYSTORE: None}, quorate.Rejected, "requires a client certificate"),
]


@pytest.fixture(scope="module")
def zookeeper(tmp_path_factory):
    """The address of a server that requires a certificate and a login, and a function that changes good settings."""
    directory = tmp_path_factory.mktemp("zookeeper")
    certificates = Certificates(directory)
    keystore, truststore = str(certificates.issue("own.pem", "127.0.0.1")), str(certificates.authority)
    (directory / "jaas").write_text(
        'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a="right"; };'
    )
    accepted = {
        "zookeeper.ssl.client.enable": "true",
        _KEYSTORE: keystore,
        _TRUSTSTORE: truststore,
        f"{_SASL}username": "a",
        f"{_SASL}password": "right",
    }

    def changed(changes):
        return {key: value for key, value in (accepted | changes).items() if value is not None}

    port = free_port()
    keys = {
        "secureClientPort": port,
        "secureClientPortAddress": "127.0.0.1",
        "ssl.keyStore.location": keystore,
        "ssl.trustStore.location": truststore,
        "java.security.auth.login.config": str(directory / "jaas"),
        "sessionRequireClientSASLAuth": True,
    }
    with ensemble(members=1, config=keys):
        yield f"127.0.0.1:{port}", changed


@pytest.mark.parametrize(("mistake", "expected", "reason"), ZOOKEEPER_MISTAKES)
def test_commands_and_the_library_agree_on_a_failed_login_to_zookeeper(
    run, zookeeper, mistake, expected, reason
):
    address, changed = zookeeper

    check_raises(quorate.Coordinator(address, config=changed(mistake)), expected, reason)
    for name in OF_ZOOKEEPER:
        [option] = OPTIONS[name] & {"--command-config", "--zookeeper-config"}
        check_refused(run, name, ["--zookeeper", address, option, written(changed(mistake))], reason)


def test_lock_with_a_wrong_password_does_not_exit_like_a_taken_lock(zookeeper):
    address, changed = zookeeper

    def lock(password):
        config = written(changed({f"{_SASL}password": password}))
        line = f"zookeeper lock /job --wait 0 --zookeeper {address} --command-config {config} -- true"
        return run_process(*line.split(), cwd=pathlib.Path.cwd()).code

    assert (lock("right"), lock("wrong")) == (0, 1)


def test_a_refused_certificate_is_reported_although_another_server_is_down(zookeeper):
    address, changed = zookeeper
    config = changed({_TRUSTSTORE: "stranger/authority.pem"})
    with socket.socket() as nobody:
        nobody.bind(("127.0.0.1", 0))
        down = f"127.0.0.1:{nobody.getsockname()[1]}"

        check_raises(
            quorate.Coordinator(down, config=config, timeout=0.1), quorate.Unreachable, "no response"
        )
        check_raises(
            quorate.Coordinator(f"{down},{address}", config=config, timeout=3), quorate.Rejected, "no other"
        )
