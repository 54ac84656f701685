"""An ActiveController without a quorum: the test decides which batches are committed or lost."""

import random
from collections.abc import Callable, Sequence
from typing import Any

import attrs

from quorate.controller.config import ControllerConfig
from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import (
    BecameActive,
    Committed,
    ControllerEffects,
    ControllerEvent,
    LeaderChanged,
    Submitted,
    Turn,
)
from quorate.controller.engine.limits import DEFAULT_LIMITS, EngineLimits
from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers.policy_checks import NO_POLICIES, Policies
from quorate.metadata.acls.permissions import Permits, permit_everything
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    BrokerHeartbeatRequest,
    BrokerRegistrationRequest,
    Feature,
    Listener,
)
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.metadata.records import AnyDataRecord, LeaderChangeRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.voters import NO_VOTERS, VoterHistory
from quorate.server.voter_kinds import NO_FETCHERS, Fetchers
from quorate.sim.payloads import as_received
from tests.controller.cluster_state import CLUSTER_ID, config, directory, incarnation

NODE = NodeId(3000)
OTHER = NodeId(3001)


def control_batch(base_offset: int, epoch: int, leader: NodeId = NODE) -> RecordBatch:
    """The batch that the quorum appends for a new leader."""
    record = LeaderChangeRecord(version=0, leader_id=leader, voters=(), granting_voters=())
    return RecordBatch.seal(
        [record], base_offset=Offset(base_offset), epoch=Epoch(epoch), append_time_ms=0, is_control=True
    )


def data_batch(base_offset: int, epoch: int, records: Sequence[AnyDataRecord]) -> RecordBatch:
    return RecordBatch.seal(records, base_offset=Offset(base_offset), epoch=Epoch(epoch), append_time_ms=0)


