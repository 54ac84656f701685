"""Converts a command's exceptions to errors for the user. All but parser errors go to `error_translation`."""

from typing import Any

import typer

from quorate.admin.error_translation import as_explained, first_cause
from quorate.cli.terminal.command_line import has_secret, with_target
from quorate.cli.terminal.tokens import UsageError
from quorate.metadata.command_errors import Interrupted, WrongUsage
from quorate.metadata.explained import ExplainedError


def translate(error: BaseException) -> ExplainedError:
    """Returns the error as an `ExplainedError`. A group is translated as its first cause.

    The commands that it suggests get the connection options of the running command.
    """
    explained = _explained(error)
    explained.what = with_target(explained.what)
    explained.why = explained.why and with_target(explained.why)
    explained.remedy = explained.remedy and with_target(explained.remedy)
    return explained


def _explained(error: BaseException) -> ExplainedError:
    if isinstance(error, BaseExceptionGroup):
        error = first_cause(error)
    if isinstance(error, UsageError):
        return _usage(error)
    if isinstance(error, typer.Abort):
        return Interrupted("")
    return as_explained(error)


def _usage(error: Any) -> ExplainedError:
    """Converts a parser error to `WrongUsage` with the same text. If no command was given, that text is the help."""
    if type(error).__name__ == "NoArgsIsHelpError":
        return WrongUsage(error.format_message().strip())
    message = error.format_message().replace(
        ": Value error, ", ": ", 1
    )  # pydantic's prefix, in recent typers
    message = message.replace("\n\t", " ")  # the parser lists choices in lines
    if message.startswith("Got unexpected extra argument") and has_secret():
        message = (
            "Unexpected argument; it is not shown, because it may be a secret. Check the quotation marks."
        )
    path = error.ctx.command_path if error.ctx is not None else "quorate"
    return WrongUsage(message, remedy=f"see `{path} --help`")
