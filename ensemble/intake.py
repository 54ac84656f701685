"""The writes that wait at the leader, bounded in work (pure).

While the queue is long, the leader holds a Forward and does not answer it. Each member has one Forward of writes under
way, and all held ones are taken together. So members take turns, and each decides which of its clients goes next.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.ensemble.connection import MESSAGE_OVERHEAD
from quorate.ensemble.forward import Forward, NotTaken, OnResult, Taken, Writes, work_of
from quorate.ensemble.limits import ServerLimits

HOLD_MS: Final = 500
"""Then a Forward is refused, before its request times out. Its member sends it again, and loses no turn."""
_MAX_HELD: Final = 64


class Queued(NamedTuple):
    writes: Writes
    number: int
    frame: bytes
    work: int


class _Held(NamedTuple):
    forward: Forward
    respond: OnResult
    until_ms: int


def _first_session(forward: Forward) -> int:
    return forward.writes[0].session if forward.writes else 0


class Intake:
    def __init__(self, limits: ServerLimits, accept: Callable[[Writes, int], bool]) -> None:
        """`accept` is asked once for each number of a write, in order. False: the write is dropped."""
        self.queue: Final[deque[Queued]] = deque()
        self.work = self.size_bytes = 0
        self._limits, self._accept = limits, accept
        self._held: deque[_Held] = deque()
        self._turns = 0
        """How often the queue has had room for Forwards."""
        self._refused: dict[int, int] = {}
        """`_turns` at the end of a hold, by the Forward's first session. Its member sends that session first again."""

    @property
    def due_ms(self) -> int | None:
        """When `poll` has work."""
        return self._held[0].until_ms if self._held else None

    def offer(self, forward: Forward, respond: OnResult, now_ms: int) -> None:
        has_missed_turn = self._refused.pop(_first_session(forward), self._turns) < self._turns
        if self._has_room() and not self._held:
            self._turns += 1
            self._take(forward, respond)
        elif has_missed_turn and self.size_bytes <= self._limits.uncommitted_bytes:
            self._take(forward, respond)
        elif len(self._held) < _MAX_HELD:
            self._held.append(_Held(forward, respond, now_ms + HOLD_MS))
        else:
            respond(NotTaken.REFUSED)

    def add(self, forward: Forward) -> None:
        """Queues its writes, however long the queue is."""
        for writes in forward.writes:
            for number, frame in enumerate(writes.frames, writes.first_number):
                if self._accept(writes, number):
                    work = work_of(frame)
                    self.queue.append(Queued(writes, number, frame, work))
                    self.work += work
                    self.size_bytes += MESSAGE_OVERHEAD + len(frame)

    def pop(self) -> Queued:
        queued = self.queue.popleft()
        self.work -= queued.work
        self.size_bytes -= MESSAGE_OVERHEAD + len(queued.frame)
        return queued

    def poll(self, now_ms: int) -> None:
        if self._held and self._has_room():
            held, self._held, self._turns = self._held, deque(), self._turns + 1
            for forward, respond, _ in held:
                self._take(forward, respond)
        while self._held and self._held[0].until_ms <= now_ms:
            forward, respond, _ = self._held.popleft()
            self._refused[_first_session(forward)] = self._turns
            if len(self._refused) > _MAX_HELD:
                del self._refused[next(iter(self._refused))]
            respond(NotTaken.REFUSED)

    def close(self) -> None:
        while self._held:
            self._held.popleft().respond(NotTaken.REFUSED)

    def _has_room(self) -> bool:
        return self.work < self._limits.forward_requests and self.size_bytes <= self._limits.uncommitted_bytes

    def _take(self, forward: Forward, respond: OnResult) -> None:
        self.add(forward)
        respond(Taken())
