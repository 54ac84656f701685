"""Remembers the unreachable leaders that the active controller has replaced. This state is not in the log.

A replacement is a guess: the replaced broker may be the only healthy one. So for an hour the controller also knows
which partitions that broker would lead without the guess, and can return them.
"""

from collections import OrderedDict
from collections.abc import Iterable, Mapping, Sequence
from itertools import islice
from typing import Final, NamedTuple, TypeAlias

import attrs

from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.topics import TopicImage, TopicsImage
from quorate.metadata.records import NO_LEADER

REPLACEMENT_INTERVAL_MS: Final = 600_000
"""The minimum time between two replacements in one partition, whose followers may be the ones at fault."""
MEMORY_MS: Final = 3_600_000
"""How long a replaced broker leads last. It may still fetch, and then stays in the ISR."""

PartitionKey: TypeAlias = tuple[bytes, int]
"""A topic id and a partition index."""


def find_partition(topics: TopicsImage, key: PartitionKey) -> tuple[TopicImage, PartitionRegistration] | None:
    """Returns a partition and its topic, or None if it is deleted."""
    topic_id, index = key
    if (entry := topics.by_key.get(topic_id)) is None:
        return None
    topic = TopicImage(entry, topics.table)
    partition = topic.partition(index)
    return None if partition is None else (topic, partition)


class Replacement(NamedTuple):
    """The leaderships that one request has cost its sender."""

    broker_id: int
    partitions: Sequence[PartitionKey]
    """The partitions in which it is replaced as unreachable."""
    returned: Mapping[PartitionKey, int]
    """The partitions that go back to a broker that was replaced earlier, each with that broker."""
    topics: TopicsImage
    """The partitions before the request."""
    followers: frozenset[int] = frozenset()
    """The brokers that it has asked to drop from `partitions`."""
    is_undo: bool = False
    """Whether `returned` has partitions whose successors have never taken over."""


@attrs.define
class UnconfirmedReplacement:
    """A replacement that some of the followers have yet to apply (`stuck_successors`)."""

    broker_id: int
    partitions: frozenset[PartitionKey]
    followers: frozenset[int]
    offset: int
    """The offset of its last record."""
    until_ms: int
    extended_ms: int = 0
    """The pauses of this process that `until_ms` includes."""
    later_elections: dict[int, int] = attrs.Factory(dict)
    """The offset of each broker's last election in these partitions since. As a follower it had nothing to flush."""
    is_forced: bool = False
    """Whether the decision cannot wait, because the old leader is about to leave its ISRs."""

    def is_applied_by(self, broker_id: int, loaded_offset: int) -> bool:
        """Tells whether a broker with this metadata offset has shown that it could take over."""
        return broker_id != self.broker_id and loaded_offset >= self.later_elections.get(
            broker_id, self.offset
        )


@attrs.define
class UnconfirmedElection:
    """Elections that have passed over a replaced broker, and that the new leaders have yet to apply."""

    broker_id: int
    leaders: dict[int, list[PartitionKey]]
    """The partitions of each new leader."""
    offset: int
    """The offset of the last record."""
    until_ms: int
    extended_ms: int = 0
    """The pauses of this process that `until_ms` includes."""


class UsualLeader(NamedTuple):
    """The leader that a partition would have now if the broker `replaced_id` did not lead last."""

    replaced_id: int
    key: PartitionKey
    leader: int


class _Move(NamedTuple):
    at_ms: int
    broker_id: int
    """The broker that was replaced, or to which the leadership has returned."""
    is_return: bool
    has_converged: bool = False
    """Whether an undo has given the partition the state that it would have under Kafka."""


class _ReplacedBroker(NamedTuple):
    until_ms: int
    topics: TopicsImage
    """The partitions when it began to lead last. They show which leaders were elected since."""
    usual_leaders: dict[PartitionKey, int]
    """Later knowledge than `topics`. The broker was not passed over for the leader that is noted here."""
    once_passed_over: set[PartitionKey]
    """The partitions in which it was passed over, whoever leads them now."""


