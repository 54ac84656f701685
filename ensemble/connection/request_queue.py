"""The unanswered requests of one connection, in the order in which the client has sent them (pure).

From the oldest to the newest, they are in `forwarded`, in `next` and in `waiting`. Each is in exactly one of these
until it is answered.
"""

from collections import deque
from typing import NamedTuple

import attrs

from quorate.ensemble.forward import work_of
from quorate.metadata.zookeeper.messages import InvalidRequest, Multi, Request


class Decoded(NamedTuple):
    """A request whose turn has come."""

    request: Request | InvalidRequest
    frame: bytes
    arrived_by_ms: int
    """The request had arrived by this time. The queue keeps no exact time for each request.

    A request that was sent before the response to the handshake may have arrived up to a quarter of the grace later.
    """


class Forwarded(NamedTuple):
    """A write that waits for its record."""

    number: int
    """A connection's writes count from 1. The leader takes each number once, and only in order."""
    request: Request
    frame: bytes
    since_ms: int
    work: int
    """It costs as much as so many short writes."""


@attrs.define
class RequestQueue:
    waiting: deque[bytes] = attrs.Factory(deque)
    """These requests are not decoded yet."""
    next: Decoded | None = None
    """This request is served next. A read stays here while `forwarded` has writes."""
    forwarded: deque[Forwarded] = attrs.Factory(deque)
    """Their numbers are consecutive, and end with `last_number`."""
    last_number: int = 0
    size_bytes: int = 0
    """It counts the frames of all three places."""

    @property
    def count(self) -> int:
        decoded = 0 if self.next is None else 1
        return len(self.waiting) + decoded + len(self.forwarded)

    @property
    def needs_turn(self) -> bool:
        """Tells whether a request is neither answered nor forwarded."""
        return self.next is not None or bool(self.waiting)

    def add(self, frame: bytes) -> None:
        self.waiting.append(frame)
        self.size_bytes += len(frame)

    def on_decoded(self, request: Request | InvalidRequest, arrived_by_ms: int) -> None:
        """Moves the first waiting request to `next`."""
        self.next = Decoded(request, self.waiting.popleft(), arrived_by_ms)

    def forward_next(self, request: Request, frame: bytes, now_ms: int) -> Forwarded:
        """Moves the write in `next` to `forwarded`, and gives it its number."""
        if isinstance(request.body, Multi):
            # Decoded ops take many times the memory of the frame, and the response needs only their kinds.
            request = attrs.evolve(request, body=Multi([], request.body.kinds))
        self.next = None
        self.last_number += 1
        write = Forwarded(self.last_number, request, frame, now_ms, work_of(frame))
        self.forwarded.append(write)
        return write

    def remove_next(self) -> None:
        """Forgets the request in `next`, which the member has answered by itself."""
        assert self.next is not None
        self.size_bytes -= len(self.next.frame)
        self.next = None

    def remove_first_write(self) -> None:
        """Forgets the oldest forwarded write, whose record has been applied."""
        self.size_bytes -= len(self.forwarded.popleft().frame)

    def clear(self) -> None:
        self.waiting.clear()
        self.next = None
        self.forwarded.clear()
        self.size_bytes = 0
