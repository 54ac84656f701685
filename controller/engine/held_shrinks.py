"""Holds the AlterPartition request of a leader that may be unreachable, until its followers have shown that they
are alive. They do so by fetching a *barrier*, as for early fencing. The request then runs again, with all its checks.

Nothing of a held request is written, so a controller failover only makes the leader send it again.
"""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

import attrs

from quorate.controller.engine.faults import Situation
from quorate.controller.engine.operations import Outcome
from quorate.controller.engine.requests import MAX_QUEUED_BYTES, PendingRequest
from quorate.controller.wording import listed

HOLD_MS: Final = 2_000


class _Hold(NamedTuple):
    pending: PendingRequest
    followers: frozenset[int]
    barrier_offset: int
    until_ms: int


class HeldShrinks:
    """The held requests, at most one per broker. A Kafka broker has only one in flight."""

    def __init__(self) -> None:
        self._holds: dict[int, _Hold] = {}

    def __iter__(self) -> Iterator[PendingRequest]:
        return (hold.pending for hold in self._holds.values())

    def hold(
        self, pending: PendingRequest, followers: frozenset[int], barrier_offset: int, outcome: Outcome
    ) -> None:
        """Holds a request. A retry takes the place of the previous request, and keeps its start and deadline."""
        until_ms = outcome.now_ms + HOLD_MS
        previous = self._holds.pop(pending.request.broker_id, None)
        if previous is not None:
            outcome.responses.append(previous.pending.reject_for(Situation.EXPIRED))
            until_ms = previous.until_ms
            pending = attrs.evolve(pending, received_ms=previous.pending.received_ms)
        if sum(held.memory_bytes for held in self) >= MAX_QUEUED_BYTES:
            until_ms = outcome.now_ms
        self._holds[pending.request.broker_id] = _Hold(pending, followers, barrier_offset, until_ms)

    def awaits(self, broker_id: int) -> bool:
        return any(broker_id in hold.followers for hold in self._holds.values())

    def next_deadline_ms(self) -> int | None:
        return min((hold.until_ms for hold in self._holds.values()), default=None)

    def give_up(self, broker_id: int) -> PendingRequest | None:
        """Removes and returns the broker's request, if it is held. It will replace no leader."""
        hold = self._holds.pop(broker_id, None)
        return None if hold is None else attrs.evolve(hold.pending, live_followers=frozenset())

    def release(self, alive_after: Callable[[int, int], set[int]], outcome: Outcome) -> list[PendingRequest]:
        """Removes and returns the requests whose followers have all fetched the barrier, or whose time is up."""
        released = []
        for broker_id, hold in list(self._holds.items()):
            alive = hold.followers.intersection(alive_after(hold.barrier_offset, outcome.now_ms))
            if alive != hold.followers:
                if outcome.now_ms < hold.until_ms:
                    continue
                outcome.notes.append(
                    f"broker {broker_id} drops all followers of a partition, but is not replaced as its leader: "
                    f"these followers have not shown that they are alive: {listed(sorted(hold.followers - alive))}"
                )
            del self._holds[broker_id]
            released.append(attrs.evolve(hold.pending, live_followers=alive))
        return released
