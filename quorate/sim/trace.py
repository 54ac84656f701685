"""Formats a simulation's events as readable trace lines. It can print them, hash them to test determinism, and pass
them with messages and node states to a `Recorder` for display.
"""

import hashlib
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Protocol

import attrs

from quorate.metadata.ids import NodeId
from quorate.raft.core.events import (
    Event,
    Proposed,
    RequestFailed,
    RequestReceived,
    ResponseReceived,
    SnapshotInstalled,
)
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.sim.node import SimNode
from quorate.sim.schedule import Schedule

EVENT: Final = "event"
NOTE: Final = "note"
FAULT: Final = "fault"
CLIENT: Final = "client"

Message = list[Any]
"""[sent ms, arrival ms or None, source, target, kind, text, fate, seq]."""
FATE: Final = 6


class Recorder(Protocol):
    """Keeps what a trace reports, for later display (`recording.Recording`)."""

    def line(self, events: int, who: str, kind: str, text: str) -> None: ...

    def message(
        self, source: NodeId, target: NodeId, kind: str, text: str, arrives_ms: int | None
    ) -> Message: ...

    def state(self, node: SimNode) -> None: ...

    def cut_begins(self, number: int, side: Sequence[NodeId], *, inward: bool, outward: bool) -> None: ...

    def cut_ends(self, number: int | None = None) -> None: ...


class Trace:
    """Counts events. Formats lines only if they are shown, hashed or recorded."""

    def __init__(self, schedule: Schedule, show: Callable[[str], None] | None = None) -> None:
        self._schedule = schedule
        self._show = show
        self._digest: hashlib._Hash | None = None
        self.recording: Recorder | None = None
        self.events = 0

    def record_in(self, recording: Recorder) -> None:
        """Starts recording lines, messages and node states."""
        self.recording = recording

    def hash_lines(self) -> None:
        self._digest = hashlib.sha256()

    @property
    def hexdigest(self) -> str:
        return "" if self._digest is None else self._digest.hexdigest()

    @property
    def _is_enabled(self) -> bool:
        return self._show is not None or self._digest is not None or self.recording is not None

    def event(self, who: str, event: Event) -> None:
        self.events += 1
        if self._is_enabled:
            self._line(who, f"← {describe(event)}", EVENT)

    def act(self, who: str, what: str) -> None:
        self.events += 1
        if self._is_enabled:
            self._line(who, f"← {what}", CLIENT if who.startswith("c") else EVENT)

    def line(self, who: str, text: str) -> None:
        """Logs a node's decision."""
        if self._is_enabled:
            self._line(who, text, NOTE)

    def fault(self, who: str, text: str) -> None:
        """Logs the start or end of a fault. `who` is empty if it affects several nodes."""
        if self._is_enabled:
            self._line(who, text, FAULT)

    def _line(self, who: str, text: str, kind: str) -> None:
        line = f"{self.events:>6} {self._schedule.now_ms:>7} {who:<3} {text}"
        if self._digest is not None:
            self._digest.update(line.encode())
        if self._show is not None:
            self._show(line)
        if self.recording is not None:
            self.recording.line(self.events, who, kind, text)

    # ---- recording ---------------------------------------------------------------------------------------

    def sent(
        self, source: NodeId, target: NodeId, message: attrs.AttrsInstance | str, arrives_ms: int | None
    ) -> Message | None:
        """Records a message and returns its entry for `failed`. A lost message has no `arrives_ms`."""
        if self.recording is None:
            return None
        kind = message.partition(" ")[0] if isinstance(message, str) else type(message).__name__
        text = message if isinstance(message, str) else _brief(message)
        return self.recording.message(source, target, kind, text, arrives_ms)

    def failed(self, message: Message | None, fate: str) -> None:
        """Marks a recorded message as undelivered."""
        if message is not None:
            message[FATE] = fate

    def state(self, node: SimNode) -> None:
        if self.recording is not None:
            self.recording.state(node)

    def cut_begins(self, number: int, side: Iterable[NodeId], *, inward: bool, outward: bool) -> None:
        if self.recording is not None:
            self.recording.cut_begins(number, sorted(side), inward=inward, outward=outward)

    def cut_ends(self, number: int | None = None) -> None:
        if self.recording is not None:
            self.recording.cut_ends(number)


def describe(event: Event) -> str:
    """Summarizes an event in one line."""
    match event:
        case RequestReceived(token=token, request=request):
            return f"#{token} {_brief(request)}"
        case ResponseReceived(correlation=correlation, response=response):
            return f"={correlation} {_brief(response)}"
        case RequestFailed(correlation=correlation, failure=failure):
            return f"={correlation} {failure.value}"
        case Proposed(epoch=epoch, batches=batches):
            ends = ", ".join(f"{batch.base_offset}..{batch.end_offset - 1}" for batch in batches)
            return f"Proposed in epoch {epoch}: {ends}"
        case SnapshotInstalled(summary=summary):
            return f"SnapshotInstalled, the log is {summary.start}..{summary.end}"
        case _:
            return _brief(event)


_OMITTED_FIELDS = ("error", "data", "cluster_id", "voter", "endpoints")
_NOTHING = (None, (), 0, False, b"")


def _brief(value: attrs.AttrsInstance) -> str:
    parts = [type(value).__name__.removesuffix("Request")]
    for field in attrs.fields(type(value)):
        content = getattr(value, field.name)
        if field.name == "error" and content.value != 0:
            parts.append(content.name)
        elif field.name == "batches" and content:
            parts.append(f"{content[0].base_offset}..{content[-1].end_offset - 1}")
        elif field.name == "preferred":
            parts.append("preferred=" + ",".join(f"n{key.id}" for key in content))
        elif field.name in ("candidate", "replica") and content is not None:
            parts.append(f"n{content.id}")
        elif field.name not in _OMITTED_FIELDS and content not in _NOTHING:
            text = str(content) if not isinstance(content, LeaderAndEpoch) else f"({content})"
            parts.append(f"{field.name}={text}")
    return " ".join(parts)
