"""Defines the two kinds of simulated controllers for a quorum that mixes Quorate and Apache Kafka voters.

`MixedController` is a Quorate controller that tracks which replicas fetch in Kafka's record format, and registers
the running controllers. `KafkaController` runs the same code, changed to imitate Kafka: it detects a failed leader
only by timeout, writes records in Kafka's order, and does not finish its predecessor's partition changes.
"""

import uuid
from collections.abc import Sequence
from typing import Final

import attrs

from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import BecameActive, ControllerEffects
from quorate.controller.engine.tasks import Tasks
from quorate.metadata.errors import check
from quorate.metadata.ids import Offset, ReplicaKey
from quorate.metadata.protocol.brokers import ControllerRegistrationRequest
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import METADATA_VERSION, supported_ranges
from quorate.raft.core.events import Event, Fitness
from quorate.raft.core.roles import Follower
from quorate.raft.replica import Replica
from quorate.server.image_machine import SNAPSHOT_FORMATS
from quorate.server.startup import registered_features
from quorate.server.voter_kinds import Fetchers
from quorate.sim.controllers import SimController

_REGISTER_EVERY_MS: Final = 2_000
_NEVER_MS: Final = 1 << 60
_KAFKA_RANGES: Final = tuple(
    attrs.evolve(levels, min_supported_version=7) if levels.name == METADATA_VERSION else levels
    for levels in supported_ranges()
)
"""The features that a controller of Kafka 4.4 registers."""


class MixedController(SimController):
    """A Quorate controller that tracks which replicas fetch in Kafka's record format, as its server does."""

    def attach(self, replica: Replica) -> None:
        super().attach(replica)
        self._fetch_in_kafka_format: set[ReplicaKey] = set()
        self.get_kafka_replicas = lambda: self._fetch_in_kafka_format

    def take_turn(self, log_end: Offset, now_ms: int) -> Sequence[RecordBatch]:
        if self._node.core.fitness in (Fitness.UNFIT, Fitness.UNDECIDED):
            check(
                self.active.active_epoch is None,
                f"{self._node.name} is active, although it declines the leadership",
            )
        return super().take_turn(log_end, now_ms)

    def admit_fetch(self, replica: ReplicaKey) -> bool:
        """Records a Fetch in Kafka's record format, and returns whether it is passed on to Raft."""
        self._fetch_in_kafka_format.add(replica)
        return self.on_kafka_format_fetch(replica) is None

    def _register_voters(self) -> None:
        """Registers each running controller whose registration is missing, or is that of the other kind."""
        epoch = self.active.active_epoch
        for node in self._node.network.nodes.values():
            registration = self.image.cluster.controllers.get(node.id)
            # Voters learn of a changed configuration from the new registration after a restart.
            starts = node.incarnation if node.options.has_config_drift else 1
            incarnation_id = uuid.UUID(int=1_000 * starts + node.id)
            is_current = (
                registration is not None
                and registration.is_quorate != node.is_kafka
                and registration.incarnation_id == incarnation_id
            )
            if node.up and not node.is_broker and not is_current:
                ranges = _KAFKA_RANGES if node.is_kafka else (*supported_ranges(), SNAPSHOT_FORMATS)
                request = ControllerRegistrationRequest(
                    controller_id=node.id,
                    incarnation_id=incarnation_id,
                    features=registered_features(ranges),
                )
                self._submit(request, lambda _: None, lambda: True)

        def again() -> None:
            if epoch is not None and self.active.active_epoch == epoch:
                self._register_voters()

        self._node.replica.after(_REGISTER_EVERY_MS, again)


class _KafkaEngine(ActiveController):
    """A controller engine that, like Kafka's, does not finish its predecessor's partition changes when elected.

    It finishes a controlled shutdown, as Kafka's does at the broker's next heartbeat. It elects leaders for leaderless
    partitions, as Kafka's does when it next balances the leaders.
    """

    def _on_became_active(self, event: BecameActive, now_ms: int) -> ControllerEffects:
        effects = super()._on_became_active(event, now_ms)
        leadership = self._leadership
        if leadership is None:
            return effects
        uncommitted = leadership.uncommitted
        brokers = sorted(uncommitted.image.cluster.brokers.values(), key=lambda broker: broker.id)
        leadership.sessions.restart(brokers, now_ms)
        leadership.tasks = Tasks(
            self._config,
            leadership.sessions,
            lambda: uncommitted.image,
            now_ms,
            self._limits.partitions_per_slice,
        )
        for broker in brokers:
            if broker.is_stopping:
                leadership.tasks.add_remaining_partitions(broker.id, uncommitted.image)
        return effects


class KafkaController(MixedController):
    """A simulated Kafka controller.

    It detects a failed leader only by timeout, repairs no partitions, and changes a broker's partitions before the
    broker's own state.
    """

    engine_class = _KafkaEngine

    def attach(self, replica: Replica) -> None:
        super().attach(replica)
        core = self._node.core
        trace_event = core.before

        def before(event: Event) -> None:
            trace_event(event)
            if isinstance(core.role, Follower):
                self._trust_leader(core.role)

        self._role_that_fetched: Follower | None = None
        core.before = before

    def _trust_leader(self, role: Follower) -> None:
        """Keeps a follower from starting elections or granting pre-votes until its fetch timeout.

        As in Kafka, that holds even if the leader refuses connections.
        """
        role.suspicion.no_suspicion_before_ms = _NEVER_MS
        if role.has_fetched:
            self._role_that_fetched = role
        elif role is self._role_that_fetched and not role.leader_resigned:
            role.has_fetched = True

    def fetchers(self) -> Fetchers:
        """Reports this node as a Kafka replica, so that the engine always keeps Kafka's record order."""
        return attrs.evolve(super().fetchers(), joining=frozenset([self._node.id]))
