"""Translates every exception that may end a command: the parser's here, all others in `error_translation`."""

from typing import Any

import typer

from quorate.admin.cli.alias_group import UsageError
from quorate.admin.error_translation import as_command_error, first_cause
from quorate.admin.errors import CommandError, Interrupted, WrongUsage


def translate(error: BaseException) -> CommandError:
    """Returns the error as a `CommandError`. A group is translated as its first cause."""
    if isinstance(error, BaseExceptionGroup):
        error = first_cause(error)
    if isinstance(error, UsageError):
        return _usage(error)
    if isinstance(error, typer.Abort):
        return Interrupted("")
    return as_command_error(error)


def _usage(error: Any) -> CommandError:
    """The parser's own text. Without a command, that is the help."""
    if type(error).__name__ == "NoArgsIsHelpError":
        return WrongUsage(error.format_message().strip())
    path = error.ctx.command_path if error.ctx is not None else "quorate"
    return WrongUsage(error.format_message(), remedy=getattr(error, "remedy", f"see `{path} --help`"))
