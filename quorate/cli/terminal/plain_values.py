"""Parses a command line whose values are all obviously valid, without importing pydantic.

Typer imports pydantic for the first parameter that is not a flag, even if it has no value. That is a quarter of
the CPU time of `topics list`, and more of a shell completion. Typer still parses any other command line as a whole,
so it words every error.
"""

import contextlib
import enum
import inspect
import os
import pathlib
import re
import types
from typing import Any, Final, get_args, get_origin

import typer
import typer.core
import typer.models

from quorate.cli.terminal.tokens import UsageError

_USES_PYDANTIC: Final = tuple(map(int, typer.__version__.split(".")[:2])) >= (0, 34)
_NUMBERS: Final = {int: r"[0-9]{1,18}", float: r"[0-9]{1,9}(\.[0-9]{1,9})?"}
_UNDERSTOOD: Final = frozenset({
    "autocompletion", "callback", "case_sensitive", "default", "envvar", "help", "hidden", "max", "metavar", "min",
    "param_decls", "show_default",
})  # fmt: skip
"""The settings of an option or argument that this module applies, or that have no effect on a valid value."""


class PlainCommand(typer.core.TyperCommand):
    """A command that converts plain values itself."""

    def parse_args(self, ctx: Any, args: list[str]) -> list[str]:
        if _USES_PYDANTIC and ctx.parent is not None and not self.no_args_is_help:
            with contextlib.suppress(ValueError, UsageError):
                given, extra, _ = self.make_parser(ctx).parse_args(list(args))
                if not ctx.resilient_parsing:  # completion needs no values
                    ctx.params.update(_values(ctx, given, extra))
                _note_sources(ctx, given)
                return []
        return super().parse_args(ctx, args)


def _note_sources(ctx: Any, given: dict[str, Any]) -> None:
    """Records where each value comes from. Completion does not offer an option that is already given."""
    sources: Any = type(ctx.parent.get_parameter_source("help"))  # typer does not export this enum
    for param in ctx.command.get_params(ctx):
        otherwise = sources.ENVIRONMENT if _variable(param) else sources.DEFAULT
        ctx.set_parameter_source(
            param.name, otherwise if given.get(param.name) is None else sources.COMMANDLINE
        )


def _variable(param: Any) -> str | None:
    return (os.environ.get(param.envvar) or None) if param.envvar else None


def _values(ctx: Any, given: dict[str, Any], extra: list[str]) -> dict[str, Any]:
    """Returns the arguments of the command's function. Raises `ValueError` if typer must decide."""
    _require(not extra and "help" not in given)
    declared = inspect.signature(ctx.command.callback, eval_str=True).parameters
    values = {}
    for param in ctx.command.params:
        _require(param.name in declared)
        kind, settings = _declaration(declared[param.name].annotation)
        choices = (given.get(param.name), _variable(param), param.default)
        value = next((choice for choice in choices if choice is not None), None)
        _require(not param.required or bool(value))
        if value is not None:
            value = _converted(value, kind, settings)
        values[param.name] = param.callback(ctx, param, value) if param.callback else value
    return values


def _declaration(annotation: Any) -> tuple[Any, Any]:
    """Splits `Annotated[int | None, typer.Option(…)]` into `int` and the option's settings."""
    kind, settings = get_args(annotation)
    _require(isinstance(settings, typer.models.ParameterInfo))
    usual = vars(typer.Option() if isinstance(settings, typer.models.OptionInfo) else typer.Argument())
    _require(all(name in _UNDERSTOOD or value == usual[name] for name, value in vars(settings).items()))
    if isinstance(kind, types.UnionType):
        (kind,) = set(get_args(kind)) - {types.NoneType}
    return kind, settings


def _converted(value: Any, kind: Any, settings: Any) -> Any:
    if get_origin(kind) is list:
        _require(isinstance(value, list | tuple))
        return [_converted(item, get_args(kind)[0], settings) for item in value]
    if kind is bool:
        _require(isinstance(value, bool))
        return value
    _require(isinstance(value, str | int | float | pathlib.Path))
    text = str(value)
    _require(text.isprintable())
    if kind in _NUMBERS:
        _require(re.fullmatch(_NUMBERS[kind], text) is not None)
        _require(settings.min is None or kind(text) >= settings.min)
        _require(settings.max is None or kind(text) <= settings.max)
    elif kind is pathlib.Path:
        _require(os.access(kind(text), os.R_OK) or not os.path.exists(kind(text)))
    else:
        _require(kind is str or (isinstance(kind, enum.EnumType) and issubclass(kind, str)))
    return kind(text)


def _require(is_plain: bool) -> None:
    if not is_plain:
        raise ValueError("not a plain command line")
