"""Resolves the topic names and patterns that a command is given with --topic."""

import re
from collections.abc import Iterator, Sequence
from typing import Annotated, Final

import typer

from quorate.admin.client.reader import ClusterReader, read_topic_names
from quorate.admin.client.session import Session
from quorate.admin.text import parsing
from quorate.admin.text.shell import in_quotes
from quorate.cli.terminal.command_line import corrected
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.errors import ErrorCode

ABSENT: Final = frozenset({ErrorCode.unknown_topic_or_partition, ErrorCode.unknown_topic_id})
"""The error codes of a missing topic."""

_PATTERN: Final = re.compile(r"[*+?|()\[\]{}^$\\]")
"""Characters that make a name a regular expression; a dot alone does not."""

TopicsOption = Annotated[
    list[str] | None,
    typer.Option("--topic", metavar="NAME", help="Topic name; comma-separated or repeated."),
]
PatternsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--topic",
        metavar="NAME",
        help="Topic name, or a regular expression for the whole name: 'test.*'; comma-separated or repeated.",
    ),
]
ExcludeInternal = Annotated[bool, typer.Option("--exclude-internal", help="Exclude internal topics.")]
IfExists = Annotated[bool, typer.Option("--if-exists", help="Skip topics that do not exist.")]


def required(topics: list[str] | None) -> list[str]:
    """Returns the names given with --topic. Raises `WrongUsage` if there are none."""
    requested = parsing.names(topics or ())
    if not requested:
        raise WrongUsage("No topic given.", remedy="add --topic NAME")
    return requested


def matches(text: str, name: str) -> bool:
    """Tells whether a name or pattern matches a topic, as in kafka-topics, but dots in a plain name are literal."""
    if not _PATTERN.search(text):
        return text == name
    try:
        return re.fullmatch(text, name) is not None
    except re.error as error:
        raise WrongUsage("Invalid --topic.", why=f"{text!r} is not a regular expression: {error}") from None


def glob_hints(texts: Sequence[str]) -> Iterator[str]:
    """Yields a hint with the equivalent regular expression for each shell pattern, such as `test*`."""
    for text in texts:
        start = text.removesuffix("*")
        if start and start != text and not start.endswith(".") and not _PATTERN.search(start):
            yield f"write {in_quotes(start + '.*')} for all names that begin with '{start}'"


async def expand_patterns(session: Session, texts: Sequence[str], *, if_exists: bool) -> list[str]:
    """Returns the topic names, with each pattern replaced by the topics that it matches.

    Raises:
        Refused: a pattern matches no topic, and --if-exists is not given.
    """
    if not any(map(_PATTERN.search, texts)):
        return list(texts)
    present = await read_topic_names(ClusterReader(session))
    names: list[str] = []
    for text in texts:
        matched = [name for name in present if matches(text, name)] if _PATTERN.search(text) else [text]
        if not matched and not if_exists:
            raise Refused(
                f"No topic matches {text!r}.",
                why="it is read as a regular expression that must match the whole name",
                remedy=next(glob_hints([text]), "`quorate topics list` shows the names"),
            )
        names += matched
    return list(dict.fromkeys(names))


async def literal_names(
    session: Session, topics: list[str] | None, *, if_exists: bool, option: str = "--topic"
) -> list[str]:
    """Returns the names of the topics to change. A pattern is rejected with a command that lists its matches.

    Raises:
        WrongUsage: there is a pattern, or no topic.
    """
    requested = required(topics)
    names = await expand_patterns(session, requested, if_exists=if_exists)
    pattern = next(filter(_PATTERN.search, requested), None)
    if pattern is not None and names:
        raise WrongUsage(
            f"Invalid {option}.",
            why=f"{pattern!r} is a pattern; this command needs names",
            remedy=f"to select all matches, run `{corrected(option, ','.join(names), without=[option])}`",
        )
    return names
