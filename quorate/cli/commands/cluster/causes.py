"""Traces unhealthy partitions and stuck moves to their causes, and has the remedy for each cause."""

import enum
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from typing import Final

import attrs

from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.topic_health import Condition, Gap, TopicHealth
from quorate.network.failures import FailureKind
from quorate.procedures.replicas.waits import Moving

_MAX_EXAMPLES: Final = 10


class Cause(enum.Enum):
    """Why brokers or partitions are unhealthy, in the order of repair. A value has the diagnosis and the remedy."""

    STOPPED = (
        "{brokers} {are} down",
        "start {brokers}. Decommission a broker that is permanently lost (docs/operations.md#decommission-a-broker)",
    )
    HUNG = (
        "{brokers} {are} not responding, to this host or to the cluster",
        "restart {brokers}; a hung process needs SIGKILL. If the host is unreachable, repair it or its network",
    )
    UNLISTED = (
        "{brokers} {are} assigned replicas, but not listed",
        (
            "start {brokers}. A running broker may lack the listener of --bootstrap. "
            "Drain one that is permanently lost (docs/operations.md#decommission-a-broker)"
        ),
    )
    FENCED = (
        "{brokers} {are} fenced, but may be running",
        (
            "wait for a broker that is starting or stopping. Otherwise check that {brokers} can reach all voters; "
            "the broker's log has the error (docs/troubleshooting.md#a-broker-is-fenced-or-cannot-register)"
        ),
    )
    DISK = (
        "a log directory has failed on {brokers}",
        (
            "repair the disk, or free space on it, and restart {brokers}. The broker's log has the error. "
            "If the disk is lost, remove it from log.dirs "
            "(docs/operations.md#retire-a-broker-disk-or-a-failed-log-directory)"
        ),
    )
    UNREACHABLE = (
        "{brokers} {are} running, but unreachable from this host",
        (
            "correct advertised.listeners and restart {brokers}, or open the firewall. "
            "If clients use another network or other client settings, repeat this check with those"
        ),
    )
    NO_CANDIDATE = (
        "no replica on {brokers} is eligible to lead",
        (
            "if this lasts, elect the longest log, which may lose messages (docs/leaders.md#elect-the-longest-log). "
            "After a quorum recovery, run `quorate partitions recover` instead"
        ),
    )
    LAGGING = (
        "{brokers} {are} running, but not in sync",
        (
            "wait for {brokers} to catch up. If the counts do not fall, look for fetch errors in the broker's log, and "
            "check its disks, its network path to the partition leaders, and any replication throttle"
        ),
    )


@attrs.define
class Damage:
    """The brokers and the consequences of one cause. Its size does not depend on the number of partitions."""

    brokers: set[int] = attrs.Factory(set)
    counts: Counter[Condition] = attrs.Factory(Counter)
    affected_topics: Counter[Condition] = attrs.Factory(Counter)
    examples: dict[Condition, list[str]] = attrs.Factory(dict)
    """The first affected topics."""
    stuck_moves: int = 0
    stuck_topics: set[str] = attrs.Factory(set)
    """The first topics with a stuck move."""


class Diagnosis:
    """The damage of each cause. A partition with several causes counts under each."""

    def __init__(
        self, probes: Mapping[int, BrokerProbe], failed_disks: Mapping[int, Collection[str]]
    ) -> None:
        self.probes = probes
        self.failed_disks = failed_disks
        self.damage: defaultdict[Cause, Damage] = defaultdict(Damage)
        self._blame(probes, offline=())

    @property
    def unreachable(self) -> list[int]:
        return [
            id
            for id, probe in self.probes.items()
            if probe.state is NodeState.UNREACHABLE and not probe.is_fenced
        ]

    def add_topic(self, topic: TopicHealth) -> None:
        if not topic.gaps:
            return
        counts = Counter[tuple[Cause, Condition]]()
        for (gap, condition), count in topic.gaps.items():
            for cause in self._blame(gap.missing, gap.offline) or [self._blame_running(gap)]:
                counts[cause, condition] += count
        for (cause, condition), count in counts.items():
            damage = self.damage[cause]
            damage.counts[condition] += count
            damage.affected_topics[condition] += 1
            if damage.affected_topics[condition] <= _MAX_EXAMPLES:
                damage.examples.setdefault(condition, []).append(topic.name)

    def add_move(self, topic: str, move: Moving) -> None:
        # A broker with a failed disk still copies to its other disks.
        awaited = [id for id in move.awaited if id in move.offline or not self.failed_disks.get(id)]
        for cause in self._blame(awaited, move.offline):
            damage = self.damage[cause]
            damage.stuck_moves += 1
            if len(damage.stuck_topics) < _MAX_EXAMPLES:
                damage.stuck_topics.add(topic)

    def _blame(self, brokers: Collection[int], offline: Collection[int]) -> set[Cause]:
        """Records the failures of these brokers, and returns them."""
        causes = {id: cause for id in brokers if (cause := self._failure(id, is_offline=id in offline))}
        for id, cause in causes.items():
            self.damage[cause].brokers.add(id)
        return {*causes.values()}

    def _failure(self, id: int, *, is_offline: bool) -> Cause | None:
        probe = self.probes.get(id)
        if probe is None:
            return Cause.UNLISTED
        if probe.state is NodeState.DOWN:
            return (
                Cause.HUNG if probe.failure and probe.failure.kind is FailureKind.TIMED_OUT else Cause.STOPPED
            )
        if probe.is_fenced:
            return Cause.FENCED
        # The broker's own report is preferred: a replica is also offline if its broker was fenced after the probe.
        return Cause.DISK if self.failed_disks.get(id, is_offline) else None

    def _blame_running(self, gap: Gap) -> Cause:
        """Records the cause of a gap whose brokers all run. Followers drop out if they cannot reach their leader."""
        cause, brokers = Cause.LAGGING, gap.missing
        # If this host reaches no follower either, its own network says nothing about the leader.
        reaches_follower = any(self.probes[id].state is NodeState.RESPONDS for id in gap.missing)
        if gap.leader is None:
            cause = Cause.NO_CANDIDATE
        elif reaches_follower and gap.leader in self.probes and self.probes[gap.leader].cannot_connect:
            cause = self._failure(gap.leader, is_offline=False) or Cause.UNREACHABLE
            brokers = frozenset([gap.leader])
        self.damage[cause].brokers |= brokers
        return cause
