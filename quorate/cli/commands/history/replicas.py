"""Reports moved replicas for `quorate history diff --replicas-of`, and writes the file that moves them back."""

import itertools
import json
import pathlib
import textwrap
from collections.abc import Iterator, Sequence
from typing import Any, Final

import attrs

from quorate.admin.text.partition_files import Assignments, assignments_document
from quorate.admin.text.wording import first_names, plural, printable
from quorate.cli.terminal.command_line import related
from quorate.history.entries import Entry
from quorate.history.reader import LoadedState
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.path_checks import exists, is_file
from quorate.procedures.replicas.checks import grouped_reasons
from quorate.procedures.undo.assignments import (
    SUGGESTED_THROTTLE,
    Comparison,
    Return,
    compare_replicas,
    plan_return,
)
from quorate.server.config.files import PLAN_LIMITS

_MAX_PARTITIONS: Final = 20
"""The most partitions of one topic that the text lists."""
_DEFAULT_FILE: Final = pathlib.Path("replicas.json")
_THROTTLE: Final = ("--throttle", SUGGESTED_THROTTLE)


@attrs.frozen(kw_only=True)
class ReplicaReport:
    """How the replicas of the named topics differ, and the commands that bring the earlier ones back."""

    earlier: LoadedState
    comparison: Comparison
    plan: Return | None
    """None if the later state is a backup, which no command can change."""
    file: pathlib.Path | None
    """The value of --write-replicas."""

    @classmethod
    def of(
        cls, earlier: LoadedState, later: LoadedState, topics: Sequence[str], file: pathlib.Path | None
    ) -> ReplicaReport:
        """Compares these topics. Raises `Refused` for a name that neither state has."""
        images = (earlier.image, later.image)
        if unknown := [name for name in topics if not any(image.topics.key_of(name) for image in images)]:
            raise Refused(
                f"Neither state has topic {first_names(unknown)}.", remedy="give --replicas-of exact names"
            )
        comparison = compare_replicas(*images, topics)
        plan = None if later.backup else plan_return(comparison.moved, later.image)
        return cls(earlier=earlier, comparison=comparison, plan=plan, file=file)

    def write(self) -> None:
        """Writes the file, if one was requested and any assignment can return."""
        if self.file and self.plan and self.plan.assignments:
            _write_new(self.file, self.plan.assignments)

    def document(self) -> dict[str, Any]:
        assignments, left_out = self.plan or Return({}, {})
        return {
            "partitions": [
                {
                    "topic": move.topic,
                    "partition": move.partition,
                    "before": [*move.earlier.replicas],
                    "after": [*move.current.replicas],
                    "left_out": left_out.get((move.topic, move.partition)),
                }
                for move in self.comparison.moved
            ],
            "not_compared": [
                {"topic": name, "why": why} for name, why in self.comparison.not_compared.items()
            ],
            "file": str(self.file) if self.file and assignments else None,
            "commands": [command for _, command in self._steps()],
        }

    def difference_lines(self) -> Iterator[str]:
        for topic, group in itertools.groupby(self.comparison.moved, key=lambda move: move.topic):
            moves = [*group]
            listed = moves[:_MAX_PARTITIONS]
            yield from Entry(
                "partition",
                topic,
                "moved",
                [
                    (f"{topic}-{move.partition}", _shown(move.earlier), _shown(move.current))
                    for move in listed
                ],
                len(moves) - len(listed),
            ).lines()

    def advice_lines(self) -> Iterator[str]:
        assignments, left_out = self.plan or Return({}, {})
        if self.file and assignments:
            yield from _paragraph(
                f"{self.file} has the earlier replicas of {plural(len(assignments), 'partition')}."
            )
        elif self.file:
            yield from _paragraph(f"No replicas can be moved back, so {self.file} was not written.")
        reasons = [f"topic {name}: {why}" for name, why in self.comparison.not_compared.items()]
        if reasons := reasons + grouped_reasons(left_out).splitlines():
            yield "\nLeft out:"
            for reason in reasons:
                yield from _wrapped(reason, "  ", "    ")
        for purpose, command in self._steps():
            yield from _paragraph(purpose)
            yield f"  {command}"

    def _steps(self) -> Iterator[tuple[str, str]]:
        """Yields the commands to run, in order, each with its purpose."""
        if self.plan is None:
            return
        if self.file and self.plan.assignments:
            file = ("--reassignment-json-file", self.file)
            yield (
                "To move them back, with a throttle in bytes per second:",
                related("partitions", "reassign", "execute", *file, *_THROTTLE),
            )
            yield (
                "Then repeat this until the moves are complete. It removes the throttle:",
                related("partitions", "reassign", "verify", *file, "--remove-throttles"),
            )
        for topic, factor in self.comparison.factors.items():
            yield (
                f"To give every partition of {topic} its earlier replication factor:",
                related("topics", "alter", "--topic", topic, "--replication-factor", factor, *_THROTTLE),
            )
        if topics := sorted({topic for topic, _ in self.plan.left_out} & self.comparison.factors.keys()):
            yield (
                "That chooses the brokers itself, so compare again afterwards:",
                self._writing_command(topics),
            )
        elif not self.file and self.plan.assignments:
            yield "To write the file that moves the replicas back:", self._writing_command(())

    def _writing_command(self, topics: Sequence[str]) -> str:
        """Returns the diff that writes a file for these topics, and for those that this run has not written."""
        unwritten = () if self.file or not self.plan else (topic for topic, _ in self.plan.assignments)
        backup = self.earlier.backup
        return related(
            *("history", "diff"),
            *(("--backup", backup) if backup else ("--at", self.earlier.image.offset)),
            *("--replicas-of", ",".join(sorted({*topics, *unwritten}))),
            *("--write-replicas", _unused(self.file or _DEFAULT_FILE)),
        )


def _unused(path: pathlib.Path) -> pathlib.Path:
    """Returns the path, or one with a number if it exists."""
    numbered = (path.parent / f"{path.stem}-{number}{path.suffix}" for number in itertools.count(2))
    return next(name for name in itertools.chain([path], numbered) if not exists(name))


def _write_new(path: pathlib.Path, assignments: Assignments) -> None:
    """Writes a reassignment file. An existing file is accepted only if it has the same content."""
    document = assignments_document(assignments, with_log_dirs=False)
    content = f"{json.dumps(document, separators=(',', ':'))}\n".encode()
    if len(content) > PLAN_LIMITS.size:
        raise Refused(
            f"{plural(len(assignments), 'partition')} are too many for one reassignment file.",
            remedy="name fewer topics with --replicas-of",
        )
    try:
        if is_file(path) and path.stat().st_size == len(content) and path.read_bytes() == content:
            return
        with path.open("xb") as file:
            file.write(content)
    except FileExistsError:
        raise Refused(
            "The file of --write-replicas exists already.",
            where=str(path),
            remedy="delete it, or name another file",
        ) from None
    except OSError as error:
        raise Refused(
            "The file of --write-replicas cannot be written.", where=str(path), why=error.strerror
        ) from error


def _shown(partition: PartitionRegistration) -> str:
    return ",".join(map(str, partition.replicas)) + (" (moving)" if partition.is_reassigning else "")


def _paragraph(text: str) -> list[str]:
    return ["", *_wrapped(text, "", "")]


def _wrapped(text: str, first: str, others: str) -> list[str]:
    return textwrap.wrap(
        printable(text),
        79,
        initial_indent=first,
        subsequent_indent=others,
        break_long_words=False,
        break_on_hyphens=False,
    )
