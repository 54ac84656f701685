"""The help of every command: golden texts, and rules for all of them."""

import os
import re

import pytest

from quorate.cli import app
from tests.cli.command import check_golden
from tests.rigs.commands import environment


def _root_context():
    root = app.root()
    return root.make_context("quorate", [], resilient_parsing=True)


def _texts(name, command, parent):
    """(command path, help) of a command and all below it."""
    context = command.make_context(name, [], parent=parent, resilient_parsing=True)
    yield context.command_path, command.get_help(context)
    for name in getattr(command, "commands", {}):
        yield from _texts(name, _child(command, context, name), context)


def _child(group, context, name):
    """The loaded command. Its summary must equal that of its lazy placeholder."""
    _, child, _ = group.resolve_command(context, [name])
    assert child.get_short_help_str(100) == group.commands[name].get_short_help_str(100)
    return child


@pytest.fixture(autouse=True)
def eighty_columns(monkeypatch):
    for name, value in environment().items():
        monkeypatch.setenv(name, value)
    monkeypatch.setattr("shutil.get_terminal_size", lambda fallback=None: os.terminal_size((80, 24)))


@pytest.mark.parametrize("group", app.GROUPS, ids=lambda group: group.name)
def test_help_of_each_group_matches_its_golden_text(group):
    texts = list(_texts(group.name, group.load(), _root_context()))

    assert not any("..." in text.partition("\nCommands:")[2] for _, text in texts), "a summary is cut off"
    check_golden(f"help-{group.name}", "\n\n".join(f"$ {path} --help\n{text}" for path, text in texts) + "\n")


@pytest.mark.parametrize("group", app.GROUPS, ids=lambda group: group.name)
def test_every_summary_in_a_list_of_subcommands_begins_like_shows(group):
    for path, text in _texts(group.name, group.load(), _root_context()):
        listed = text.partition("\nCommands:\n")[2].partition("\nExamples:\n")[0]
        verbs = re.findall(r"^  [\w-]+ +(\S+?),? ", listed, re.MULTILINE)

        assert [verb for verb in verbs if not verb.endswith("s")] == [], path


def test_top_level_help_matches_its_golden_text():
    context = _root_context()
    text = context.command.get_help(context)

    assert "..." not in text.partition("\nCommands:")[2], "a summary is cut off"
    check_golden("help", text + "\n")


@pytest.mark.parametrize("group", app.GROUPS, ids=lambda group: group.name)
def test_every_command_and_option_has_a_help_text(group):
    def walk(command, parent, name):
        context = command.make_context(name, [], parent=parent, resilient_parsing=True)
        path = context.command_path
        assert command.help, path
        for param in command.params:
            assert param.help, f"{path} {param.opts}"
        for name in getattr(command, "commands", {}):
            walk(_child(command, context, name), context, name)

    walk(group.load(), _root_context(), group.name)


@pytest.mark.parametrize("group", app.GROUPS, ids=lambda group: group.name)
def test_no_help_shows_python_types_or_the_notation_of_the_parser(group):
    notation = r"<(?:int|str|float|bool|list|tuple|[Pp]ath)\b|<[\w.-]+\||\{[A-Z\[]|…\.\.\.|\bx[<>]|\bINTEGER\b|\bNone\]"
    for path, text in _texts(group.name, group.load(), _root_context()):
        assert re.findall(notation, text) == [], path
