"""Knows which replicas are complete, which means that they hold all acknowledged messages, and judges leaders by it.

The law: where Kafka has a complete leader, we have one. It needs equal assignments, no unclean elections, and settled
sessions. No row of the manual excuses a violation.

Producers write with acks=all after every event. Once the controllers disagree on a partition, its producers and
followers pause. Both then have the same data to choose from, while brokers and disks go on failing.
"""

from collections.abc import Collection, Mapping
from typing import Any, Final
from uuid import UUID

from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import UNASSIGNED_DIRECTORY
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import NO_LEADER, RECOVERING
from tests.e2e.differential.comparison import Comparison, Difference, Event
from tests.e2e.differential.side import Key
from tests.e2e.differential.stand_ins import StandIn

MIN_ISR: Final = "min.insync.replicas"
UNCLEAN: Final = "unclean.leader.election.enable"


def topic_config(image: MetadataImage, topic: str, key: str) -> str | None:
    default = image.configs.of(ResourceType.BROKER, "").get(key)
    return image.configs.of(ResourceType.TOPIC, topic).get(key, default)


def _is_unclean_election(before: PartitionRegistration, after: PartitionRegistration) -> bool:
    """That of the last known leader is one too, although it needs no permission."""
    clean = NO_LEADER, *before.isr, *before.eligible_leader_replicas
    return after.leader_recovery_state == RECOVERING and after.leader not in clean


class Messages:
    def __init__(self, comparison: Comparison, brokers: Mapping[int, StandIn]) -> None:
        self._comparison, self._brokers = comparison, brokers
        self._complete: dict[Key, set[int]] = {}
        self._trails: dict[Key, dict[tuple[Any, ...], Event]] = {}
        """The pairs of states that a partition has had since it diverged, and what led to each."""
        self._before: Mapping[Key, PartitionRegistration] = {}
        """Kafka's partitions at the previous event."""
        self._crashed: set[tuple[Key, int]] = set()
        """The replicas that Kafka has kept eligible since an unclean stop."""
        self.violations: list[str] = []
        self.verdicts = 0
        """How often the law was applied to a partition on which the controllers disagree."""

    def lose(self, broker_id: int, keys: Collection[Key]) -> None:
        for key in self._complete.keys() & keys:
            self._complete[key].discard(broker_id)

    def lose_disks(self, broker_id: int, disks: Collection[UUID]) -> None:
        """A replica whose directory was never reported is taken to have been on a lost disk."""
        lost = {*disks, UNASSIGNED_DIRECTORY}
        partitions = self._comparison.theirs.partitions.items()
        self.lose(broker_id, [key for key, one in partitions if one.directory(broker_id) in lost])

    def follow(self, event: Event, *, are_sessions_settled: bool) -> None:
        partitions = self._comparison.theirs.partitions
        self._complete = {key: self._complete.get(key, set()) for key in partitions}
        for key, partition in partitions.items():
            self._complete[key].intersection_update(partition.replicas)
            if key not in self._comparison.diverged:
                self._trails.pop(key, None)
                self._produce(key, partition)
                continue
            states = self._comparison.ours.partitions.get(key), partition
            self._trails.setdefault(key, {}).setdefault(states, event)
            self._complete[key] -= self._left_behind(key)
            if self._is_exempt(key, event):
                self._complete[key].clear()
            elif are_sessions_settled:
                self._judge(key, event)
        self._before = partitions
        self._crashed = {(key, id) for key, id in self._crashed if self._was_eligible(key, id)}

    def restart_uncleanly(self, broker_id: int) -> None:
        self._crashed |= {(key, broker_id) for key in self._before if self._was_eligible(key, broker_id)}

    def _was_eligible(self, key: Key, broker_id: int) -> bool:
        return key in self._before and broker_id in self._before[key].eligible_leader_replicas

    def _serves(self, broker_id: int, partition: PartitionRegistration) -> bool:
        broker = self._brokers[broker_id]
        return broker.is_running and partition.directory(broker_id) in (*broker.online, UNASSIGNED_DIRECTORY)

    def _produce(self, key: Key, partition: PartitionRegistration) -> None:
        serving = {one for one in partition.isr if self._serves(one, partition)}
        if partition.leader not in serving:
            return
        # If both controllers have elected an incomplete leader, its log counts from now on.
        if self._acknowledges(key, partition) or partition.leader not in self._complete[key]:
            self._complete[key].clear()
        self._complete[key] |= serving

    def _left_behind(self, key: Key) -> set[int]:
        """Returns the followers on failed disks that only Kafka has in sync.

        Kafka leaves their removal to the leader, which does not get to it here, because the partition has paused.
        If that disk returned, Kafka would seem right to have preferred it to the leader's healthy one.
        """
        ours, theirs = self._comparison.ours.partitions.get(key), self._comparison.theirs.partitions[key]
        if ours is None or ours.leader == NO_LEADER:
            return set()
        removed = set(theirs.isr).difference(ours.isr)
        return {one for one in removed if theirs.directory(one) in self._brokers[one].failed}

    def _acknowledges(self, key: Key, partition: PartitionRegistration) -> bool:
        if partition.leader not in partition.isr or not all(
            self._serves(one, partition) for one in partition.isr
        ):
            return False
        min_isr = int(topic_config(self._comparison.theirs.image, key.topic, MIN_ISR) or 1)
        return len(partition.isr) >= min(min_isr, len(partition.replicas))

    def _is_exempt(self, key: Key, event: Event) -> bool:
        ours, theirs = self._comparison.ours, self._comparison.theirs
        if key not in ours.partitions or ours.partitions[key].replicas != theirs.partitions[key].replicas:
            return True
        if key in self._before and _is_unclean_election(self._before[key], theirs.partitions[key]):
            return True
        if (key, theirs.partitions[key].leader) in self._crashed:
            return True  # with the feature disabled, Kafka elects it despite its crash, which is unclean too
        is_ordered = event.name == "ElectLeaders" and event.request.election_type == 1
        if is_ordered and event.request.topic_partitions is None:
            return True
        return topic_config(ours.image, key.topic, UNCLEAN) == "true"

    def _origin(self, key: Key) -> Difference | None:
        return next((one for one in reversed(self._comparison.differences) if one.subject == key), None)

    def _judge(self, key: Key, event: Event) -> None:
        ours, theirs = self._comparison.ours.partitions[key], self._comparison.theirs.partitions[key]
        complete = self._complete[key]
        if theirs.leader not in complete or not self._serves(theirs.leader, theirs):
            return
        self.verdicts += 1
        if ours.leader in complete:
            return
        lines = [
            f"only Kafka has a complete leader of {key} after {event}",
            f"complete: {sorted(complete)}",
            f"it began with {self._origin(key)}",
        ]
        for (our_state, their_state), cause in self._trails[key].items():
            lines += [f"after {cause}", f"  ours:    {our_state}", f"  Kafka's: {their_state}"]
        self.violations.append("\n    ".join(lines))
        complete.clear()
