"""Measures a replica's commit latency, election latency and record rates, as Kafka's Raft metrics do (pure)."""

import math
from collections import deque
from typing import Final

import attrs

from quorate.metadata.ids import Offset
from quorate.raft.core.effects import Effects
from quorate.raft.core.transitions import RoleName

_SAMPLE_MS: Final = 30_000
_MAX_TIMED_BATCHES: Final = 10_000


@attrs.define
class _Sample:
    began_ms: int
    count: int = 0
    total: float = 0
    highest: float = 0


class Window:
    """Statistics of the last 30 to 60 seconds. As in Kafka, the average and the maximum of no values are NaN."""

    def __init__(self) -> None:
        self._samples: deque[_Sample] = deque(maxlen=2)

    def add(self, value: float, now_ms: int) -> None:
        if not self._samples or now_ms - self._samples[-1].began_ms >= _SAMPLE_MS:
            self._samples.append(_Sample(now_ms))
        sample = self._samples[-1]
        sample.count += 1
        sample.total += value
        if value > sample.highest:
            sample.highest = value

    def _recent(self, now_ms: int) -> list[_Sample]:
        return [sample for sample in self._samples if now_ms - sample.began_ms < 2 * _SAMPLE_MS]

    def average(self, now_ms: int) -> float:
        recent = self._recent(now_ms)
        count = sum(sample.count for sample in recent)
        return sum(sample.total for sample in recent) / count if count else math.nan

    def maximum(self, now_ms: int) -> float:
        return max((sample.highest for sample in self._recent(now_ms)), default=math.nan)

    def per_second(self, now_ms: int) -> float:
        recent = self._recent(now_ms)
        elapsed_ms = now_ms - recent[0].began_ms if recent else 0
        return sum(sample.total for sample in recent) * 1000 / max(elapsed_ms, _SAMPLE_MS)


class ReplicaTimings:
    """Derives the measurements from the steps of a Raft core."""

    def __init__(self) -> None:
        self.commit_ms = Window()
        """The time from appending a batch on the leader to committing it, divided by its number of records."""
        self.election_ms = Window()
        """The time from this replica's last round of votes or pre-votes until it leads or follows."""
        self.appended = Window()
        self.fetched = Window()
        self._role = RoleName.UNATTACHED
        self._election_began_ms: int | None = None
        self._uncommitted: deque[tuple[Offset, int, int]] = deque(maxlen=_MAX_TIMED_BATCHES)

    def observe(self, role: RoleName, effects: Effects, now_ms: int) -> None:
        """Updates the measurements from the effects of one step, and from the replica's role after it."""
        if role is not self._role:
            self._change_role(role, now_ms)
        uncommitted = self._uncommitted
        for batch in effects.append:
            if role is RoleName.LEADER:
                self.appended.add(batch.record_count, now_ms)
                uncommitted.append((batch.end_offset, batch.record_count, now_ms))
            else:
                self.fetched.add(batch.record_count, now_ms)
        while effects.committed is not None and uncommitted and uncommitted[0][0] <= effects.committed:
            _, records, appended_ms = uncommitted.popleft()
            self.commit_ms.add((now_ms - appended_ms) / records, now_ms)

    def _change_role(self, role: RoleName, now_ms: int) -> None:
        self._role = role
        self._uncommitted.clear()
        if role in (RoleName.PROSPECTIVE, RoleName.CANDIDATE):
            self._election_began_ms = now_ms
        elif role in (RoleName.LEADER, RoleName.FOLLOWER) and self._election_began_ms is not None:
            self.election_ms.add(now_ms - self._election_began_ms, now_ms)
            self._election_began_ms = None
