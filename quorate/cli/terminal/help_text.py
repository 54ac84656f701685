"""Describes arguments and options for `--help` and for the generated command reference.

Typer's own descriptions differ between its releases, and recent ones show Python types such as `<list[Path]>`.
"""

import re
from collections.abc import Callable
from typing import Any, Final

import typer
import typer.core

lazy from quorate.cli.terminal.examples import examples_of

_RANGES: Final = (
    (r"([-\d.]+)<=x<=([-\d.]+)", r"\1 to \2"),
    (r"\bx>=([-\d.]+)", r"at least \1"),
    (r"\bx<=([-\d.]+)", r"at most \1"),
)
_CHOICES: Final = r" [<\[]([\w.-]+(?:\|[\w.-]+)+)[>\]]$"


class PlainHelp:
    """A mixin for typer's command and group classes that writes their usage line, parameter lists and examples."""

    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        return usage(self)

    def format_options(self, ctx: Any, formatter: Any) -> None:
        for kind, heading in (("argument", "Arguments"), ("option", "Options")):
            if rows := parameter_rows(ctx, kind):
                with formatter.section(heading):
                    formatter.write_dl(rows)
        if isinstance(self, typer.core.TyperGroup):
            self.format_commands(ctx, formatter)
        _format_examples(ctx, formatter)


class _Command(PlainHelp, typer.core.TyperCommand):
    """A command with plain help."""


class App(typer.Typer):
    """A typer application whose commands have plain help."""

    def command[Function: Callable[..., Any]](
        self, *args: Any, **settings: Any
    ) -> Callable[[Function], Function]:
        return super().command(*args, cls=_Command, **settings)


def usage(command: Any) -> list[str]:
    """Returns what follows the command's name in its usage line."""
    pieces = ["[OPTIONS]"]
    arguments = (param for param in command.params if param.param_type_name == "argument")
    pieces += [argument_name(param) if param.required else f"[{argument_name(param)}]" for param in arguments]
    if isinstance(command, typer.core.TyperGroup):
        pieces.append("[COMMAND]" if command.invoke_without_command else "COMMAND [ARGS]...")
    return pieces


def parameter_rows(ctx: Any, kind: str) -> list[tuple[str, str]]:
    """Returns the name and description of each visible "argument" or "option" of the context's command."""
    rows = []
    for param in ctx.command.get_params(ctx):
        if param.param_type_name != kind or (record := param.get_help_record(ctx)) is None:
            continue
        name, description = record
        for pattern, replacement in _RANGES:
            description = re.sub(pattern, replacement, description)
        rows.append(
            (argument_name(param) if kind == "argument" else re.sub(_CHOICES, r" \1", name), description)
        )
    return rows


def argument_name(param: Any) -> str:
    name: str = (param.metavar or param.name.upper()).rstrip("…")
    if name.startswith("["):
        name = name.strip("[]…")
    return f"{name}…" if param.nargs == -1 else name


def _format_examples(ctx: Any, formatter: Any) -> None:
    width = formatter.width - 2
    for number, example in enumerate(examples_of(ctx.command_path, getattr(ctx.command, "commands", ()))):
        formatter.write("\n" if number else "\nExamples:\n")
        for line in (*example.comment(width), example.line):
            formatter.write(f"  {line}\n")
