"""Traces unhealthy partitions and stuck moves to their causes, and has the remedy for each cause (pure).

For a running broker that is out of sync, the evidence is its log ends, and the metadata lag in its heartbeats:

- It does not fetch the metadata log if the leader of the quorum reports that. Its lag then says nothing of its disks.
- It is stalled if that lag has reached 10 s, because a write that hangs blocks metadata updates too.
- Its leader is cut off if the broker applies metadata and copies from other leaders, but not from this one.
- It cannot fetch if it applies metadata, but copies from no leader.
- It is catching up if its log ends advance.
- The cause is undecided if the other leaders get no messages, or the lag is unknown.

The restart of a leader that is cut off is suggested only if writes have stopped, and each of its partitions has another
in-sync or eligible replica that responds.
"""

import enum
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Set
from typing import Final

import attrs

from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.replication import STALLED_MS, Replication
from quorate.procedures.health.topic_health import Condition, Shortfall, TopicHealth
from quorate.server.observations import MetadataLag

_MAX_EXAMPLES: Final = 10
_SAMPLED_PARTITIONS: Final = 5_000


class Cause(enum.Enum):
    """Why brokers or partitions are unhealthy, in the order in which to fix them. Each value is (diagnosis, remedy)."""

    STOPPED = (
        "{brokers} {are} down",
        "start {brokers}. Decommission a broker that is permanently lost (docs/nodes.md#decommission-a-broker)",
    )
    HUNG = (
        "{brokers} {are} not responding, to this host or to the cluster",
        "restart {brokers}; a hung process needs SIGKILL. If the host is unreachable, repair it or its network",
    )
    UNLISTED = (
        "{brokers} {are} assigned replicas, but not listed",
        (
            "start {brokers}. A running broker may lack the listener of --bootstrap. "
            "Drain one that is permanently lost (docs/nodes.md#decommission-a-broker)"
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
            "(docs/nodes.md#retire-a-broker-disk-or-a-failed-log-directory)"
        ),
    )
    NO_FETCH = (
        "{brokers} {are} not fetching the metadata log, so partitions are out of sync",
        (
            "repair the connection from {brokers} to the active controller; the broker's log has the error. "
            "Keep the other brokers running, because they may have the only copy of recent messages"
        ),
    )
    STALLED = (
        "{brokers} {are} not applying metadata, which points to a hung disk",
        (
            "repair the disks of {brokers}; the kernel's log may name the device. "
            "If the disks work, look for failed metadata fetches in the broker's log. "
            "Keep the other brokers running, because they may have the only copy of recent messages"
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
    CUT_OFF = (
        "followers cannot reach {brokers}, although they fetch from other leaders",
        (
            "repair the connection from {peers} to {brokers}. Check the firewall, the advertised inter-broker "
            "listener, any replication throttle, and the fetch errors in the followers' logs"
        ),
    )
    CANNOT_FETCH = (
        "{brokers} cannot fetch from several leaders",
        (
            "repair the connection from {brokers} to {peers}. Check the followers' firewall, their inter-broker "
            "credentials, any replication throttle, and the fetch errors in their logs. Keep the leaders running"
        ),
    )
    UNDECIDED = (
        "{brokers} {are} out of sync with {peers}, and the evidence does not decide which side is at fault",
        (
            "check both the connection from {brokers} to {peers}, and the disks of {brokers}. "
            "The followers' logs show a failed connection as fetch errors. Keep the leaders running"
        ),
    )
    LAGGING = (
        "{brokers} {are} running, and catching up",
        (
            "wait for {brokers} to catch up. If the counts do not fall, look for fetch errors in the broker's log, and "
            "check its disks, its network path to the partition leaders, and any replication throttle"
        ),
    )


@attrs.define
class Damage:
    """The brokers and the consequences of one cause. Its size does not depend on the number of partitions."""

    brokers: set[int] = attrs.Factory(set)
    peers: set[int] = attrs.Factory(set)
    """The other ends of their replication: the leaders of followers, or the followers of leaders."""
    counts: Counter[Condition] = attrs.Factory(Counter)
    affected_topics: Counter[Condition] = attrs.Factory(Counter)
    examples: dict[Condition, list[str]] = attrs.Factory(dict)
    """The first affected topics."""
    stuck_moves: int = 0
    stuck_topics: set[str] = attrs.Factory(set)
    """A limited number of the topics that have a stuck reassignment."""


class Diagnosis:
    """The damage of each cause. A partition with several causes counts under each."""

    def __init__(
        self,
        probes: Mapping[int, BrokerProbe],
        failed_disks: Mapping[int, Collection[str]],
        lags: Mapping[int, MetadataLag] | None = None,
        replication: Replication | None = None,
        not_fetching: Set[int] = frozenset(),
    ) -> None:
        self._not_fetching = not_fetching
        self.probes = probes
        self.failed_disks = failed_disks
        self.lags = lags or {}
        self._replication = replication or Replication()
        self.sample: list[str] = []
        """The topics to watch: the first ones with shortfalls, and the first ones without."""
        self._sampled = Counter[bool]()
        self.damage: defaultdict[Cause, Damage] = defaultdict(Damage)
        self._blame(probes, offline=())

    @property
    def unreachable(self) -> list[int]:
        return [
            id
            for id, probe in self.probes.items()
            if probe.state is NodeState.UNREACHABLE and not probe.is_fenced and not self.is_stalled(id)
        ]

    def is_stalled(self, id: int) -> bool:
        """Tells whether a broker's heartbeats show that it applies no metadata. A fenced one may still be starting."""
        is_unfenced = id in self.probes and not self.probes[id].is_fenced
        is_behind = id in self.lags and self.lags[id].ms >= STALLED_MS
        return is_unfenced and is_behind and id not in self._not_fetching

    def add_topic(self, topic: TopicHealth) -> None:
        if self._sampled[bool(topic.shortfalls)] < _SAMPLED_PARTITIONS:
            self._sampled[bool(topic.shortfalls)] += topic.partitions
            self.sample.append(topic.name)
        if not topic.shortfalls:
            return
        counts = Counter[tuple[Cause, Condition]]()
        for (shortfall, condition), count in topic.shortfalls.items():
            for cause in self._blame(shortfall.missing, shortfall.offline) or self._blame_running(shortfall):
                counts[cause, condition] += count
        for (cause, condition), count in counts.items():
            damage = self.damage[cause]
            damage.counts[condition] += count
            damage.affected_topics[condition] += 1
            if damage.affected_topics[condition] <= _MAX_EXAMPLES:
                damage.examples.setdefault(condition, []).append(topic.name)

    def add_move(self, move: Partition) -> None:
        # A broker with a failed disk still copies to its other disks.
        awaited = [id for id in move.awaited if id in move.offline or not self.failed_disks.get(id)]
        for cause in self._blame(awaited, move.offline):
            damage = self.damage[cause]
            damage.stuck_moves += 1
            if len(damage.stuck_topics) < _MAX_EXAMPLES:
                damage.stuck_topics.add(move.topic)

    def _blame(self, brokers: Collection[int], offline: Collection[int]) -> set[Cause]:
        """Adds each of these brokers that has a failure to the damage of its cause, and returns those causes."""
        causes = {id: cause for id in brokers if (cause := self._failure(id, is_offline=id in offline))}
        for id, cause in causes.items():
            self.damage[cause].brokers.add(id)
        return {*causes.values()}

    def _failure(self, id: int, *, is_offline: bool) -> Cause | None:
        probe = self.probes.get(id)
        if probe is None:
            return Cause.UNLISTED
        if self.is_stalled(id):  # a hung disk can also block all its request handlers
            return Cause.STALLED
        if probe.state is NodeState.DOWN:
            return Cause.HUNG if probe.is_hung else Cause.STOPPED
        if probe.is_fenced:
            return Cause.FENCED
        # The broker's own report is preferred: a replica is also offline if its broker was fenced after the probe.
        return Cause.DISK if self.failed_disks.get(id, is_offline) else None

    def _blame_running(self, shortfall: Shortfall) -> set[Cause]:
        """Records the causes of a shortfall whose brokers all run. Followers drop out if they lose their leader."""
        leader = shortfall.leader
        if leader is None:
            self.damage[Cause.NO_CANDIDATE].brokers |= shortfall.missing
            return {Cause.NO_CANDIDATE}
        if outdated := {leader, *shortfall.missing} & self._not_fetching:
            self.damage[Cause.NO_FETCH].brokers |= outdated
            return {Cause.NO_FETCH}
        # Blame an unreachable leader only if this host reaches a follower. Otherwise its own network may be the cause.
        reaches_follower = any(self.probes[id].state is NodeState.RESPONDS for id in shortfall.missing)
        is_silent = reaches_follower and leader in self.probes and self.probes[leader].cannot_connect
        if is_silent or self.is_stalled(leader):
            cause = self._failure(leader, is_offline=False) or Cause.UNREACHABLE
            self.damage[cause].brokers.add(leader)
            return {cause}
        causes = {id: self._why_out_of_sync(id, leader) for id in shortfall.missing}
        for follower, cause in causes.items():
            culprit, peer = (leader, follower) if cause is Cause.CUT_OFF else (follower, leader)
            self.damage[cause].brokers.add(culprit)
            self.damage[cause].peers.add(peer)
        return {*causes.values()}

    def _why_out_of_sync(self, follower: int, leader: int) -> Cause:
        replication = self._replication
        stuck = replication.stuck.get(follower, ())
        if leader in replication.sources.get(follower, ()):
            return Cause.LAGGING
        if leader not in stuck or not {follower, leader} <= replication.applying:
            return Cause.UNDECIDED
        if replication.is_cut_off(leader):
            return Cause.CUT_OFF
        return Cause.CANNOT_FETCH if len(stuck) > 1 else Cause.UNDECIDED
