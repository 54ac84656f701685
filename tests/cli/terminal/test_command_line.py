"""Suggested commands keep the cluster and --dry-run, survive a shell, and show no secret."""

import functools
import os
import re
import shlex
import subprocess

import pytest

from quorate.admin.text.shell import quote
from quorate.cli import app
from quorate.cli.terminal import command_line
from quorate.cli.terminal.lazy import Entry, walk
from quorate.cli.terminal.output import announce, warn
from quorate.cli.terminal.tokens import options_by_name
from quorate.local.cluster import QUORATE
from tests.rigs.commands import call_main, quorate


def shell_args(command, **variables):
    """Returns the arguments that `quorate` gets if the command is pasted into a shell."""
    script = f'quorate() {{ printf "%s\\0" "$@"; }}; {command}'
    done = subprocess.run(["bash", "-c", script], capture_output=True, check=True, env=os.environ | variables)
    return os.fsdecode(done.stdout).split("\0")[:-1]


def suggestion(text):
    return re.search(r"`(quorate [^`]*)`", text)[1]


def follow(ran):
    """Runs the first command that an error or a warning suggests."""
    return call_main(*shell_args(suggestion(ran.err)))


@pytest.fixture(scope="module")
def commands():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Entry, "load", functools.cache(Entry.load))
        yield dict(walk(app.root()))


@pytest.fixture
def running(commands):
    def record(command, args):
        path = tuple(command.split())
        command_line.record(app.root(), path, commands[path], shlex.split(args))

    with command_line.recording():
        yield record


@pytest.mark.parametrize(
    "text", ["", "a b", "it's", "$(false)", "`false`", "*", "[::1]:1", "ü\r'\\n\x017", "\udcff"]
)
def test_a_quoted_argument_survives_the_shell(text):
    assert quote(text).isprintable()
    assert shell_args(f"quorate {quote(text)}") == [text]


def test_every_suggested_command_inherits_the_options_that_it_takes(commands, running):
    running(
        "topics create",
        "--bootstrap old:1 --bootstrap-server=h:1 --profile p --command-config 'a b' --validate-only --topic a",
    )
    for path, command in commands.items():
        own, text = options_by_name(command), " ".join(("quorate", *path))
        expected = text + " --bootstrap h:1 --profile p --command-config 'a b'" * ("--profile" in own)
        expected += " --dry-run" * ("--dry-run" in own)
        assert command_line.related(*path) == expected
        assert command_line.with_target(f"`{text}`, `{expected}`") == f"`{expected}`, `{expected}`"


@pytest.mark.parametrize(
    ("command", "args", "written", "shown"),
    [
        ("topics list", "", "brokers list", "brokers list --bootstrap variable:1"),
        (
            "topics list",
            "--command-config f",
            "brokers list --bootstrap b:1",
            "brokers list --bootstrap b:1 --command-config f",
        ),
        ("topics list", "", "configs alter --topic", "configs alter --bootstrap variable:1 --topic"),
        ("topics list", "", "image ls --directory", "image ls --directory"),
        ("topics list", "", "topics list --help", "topics list --help"),
        ("image cat", "-d dir", "image ls", "image ls --directory dir"),
        ("zookeeper start", "-d dir", "image ls", "image ls"),
        ("zookeeper ls", "--command-config f", "quorum status", "quorum status"),
        (
            "migrate plan",
            "--zookeeper z:1 --zookeeper-config f",
            "zookeeper ls",
            "zookeeper ls --zookeeper z:1 --command-config f",
        ),
    ],
)
def test_warnings_and_notes_name_the_target(command, args, written, shown, running, monkeypatch, capsys):
    monkeypatch.setenv("QUORATE_BOOTSTRAP", "variable:1")
    running(command, args)
    warn([f"`quorate {written}`"])
    announce(f"`quorate {written}`")
    assert capsys.readouterr().err == f"warning: `quorate {shown}`\n`quorate {shown}`\n"


