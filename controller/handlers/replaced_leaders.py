"""Remembers the unreachable leaders that the active controller has replaced. This state is not in the log."""

from collections import OrderedDict
from collections.abc import Sequence
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

REPLACEMENT_INTERVAL_MS: Final = 600_000
"""The minimum time between two replacements in one partition, whose followers may be the ones at fault."""
BALANCING_PAUSE_MS: Final = 3_600_000
"""How long automatic balancing avoids a replaced leader. It can still fetch, so it is soon back in the ISR."""

PartitionKey: TypeAlias = tuple[bytes, int]
"""A topic id and a partition index."""


class Replacement(NamedTuple):
    """The leaderships that one request has cost its sender."""

    broker_id: int
    partitions: Sequence[PartitionKey]


class ReplacedLeaders:
    """The times of recent replacements, by partition and by broker. A worker thread may read them."""

    def __init__(self) -> None:
        self._blocked_until_ms: OrderedDict[PartitionKey, int] = OrderedDict()
        self._avoided_until_ms: dict[int, int] = {}

    def add(self, replacement: Replacement, now_ms: int) -> None:
        """Records a replacement. Each new entry displaces an expired one, which bounds both memory and work."""
        for key in list(islice(self._blocked_until_ms, len(replacement.partitions))):
            if self.allows(key, now_ms):
                del self._blocked_until_ms[key]
        for key in replacement.partitions:
            self._blocked_until_ms[key] = now_ms + REPLACEMENT_INTERVAL_MS
            self._blocked_until_ms.move_to_end(key)
        current = {broker_id: self._avoided_until_ms[broker_id] for broker_id in self.avoided(now_ms)}
        self._avoided_until_ms = current | {replacement.broker_id: now_ms + BALANCING_PAUSE_MS}

    def allows(self, partition: PartitionKey, now_ms: int) -> bool:
        """Tells whether the partition's leader may be replaced now."""
        return self._blocked_until_ms.get(partition, now_ms) <= now_ms

    def avoided(self, now_ms: int) -> set[int]:
        """Returns the brokers to which automatic balancing gives no leaderships."""
        return {broker_id for broker_id, until_ms in self._avoided_until_ms.items() if now_ms < until_ms}
