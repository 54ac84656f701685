"""An unknown command is a usage error that names the right command."""

import re

import pytest

from quorate.cli import app
from quorate.cli.entry import main
from quorate.cli.terminal import suggestions


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("backup", "`quorate snapshot save FILE`"),
        ("storage backup", "`quorate snapshot save FILE`"),
        ("snapshot status f", "`quorate snapshot verify FILE`"),
        ("snapshot restore f", "mean `quorate storage restore f`?"),
        ("restore f", "mean `quorate storage restore f`?"),
        ("brokers start f", "mean `quorate broker start f`?"),
        ("start broker", "mean `quorate broker start`?"),
        ("broker drain 1", "mean `quorate brokers drain 1`?"),
        ("broker ls", "mean `quorate brokers list`?"),
        ("broker rm 1", "mean `quorate brokers unregister 1`?"),
        ("brokers decommission 1", "`quorate brokers drain --id ID`"),
        ("controller stop", "SIGTERM"),
        ("controllers remove 3", "mean `quorate quorum remove-controller 3`?"),
        ("--endpoints h:1 member add 3", "mean `quorate quorum add-controller --bootstrap HOST:PORT 3`?"),
        ("cluster status", "use `quorate cluster health`"),
        ("guardrails set --topic a", "is protect.topic.NAME"),
        ("topics protect --topic a", "`quorate guardrails set protect.topic.NAME`"),
        ("topics reassign", "mean `quorate partitions reassign`?"),
        ("partitions elect", "mean `quorate partitions elect-leaders`?"),
        ("migrate convert", "mean `quorate migrate offline convert`?"),
        ("zk ls /", "mean `quorate zookeeper ls /`?"),
        ("topics craete", "mean `quorate topics create`?"),
        ("TOPICS", "mean `quorate topics`?"),
        ("bin/kafka-consumer-groups.sh --list", "Kafka's own tool"),
        ("log delete", "choose one of dump, tail"),
    ],
)
def test_an_unknown_command_names_the_right_one(line, expected, capsys):
    assert main(line.split()) == 2
    assert expected in capsys.readouterr().err


def test_the_advice_names_only_existing_commands_and_options():
    commands = dict(suggestions.walk(app.root()))
    for line in re.findall(r"`quorate (.+?)`", " ".join(suggestions._TASKS.values())):
        command = commands[tuple(word for word in line.split() if word[0].islower() and "." not in word)]
        assert set(re.findall(r"--[\w-]+", line)) <= {name for param in command.params for name in param.opts}


@pytest.mark.parametrize(
    "target", ["--profile live", "--bootstrap-server=live:1", "QUORATE_PROFILE", "QUORATE_BOOTSTRAP"]
)
@pytest.mark.parametrize(
    ("line", "is_kept"),
    [
        ("group list", False),
        ("kafka start", False),
        ("decommission", False),
        ("broker rm 1", False),
        ("topics delte a", False),
        ("topcis rm a", False),
        ("brokers wiat --elect", False),
        ("kafka start --dry-run", False),
        ("topics delte a --dry-run", True),
        ("topics lsit", True),
        ("cluster status", True),
    ],
)
def test_a_hint_keeps_the_cluster_only_if_it_changes_nothing(line, is_kept, target, monkeypatch, capsys):
    if target.isupper():
        monkeypatch.setenv(target, "live")
    assert main([*line.split(), *([] if target.isupper() else target.split())]) == 2
    assert ("live" in capsys.readouterr().err) == is_kept
