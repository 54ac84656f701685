"""Rejects empty values, malformed whole numbers and conflicting repetitions, in every option and argument.

An empty value usually comes from an unset shell variable. A command that took it as omitted would apply its default,
which may be all operations or all topics.
"""

import copy
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from quorate.cli.terminal.help_text import argument_name
from quorate.cli.terminal.tokens import Token, Unparsable, UsageError, tokenize
from quorate.metadata.explained import ExplainedError

_LAST_VALUE_WINS: Final = frozenset({
    "--bootstrap", "--command-config", "--broker-command-config", "--controller-command-config",
    "--zookeeper", "--zookeeper-config",
    "--timeout", "--session-timeout", "--output", "--log-format",
    "--name", "--keep", "--fallback-directory",  # of `snapshot rotate`, which quorate-backup@.service wraps
})  # fmt: skip
"""The options that a wrapper script may set, and its caller override."""
_FREE_TEXT: Final = ("--password", "--identifier")
"""The options whose value may consist of commas."""
_ACL_NAMES: Final = ("--topic", "--group", "--transactional-id", "--delegation-token", "--user-principal")
_STORED_NAMES: Final = {
    "acls list": _ACL_NAMES,
    "acls remove": (*_ACL_NAMES, "--allow-host", "--deny-host"),
    "quotas alter": ("--user", "--client"),
    "users delete": ("--user",),
}
"""The options that take a blank name literally, so that an entry which has one can be removed."""
_GIVE_VALUE: Final = "give a value; if it comes from a shell variable, check that the variable is set"


def check_values(ctx: Any, args: Sequence[str]) -> None:
    """Raises `Unparsable` for an empty value, a malformed whole number, or different values of a single option."""
    given = _all_values(ctx, args)
    if given.get("help") is True:
        return
    stored_names = () if "add_config" in given else _STORED_NAMES.get(ctx.command_path.partition(" ")[2], ())
    for param in ctx.command.params:
        is_option = param.param_type_name == "option"
        name = param.opts[0] if is_option else argument_name(param).removesuffix("…")
        parsed = given.get(param.name)
        values = list(parsed) if isinstance(parsed, list | tuple) else [parsed]
        if name in _LAST_VALUE_WINS:
            values = values[-1:]
        elif name == "COMMAND":  # the program's own arguments may be empty
            values = values[:1]
        for value in values:
            is_stored_name = name in stored_names and value != ""
            if isinstance(value, str) and not is_stored_name:
                reject_empty(name, value, Unparsable)
            if isinstance(value, str) and param.type_descriptor.item_type is int:
                _check_whole_number(name, value)
        if is_option and not param.multiple and len(set(values)) > 1:
            raise _repetition_error(param)


def reject_option_as_value(token: Token, options: Collection[str]) -> None:
    """Raises `Unparsable` if an option would take one of `options` as its value.

    The shell drops an empty variable without quotation marks, so `--topic $T --dry-run` would be no dry run.
    """
    if token.name == "--" or len(token.argv) < 2:
        return
    following = next(tokenize(token.value, {})).argv[0]
    # A short option must stand alone, because ids and passwords may begin with a hyphen.
    name = following.partition("=")[0] if following.startswith("--") else following
    if name in options:
        attached = f"{token.name}=VALUE" if token.name.startswith("--") else f"{token.name}VALUE"
        raise Unparsable(
            f"Invalid {token.name}.",
            why=f"the value is missing before {name}",
            remedy=f"{_GIVE_VALUE};\nfor a value that looks like an option, write {attached}",
        )


def is_empty(value: str) -> bool:
    """Tells whether a value is empty, blank, or a list without entries."""
    return not value.replace(",", "").strip()


def reject_empty(name: str, value: str, error: type[ExplainedError]) -> None:
    """Raises `error` if the value of an option or argument is empty."""
    if is_empty(value) and not (name in _FREE_TEXT and "," in value):
        raise error(
            f"Invalid {name}.",
            why="the value has only commas" if "," in value else "the value is empty",
            remedy=_GIVE_VALUE,
        )


def _check_whole_number(name: str, value: str) -> None:
    """Rejects what only the parser would take for a whole number: it reads `1.000` as 1."""
    if not re.fullmatch(r"-?[0-9]+", value):
        raise Unparsable(
            f"Invalid value for '{name}'.",
            why=f"{value!a} is not a whole number",
            remedy="give only digits, without a separator or a unit",
        )


def _repetition_error(option: Any) -> Unparsable:
    """Returns the error for a repeated option. It omits the values, which may be secrets."""
    if option.is_flag:
        return Unparsable(
            f"{option.opts[0]} contradicts {option.secondary_opts[0]}.", remedy="give only one of them"
        )
    is_list = "," in (option.metavar or "")
    return Unparsable(
        f"{' / '.join(option.opts)} is repeated with different values.",
        why="it takes one value, which applies to the whole command",
        remedy="give it once, "
        + ("with a comma-separated list" if is_list else "or run a command for each value"),
    )


def _all_values(ctx: Any, args: Sequence[str]) -> Mapping[str, Any]:
    """Parses the arguments with the command's own parser, but as if every option were repeatable."""
    parser = ctx.command.make_parser(ctx)
    for param in ctx.command.params:
        if param.param_type_name == "option":
            repeatable = copy.copy(param)
            repeatable.multiple = True
            repeatable.add_to_parser(parser, ctx)
    try:
        return dict(parser.parse_args(list(args))[0])
    except UsageError:  # the command's own parsing reports it
        return {}
