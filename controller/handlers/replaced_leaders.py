"""Remembers the unreachable leaders that the active controller has replaced. This state is not in the log.

A replacement is a guess: the replaced broker may be the only healthy one. So for an hour the controller also knows
which partitions that broker would lead without the guess, and can return them.
"""

from collections import OrderedDict
from collections.abc import Sequence
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import TopicImage, TopicsImage

REPLACEMENT_INTERVAL_MS: Final = 600_000
"""The minimum time between two replacements in one partition, whose followers may be the ones at fault."""
MEMORY_MS: Final = 3_600_000
"""How long a replaced broker leads last. It may still fetch, and then stays in the ISR."""

PartitionKey: TypeAlias = tuple[bytes, int]
"""A topic id and a partition index."""


class Replacement(NamedTuple):
    """The leaderships that one request has cost its sender."""

    broker_id: int
    partitions: Sequence[PartitionKey]
    """The partitions in which it is replaced as unreachable."""
    returned: Sequence[PartitionKey]
    """The partitions that go back to a broker that was replaced earlier."""
    topics: TopicsImage
    """The partitions before the request."""


class _Move(NamedTuple):
    at_ms: int
    replaced_id: int | None
    """None if the move has returned the leadership."""


class _ReplacedBroker(NamedTuple):
    until_ms: int
    topics: TopicsImage
    """The partitions when it began to lead last. They show which leaders were elected since."""


class ReplacedLeaders:
    """The recent replacements, by partition and by broker. A worker thread may read them."""

    def __init__(self) -> None:
        self._moves: OrderedDict[PartitionKey, _Move] = OrderedDict()
        self._brokers: dict[int, _ReplacedBroker] = {}

    def add(self, replacement: Replacement, now_ms: int) -> None:
        """Records a replacement. Each new entry displaces an expired one, which bounds both memory and work."""
        moves = dict.fromkeys(replacement.partitions, _Move(now_ms, replacement.broker_id))
        moves |= dict.fromkeys(replacement.returned, _Move(now_ms, None))
        for key in list(islice(self._moves, len(moves))):
            if self._move_within(MEMORY_MS, key, now_ms) is None:
                del self._moves[key]
        for key, move in moves.items():
            self._moves[key] = move
            self._moves.move_to_end(key)
        self.expire(now_ms)
        if replacement.partitions:
            earlier = self._brokers.get(replacement.broker_id)
            topics = replacement.topics if earlier is None else earlier.topics
            self._brokers = self._brokers | {
                replacement.broker_id: _ReplacedBroker(now_ms + MEMORY_MS, topics)
            }

    def expire(self, now_ms: int) -> None:
        """Forgets the brokers that no longer lead last, which frees their old images."""
        self._brokers = {id: broker for id, broker in self._brokers.items() if now_ms < broker.until_ms}

    def broker_ids(self, now_ms: int) -> frozenset[int]:
        """Returns the brokers that lead last because they were replaced."""
        return frozenset([id for id, broker in self._brokers.items() if now_ms < broker.until_ms])

    def allows(self, key: PartitionKey, now_ms: int) -> bool:
        """Tells whether the partition's leader may be replaced now."""
        return self._move_within(REPLACEMENT_INTERVAL_MS, key, now_ms) is None

    def was_just_returned(self, key: PartitionKey, now_ms: int) -> bool:
        """Tells whether the partition's leader has got it back, and may not have had the time to shrink the ISR."""
        move = self._move_within(REPLACEMENT_INTERVAL_MS, key, now_ms)
        return move is not None and move.replaced_id is None

    def displaced(
        self, topic: TopicImage, index: int, partition: PartitionRegistration, now_ms: int
    ) -> list[int]:
        """Returns the replaced brokers that could lead the partition now if they had not been replaced, best first.

        That is its replaced leader, or else those that an election has passed over because they lead last.
        There is none after the leadership has been returned.
        """
        move = self._move_within(MEMORY_MS, (topic.key, index), now_ms)
        if move is not None:
            return [] if move.replaced_id is None else [move.replaced_id]
        passed_over = []
        for replica in partition.replicas[: partition.replicas.index(partition.leader)]:
            broker = self._brokers.get(replica)
            if broker is not None and now_ms < broker.until_ms:
                old_topic = broker.topics.by_id(topic.id)
                old = None if old_topic is None else old_topic.partition(index)
                if old is None or old.leader != partition.leader:
                    passed_over.append(replica)
        return passed_over

    def _move_within(self, period_ms: int, key: PartitionKey, now_ms: int) -> _Move | None:
        move = self._moves.get(key)
        return move if move is not None and now_ms < move.at_ms + period_ms else None