@attrs.define
class SteppedController:
    """The controller under test, its log, and all its effects."""

    config: ControllerConfig = attrs.Factory(config)
    policies: Policies = NO_POLICIES
    limits: EngineLimits = DEFAULT_LIMITS
    voters: VoterHistory = NO_VOTERS
    fetchers: Fetchers = NO_FETCHERS
    now_ms: int = 1_000
    log: list[RecordBatch] = attrs.Factory(list)
    committed: int = 0
    """The number of committed batches."""
    responses: dict[Any, Any] = attrs.Factory(dict)
    """The response for each token."""
    effects: list[ControllerEffects] = attrs.Factory(list)
    controller: ActiveController = attrs.field(init=False)
    _last_token: int = 0

    def __attrs_post_init__(self) -> None:
        self.controller = ActiveController(
            config=self.config,
            cluster_id=CLUSTER_ID,
            rng=random.Random(1),
            policies=self.policies,
            limits=self.limits,
        )

    def use_slices_of(self, partitions: int) -> None:
        """For the present leadership and all later ones."""
        self.controller._limits = attrs.evolve(self.controller._limits, partitions_per_slice=partitions)
        if self.controller._leadership is not None:
            self.controller._leadership.tasks.partitions_per_slice = partitions

    # --- the quorum

    @property
    def log_end(self) -> Offset:
        return self.log[-1].end_offset if self.log else Offset(0)

    def step(self, event: ControllerEvent) -> ControllerEffects:
        effects = self.controller.step(event, self.now_ms)
        for one in effects.responses:
            assert one.token not in self.responses, "two responses to one request"
            self.responses[one.token] = one.response
        for batch in effects.append:
            assert batch.base_offset == self.log_end
            self.log.append(batch)
        self.effects.append(effects)
        return effects

    def lead(self, epoch: int = 1) -> SteppedController:
        """Elects this node, commits its LeaderChange, activates it and takes the first turn."""
        self.elect(epoch)
        self.commit()
        self.activate()
        self.turn()
        self.commit()
        return self

    def elect(self, epoch: int, leader: NodeId = NODE) -> None:
        self.step(LeaderChanged(LeaderAndEpoch(Epoch(epoch), leader)))
        self.log.append(control_batch(self.log_end, epoch, leader))

    def activate(self) -> ControllerEffects:
        return self.step(BecameActive(self.log[-1].epoch, self.log_end))

    def turn(self) -> ControllerEffects:
        return self.step(Turn(self.log_end, wall_ms=77, voters=self.voters, fetchers=lambda: self.fetchers))

    def commit(self, count: int | None = None) -> ControllerEffects:
        """Commits all that was appended, or the next `count` batches."""
        end = len(self.log) if count is None else self.committed + count
        batches = tuple(self.log[self.committed : end])
        self.committed = end
        return self.step(Committed(batches))

    def lose_leadership(self, epoch: int = 2, leader: NodeId | None = OTHER) -> ControllerEffects:
        """Another node leads."""
        return self.step(LeaderChanged(LeaderAndEpoch(Epoch(epoch), leader)))

    def replace_uncommitted(self, *batches: RecordBatch) -> None:
        """Replaces the uncommitted batches with the new leader's."""
        del self.log[self.committed :]
        self.log += batches

    def pass_time(self, ms: int) -> None:
        """Takes a turn at every deadline of the next `ms`, and commits its records."""
        end_ms = self.now_ms + ms
        while True:
            deadline = self.controller.next_deadline()
            if deadline is None or deadline > end_ms:
                break
            self.now_ms = max(self.now_ms, deadline)
            self.turn()
            self.commit()
        self.now_ms = end_ms

    def is_fenced(self, broker_id: int) -> bool:
        """As the newest image has it."""
        broker = self.controller.newest_image.cluster.broker(broker_id)
        assert broker is not None
        return broker.fenced

    # --- clients

    def submit(
        self,
        request: Any,
        *,
        timeout_ms: int = 60_000,
        api_version: int = 100,
        permits: Permits = permit_everything,
        principal: str = "User:ANONYMOUS",
        client_id: str | None = None,
        connected: Callable[[], bool] = lambda: True,
    ) -> int:
        """Submits a request; returns its token. AlterPartition is encoded first, because its handler reads bytes."""
        self._last_token += 1
        size_bytes = 0
        if type(request) is AlterPartitionRequest:
            request, size_bytes = as_received(request, api_version)
        pending = PendingRequest(
            request=request,
            token=self._last_token,
            deadline_ms=self.now_ms + timeout_ms,
            received_ms=self.now_ms,
            api_version=api_version,
            permits=permits,
            principal=principal,
            client_id=client_id,
            client_host="10.0.0.7",
            direct=isinstance(request, BrokerHeartbeatRequest),
            connected=connected,
            size_bytes=size_bytes,
        )
        self.step(Submitted(pending))
        return self._last_token

    def call(self, request: Any, **how: Any) -> Any:
        """Submits a request, commits its records, and returns the response."""
        token = self.submit(request, **how)
        self.turn()
        self.commit()
        return self.responses[token]

    def broker(self, broker_id: int = 1, *, running: bool = True) -> int:
        """Registers a broker and, if `running`, unfences it; returns its epoch."""
        epoch: int = self.call(registration(broker_id)).broker_epoch
        if running:
            assert not self.call(self.heartbeat(broker_id)).is_fenced
        return epoch

    def heartbeat(self, broker_id: int = 1, **fields: Any) -> BrokerHeartbeatRequest:
        """A heartbeat of a broker that has read everything committed."""
        broker = self.controller.newest_image.cluster.broker(broker_id)
        values: dict[str, Any] = {
            "broker_epoch": -1 if broker is None else broker.epoch,
            "current_metadata_offset": self.controller.committed_image.offset,
            **fields,
        }
        return BrokerHeartbeatRequest(broker_id=broker_id, **values)


def registration(broker_id: int = 1, life: int = 0, host: str = "here") -> BrokerRegistrationRequest:
    return BrokerRegistrationRequest(
        broker_id=broker_id,
        cluster_id=CLUSTER_ID,
        incarnation_id=incarnation(broker_id, life),
        features=(
            Feature(
                name="eligible.leader.replicas.version", min_supported_version=0, max_supported_version=1
            ),
            Feature(name="metadata.version", min_supported_version=1, max_supported_version=25),
        ),
        listeners=(Listener(name="PLAINTEXT", host=host, port=9092, security_protocol=0),),
        log_dirs=(directory(broker_id),),
    )


def create(*names: str, partitions: int = 1, factor: int = 1) -> CreateTopicsRequest:
    return CreateTopicsRequest(
        topics=tuple(
            CreatableTopic(name=name, num_partitions=partitions, replication_factor=factor) for name in names
        )
    )


def set_config(topic: str, key: str, value: str) -> IncrementalAlterConfigsRequest:
    change = IncrementalAlterableConfig(name=key, config_operation=0, value=value)
    resource = IncrementalAlterConfigsResource(resource_type=2, resource_name=topic, configs=(change,))
    return IncrementalAlterConfigsRequest(resources=(resource,))


def controller_with_broker() -> SteppedController:
    """An active controller with one running broker."""
    node = SteppedController().lead()
    node.broker(1)
    return node


def codes(response: Any) -> list[ErrorCode]:
    """The error codes of a CreateTopics or IncrementalAlterConfigs response."""
    items = response.topics if hasattr(response, "topics") else response.responses
    return [item.error_code for item in items]
