"""A name is printed as text, whatever characters it has."""

import io
import sys

import pytest

from quorate.admin.client.results import ItemError, check_items
from quorate.admin.text.table import Table
from quorate.cli.commands import image
from quorate.cli.terminal import make_command
from quorate.cli.terminal.output import OutputFormat, Printer, announce, say, warn
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.printable import Lines, concatenated, printable
from quorate.server.config.settings import InvalidSettings, SettingProblem
from tests.rigs.commands import call_main

ORDINARY = ["2001:db8:a:b:100:cd:0:1", "User:system:bank:payments", "dom\\[/x]", "[bold]x[/bold]", "größe\\"]
CONTROLS = {
    "a\x1b[2Jb": "a\\u001b[2Jb",
    "a\x9b2Jb": "a\\u009b2Jb",
    "a\x7f\rb": "a\\u007f\\rb",
    "a\u202eb": "a\\u202eb",
    "a\u2028b": "a\\u2028b",
    "a\udcffb": "a\\udcffb",
}
SHOWN = {name: name for name in ORDINARY} | CONTROLS | {"a\nb\tc": "a\\nb\\tc"}
each_name = pytest.mark.parametrize(("name", "shown"), SHOWN.items(), ids=map(ascii, SHOWN))
PRINTER = Printer(OutputFormat.TABLE)


@each_name
def test_escaping_twice_changes_nothing(name, shown):
    assert printable(name) == printable(shown) == shown


@each_name
@pytest.mark.parametrize("key", ["x", "retention.ms"], ids=["folded", "wrapped"])
@pytest.mark.parametrize("is_terminal", [False, True])
def test_a_table_shows_a_name_as_text(name, shown, key, is_terminal, capsys, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    monkeypatch.setenv("COLUMNS", "80")

    PRINTER.show({}, Table(("KEY", "NAME"), [(key, name)]))

    assert [key, shown] in [line.split() for line in capsys.readouterr().out.split("\n")]


@each_name
def test_a_result_shows_a_name_as_text(name, shown, capsys):
    PRINTER.show({}, f"\nCreated user {name}.", Lines.of("Users:", name))

    assert capsys.readouterr().out == f"\nCreated user {shown}.\nUsers:\n{shown}\n"


@each_name
def test_warnings_and_notes_show_a_name_as_text(name, shown, capsys):
    warn([f"user {name} is odd"])
    announce(f"Waiting for {name}.")

    assert capsys.readouterr().err == f"warning: user {shown} is odd\nWaiting for {shown}.\n"


@pytest.mark.parametrize(("name", "shown"), CONTROLS.items(), ids=map(ascii, CONTROLS))
def test_a_text_of_several_lines_keeps_only_its_layout(name, shown, capsys):
    text = Lines(f"first\n\t{name}")

    PRINTER.show({}, text)
    PRINTER.line({}, text)
    say(text)
    announce(text)

    assert capsys.readouterr() == (f"first\n\t{shown}\n" * 3, f"first\n\t{shown}\n")


def test_a_warning_keeps_the_layout_of_an_error_unless_it_quotes_it(capsys):
    error = Refused("It failed.", why="of that")

    warn([error.text(), f"not read: {error}"])

    assert capsys.readouterr().err == (
        "warning: It failed.\n  why: of that\nwarning: not read: It failed. why: of that\n"
    )


@each_name
def test_a_prompt_shows_a_name_as_text(name, shown, capsys, monkeypatch):
    monkeypatch.setattr(sys, "stdin", answer := io.StringIO("y\n"))
    monkeypatch.setattr(answer, "isatty", lambda: True)

    make_command.confirm([f"Would delete {name}."], f"Delete {name}?")

    assert capsys.readouterr().err.startswith(f"Would delete {shown}.\nDelete {shown}? [y/N]")


@each_name
def test_a_progress_bar_shows_a_name_as_text(name, shown, capsys, monkeypatch):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "120")

    with PRINTER.progress(f"Reading {name} now", 2) as advance:
        advance(1)

    assert f"Reading {shown} now" in capsys.readouterr().err


@each_name
def test_a_rejected_item_is_text_in_the_error_and_exact_in_its_json(name, shown):
    error = ItemError(item=f"user {name}", code=ErrorCode.invalid_request, message=f"bad {name}")

    with pytest.raises(Refused) as single:
        check_items("created", [error], 1)
    with pytest.raises(Refused) as several:
        check_items("created", [error, error], 2)

    assert single.value.text() == f"User {shown} was not created.\n  why: INVALID_REQUEST: bad {shown}"
    assert single.value.document()["what"] == f"User {name} was not created."
    assert several.value.text().split("\n")[2:] == [f"    user {shown}: INVALID_REQUEST: bad {shown}"]


def test_a_failed_command_and_its_traceback_have_no_control_characters(tmp_path):
    ran = call_main("log", "dump", tmp_path / "a\x1b[2Jb", "--debug").checked(1)

    assert "Traceback" in ran.err
    assert "a\\u001b[2Jb" in ran.err
    assert ran.err.replace("\n", "").isprintable()


@each_name
def test_a_name_before_several_lines_stays_text_and_they_keep_their_layout(name, shown, capsys):
    PRINTER.show({}, concatenated(f"{name}: ", Lines.of("first", "second")), concatenated(name, "."))

    assert capsys.readouterr().out == f"{shown}: first\nsecond\n{shown}.\n"


def test_a_warning_keeps_the_lines_of_invalid_settings(capsys):
    error = InvalidSettings([SettingProblem(origin="a.toml:1", key="node.id", why="It is missing.")])

    warn([concatenated("not read: ", str(error))])

    assert capsys.readouterr().err == (
        "warning: not read: This configuration cannot be used (1 problem):\na.toml:1: node.id\n    It is missing.\n"
    )


def test_a_prompt_lays_out_a_report_as_a_result_does(capsys, monkeypatch):
    monkeypatch.setattr(sys, "stdin", answer := io.StringIO("y\n"))
    monkeypatch.setattr(answer, "isatty", lambda: True)

    make_command.confirm(["\nRisks:", Lines.of("first", "  second")], "Go on?")

    assert capsys.readouterr().err.startswith("\nRisks:\nfirst\n  second\nGo on?")


def test_image_cat_prints_a_value_with_its_lines_tabs_and_spaces(capsys):
    value = "größe\n\t10\xa0kB\u3000東京"

    PRINTER.show({}, image._value_text(value), image._value_text("a\x1b[2Jb"))

    assert capsys.readouterr().out == f"{value}\na\\u001b[2Jb\n"
