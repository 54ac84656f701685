"""How an operation fails. The text of each error says what, where, why, and what to do.

`error_translation` turns the errors of other packages into these. The command line gives each kind its exit code.
"""

import contextlib
from collections.abc import Iterator
from typing import Any, ClassVar


class CommandError(Exception):
    """What happened, where, why, and what to do about it. Parts without new information are omitted."""

    kind: ClassVar[str] = "refused"

    def __init__(
        self, what: str, *, where: str | None = None, why: str | None = None, remedy: str | None = None
    ) -> None:
        self.what = what
        self.where = where
        self.why = why
        self.remedy = remedy
        super().__init__(self.text())

    def text(self) -> str:
        """The text for stderr."""
        parts = (("where", self.where), ("why", self.why), ("what to do", self.remedy))
        lines = [self.what]
        lines += [f"  {title}: " + text.replace("\n", "\n    ") for title, text in parts if text]
        return "\n".join(lines)

    def document(self) -> dict[str, Any]:
        """The "error" member of the JSON document."""
        return {
            "kind": self.kind,
            "what": self.what,
            "where": self.where,
            "why": self.why,
            "what_to_do": self.remedy,
        }


class Refused(CommandError):
    """The command refused to run, or failed, or its request was rejected."""


class Fault(CommandError):
    """An unexpected exception: a bug in quorate."""

    kind = "fault"


class WrongUsage(CommandError):
    """The command line is contradictory or invalid."""

    kind = "usage"


class TimedOut(CommandError):
    """There was no response in time. Whether the request took effect is unknown unless the text says so."""

    kind = "no-answer"


class Interrupted(CommandError):
    """Ctrl-C where nothing had to be shut down. Prints no message."""

    kind = "interrupted"


class Unhealthy(CommandError):
    """The result was printed, and it reports a problem."""

    kind = "unhealthy"


def belongs_to_ensemble(subject: str, where: object) -> Refused:
    """For every command that needs Kafka's metadata, and is given a ZooKeeper member's."""
    return Refused(
        f"{subject} belongs to a ZooKeeper ensemble.",
        where=str(where),
        why="it has a tree of znodes, and this command needs the metadata of a Kafka cluster",
        remedy="`quorate zookeeper ls`, `get` and `dump` read the tree, with --directory or --zookeeper;\n"
        "`quorate log` reads a member's records, and `quorate quorum` asks a quorum port",
    )


@contextlib.contextmanager
def option_value(option: str, remedy: str | None = None) -> Iterator[None]:
    """The block parses the value of an option: its ValueError is wrong usage."""
    try:
        yield
    except ValueError as error:
        raise WrongUsage(f"Invalid {option}.", why=str(error), remedy=remedy) from error
