"""Queues forwarded client writes at the ZooKeeper leader, with backpressure and fairness among servers (pure).

The queue has soft limits in estimated work and in bytes, which the last admitted requests may exceed. A Forward is the
request in which a server (a member) sends writes.

While the queue is long, the leader *holds* a Forward: it neither queues nor answers it. Each member has only one
Forward of writes under way, so it then sends no more. When the queue has room again, a *round* takes all held Forwards
together. So the members take turns, and each member decides which of its clients goes next.

Within a round, the *light* writes of all members go before the *heavy* ones. A light write may have waited for two
rounds already: the one in the queue, and the one with its member's previous Forward. It must not wait for a third.
It passes no earlier round, so heavy writes cannot starve.
"""

from collections import deque
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.ensemble.forward import LIGHT_WORK, Accepted, Forward, NotAccepted, OnResult, Writes, write_cost
from quorate.ensemble.limits import MESSAGE_OVERHEAD, ServerLimits
from quorate.metadata.values import value_class

HOLD_MS: Final = 500
"""After this time a held Forward is refused, before its request times out. Its member sends it again."""
_MAX_HELD: Final = 64


@value_class
class Queued:
    """A write that waits in the leader's queue."""

    writes: Writes
    """The group in which it arrived, which identifies its connection."""
    number: int
    frame: bytes
    work: int


class _HeldForward(NamedTuple):
    forward: Forward
    respond: OnResult
    until_ms: int


def _sender_key(forward: Forward) -> int:
    """Identifies the sending member by its first session, which a member repeats when it retries a refused Forward."""
    return forward.writes[0].session if forward.writes else 0


class Intake:
    """The leader's write queue, which admits the members' Forward requests in rounds."""

    def __init__(self, limits: ServerLimits, claim_number: Callable[[Writes, int], bool]) -> None:
        """`claim_number` is called once for each write, in order. If it returns False, the write is dropped."""
        self.work = 0
        """The cost of the queued writes, as an equivalent number of short writes."""
        self.size_bytes = 0
        self._limits = limits
        self._claim_number = claim_number
        self._front: Final[deque[Queued]] = deque()
        """The rest of the earlier rounds, followed by the light writes of the newest round."""
        self._heavy: Final[deque[Queued]] = deque()
        """The heavy writes of the newest round, which are processed last."""
        self._heavy_sessions: Final[set[int]] = set()
        """The sessions that have had heavy writes in the newest round."""
        self._held_forwards: deque[_HeldForward] = deque()
        self._rounds = 0
        """The number of rounds that have begun."""
        self._refused_in_round: dict[int, int] = {}
        """The value of `_rounds` at which each sender's hold expired, by `_sender_key`."""

    @property
    def is_empty(self) -> bool:
        return not self._front and not self._heavy

    @property
    def due_ms(self) -> int | None:
        """Returns the time at which `poll` has work."""
        return self._held_forwards[0].until_ms if self._held_forwards else None

    def offer(self, forward: Forward, respond: OnResult, now_ms: int) -> None:
        """Queues, holds or refuses the writes of a member."""
        refused_in_round = self._refused_in_round.pop(_sender_key(forward), None)
        has_missed_round = refused_in_round is not None and refused_in_round < self._rounds
        if self._has_room() and not self._held_forwards:
            self._begin_round()
            self._accept(forward, respond)
        elif has_missed_round and self.size_bytes <= self._limits.uncommitted_bytes:
            # Its hold ran out, a round took the others' Forwards while this retry was on its way, and the queue is long
            # again. If it were held once more, the same could happen in every round.
            self._accept(forward, respond)
        elif len(self._held_forwards) < _MAX_HELD:
            self._held_forwards.append(_HeldForward(forward, respond, now_ms + HOLD_MS))
        else:
            respond(NotAccepted.REFUSED)

    def _add_writes(self, writes: Writes) -> None:
        """Queues the writes of one connection.

        Safety rule: they never pass a write of their own session. Otherwise a client could create a znode before its
        parent, although it asked for the parent first.
        """
        claimed = []
        total_work = 0
        for number, frame in enumerate(writes.frames, writes.first_number):
            is_claimed = self._claim_number(writes, number)
            if is_claimed:
                work = write_cost(frame)
                claimed.append(Queued(writes, number, frame, work))
                total_work += work
                self.size_bytes += MESSAGE_OVERHEAD + len(frame)
        self.work += total_work
        if total_work > LIGHT_WORK or writes.session in self._heavy_sessions:
            self._heavy_sessions.add(writes.session)
            self._heavy.extend(claimed)
        else:
            self._front.extend(claimed)

    def pop(self) -> Queued:
        queue = self._front if self._front else self._heavy
        queued = queue.popleft()
        self.work -= queued.work
        self.size_bytes -= MESSAGE_OVERHEAD + len(queued.frame)
        return queued

    def poll(self, now_ms: int) -> None:
        """Begins a round if there is room, and refuses the Forwards whose hold has run out."""
        if self._held_forwards and self._has_room():
            self._accept_all_held()
        while self._held_forwards and self._held_forwards[0].until_ms <= now_ms:
            self._refuse(self._held_forwards.popleft())

    def close(self) -> None:
        """Refuses all held Forwards, because the leadership has ended."""
        while self._held_forwards:
            self._held_forwards.popleft().respond(NotAccepted.REFUSED)

    def _has_room(self) -> bool:
        return self.work < self._limits.forward_requests and self.size_bytes <= self._limits.uncommitted_bytes

    def _begin_round(self) -> None:
        self._rounds += 1
        self._front.extend(self._heavy)
        self._heavy.clear()
        self._heavy_sessions.clear()

    def _accept_all_held(self) -> None:
        # The leader's own member may offer its next Forward within `respond`. That one waits for the next round.
        this_round = self._held_forwards
        self._held_forwards = deque()
        self._begin_round()
        for held_forward in this_round:
            self._accept(held_forward.forward, held_forward.respond)

    def _accept(self, forward: Forward, respond: OnResult) -> None:
        for writes in forward.writes:
            self._add_writes(writes)
        respond(Accepted())

    def _refuse(self, held_forward: _HeldForward) -> None:
        self._refused_in_round[_sender_key(held_forward.forward)] = self._rounds
        if len(self._refused_in_round) > _MAX_HELD:
            oldest = next(iter(self._refused_in_round))
            del self._refused_in_round[oldest]
        held_forward.respond(NotAccepted.REFUSED)
