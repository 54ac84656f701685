"""A register on N replicas: a write waits for W of them, a read for R (pure).

One writer numbers the values. A read returns the highest version among its responses. With R + W > N that is at least
the last write that was acknowledged before the read began. The register is regular, not linearizable: while a write
is incomplete, one read may return it and the next one may not.
"""

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

import attrs

from quorate.lab.protocols.process import (
    DeadlineReached,
    Effects,
    Event,
    ReadRequested,
    Received,
    WriteRequested,
)
from quorate.metadata.ids import NodeId

TIMEOUT_MS: Final = 2000


class Versioned(NamedTuple):
    version: int
    value: str

    def __str__(self) -> str:
        return f"{self.value} (version {self.version})" if self.version else "no value"


EMPTY: Final = Versioned(0, "")


@attrs.frozen
class Write:
    number: int
    content: Versioned


@attrs.frozen
class Read:
    number: int


@attrs.frozen
class Response:
    number: int
    content: Versioned


@attrs.frozen
class Result:
    """The outcome of a client's request."""

    request: Write | Read
    began_ms: int
    replicas: tuple[NodeId, ...]
    """The replicas that responded."""
    content: Versioned | None
    """The value read or written, or None if too few responded. A failed write may still be on some replicas."""


def stored_value(disk: Sequence[object]) -> Versioned:
    return next((record for record in reversed(disk) if isinstance(record, Versioned)), EMPTY)


class Replica:
    deadline_ms = None

    def __init__(self, disk: Sequence[object]) -> None:
        self.content = stored_value(disk)

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case Received(sender, Write(number, content)):
                if content > self.content:  # a late write must not replace a newer one
                    self.content = content
                    effects.store.append(content)
                    effects.notes.append(f"stores {content}")
                effects.send.append((sender, Response(number, content)))
            case Received(sender, Read(number)):
                effects.send.append((sender, Response(number, self.content)))
            case _:
                pass
        return effects


class Client:
    """Sends one request at a time to all replicas, and waits for the first `quorum` responses."""

    def __init__(self, replicas: Sequence[NodeId], quorum: int, disk: Sequence[object]) -> None:
        self.quorum = quorum
        self.request: Write | Read | None = None
        self.responses: dict[NodeId, Versioned] = {}
        self.deadline_ms: int | None = None
        self._replicas = replicas
        self._number = len(disk)
        """Each request is on disk, so no version is used twice."""
        self._began_ms = 0
        self._queue: deque[WriteRequested | ReadRequested] = deque()

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case WriteRequested() | ReadRequested():
                self._queue.append(event)
            case Received(sender, Response(number, content)) if self.request and number == self._number:
                self.responses[sender] = content
                if len(self.responses) >= self.quorum:
                    self._finish(self.request, max(self.responses.values()), effects)
            case DeadlineReached() if self.request:
                self._finish(self.request, None, effects)
            case _:
                pass
        if self.request is None and self._queue:
            self._begin(self._queue.popleft(), now_ms, effects)
        return effects

    def _begin(self, event: WriteRequested | ReadRequested, now_ms: int, effects: Effects) -> None:
        self._number += 1
        if isinstance(event, WriteRequested):
            self.request = Write(self._number, Versioned(self._number, event.value))
            effects.notes.append(f"sends {event.value} to all replicas, and waits for {self.quorum}")
        else:
            self.request = Read(self._number)
            effects.notes.append(f"asks all replicas, and waits for {self.quorum}")
        self.responses, self._began_ms, self.deadline_ms = {}, now_ms, now_ms + TIMEOUT_MS
        effects.store.append(self.request)
        effects.broadcast(self._replicas, self.request)

    def _finish(self, request: Write | Read, content: Versioned | None, effects: Effects) -> None:
        effects.results.append(Result(request, self._began_ms, tuple(sorted(self.responses)), content))
        if content is None:
            effects.notes.append(f"fails: it needs {self.quorum} responses and has {len(self.responses)}")
        else:
            effects.notes.append(f"{'has written' if isinstance(request, Write) else 'reads'} {content}")
        self.request = self.deadline_ms = None
