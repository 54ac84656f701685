"""Turns a function into a CLI command that has the common options and can print its errors as JSON. Also provides
the confirmation prompt of destructive commands.

    @app.command("info")
    @offline_command
    def storage_info(printer: Printer, path: ...) -> None:

To the parser this command has its own options and --output; the function gets a `Printer` made of the latter.
It uses `make_command`, as `command.cluster_command` does for commands that need a cluster. If a command fails before it
has printed and --output is json, the document on stdout is the error.
"""

import inspect
import pathlib
import sys
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Concatenate, Final

import typer

from quorate.admin.text.table import Table
from quorate.cli.terminal.options import OutputOption
from quorate.cli.terminal.output import OutputFormat, Printer, printable_part
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.printable import printable
lazy from quorate.cli.terminal.explain import translate

Common = tuple[str, Any, Any]
"""An option that many commands share, as its parameter name, annotation and default."""

OUTPUT: Final[Common] = ("output", OutputOption, OutputFormat.TABLE)


class OptionGroup:
    """The base of attrs classes whose fields are options. A parameter of such a class stands for all of them."""


def offline_command[**P](function: Callable[Concatenate[Printer, P], None]) -> Callable[..., None]:
    """Turns a function that needs no cluster into a command."""

    def run(printer: Printer, common: dict[str, Any], arguments: dict[str, Any]) -> None:
        function(printer, **arguments)  # type: ignore[call-arg]  # as in cluster_command

    return make_command(function, (OUTPUT,), run)


def make_command(
    function: Callable[..., Any],
    common: tuple[Common, ...],
    run: Callable[[Printer, dict[str, Any], dict[str, Any]], None],
    *,
    supplied: int = 1,
) -> Callable[..., None]:
    """Wraps `function` with the signature that the parser needs: the command's own options, then the common ones.

    The first `supplied` parameters of `function` are not options: `run` supplies them.
    """
    declared = list(inspect.signature(function, eval_str=True).parameters.values())[supplied:]
    groups = {
        parameter.name: parameter.annotation
        for parameter in declared
        if parameter.annotation in OptionGroup.__subclasses__()
    }
    fields = {name: inspect.signature(group).parameters for name, group in groups.items()}
    own_parameters = [
        part
        for parameter in declared
        for part in (fields[parameter.name].values() if parameter.name in groups else [parameter])
    ]
    common_parameters = [
        inspect.Parameter(name, inspect.Parameter.KEYWORD_ONLY, default=default, annotation=annotation)
        for name, annotation, default in common
    ]

    def command(**values: Any) -> None:
        typed = list(values.values())
        common_values = {name: values.pop(name) for name, _, _ in common}
        for name, group in groups.items():
            values[name] = group(**{field: values.pop(field) for field in fields[name]})
        printer = Printer(common_values["output"])
        try:
            refuse_dash(typed)
            run(printer, common_values, values)
        except BaseException as error:
            if printer.form is OutputFormat.JSON and not printer.printed:
                printer.show({"error": translate(error).document()})
            raise

    parameters = [
        *(parameter.replace(kind=inspect.Parameter.KEYWORD_ONLY) for parameter in own_parameters),
        *common_parameters,
    ]
    command.__name__ = function.__name__
    command.__doc__ = function.__doc__
    command.__module__ = function.__module__
    command.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return command


def refuse_dash(values: Iterable[object]) -> None:
    """Rejects the path `-`, which many programs take for stdout.

    Otherwise `save - > FILE` would succeed, and leave only the summary in FILE.
    """
    if pathlib.Path("-") in values:
        raise WrongUsage(
            "The path - does not stand for stdin or stdout.",
            remedy="name a file, and copy it with cat. For a file that is named -, give its absolute path",
        )


def check_can_confirm() -> None:
    """Raises `WrongUsage` if the user cannot be asked for confirmation, because stdin is not a terminal."""
    if not sys.stdin.isatty():
        raise WrongUsage(
            "Confirmation is needed, and stdin is not a terminal.",
            why="--yes is not given",
            remedy="check the output of --dry-run, then add --yes",
        )


def confirm(report: Sequence[str | Table], question: str) -> None:
    """Shows what is about to happen and asks for confirmation; both on stderr, since stdout is for the result.

    Raises:
        WrongUsage: stdin is not a terminal. Refused: the user did not confirm.
    """
    check_can_confirm()
    for part in report:
        sys.stderr.write(
            "\n".join(part.lines() if isinstance(part, Table) else (printable_part(part),)) + "\n"
        )
    if not typer.confirm(printable(question), err=True):
        raise Refused("Nothing was changed.", why="you did not confirm")
