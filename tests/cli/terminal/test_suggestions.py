"""An unknown command is a usage error that names the right command."""

import re

import pytest

from quorate.cli import app
from quorate.cli.entry import main
from quorate.cli.terminal import lazy, suggestions


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("backup", "`quorate snapshot save FILE`"),
        ("storage backup", "`quorate snapshot save FILE`"),
        ("snapshot status f", "`quorate snapshot verify FILE`"),
        ("snapshot restore f", "`quorate storage restore FILE CONFIG`"),
        ("brokers start f", "`quorate broker start CONFIG`"),
        ("start broker", "`quorate broker start CONFIG`"),
        ("broker drain 1", "see `quorate brokers --help`"),
        ("brokers decommission 1", "`quorate brokers drain --id ID`"),
        ("controller stop", "SIGTERM"),
        ("controllers remove 3", "use `quorate quorum remove-controller NODE_ID"),
        ("--endpoints h:1 member add 3", "`quorate quorum add-controller NODE_ID --bootstrap HOST:PORT`"),
        ("cluster status", "use `quorate cluster health`"),
        ("guardrails set --topic a", "is protect.topic.NAME"),
        ("topics protect --topic a", "`quorate guardrails set protect.topic.NAME`"),
        ("partitions elect-leadrs", "Did you mean 'elect-leaders'?"),
        ("topics craete", "Did you mean 'create'"),
        ("topcis list", "Did you mean 'topics'"),
        ("bin/kafka-consumer-groups.sh --list", "Kafka's own tool"),
        ("log delete", "see `quorate log --help`"),
    ],
)
def test_an_unknown_command_names_the_right_one(line, expected, capsys):
    assert main(line.split()) == 2
    assert expected in capsys.readouterr().err


def test_the_advice_names_only_existing_commands_and_options():
    commands = dict(lazy.walk(app.root()))
    for line in re.findall(r"`quorate (.+?)`", " ".join(suggestions._TASKS.values())):
        command = commands[tuple(word for word in line.split() if word[0].islower() and "." not in word)]
        assert set(re.findall(r"--[\w-]+", line)) <= {
            "--help",
            *(name for param in command.params for name in param.opts),
        }


@pytest.mark.parametrize(
    "target", ["--profile live", "--bootstrap-server=live:1", "QUORATE_PROFILE", "QUORATE_BOOTSTRAP"]
)
@pytest.mark.parametrize(
    ("line", "is_kept"),
    [
        ("group list", False),
        ("kafka start", False),
        ("decommission", False),
        ("member remove 1", False),
        ("kafka start --dry-run", False),
        ("member remove 1 --dry-run", True),
        ("cluster status", True),
    ],
)
def test_a_hint_keeps_the_cluster_only_if_it_changes_nothing(line, is_kept, target, monkeypatch, capsys):
    if target.isupper():
        monkeypatch.setenv(target, "live")
    assert main([*line.split(), *([] if target.isupper() else target.split())]) == 2
    assert ("live" in capsys.readouterr().err) == is_kept
