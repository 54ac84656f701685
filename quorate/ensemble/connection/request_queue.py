"""The unanswered requests of one connection, in the order in which the client has sent them (pure).

From the oldest to the newest, they are in `forwarded`, in `next` and in `waiting`. Each is in exactly one of these
until it is answered. A forwarded write carries the reads that it has passed (`reads/passing.py`).
"""

from collections import deque
from typing import Final, NamedTuple

import attrs

from quorate.ensemble.forward import decoded_write_cost
from quorate.metadata.values import value_class
from quorate.zookeeper.messages import InvalidRequest, Multi, Request


class Decoded(NamedTuple):
    """A decoded request at the head of the queue."""

    request: Request | InvalidRequest
    frame: bytes
    arrived_by_ms: int
    """The request had arrived by this time. The queue keeps no exact time for each request.

    A request that was sent before the response to the handshake may have arrived up to a quarter of the grace later.
    """


class OvertakenReads(NamedTuple):
    """The reads that a write has overtaken: those between it and the previous write."""

    frames: tuple[bytes, ...]
    response_bytes: int
    """Their responses have at most this size, unless other clients enlarge the znodes."""


NO_READS: Final = OvertakenReads((), 0)


@value_class
class Forwarded:
    """A write that waits for its record."""

    number: int
    """A connection's writes count from 1. The leader takes each number once, and only in order."""
    request: Request
    frame: bytes
    since_ms: int
    work: int
    """Its cost, as an equivalent number of short writes."""
    passed: OvertakenReads = NO_READS
    """The reads that it has overtaken. They must be answered just before its record is applied."""


@attrs.define
class RequestQueue:
    """Tracks a connection's requests from their arrival until they are answered."""

    waiting: deque[bytes] = attrs.Factory(deque)
    """The requests that are not decoded yet."""
    next: Decoded | None = None
    """The request to serve next. A read stays here while `forwarded` has writes."""
    forwarded: deque[Forwarded] = attrs.Factory(deque)
    """The writes that wait for their records. Their numbers are consecutive, and end with `last_number`."""
    last_number: int = 0
    size_bytes: int = 0
    """The total size of the frames in `waiting`, `next` and `forwarded`."""
    overtaken_read_count: int = 0
    reserved_response_bytes: int = 0
    """The response size of the reads that `forwarded` has passed. `overtaken_read_count` is their number."""
    largest_write_bytes: int = 0
    """An upper bound on the size of each write in `forwarded`."""

    @property
    def count(self) -> int:
        decoded = 0 if self.next is None else 1
        return len(self.waiting) + decoded + len(self.forwarded) + self.overtaken_read_count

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
        self.next = None
        return self._forward(request, frame, now_ms, NO_READS)

    def forward_first_waiting(self, request: Request, now_ms: int) -> Forwarded:
        """Moves the first waiting request, which is this write, to `forwarded`."""
        return self._forward(request, self.waiting.popleft(), now_ms, NO_READS)

    def forward_past(self, reads: OvertakenReads, request: Request, now_ms: int) -> Forwarded:
        """Moves the first waiting requests to `forwarded`: these reads, and the write that follows them."""
        for _ in reads.frames:
            self.waiting.popleft()
        self.overtaken_read_count += len(reads.frames)
        self.reserved_response_bytes += reads.response_bytes
        return self._forward(request, self.waiting.popleft(), now_ms, reads)

    def _forward(self, request: Request, frame: bytes, now_ms: int, passed: OvertakenReads) -> Forwarded:
        work = decoded_write_cost(request, frame)
        if isinstance(request.body, Multi):
            # Decoded ops take many times the memory of the frame, and the response needs only their kinds.
            request = Request(request.xid, request.kind, Multi([], request.body.kinds))
        if not self.forwarded or len(frame) > self.largest_write_bytes:
            self.largest_write_bytes = len(frame)
        self.last_number += 1
        write = Forwarded(self.last_number, request, frame, now_ms, work, passed)
        self.forwarded.append(write)
        return write

    def remove_first_waiting(self) -> None:
        """Forgets the first waiting request, which the member has answered without decoding it."""
        self.size_bytes -= len(self.waiting.popleft())

    def remove_overtaken_reads(self) -> None:
        """Forgets the reads that the oldest forwarded write has passed, which are answered."""
        write = self.forwarded[0]
        self.forwarded[0] = attrs.evolve(write, passed=NO_READS)
        self.overtaken_read_count -= len(write.passed.frames)
        self.reserved_response_bytes -= write.passed.response_bytes
        self.size_bytes -= sum(map(len, write.passed.frames))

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
        self.overtaken_read_count = 0
        self.reserved_response_bytes = 0
