"""The common options of commands: the command line takes precedence over the settings file."""

import pytest

from quorate.admin.client.reader import ClusterReader
from quorate.console.actions import Actions
from quorate.metadata.command_errors import Refused
from quorate.network.addresses import Address
from quorate.zookeeper.client.session import KazooZooKeeper

TIMEOUTS = pytest.mark.parametrize(
    ("option", "configured_ms", "expected_ms"),
    [([], None, 10_000), ([], 700, 700), (["--timeout", "10"], 700, 10_000), (["--timeout=3"], 700, 3_000)],
)


def first_session(run, monkeypatch, *words):
    """The session of `topics list`, which is stopped before its first request."""
    sessions = []

    async def stop(reader):
        sessions.append(reader.session)
        raise Refused("stopped")

    monkeypatch.setattr(ClusterReader, "source", stop)
    assert run("topics", "list", *words).err == "stopped\n"
    return sessions[0]


@TIMEOUTS
def test_timeout_option_overrides_the_client_file(
    run, monkeypatch, tmp_path, option, configured_ms, expected_ms
):
    file = tmp_path / "client.properties"
    file.write_text(f"default.api.timeout.ms={configured_ms}" if configured_ms else "")

    session = first_session(run, monkeypatch, "--bootstrap=a:1", f"--command-config={file}", *option)

    assert session.timeout_ms == expected_ms


def test_bootstrap_option_overrides_the_client_file(run, monkeypatch, tmp_path):
    file = tmp_path / "client.properties"
    file.write_text("bootstrap.servers=b:2")

    assert first_session(run, monkeypatch, f"--command-config={file}").servers == (Address("b", 2),)
    assert first_session(run, monkeypatch, f"--command-config={file}", "--bootstrap=a:1").servers == (
        Address("a", 1),
    )


@TIMEOUTS
@pytest.mark.parametrize("words", ["zookeeper ls / --command-config", "migrate plan --zookeeper-config"])
def test_timeout_option_overrides_the_zookeeper_file(
    run, monkeypatch, tmp_path, words, option, configured_ms, expected_ms
):
    def stop(_self, settings, *_):
        raise Refused(f"{settings.connect_timeout_ms} ms")

    monkeypatch.setattr(KazooZooKeeper, "__init__", stop)
    file = tmp_path / "broker.properties"
    file.write_text(f"zookeeper.connection.timeout.ms={configured_ms}" if configured_ms else "")

    assert run(*words.split(), str(file), "--zookeeper=a:1", *option).err == f"{expected_ms} ms\n"


@pytest.mark.parametrize(("option", "passed"), [([], []), (["--timeout=10"], ["--timeout=10.0"])])
def test_console_passes_an_explicit_timeout_to_its_commands(run, monkeypatch, option, passed):
    def stop(_self, refreshed_options):
        raise Refused(" ".join(refreshed_options.__self__.latest))

    monkeypatch.setattr(Actions, "__init__", stop)

    assert run("console", "--allow-changes", "--bootstrap=a:1", *option).err.split() == [
        "--bootstrap=a:1",
        *passed,
    ]
