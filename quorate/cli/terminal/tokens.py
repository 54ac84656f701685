"""Splits a command line into options and positional arguments, and defines the errors of the parser."""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import attrs
import typer

from quorate.metadata.explained import ErrorKind, ExplainedError

ETCDCTL_OPTIONS: Final = {"--endpoints": "--bootstrap", "--write-out": "--output", "-w": "--output"}
"""etcdctl's global options, which may come before the command."""
OPTION_SYNONYMS: Final = {
    **ETCDCTL_OPTIONS,
    "--format": "--output",
    "--bootstrap-servers": "--bootstrap",
    "--broker-list": "--bootstrap",
    "--controller-directory-id": "--directory-id",
    "--node-id": "--id",
    "-p": "--partitions",
    "-r": "--replication-factor",
}
"""Maps an alias to a Quorate option. It applies to commands that have that option but not the alias."""
COMMON: Final = (
    "--bootstrap",
    "--bootstrap-server",
    "--bootstrap-controller",
    "--profile",
    "--output",
    "-o",
    "--timeout",
    "--command-config",
    "--broker-command-config",
    "--controller-command-config",
)
"""The options of `options` that are also accepted before the command. All have a value."""
_DASHES: Final = re.compile("-*[\u2010-\u2015\u2212][-\u2010-\u2015\u2212]*")
"""Dashes that word processors and web pages put in place of two hyphens."""

UsageError: Final[Any] = typer.BadParameter.__mro__[1]
"""The parser's base class of usage errors; typer exports only this subclass."""


class Unparsable(ExplainedError):
    """A usage error that is found before any command runs."""

    kind = ErrorKind.USAGE


@attrs.frozen
class Token:
    """An option with its value, or a positional argument, whose `name` is empty.

    `typed` is the original text, before typographic dashes were replaced with hyphens.
    """

    name: str
    argv: tuple[str, ...]
    typed: tuple[str, ...] = ()

    @property
    def value(self) -> tuple[str, ...]:
        """The value, which is attached to the option or is the next argument. Empty if there is none."""
        if not self.name:
            return self.argv
        attached = self.argv[0].removeprefix(self.name)
        return (attached.removeprefix("="),) if attached else self.argv[1:]


def options_by_name(command: Any) -> dict[str, Any]:
    """Maps each spelling of a command's options to the option."""
    options = (param for param in getattr(command, "params", ()) if param.param_type_name == "option")
    return {name: option for option in options for name in (*option.opts, *option.secondary_opts)}


def option_arities(command: Any) -> dict[str, bool]:
    """Maps each option of a command to whether it takes a value."""
    own = {name: not (option.is_flag or option.count) for name, option in options_by_name(command).items()}
    return {"--help": False, "-h": False, **own}


def tokenize(args: Sequence[str], takes_value: Mapping[str, bool]) -> Iterator[Token]:
    """Splits a command line into options with their values, and positional arguments. "--" and the rest are one
    token.
    """
    position = 0
    while position < len(args):
        arg = args[position]
        if arg == "--":
            yield Token("--", tuple(args[position:]), tuple(args[position:]))
            return
        arg = _DASHES.sub("--", arg, count=1) if _DASHES.match(arg) else arg
        name = _option_name(arg)
        has_attached_value = "=" in arg if name.startswith("--") else len(arg) > 2
        end = position + (2 if takes_value.get(name, False) and not has_attached_value else 1)
        yield Token(name, (arg, *args[position + 1 : end]), tuple(args[position:end]))
        position = end


def _option_name(arg: str) -> str:
    """Returns the name of the option in `arg`, or an empty string for a positional argument."""
    if arg.startswith("--"):
        return arg.partition("=")[0]
    return arg[:2] if arg.startswith("-") and len(arg) > 1 else ""
