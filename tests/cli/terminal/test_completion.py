"""Shell completion, requested as bash does."""

import re
import threading

import pytest

from quorate.cli.entry import main
from quorate.cli.terminal import cluster_names, name_completion
from tests.rigs.commands import call_main, quorate


def _offered(line):
    words = line.split(" ")
    env = {"_QUORATE_COMPLETE": "complete_bash", "COMP_WORDS": line, "COMP_CWORD": str(len(words) - 1)}
    ran = quorate(env=env)
    assert ran.code == 0, ran.err
    return ran.out.split()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("quorate top", ["topics"]),
        ("quorate quorum des", ["describe"]),
        ("quorate topics create --part", ["--partitions"]),
        ("quorate topics create --config retention", ["retention.bytes=", "retention.ms="]),
        ("quorate configs describe --entity-type b", ["brokers"]),
        ("quorate log dump --type topic", ["topic_record"]),
        ("quorate log dump --type TOPIC", ["TOPIC_RECORD"]),
    ],
)
def test_bash_completes_commands_options_and_values(line, offered):
    assert _offered(line) == offered


@pytest.fixture
def complete(monkeypatch, capsys, tmp_path):
    """Completes a line in this process, with bash's word breaks."""
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(cluster_names, "TIMEOUT_S", 60)

    def offered(line):
        words = ["quorate", *re.findall(r"[:=]+|[^:= ]+|(?<= )$", line)]
        with monkeypatch.context() as patch:
            patch.setenv("_QUORATE_COMPLETE", "complete_bash")
            patch.setenv("COMP_WORDS", "\n".join(words))
            patch.setenv("COMP_CWORD", str(len(words) - 1))
            with pytest.raises(SystemExit):
                main([])
        out, err = capsys.readouterr()
        assert err == ""
        return " ".join(out.split())

    return offered


@pytest.mark.e2e
def test_names_come_from_the_cluster_on_the_command_line(complete, cluster, monkeypatch):
    address = cluster["bootstrap"].split(",")[0]
    call_main("profiles", "create", "live", "--bootstrap", address).checked()
    call_main("topics", "create", "tab.a1,tab.a2,tab.b", "-r1", "--profile=live").checked()
    assert any("tab.b" in call_main("topics", "list", "--profile=live").out for _ in range(1000))
    monkeypatch.setenv("QUORATE_BOOTSTRAP", "invalid")
    expected = {
        "--profile ": "live",
        "console --profile=l": "live",
        "profiles delete ": "live",
        "--profile live topics del": "delete",
        "--profile live topics delete tab.a": "tab.a1 tab.a2",
        f"topic rm --bootstrap-server={address} --topic=tab.a1,tab.a": "tab.a1,tab.a2",
        "configs alter --profile live --entity-type topics --entity-name tab.b": "tab.b",
        "guardrails set --profile live protect.topic.tab.b": "protect.topic.tab.b",
        "brokers drain --profile live -i 101": "101",
        f"brokers drain --bootstrap {cluster['bootstrap_controllers']} ": "101 102",
        "brokers drain --profile live --to 9,101": "9,101",
        "topics create --profile live --replica-assignment 9:101": "101",
        "topics create --profile live tab": "",
        "topics create --profile live --replica-assignment 102:103:": "101",
        "topics alter --profile live --partitions=": "",
        "topics delete --profile gone ": "",
        "topics delete ": "",
    }
    assert {line: complete(line) for line in expected} == expected
    monkeypatch.setattr(name_completion, "MAX_CANDIDATES", 2)
    assert complete("topics delete --profile live tab.") == "tab.a1 tab.b"


@pytest.mark.parametrize(
    ("line", "value"),
    [("topics delete --topic=or", "orders"), ("topics create a --config=retention.m", "retention.ms=")],
)
def test_each_shell_completes_an_attached_value_with_one_lookup(complete, monkeypatch, capsys, line, value):
    lookups = []
    monkeypatch.setattr(
        cluster_names, "look_up", lambda *args: lookups.append(args) or ["orders", "payments"]
    )

    def ask(shell, action=""):
        monkeypatch.setenv("_QUORATE_COMPLETE", f"complete_{shell}")
        monkeypatch.setenv("_TYPER_COMPLETE_ARGS", f"quorate {line}")
        monkeypatch.setenv("_TYPER_COMPLETE_FISH_ACTION", action)
        with pytest.raises(SystemExit, match="0"):
            main([])
        return capsys.readouterr().out

    word = f"{line.split()[-1].partition('=')[0]}={value}"
    assert complete(line) == value
    assert f'(("{word}"' in ask("zsh")
    assert ask("fish", "get-args").split()[0] == word
    lookups.clear()
    ask("fish", "is-args")
    assert lookups == []


def test_a_lookup_that_blocks_is_abandoned(monkeypatch):
    monkeypatch.setattr(cluster_names, "TIMEOUT_S", 0.01)
    released = threading.Event()

    async def blocking(session):
        released.wait(60)
        return ["late"]

    assert cluster_names.look_up(blocking, {"--bootstrap": "127.0.0.1:1"}) == []
    released.set()


@pytest.mark.usefixtures("complete")
def test_only_legal_names_reach_the_shell():
    async def odd_names(session):
        return ["a b", "*", "orders"]

    assert cluster_names.look_up(odd_names, {"--bootstrap": "127.0.0.1:1"}) == ["orders"]
