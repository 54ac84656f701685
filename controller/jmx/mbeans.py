"""The table of the Kafka MBeans that a controller serves, from which docs/metrics.md is generated too (shell).

Each value has Kafka's meaning, which may differ from that of a similar Quorate metric. An unknown value is absent.
"""

import enum
import re
from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

import trio

from quorate.controller.engine.event_times import EventTimes
from quorate.controller.jmx.exporter import Attributes, Exporter, Value
from quorate.controller.jmx.rule_file import RuleFile
from quorate.controller.jmx.statistics import TICK_S, Meter, histogram
from quorate.controller.metrics import heartbeat_ages_ms, listed_brokers
from quorate.controller.state_machine import ControllerMachine
from quorate.metadata.ids import ZERO_UUID, uuid_to_text
from quorate.metadata.image.cluster import RegistrationState as State
from quorate.metadata.image.patterns import Trait
from quorate.network.connection import Traffic
from quorate.raft.core.transitions import RoleName
from quorate.raft.replica import Replica
from quorate.raft.status.timings import ReplicaTimings

_STATE_CODES: Final = {State.FENCED: 10, State.STOPPED: 10, State.STOPPING: 20, State.ACTIVE: 30}


class KafkaMetrics:
    """Turns on the measurements that only Kafka's metrics need, and renders their part of /metrics."""

    def __init__(
        self,
        rules: RuleFile,
        machine: ControllerMachine,
        node: Replica,
        traffic: Traffic,
        session_timeout_ms: int,
    ) -> None:
        self.machine = machine
        self.node = node
        self.traffic = traffic
        self.session_timeout_ms = session_timeout_ms
        self.timings = node.timings = ReplicaTimings()
        self.event_times = machine.active.event_times = EventTimes(node.now_ms)
        self.unclean = Meter(node.now_ms())
        self._exporter = Exporter(rules)
        self._one_thread = trio.CapacityLimiter(1)

    async def run(self) -> None:
        """Updates the moving averages until it is cancelled."""
        while True:
            await trio.sleep(TICK_S)
            self.unclean.tick(self.machine.active.counters.unclean_elections)

    async def render(self) -> bytes:
        return await trio.to_thread.run_sync(
            self._exporter.render,
            Reading(self).attributes(),
            abandon_on_cancel=True,
            limiter=self._one_thread,
        )


class When(enum.Enum):
    """When a controller has an MBean."""

    ALWAYS = "always"
    LOADED = "once caught up"
    ACTIVE = "while active"


class Reading:
    """A controller's state at one scrape."""

    def __init__(self, source: KafkaMetrics) -> None:
        self.source = source
        self.node = source.node
        self.active = source.machine.active
        self.counters = self.active.counters
        self.image = self.active.committed_image
        self.raft = self.node.metrics()
        self.ms = self.node.now_ms()
        self.brokers = Counter(broker.state for broker in self.image.cluster.brokers.values())
        self.offline = self.image.topics.table.count(Trait.LEADERLESS)
        self.applied_ms = self.active.newest_image.provenance.append_time_ms

    def attributes(self) -> Attributes:
        is_present = {
            When.ALWAYS: True,
            When.LOADED: self.source.machine.caught_up_image is not None,
            When.ACTIVE: self.active.active_epoch is not None,
        }
        values: dict[tuple[str, str], Value] = {}
        for row in TABLE:
            value = row.read(self) if is_present[row.when] else None
            if isinstance(value, Mapping):
                for key, member in value.items():
                    values[row.mbean.replace("*", key), row.attribute.replace("*", key)] = member
            elif value is not None:
                values[row.mbean, row.attribute] = value
        return values

    def raft_state(self) -> str:
        role = self.raft.role
        if role is RoleName.FOLLOWER and not self.raft.is_voter:
            return "observer"
        if role in (RoleName.UNATTACHED, RoleName.PROSPECTIVE) and self.raft.voted is not None:
            return f"{role.value}-voted"
        return "unattached" if role is RoleName.RESIGNED else role.value

    def voted_directory(self) -> str:
        directory = None if self.raft.voted is None else self.raft.voted.directory_id
        return uuid_to_text(directory or ZERO_UUID)

    def feature_levels(self) -> dict[str, int]:
        levels = {**self.image.features.levels, "kraft.version": self.node.voters.kraft_version}
        return {
            re.sub(r"\W(\w?)", lambda dot: dot[1].upper(), name): level
            for name, level in levels.items()
            if level
        }

    def broker_states(self) -> dict[str, int]:
        return {str(broker.id): _STATE_CODES[broker.state] for broker in listed_brokers(self.image)}

    def heartbeat_ages(self) -> dict[str, int]:
        ages = heartbeat_ages_ms(self.active, self.ms)
        return {str(broker_id): min(ms, self.source.session_timeout_ms) for broker_id, ms in ages.items()}


