"""Reading the file of Kafka's controller, and writing Quorate's from it."""

import stat

import pytest

from quorate.controller.config import ControllerConfig
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.network.addresses import Address
from quorate.procedures.mixed_quorum.kafka_files import ControllerLocation, read_kafka_file, write_from

LOGIN = (
    'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
)
KAFKAS = f"""
process.roles=controller
node.id=3
listeners=CONTROLLER://:9093
advertised.listeners=CONTROLLER://three:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT
controller.quorum.voters=1@one:9093,3@three:9093
controller.quorum.auto.join.enable=true
log.dirs=/var/lib/kafka/,/other
num.io.threads=8
log.retention.hours=24
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.controller.protocol=PLAIN
listener.name.controller.plain.sasl.jaas.config={LOGIN}
listener.name.client.plain.sasl.jaas.config={LOGIN}
delegation.token.secret.key=caf\xe9 #1
"""
COMBINED = "process.roles=broker,controller\nlisteners=CLIENT://:9092,CONTROLLER://:9093\n"


def kafka_file(tmp_path, more=""):
    path = tmp_path / "kafka.properties"
    path.write_bytes((KAFKAS + more).encode("latin-1"))
    return read_kafka_file(path)


@pytest.mark.parametrize("name", ["quorate.properties", "quorate.toml"])
def test_the_written_file_is_private_and_starts_without_a_warning(tmp_path, name):
    path = tmp_path / name
    written = write_from(kafka_file(tmp_path), path, ControllerLocation())

    config, warnings = ControllerConfig.load(path, {})
    assert warnings == ()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert (config.node_id, str(config.advertised_listeners[0])) == (3, "CONTROLLER://three:9093")
    assert config.bootstrap_servers == (Address("one", 9093), Address("three", 9093))
    assert [str(voter) for voter in config.static_voters] == ["1@one:9093", "3@three:9093"]
    assert str(config.metadata_log_dir) == "/var/lib/kafka-quorate-3"
    assert config.delegation_token_secret_key == "caf\xe9 #1"
    assert config.static["log.retention.hours"] == "24"
    assert list(written.dropped) == [
        "controller.quorum.auto.join.enable",
        "listener.name.client.plain.sasl.jaas.config",
        "log.dirs",
        "num.io.threads",
    ]


def test_write_from_never_overwrites(tmp_path):
    kafka = kafka_file(tmp_path)
    before = kafka.path.read_bytes()
    with pytest.raises(Refused, match="exists already"):
        write_from(kafka, kafka.path, ControllerLocation())
    assert kafka.path.read_bytes() == before


def test_a_node_in_combined_mode_needs_a_new_id_and_address_and_loses_the_brokers_listener(tmp_path):
    kafka = kafka_file(tmp_path, COMBINED)
    path = tmp_path / "quorate.properties"
    with pytest.raises(WrongUsage, match="is a broker too"):
        write_from(kafka, path, ControllerLocation())
    with pytest.raises(WrongUsage, match="needs an address"):
        write_from(kafka, path, ControllerLocation(node_id=4))

    write_from(kafka, path, ControllerLocation(node_id=4, addresses=(Address("four", 9094),)))

    config, _ = ControllerConfig.load(path, {})
    assert (config.node_id, [*map(str, config.advertised_listeners)]) == (4, ["CONTROLLER://four:9094"])


def test_a_provided_secret_is_compared_by_its_value_and_written_as_its_placeholder(tmp_path):
    (tmp_path / "secrets").write_text("token=provided\n")
    kafka = kafka_file(
        tmp_path,
        "config.providers=file\n"
        "config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider\n"
        f"delegation.token.secret.key=${{file:{tmp_path}/secrets:token}}\n"
        f"super.users=${{file:{tmp_path}/missing:users}}\n",
    )
    write_from(kafka, tmp_path / "quorate.properties", ControllerLocation())

    assert (kafka.texts["delegation.token.secret.key"], kafka.texts["super.users"]) == ("provided", None)
    assert "secret.key=${file:" in (tmp_path / "quorate.properties").read_text()


@pytest.mark.parametrize("more", ["process.roles=broker", "node.id=three", "controller.listener.names="])
def test_a_file_that_is_not_a_controllers_is_refused(tmp_path, more):
    with pytest.raises(Refused, match="not the configuration of a Kafka controller"):
        kafka_file(tmp_path, more)


def test_a_private_key_that_was_pasted_without_backslashes_is_refused_and_not_shown(tmp_path):
    lines = ["ssl.keystore.key=-----BEGIN PRIVATE KEY-----", "MIIEvSECRET", "-----END PRIVATE KEY-----\n"]
    with pytest.raises(Refused, match="PEM block") as refused:
        kafka_file(tmp_path, "\n".join(lines))

    assert "SECRET" not in repr(vars(refused.value))
    assert "MIIEvSECRET" in kafka_file(tmp_path, " \\\n".join(lines)).written["ssl.keystore.key"]
