"""Completes profile names, topic names and broker ids in the shell.

The name of an option decides what it takes, so a new command needs no declaration. Only completion imports this module.
"""

import contextlib
import functools
import os
import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple

from quorate.cli.terminal.command_line import Line, line_of
from quorate.cli.terminal.tokens import COMMON, option_arities, options_by_name
from quorate.metadata.explained import ExplainedError
lazy from quorate.admin.client import profile_files
lazy from quorate.cli.terminal import cluster_names
lazy from quorate.metadata.image.guardrails import DEFINITIONS

_Kind = Literal["profiles", "topics", "brokers"]

MAX_CANDIDATES: Final = 1000
_BROKER_OPTIONS: Final = ("--broker", "--broker-list", "--replica-assignment")
_GUARDRAIL_SUBJECTS: Final[Mapping[str, _Kind]] = {"TOPIC": "topics", "ID": "brokers"}
_WORD_BREAK: Final = re.compile(r"[:=@]+")
"""The characters of a value that bash passes as words of their own."""
_ATTACHED_VALUE: Final = re.compile(r" (--[a-z-]+)=\S*\Z")


class _Candidate(NamedTuple):
    """A completion, with the fields of the parser's own class, which typer does not export."""

    value: str
    type: str = "plain"
    help: str | None = None


def rejoined(pieces: Sequence[str]) -> list[str]:
    """Joins the words into which bash splits `--bootstrap=host:9092`."""
    args: list[str] = []
    for previous, word in zip(["", *pieces], pieces, strict=False):
        follows_break = _WORD_BREAK.fullmatch(previous) and not word.startswith("--")
        if args and (follows_break or _WORD_BREAK.fullmatch(word)):
            args[-1] += word
        else:
            args.append(word)
    return args


def attach(path: Sequence[str], command: Any, args: Sequence[str], subject: str | None = None) -> None:
    """Makes a command or group complete names after `args`. `subject` is the option that takes its bare values."""
    attached = _option_in_current_word()
    line = line_of(path, command, [*args, attached] if attached else args)
    unfinished = _unfinished_option(line)
    bare = subject if subject is not None and line.accepts(subject) else ""
    # The parser does not find the option before bash's separate `=`, so it asks an argument or the command.
    lacks_value = unfinished is not None and not any(line.tokens[-1].value)
    awaiting = options_by_name(command).get(line.tokens[-1].name) if lacks_value else None
    for part in (command, *command.params):
        is_option = getattr(part, "param_type_name", "") == "option"
        option = part.opts[0] if is_option else unfinished or bare
        owner = awaiting or part
        default = functools.partial(owner.__class__.shell_complete, owner)
        part.shell_complete = functools.partial(_complete, default, line, option)
        if attached:
            part.shell_complete = functools.partial(_with_prefix, f"{attached}=", part.shell_complete)


def _option_in_current_word() -> str | None:
    """Returns the option of `--topic=x`. zsh and fish replace that whole word, but the parser completes only `x`."""
    match = _ATTACHED_VALUE.search(os.environ.get("_TYPER_COMPLETE_ARGS", ""))
    return match[1] if match else None


def _with_prefix(prefix: str, complete: Callable[..., list[Any]], ctx: Any, incomplete: str) -> list[Any]:
    return [_Candidate(prefix + item.value, item.type, item.help) for item in complete(ctx, incomplete)]


def _unfinished_option(line: Line) -> str | None:
    """Returns the last option if the cursor is in its value. The parser misses aliases and word breaks."""
    if not line.tokens:
        return None
    name, value = line.name_of(line.tokens[-1]), "".join(line.tokens[-1].value)
    takes_value = name in COMMON or option_arities(line.command).get(name)
    return name if takes_value and value[-1:] in ("", ":", "=") else None


def _complete(
    default: Callable[..., list[Any]], line: Line, option: str, ctx: Any, incomplete: str
) -> list[Any]:
    given = {name: "".join(value) for name, value in line.given().items()}
    if incomplete == ":" and line.tokens:  # it ends the last value, and bash replaces only the text after it
        option, incomplete = line.name_of(line.tokens[-1]), ""
    kind = _kind_of(line, option, given)
    head = incomplete[: max(map(incomplete.rfind, ",:")) + 1]
    if line.path[:1] == ("guardrails",) and not option:
        subjects = {f"{name}.": definition.subject or "" for name, definition in DEFINITIONS.items()}
        head = next(filter(incomplete.startswith, subjects), "")
        kind = _GUARDRAIL_SUBJECTS.get(subjects.get(head, ""))
    if kind is None or incomplete.startswith("-"):
        return default(ctx, incomplete)
    if os.environ.get("_TYPER_COMPLETE_FISH_ACTION") == "is-args":
        # fish first asks whether there are candidates. A lookup for that would double the wait.
        return [_Candidate(incomplete)]
    is_assignment = option == "--replica-assignment"
    listed = (
        (head or given.get(option, "")).rpartition(",")[2].split(":") if is_assignment else head.split(",")
    )
    candidates = (head + name for name in _names(kind, given) if name not in listed)
    matches = sorted(text for text in candidates if text.startswith(incomplete))
    # The last match stays, or the shell would insert a prefix that only the first ones share.
    del matches[MAX_CANDIDATES - 1 : -1]
    return [_Candidate(text) for text in matches]


def _kind_of(line: Line, option: str, given: Mapping[str, str]) -> _Kind | None:
    """Returns what an option takes. An empty `option` stands for an argument."""
    if option == "--profile" or (
        not option and line.path in (("profiles", "describe"), ("profiles", "delete"))
    ):
        return "profiles"
    if not line.accepts("--profile") or not line.accepts(option) or "--directory" in given:
        return None
    entity_type = given.get("--entity-type", "").removesuffix("s") if option == "--entity-name" else None
    if option == "--topic" or entity_type == "topic":
        return None if line.path == ("topics", "create") else "topics"
    if option in _BROKER_OPTIONS or entity_type == "broker" or (line.path[0], option) == ("brokers", "--id"):
        return "brokers"
    return "brokers" if options_by_name(line.command)[option].metavar == "ID,ID" else None


def _names(kind: _Kind, given: Mapping[str, str]) -> list[str]:
    # These imports would slow the completion of commands and options.
    if kind == "profiles":
        with contextlib.suppress(ExplainedError):
            return profile_files.names()
        return []
    return cluster_names.look_up(cluster_names.topics if kind == "topics" else cluster_names.brokers, given)