class Row(NamedTuple):
    """One attribute of an MBean. If its name contains `*`, `read` returns a value for each replacement of the `*`."""

    mbean: str
    attribute: str
    when: When
    read: Callable[[Reading], Value | Mapping[str, Value] | None]
    equal_to: str = ""
    """The Quorate metric that has the same value, apart from its unit. The name has no `quorate_`."""
    note: str = ""


def _known(value: int | None) -> int:
    return -1 if value is None else value


_CONTROLLER: Final = "kafka.controller:type=KafkaController,name="
_QUEUE: Final = "kafka.controller:type=ControllerEventManager,name="
_LOADER: Final = "kafka.server:type=MetadataLoader,name="
_RAFT: Final = "kafka.server:type=raft-metrics"
_CHANNEL: Final = "kafka.server:type=raft-channel-metrics"
_HISTOGRAM: Final = "Count, Min, Max, Mean, StdDev, and percentiles of the last 1,028 operations."
_COMMITS: Final = "Milliseconds per record of a batch. NaN unless it has led in the last minute."
_ELECTIONS: Final = "Milliseconds. NaN unless it has stood for election in the last minute."
_OUTBOUND: Final = "On the Raft connections that this controller has opened, without handshakes."

# The rows for each broker come last, because the exporter postpones what it cannot match in time.
TABLE: Final = (
    Row(_CONTROLLER + "ActiveControllerCount", "Value", When.ALWAYS,
        lambda now: int(now.active.active_epoch is not None), "controller_active"),
    Row(_CONTROLLER + "OfflinePartitionsCount", "Value", When.LOADED,
        lambda now: now.offline, "controller_offline_partitions"),
    Row(_CONTROLLER + "PreferredReplicaImbalanceCount", "Value", When.LOADED,
        lambda now: now.offline + now.image.topics.table.count(Trait.NOT_PREFERRED),
        note="Partitions that their first replica does not lead, even if it is marked leads.last."),
    Row(_CONTROLLER + "GlobalTopicCount", "Value", When.LOADED,
        lambda now: now.image.topics.topic_count, "metadata_topics"),
    Row(_CONTROLLER + "GlobalPartitionCount", "Value", When.LOADED,
        lambda now: now.image.topics.partition_count, "metadata_partitions"),
    Row(_CONTROLLER + "ActiveBrokerCount", "Value", When.LOADED,
        lambda now: now.brokers[State.ACTIVE] + now.brokers[State.STOPPING],
        note="Includes brokers during a controlled shutdown."),
    Row(_CONTROLLER + "FencedBrokerCount", "Value", When.LOADED,
        lambda now: now.brokers[State.FENCED] + now.brokers[State.STOPPED], note="Includes stopped brokers."),
    Row(_CONTROLLER + "ControlledShutdownBrokerCount", "Value", When.LOADED,
        lambda now: now.brokers[State.STOPPING] + now.brokers[State.STOPPED],
        note="A broker counts until it registers again."),
    Row(_CONTROLLER + "MetadataErrorCount", "Value", When.ALWAYS,
        lambda now: now.counters.faults + (now.node.replay_problem is not None),
        note="Unexpected errors, and a record that a standby cannot replay."),
    Row(_CONTROLLER + "NewActiveControllersCount", "Value", When.ALWAYS,
        lambda now: now.node.leader_changes, "quorum_leader_changes_total"),
    Row(_CONTROLLER + "LastCommittedRecordOffset", "Value", When.ALWAYS,
        lambda now: now.node.applied - 1, "metadata_last_applied_offset"),
    Row(_CONTROLLER + "LastAppliedRecordOffset", "Value", When.ALWAYS,
        lambda now: max(now.node.applied - 1, now.active.newest_image.offset),
        note="Includes the active controller's uncommitted records."),
    Row(_CONTROLLER + "LastAppliedRecordTimestamp", "Value", When.ALWAYS,
        lambda now: now.applied_ms if now.applied_ms > 0 else None, note="Absent before the first record."),
    Row(_CONTROLLER + "LastAppliedRecordLagMs", "Value", When.ALWAYS,
        lambda now: now.node.wall_ms() - now.applied_ms if now.applied_ms > 0 else None,
        note="The age of that timestamp."),
    Row(_CONTROLLER + "TimedOutBrokerHeartbeatCount", "Value", When.ALWAYS,
        lambda now: now.counters.heartbeats_timed_out, "controller_heartbeats_timed_out_total"),
    Row(_CONTROLLER + "EventQueueOperationsTimedOutCount", "Value", When.ALWAYS,
        lambda now: now.counters.operations_timed_out, "controller_operations_timed_out_total"),
    Row(_CONTROLLER + "EventQueueOperationsStartedCount", "Value", When.ACTIVE,
        lambda now: now.source.event_times.processing.count,
        note="Requests, heartbeats and tasks. Kafka also queues its commits."),
    Row(_QUEUE + "EventQueueTimeMs", "*", When.ACTIVE,
        lambda now: histogram(now.source.event_times.waiting), note=f"{_HISTOGRAM} Most heartbeats never wait."),
    Row(_QUEUE + "EventQueueProcessingTimeMs", "*", When.ACTIVE,
        lambda now: histogram(now.source.event_times.processing), note=_HISTOGRAM),
    Row("kafka.controller:type=ControllerStats,name=UncleanLeaderElectionsPerSec", "*", When.LOADED,
        lambda now: now.source.unclean.attributes(now.counters.unclean_elections, now.ms),
        "controller_unclean_elections_total", "Count and the four rates. Completing a reassignment never counts."),
    Row(_LOADER + "CurrentMetadataVersion", "Value", When.LOADED,
        lambda now: now.image.features.metadata_version, "metadata_version"),
    Row(_LOADER + "CurrentControllerId", "Value", When.ALWAYS,
        lambda now: _known(now.raft.leader_id), "quorum_leader_id"),
    Row(_LOADER + "FinalizedLevel,featureName=*", "Value", When.LOADED,
        Reading.feature_levels, note="For each enabled feature."),
    Row("kafka.server:type=SnapshotEmitter,name=LatestSnapshotGeneratedAgeMs", "Value", When.ALWAYS,
        lambda now: now.ms - now.node.snapshots.schedule.last_ms, "snapshot_generated_age_seconds"),
    Row(_RAFT, "current-state", When.ALWAYS, Reading.raft_state, note="A text. A standby is an `observer`."),
    Row(_RAFT, "current-leader", When.ALWAYS, lambda now: _known(now.raft.leader_id), "quorum_leader_id"),
    Row(_RAFT, "current-vote", When.ALWAYS,
        lambda now: -1 if now.raft.voted is None else now.raft.voted.id, "quorum_voted_id"),
    Row(_RAFT, "current-vote-directory-id", When.ALWAYS, Reading.voted_directory, note="A text."),
    Row(_RAFT, "current-epoch", When.ALWAYS, lambda now: now.raft.epoch, "quorum_epoch"),
    Row(_RAFT, "high-watermark", When.ALWAYS, lambda now: _known(now.raft.high_watermark), "quorum_high_watermark"),
    Row(_RAFT, "log-end-offset", When.ALWAYS, lambda now: now.raft.log_end.offset, "log_end_offset"),
    Row(_RAFT, "log-end-epoch", When.ALWAYS, lambda now: now.raft.log_end.epoch, "log_end_epoch"),
    Row(_RAFT, "number-of-voters", When.ALWAYS,
        lambda now: now.raft.voter_count or None, "quorum_voters", "Absent at a standby of a static quorum."),
    Row(_RAFT, "number-of-observers", When.ACTIVE,
        lambda now: None if now.raft.leader is None else now.raft.leader.observer_count, "quorum_observers"),
    Row(_RAFT, "append-records-rate", When.ALWAYS,
        lambda now: now.source.timings.appended.per_second(now.ms), note="Records per second, as the leader."),
    Row(_RAFT, "fetch-records-rate", When.ALWAYS,
        lambda now: now.source.timings.fetched.per_second(now.ms), note="Records per second, as a follower."),
    Row(_RAFT, "commit-latency-avg", When.ALWAYS,
        lambda now: now.source.timings.commit_ms.average(now.ms), note=_COMMITS),
    Row(_RAFT, "commit-latency-max", When.ALWAYS,
        lambda now: now.source.timings.commit_ms.maximum(now.ms), note=_COMMITS),
    Row(_RAFT, "election-latency-avg", When.ALWAYS,
        lambda now: now.source.timings.election_ms.average(now.ms), note=_ELECTIONS),
    Row(_RAFT, "election-latency-max", When.ALWAYS,
        lambda now: now.source.timings.election_ms.maximum(now.ms), note=_ELECTIONS),
    Row(_CHANNEL, "request-total", When.ALWAYS, lambda now: now.source.traffic.requests, note=_OUTBOUND),
    Row(_CHANNEL, "response-total", When.ALWAYS, lambda now: now.source.traffic.responses, note=_OUTBOUND),
    Row(_CHANNEL, "outgoing-byte-total", When.ALWAYS, lambda now: now.source.traffic.sent_bytes, note=_OUTBOUND),
    Row(_CHANNEL, "incoming-byte-total", When.ALWAYS, lambda now: now.source.traffic.received_bytes, note=_OUTBOUND),
    Row(_CONTROLLER + "BrokerRegistrationState,broker=*", "Value", When.LOADED,
        Reading.broker_states, note="10: fenced, 20: in controlled shutdown, 30: active."),
    Row(_CONTROLLER + "TimeSinceLastHeartbeatReceivedMs,broker=*", "Value", When.ACTIVE,
        Reading.heartbeat_ages, note="At most the session timeout."),
)  # fmt: skip
