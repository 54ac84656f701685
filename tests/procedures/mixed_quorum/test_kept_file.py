"""`--write-from` keeps an existing file, unless that was written without Kafka's JVM flags and needs them."""

import pytest

from quorate.cli.entry import main

KAFKA = """
process.roles=controller
node.id=3
listeners=CONTROLLER://127.0.0.1:9093
controller.listener.names=CONTROLLER
controller.quorum.bootstrap.servers=127.0.0.1:9093
listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.controller.protocol=PLAIN
log.dirs=data
"""
ENTRY = (
    'org.apache.kafka.common.security.plain.PlainLoginModule required username="a" password="b" user_a="b";'
)
INLINE = f"listener.name.controller.plain.sasl.jaas.config={ENTRY}\n"
JAAS = "-Djava.security.auth.login.config=jaas.conf"
EXPORTER = "-javaagent:/jmx_prometheus_javaagent-1.0.1.jar=7071:rules.yml"


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Runs the command with these JVM flags, and returns its exit code."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "jaas.conf").write_text(f"KafkaServer {{ {ENTRY} }};")
    (tmp_path / "rules.yml").write_text("rules: []")

    def run(name, flags, more):
        monkeypatch.setenv("KAFKA_OPTS", flags)
        (tmp_path / "kafka.properties").write_text(KAFKA + more)
        return main(["quorum", "check-controller", name, "--write-from", "kafka.properties", "--write-only"])

    return run


@pytest.mark.parametrize("name", ["new.properties", "new.toml"])
@pytest.mark.parametrize(
    ("flags", "more", "setting"),
    [
        (JAAS, "", "quorate.sasl.jaas.file={}/jaas.conf"),
        (EXPORTER, INLINE, "quorate.metrics.jmx.exporter.config={}/rules.yml"),
    ],
)
def test_a_file_that_was_written_without_the_flags_is_refused(
    write, tmp_path, capsys, name, flags, more, setting
):
    assert write(name, "", more) == 0
    before = (tmp_path / name).read_text()
    capsys.readouterr()

    assert write(name, flags, more) == 1
    assert setting.format(tmp_path) in capsys.readouterr().err
    assert (tmp_path / name).read_text() == before

    (tmp_path / name).unlink()
    assert [write(name, flags, more), write(name, flags, more)] == [0, 0]


def test_a_file_that_does_not_need_the_jaas_file_is_kept(write):
    assert [write("new.properties", flags, INLINE) for flags in ("", JAAS)] == [0, 0]


def test_an_entry_that_was_added_by_hand_replaces_the_jaas_file(write, tmp_path):
    path = tmp_path / "new.properties"
    assert write(path.name, "", "") == 0
    path.write_text(f"{path.read_text()}sasl.jaas.config={ENTRY}\n")

    assert [write(path.name, flags, "") for flags in ("", JAAS)] == [0, 0]
