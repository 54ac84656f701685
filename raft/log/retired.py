"""Defines the mark in the meta.properties of a directory on which no node may start, because `storage take-over` or
`hand-back` has moved its voter elsewhere, or is still filling it.

The file is made invalid instead of being removed. Otherwise `format --ignore-formatted` would revive the old log.
"""

import enum
import json
import re
import shlex
from pathlib import Path
from typing import Final, Self

import attrs

from quorate.raft.log.errors import ForeignDirectory

RETIRED_FORMAT: Final = "retired"
"""The quorate.format of such a directory, which every Quorate release rejects."""
RETIRED_VERSION: Final = "retired-by-quorate"
"""Its version, which Kafka rejects."""
TAKE_OVER: Final = "take-over"
HAND_BACK: Final = "hand-back"
_LINE: Final = re.compile(rb'^quorate\.swap=(\w+) (take-over|hand-back) ([\w-]+) (".*")\s*$', re.MULTILINE)


class Stage(enum.Enum):
    UNFINISHED = "unfinished"
    """The target, until the commit."""
    RETIRING = "retiring"
    """The source, while a process that has already read its meta.properties may still start on it."""
    RETIRED = "retired"


@attrs.frozen
class SwapMark:
    """A directory's part in a take-over or hand-back."""

    stage: Stage
    command: str
    id: str
    """Identifies the attempt. It pairs the two directories, whose paths differ between containers."""
    peer: str
    """The path of the other directory, for messages."""

    def encode(self) -> bytes:
        return f"quorate.swap={self.stage.value} {self.command} {self.id} {json.dumps(self.peer)}\n".encode()

    @classmethod
    def find(cls, content: bytes) -> Self | None:
        match = _LINE.search(content)
        if match is None:
            return None
        try:
            return cls(Stage(match[1].decode()), match[2].decode(), match[3].decode(), json.loads(match[4]))
        except ValueError:
            return None


class RetiredDirectory(ForeignDirectory):
    """The source of a take-over or hand-back, or its unfinished target. `mark` is None if it is damaged."""

    def __init__(self, directory: Path, mark: SwapMark | None) -> None:
        what = "This directory is retired"
        if mark is None:
            why, remedy = "its voter has continued in another directory", "use that directory"
        elif mark.stage is Stage.RETIRED:
            owner = "Quorate" if mark.command == TAKE_OVER else "Kafka"
            peer, own = shlex.quote(mark.peer), shlex.quote(str(directory))
            back = (
                f"hand-back {peer} --into {own}"
                if owner == "Quorate"
                else f"take-over {peer} --config CONFIG"
            )
            why = f"`storage {mark.command}` moved its voter to {mark.peer}, so this log and vote are out of date"
            remedy = (
                f"use the {owner} controller on that directory. To go back, stop it and run\n"
                f"`quorate storage {back}`.\n"
                "If that directory is lost for good, run `quorate storage set-aside CONFIG` with\n"
                "--other-directory-lost, and then replace the lost disk (docs/recovery.md)"
            )
        else:
            what = f"The {mark.command} of this voter is not finished"
            direction = "from" if mark.stage is Stage.UNFINISHED else "into"
            why = f"the copy {direction} {mark.peer} is still running, or was interrupted"
            remedy = f"repeat `quorate storage {mark.command}` with the same arguments; no data is lost"
            if mark.stage is Stage.UNFINISHED:
                remedy += (
                    ".\nIf that source is lost for good, replace the lost disk with another metadata.log.dir"
                )
        super().__init__(what, where=directory, why=why, remedy=remedy)
