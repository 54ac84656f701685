"""Messages wrap between words in a terminal, and nowhere else."""

import contextlib
import os
import termios
import tty

import pytest

from quorate.admin.text.wrapping import wrapped
from quorate.cli.entry import main
from quorate.cli.terminal.output import OutputFormat, Printer, say, warn

_LONG = "The active controller has not responded for a long time."


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("  why: the replica is under-replicated", "  why: the replica is\n    under-replicated"),
        (
            "run `quorate topics list --topic 'a  b'`, then wait",
            "run\n`quorate topics list --topic 'a  b'`,\nthen wait",
        ),
        (
            "on each host: quorate storage join a.toml --yes",
            "on each host:\nquorate storage join a.toml --yes",
        ),
        ("  quorate topics list --bootstrap host:9092", None),
        ("  $ java -cp libs/* kafka.Kafka server.properties", None),
        ('  sasl.jaas.config=a.PlainLoginModule required username="a" password="b";', None),
        ('listeners = "CONTROLLER://controller-1.example:9093"', None),
        ("short\n\n  lines  stay\n", None),
    ],
)
def test_lines_break_between_words_and_outside_commands(text, expected):
    assert wrapped(text, 30) == (expected or text)


def in_terminal(action):
    master, slave = os.openpty()
    tty.setraw(slave)
    termios.tcsetwinsize(slave, (24, 40))
    with os.fdopen(master) as screen, os.fdopen(slave, "w") as terminal:
        with contextlib.redirect_stdout(terminal), contextlib.redirect_stderr(terminal):
            action()
        terminal.write("END\n")
        terminal.flush()
        return "".join(iter(screen.readline, "END\n"))


@pytest.mark.parametrize(
    "action",
    [
        lambda: warn([_LONG]),
        lambda: say(_LONG),
        lambda: Printer(OutputFormat.TABLE).show({}, _LONG),
        lambda: main(["log", "dump", "absent"]),
    ],
    ids=["warning", "narration", "result", "error"],
)
def test_only_a_terminal_gets_wrapped_text(action, capsys):
    action()
    piped, shown = "".join(capsys.readouterr()), in_terminal(action)
    assert shown.split() == piped.split()
    assert max(map(len, shown.splitlines())) <= 40 < max(map(len, piped.splitlines()))


def test_data_is_not_wrapped():
    assert in_terminal(lambda: Printer(OutputFormat.TABLE).show({}, _LONG, verbatim=True)) == f"{_LONG}\n"