class ReplacedLeaders:
    """The recent replacements, by partition and by broker. A worker thread may read them."""

    def __init__(self) -> None:
        self._moves: OrderedDict[PartitionKey, _Move] = OrderedDict()
        self._brokers: dict[int, _ReplacedBroker] = {}

    def add(self, replacement: Replacement, now_ms: int) -> None:
        """Records a replacement. Each new entry displaces an expired one, which bounds both memory and work."""
        moves = dict.fromkeys(replacement.partitions, _Move(now_ms, replacement.broker_id, is_return=False))
        moves |= {key: _Move(now_ms, id, is_return=True) for key, id in replacement.returned.items()}
        for key in list(islice(self._moves, len(moves))):
            if self._move_within(MEMORY_MS, key, now_ms) is None:
                del self._moves[key]
        for key, move in moves.items():
            self._moves[key] = move
            self._moves.move_to_end(key)
        self.expire(now_ms)
        if replacement.partitions:
            new = _ReplacedBroker(0, replacement.topics, {}, set())
            broker = self._brokers.get(replacement.broker_id, new)
            self._brokers = self._brokers | {
                replacement.broker_id: broker._replace(until_ms=now_ms + MEMORY_MS)
            }

    def note(self, usual_leaders: Iterable[UsualLeader]) -> None:
        for replaced_id, key, leader in usual_leaders:
            if replaced_id in self._brokers:
                self._brokers[replaced_id].usual_leaders[key] = leader

    def expire(self, now_ms: int) -> None:
        """Forgets the brokers that no longer lead last, which frees their old images."""
        self._brokers = {id: broker for id, broker in self._brokers.items() if now_ms < broker.until_ms}

    def forget(self, broker_id: int) -> None:
        """Gives a broker that was wrongly replaced its usual rank again."""
        self._brokers = {id: broker for id, broker in self._brokers.items() if id != broker_id}

    def broker_ids(self, now_ms: int) -> frozenset[int]:
        """Returns the brokers that lead last because they were replaced."""
        return frozenset([id for id, broker in self._brokers.items() if now_ms < broker.until_ms])

    def allows(self, key: PartitionKey, now_ms: int) -> bool:
        """Tells whether the partition's leader may be replaced now."""
        return self._move_within(REPLACEMENT_INTERVAL_MS, key, now_ms) is None

    def was_just_replaced(self, key: PartitionKey, broker_id: int, now_ms: int) -> bool:
        """Tells whether the followers that this broker has asked to drop may not have been dropped yet."""
        move = self._move_within(REPLACEMENT_INTERVAL_MS, key, now_ms)
        return move is not None and not move.is_return and move.broker_id == broker_id

    def is_any_displaced(self, now_ms: int) -> bool:
        """Tells whether `displaced` may find a broker in some partition."""
        return bool(self._moves) and now_ms < next(reversed(self._moves.values())).at_ms + MEMORY_MS

    def was_just_returned(self, key: PartitionKey, now_ms: int) -> bool:
        """Tells whether the partition's leader has got it back, and may not have had the time to shrink the ISR."""
        move = self._move_within(REPLACEMENT_INTERVAL_MS, key, now_ms)
        return move is not None and move.is_return

    def displaced(
        self, topic: TopicImage, index: int, partition: PartitionRegistration, now_ms: int
    ) -> list[int]:
        """Returns the replaced brokers that could lead the partition now if they had not been replaced, best first.

        That is its replaced leader while it is in sync, or else those that were passed over because they lead last.
        There is none while a broker leads to which the leadership has returned, so that it comes to rest.
        """
        key = (topic.key, index)
        move = self._move_within(MEMORY_MS, key, now_ms)
        if move is not None and not move.is_return and move.broker_id in partition.isr:
            return [] if move.broker_id == partition.leader else [move.broker_id]
        return self.passed_over(topic, index, partition, now_ms)

    def affecting(
        self, topic: TopicImage, index: int, partition: PartitionRegistration, now_ms: int
    ) -> list[int]:
        """Returns the replaced brokers that Kafka might have left alone in this ISR, even if they have left it."""
        key = (topic.key, index)
        move = self._move_within(MEMORY_MS, key, now_ms)
        if move is None or move.has_converged:
            earlier = (id for id in self.broker_ids(now_ms) if key in self._brokers[id].once_passed_over)
            return sorted({*earlier, *self.passed_over(topic, index, partition, now_ms)})
        # The partition remembers only its last move, which may have followed another broker's replacement.
        others = self.broker_ids(now_ms) - {move.broker_id}
        return [move.broker_id, *(replica for replica in partition.replicas if replica in others)]

    def has_changed(self, key: PartitionKey, now_ms: int) -> bool:
        """Tells whether the partition may have another leader under Kafka, even if the replaced broker has left."""
        move = self._move_within(MEMORY_MS, key, now_ms)
        if move is not None and not move.has_converged:
            return True
        return any(key in broker.once_passed_over for broker in self._brokers.values())

    def keep_passed_over(self, topics: TopicsImage, key: PartitionKey, now_ms: int) -> None:
        """Records for `affecting` which in-sync brokers are passed over, before the partition's change hides it."""
        located = find_partition(topics, key) if self._brokers else None
        if located is not None and located[1].leader != NO_LEADER:
            topic, partition = located
            for broker_id in self.passed_over(topic, key[1], partition, now_ms):
                if broker_id in partition.isr:
                    self._brokers[broker_id].once_passed_over.add(key)

    def note_election(self, before: TopicsImage, topics: TopicsImage, key: PartitionKey) -> None:
        """Records the replaced brokers that an election has just passed over. It may have restored an old leader."""
        _, partition = (find_partition(topics, key) if self._brokers else None) or (None, None)
        if partition is None or partition.leader == NO_LEADER:
            return
        for replica in partition.replicas[: partition.replicas.index(partition.leader)]:
            if replica in self._brokers and replica in (*partition.isr, *partition.eligible_leader_replicas):
                if (old := find_partition(before, key)) and old[1].leader == partition.leader:
                    return  # the record has only raised the leader epoch
                self._brokers[replica].usual_leaders[key] = replica
                self._brokers[replica].once_passed_over.add(key)

    def note_converged(self, key: PartitionKey) -> None:
        """Records that the partition's only replacement has left no trace."""
        if key in self._moves:
            self._moves[key] = self._moves[key]._replace(has_converged=True)

    def passed_over(
        self, topic: TopicImage, index: int, partition: PartitionRegistration, now_ms: int
    ) -> list[int]:
        """Returns the `displaced` brokers that were not elected because they lead last."""
        key = (topic.key, index)
        move = self._move_within(MEMORY_MS, key, now_ms)
        if move is not None and move.broker_id == partition.leader:
            return []
        just_moved = None if move is None or self.allows(key, now_ms) else move.broker_id
        passed_over = []
        for replica in partition.replicas[: partition.replicas.index(partition.leader)]:
            broker = self._brokers.get(replica)
            if broker is not None and now_ms < broker.until_ms and replica != just_moved:
                old_topic = broker.topics.by_id(topic.id)
                old = None if old_topic is None else old_topic.partition(index)
                if broker.usual_leaders.get(key, None if old is None else old.leader) != partition.leader:
                    passed_over.append(replica)
        return passed_over

    def _move_within(self, period_ms: int, key: PartitionKey, now_ms: int) -> _Move | None:
        move = self._moves.get(key)
        return move if move is not None and now_ms < move.at_ms + period_ms else None
