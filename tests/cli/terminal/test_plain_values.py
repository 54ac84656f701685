"""`PlainCommand` against its reference implementation, typer's own parsing, for every parameter of every command."""

import functools
import os
import pathlib
from unittest import mock

import pytest
import typer.core

from quorate.cli import app
from quorate.cli.terminal.tokens import UsageError
from tools.pages.commands import commands

_VALUES = (
    *("0", "1", "007", "-1", "+1", "1_0", " 1", "٣", "0.05", "1.5", "1e3", "nan", "3601", "65536", "9" * 18, "9" * 30),
    *("json", "JSON", "table", "preferred", "", "a b", "ü", "\udcff", ".", "file", "file/", "missing", "unreadable"),
)  # fmt: skip
_TYPERS = typer.core.TyperCommand.parse_args


@pytest.fixture(autouse=True)
def files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    pathlib.Path("file").touch()
    pathlib.Path("unreadable").touch()
    monkeypatch.setattr(os, "access", lambda path, mode: str(path) != "unreadable")  # also for root


@functools.cache
def _parent():
    return app.root().make_context("quorate", [], resilient_parsing=True)


def _parsed(parse, command, args, *, completing=False):
    """Returns the values with their types, and their sources; or the error."""
    ctx = command.context_class(command, _parent(), command.name, resilient_parsing=completing)
    try:
        parse(command, ctx, list(args))
    except UsageError as error:
        return error.format_message()
    sources = {param.name: ctx.get_parameter_source(param.name) for param in command.params}
    return sources if completing else (sources, {name: repr(value) for name, value in ctx.params.items()})


def _compare(command, args, *, completing=False):
    """Returns whether the command has parsed the arguments without typer."""
    expected = _parsed(_TYPERS, command, args, completing=completing)
    calls = []
    with mock.patch.object(
        typer.core.TyperCommand, "parse_args", lambda *call: calls.append(1) or _TYPERS(*call)
    ):
        assert _parsed(type(command).parse_args, command, args, completing=completing) == expected, args
    return not calls


def _given(param, value):
    if param.param_type_name == "argument":
        return [value]
    return [param.opts[0]] if param.is_flag else [param.opts[0], value]


def _required(command, without=None):
    params = (param for param in command.params if param.required and param is not without)
    return [arg for param in params for arg in _given(param, "1")]


def _leaves():
    return [command for command in commands().values() if not isinstance(command, typer.core.TyperGroup)]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("part", range(8))
def test_every_command_gets_typers_defaults_and_errors(part):
    for command in _leaves()[part::8]:
        for args in ([], _required(command), [*_required(command), "stray"], ["--unknown"]):
            _compare(command, args)
            assert _compare(command, args, completing=True)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("part", range(8))
def test_every_parameter_gets_typers_value_or_error(part):
    distinct = {
        (param.name, param.help, param.required): (command, param)
        for command in _leaves()
        for param in command.params
    }
    is_plain = [
        _compare(command, [*_required(command, without=param), *_given(param, value) * (1 + param.multiple)])
        for command, param in list(distinct.values())[part::8]
        for value in (_VALUES[:1] if getattr(param, "is_flag", False) else _VALUES)
    ]
    assert len(is_plain) / 3 < sum(is_plain) < len(is_plain)


@pytest.mark.parametrize("value", _VALUES)
@pytest.mark.parametrize("option", ["--timeout", "--output", "--command-config", "--partitions", "--topic"])
def test_each_type_gets_typers_value_or_error(option, value):
    _compare(commands()["topics create"], ["--topic", "orders", option, value])


@pytest.mark.parametrize("variable", ["", "host:2181"])
@pytest.mark.parametrize("args", [[], ["--zookeeper", "other:2181"]])
def test_an_option_takes_its_variable_as_under_typer(monkeypatch, variable, args):
    monkeypatch.setenv("QUORATE_ZOOKEEPER", variable)
    command = commands()["zookeeper lock"]

    assert _compare(command, [*args, *_required(command)]) or not (variable or args)
