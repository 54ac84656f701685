"""For a node in combined mode, `--write-from` also writes the file with which it continues as a broker."""

import json
import pathlib
import stat

import pytest

from quorate.cli.entry import main
from quorate.server.config.files import read_as_kafka

UNCHANGED = b"""# caf\xe9
node.id=1
controller.listener.names=quorum
listener.security.protocol.map=QUORUM:PLAINTEXT,DATA:PLAINTEXT
log.dirs=/data/a,\\
    /data/b
listener.name.data.ssl.key.password=caf\xe9 #1
"""
COMBINED = """process.roles=broker,controller
listeners=DATA://:9092,\\
    QUORUM://:9093
advertised.listeners=QUORUM://one:9093
early.start.listeners=quorum,DATA
controller.quorum.auto.join.enable=true
"""
SERVERS = "controller.quorum.bootstrap.servers"
BROKER = pathlib.Path("kafka-broker-1.properties")


@pytest.fixture
def write(tmp_path, monkeypatch, capsys):
    """Runs the command, and returns the broker's file in its JSON, and its warnings."""
    monkeypatch.chdir(tmp_path)

    def run(lines):
        pathlib.Path("new.toml").unlink(missing_ok=True)
        pathlib.Path("server.properties").write_bytes(lines.encode() + UNCHANGED)
        options = "--write-from server.properties --node-id 11 --address one:9094 --write-only --json"
        assert main(["quorum", "check-controller", "new.toml", *options.split()]) == 0
        output = capsys.readouterr()
        return json.loads(output.out)["written"]["broker_file"], output.err

    return run


@pytest.mark.parametrize(
    "quorum",
    [
        "controller.quorum.voters=1@one:9093,2@two:9093",
        f"{SERVERS}=one:9093,two:9093",
        f"{SERVERS}=one:9093,two:9093,one:9094",
    ],
)
def test_the_broker_loses_only_the_controllers_settings_and_finds_the_new_one(write, quorum):
    assert write(f"{COMBINED}{quorum}\n")[0] == BROKER.name

    changed, _, rest = BROKER.read_bytes().partition(b"\n\n")
    assert rest == UNCHANGED
    assert {
        key: text.value for key, text in read_as_kafka(BROKER).items() if f"\n{key}=".encode() in changed
    } == {
        "process.roles": "broker",
        SERVERS: "one:9093,two:9093,one:9094",
        "listeners": "DATA://:9092",
        "early.start.listeners": "DATA",
    }
    assert stat.S_IMODE(BROKER.stat().st_mode) == 0o600


def test_an_existing_broker_file_is_never_overwritten(write):
    lines = f"{COMBINED}{SERVERS}=one:9093\n"
    assert write(lines)[0] == write(lines)[0] == BROKER.name
    BROKER.write_text("edited")

    name, warnings = write(lines)

    assert (name, BROKER.read_text()) == (None, "edited")
    assert "the broker's file was not written" in warnings


def test_a_dedicated_controller_has_no_broker_half(write):
    assert write(f"process.roles=controller\nlisteners=QUORUM://:9093\n{SERVERS}=one:9093\n")[0] is None
    assert not BROKER.exists()
