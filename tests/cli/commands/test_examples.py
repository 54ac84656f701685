"""Every command has an example, and every example works.

All examples are parsed. Those that need only a healthy cluster then run on one, in the order of examples.txt.
"""

import pathlib
import shlex

import pytest

from quorate.cli.terminal import examples
from quorate.cli.terminal.examples import all_examples, examples_of
from tests.cli.commands.example_lines import (
    build_each_command_once,  # noqa: F401 - a fixture
    check_on_a_cluster,
    parse,
)
from tests.rigs.commands import call_main
from tools.pages.commands import FOLDER, commands, generators

LINES = [example.line for example in all_examples()]


def test_every_command_has_examples_that_parse_and_appear_in_its_help():
    shown = []
    for name, command in commands().items():
        own = examples_of(f"quorate {name}", getattr(command, "commands", ()))
        assert own, f"add an example of `quorate {name}` to quorate/cli/terminal/examples.txt"
        in_help = call_main(*name.split(), "--help").checked().out.partition("\nExamples:\n")[2]

        assert {parse(example.line) for example in own} == {f"quorate {name}"}
        pasted = shlex.split(in_help.replace("\\\n", ""), comments=True)
        assert pasted == [word for example in own for word in shlex.split(example.line)]
        shown += own

    in_file = pathlib.Path(examples.__file__).with_suffix(".txt").read_text().splitlines()
    in_examples = [line for example in shown for line in (f"# {example.purpose}", example.line)]
    assert sorted(in_examples) == sorted(filter(None, in_file))


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("topics create --topic orders --polish", "--polish"),
        ("brokers drain", "Missing"),
        ("storage join", "Missing"),
        ("storage join a.toml b.toml", "b.toml"),
        ("dev --dir cluster --controllers 10", "9"),
        ("migrate plan --to 5.0", "5.0"),
        ("storage downgrade a.toml --release 0.0.9", "0.0.9"),
        ("migrate offline convert a.json --to 4.4 --out move --controllers host1:9093", "--controllers"),
    ],
)
def test_a_wrong_example_does_not_parse(line, error):
    with pytest.raises(Exception, match=error):
        parse(f"quorate {line}")


def test_the_reference_has_no_page_of_a_removed_group():
    assert set(FOLDER.iterdir()) <= generators().keys()


@pytest.mark.e2e
@pytest.mark.slow
def test_the_examples_run_on_a_cluster(tmp_path, monkeypatch):
    check_on_a_cluster(LINES, tmp_path, monkeypatch)