@pytest.mark.parametrize(
    "line",
    [
        "users craete a --password hunter2",
        "users craete a --pasword=hunter2",
        "users craete a --pasword hunter2",
        "usres craete a --password hunter2",
        "usres --alter --user a --add-config 'SCRAM-SHA-256=[password=hunter2]'",
        "users create --user a --password my hunter2",
        "tokens renwe --hmac hunter2",
        "storage fromat f '-SSCRAM-SHA-256=[name=a,password=hunter2]'",
        "storage fromat f -sS 'SCRAM-SHA-256=[name=a,password=hunter2]'",
        "configs altre --add-config ssl.key.password hunter2",
        "configs altre --add-config ssl.key.password:hunter2",
        "configs altre --add-config a.plugins.key=hunter2",
        "configs altre --add-config num.io.threads=1,listener.name.a.ssl.key.password=hunter2",
        "configs alter --broker 1 ssl.key.password=hunter2",
        "configs alter --broker 1 --add-config ssl.key.password=a,hunter2 --bootstrap 127.0.0.1:1",
        "configs alter --broker 1 --add-config ssl.key.password=hunter2, --bootstrap 127.0.0.1:1",
        "configs alter --broker 1 --add-config ssl.key.password=[,hunter2 --bootstrap 127.0.0.1:1",
        "zookeeper strat -Dzookeeper.ssl.keyStore.password=hunter2",
    ],
)
def test_a_correction_shows_no_secret(line):
    assert "hunter2" not in call_main(*shlex.split(line)).checked(2).output


def test_a_correction_with_a_secret_runs_only_once_its_variable_is_set(running):
    running("users create", "--user a --password=x")
    command = command_line.corrected("--json")
    assert shell_args(command, SECRET_1="x y") == [
        "users",
        "create",
        "--user",
        "a",
        "--password",
        "x y",
        "--json",
    ]
    with pytest.raises(subprocess.CalledProcessError):
        shell_args(command)


@pytest.mark.parametrize(
    "line",
    ["acls add --cluster prod", "topics delete --topic a --dry-run true", "acls add --operation Read Write"],
)
def test_the_value_of_another_option_is_not_suggested_as_a_topic(line):
    assert f"--topic {line.split()[-1]}" not in call_main(*line.split()).checked(2).err


def test_the_help_of_a_bare_command_has_no_reading_hint():
    assert "read more" not in call_main().output


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("closing", "command", "code"), [(">&-", "random-uuid", 0), ("<&- >&- 2>&-", "format", 2)]
)
def test_closed_streams_discard_the_output(closing, command, code):
    ran = quorate("storage", command, launcher=["sh", "-c", f'exec "$@" {closing}', "sh", *QUORATE])
    assert (ran.code, ran.output) == (code, "")


# --- on a cluster


@pytest.fixture(scope="module")
def target(cluster, tmp_path_factory):
    """The options for a cluster with the topics test.a and test.b."""
    settings = tmp_path_factory.mktemp("client") / "it's a $file.properties"
    settings.write_text("default.api.timeout.ms=60000\n")
    options = ["--bootstrap", cluster["bootstrap"].split(",")[0], "--command-config", str(settings)]
    call_main("topics", "create", "test.a", "test.b", "--replication-factor", 1, *options).checked()
    assert any("test.b" in call_main("topics", "list", *options).out for _ in range(1000))
    return options


@pytest.mark.e2e
@pytest.mark.parametrize(
    "line",
    [
        "topics delete --topic test.*",
        "rm topic test.a test.[b]",
        "kafka-topics.sh --alter --topic=test.* --partitions 9",
        "topics alter test.* --replication-factor 2",
        "configs alter --topic test.* --add-config cleanup.policy=[compact,delete],",
        "configs alter --entity-type topics --entity-name test.* --add-config retention.ms=1",
        "configs alter test.b --add-config retention.ms=1",
        "topics delete --topic test.a test.b",
    ],
)
def test_a_corrected_dry_run_succeeds_on_the_same_cluster_and_changes_nothing(line, target):
    before = call_main("topics", "describe", *target).checked()
    refused = call_main(*target, *line.split(), "--dry-run").checked(2)

    followed = follow(refused).checked()

    assert {*target, "--dry-run"} <= set(followed.argv)
    assert "test.b" in followed.out
    assert call_main("topics", "describe", *target) == before


@pytest.mark.e2e
@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("topics describe absent", "test.a"),
        ("partitions rebalance --topic test.* --dry-run", ""),
        ("brokers drain 999 --dry-run", "101"),
        ("image cat /absent", "topics"),
        ("health", "in sync"),
    ],
)
def test_a_next_step_reaches_the_cluster_that_a_variable_named_once(line, expected, target, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("QUORATE_BOOTSTRAP", target[1])
        failed = call_main(*line.split(), *target[2:])
    followed = follow(failed)
    assert followed.code in (0, 10), followed.transcript
    assert set(target) <= set(followed.argv)
    assert expected in followed.out
