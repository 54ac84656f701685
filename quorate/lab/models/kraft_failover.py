"""Defines the lab model of KRaft controller failover. It runs three real controllers in the simulator, and measures
the requests, bytes and time that a new quorum leader needs to become the active controller.
"""

import uuid
from collections.abc import Sequence
from functools import partial
from typing import Final, cast

import attrs

from quorate.controller.engine.events import BootstrapRead
from quorate.lab.model import FAULTS, Options
from quorate.lab.models.raft import Raft
from quorate.lab.models.raft_trace import RaftTrace
from quorate.lab.models.takeover import Takeover, takeover_table
from quorate.lab.scene import MessageKind, NodeView, Scene
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.metadata.records import RegisterBrokerRecord, features
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.messages import FetchResponse
from quorate.sim.controllers import SimController, controller_config
from quorate.sim.images import ImageInvariants
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.payloads import EnvelopePayloads
from quorate.sim.world import World

_PARTITIONS_PER_TOPIC: Final = 100
_BROKERS: Final = tuple(
    RegisterBrokerRecord(
        version=features.record_version(RegisterBrokerRecord, features.DEFAULT_METADATA_VERSION),
        broker_id=NodeId(number),
        incarnation_id=uuid.UUID(int=number),
        broker_epoch=1,
        end_points=(),
        features=(),
        rack=None,
        fenced=False,
    )
    for number in (11, 12, 13)
)
"""Brokers that only hold the replicas. They do not run, and their sessions outlast the run."""


class Controller(SimController):
    """A simulated controller that counts the log bytes that it has applied."""

    applied_bytes = 0

    def on_committed(self, batches: Sequence[RecordBatch], high_watermark: Offset) -> None:
        self.applied_bytes += sum(len(batch.data) for batch in batches)
        super().on_committed(batches, high_watermark)


class _Trace(RaftTrace):
    """Labels batches by their size: they hold no single value."""

    def _fetch_response(self, target: NodeId, response: FetchResponse) -> tuple[str, MessageKind]:
        if response.batches:
            return f"{sum(len(batch.data) for batch in response.batches):,} bytes", "data"
        return super()._fetch_response(target, response)


class _World(World):
    trace_class = _Trace

    def _machine(self, node: SimNode) -> Controller:
        images = self.safety_checks.images = self.safety_checks.images or ImageInvariants(self.marks)
        controller = Controller(
            node, controller_config(node.id, self.options), images, EnvelopePayloads(), self._fork_rng()
        )
        controller.active.step(BootstrapRead((*features.format_records(), *_BROKERS)), 0)
        return controller


class KRaftFailover(Raft):
    """A model of three KRaft controllers that measures each takeover.

    The first active controller creates the topics. The options are `partitions` and `round_trip_ms`.
    """

    actions = FAULTS

    def __init__(self, seed: int, options: Options) -> None:
        self.partitions = options["partitions"]
        self.takeovers: list[Takeover] = []
        self._round_trip_ms = options["round_trip_ms"]
        self._elected: dict[Epoch, tuple[int, int]] = {}
        """The time of each election, and the bytes that its winner had applied."""
        self._active_epoch = Epoch(0)
        super().__init__(seed, options)

    def build_world(self, seed: int, options: Options) -> World:
        one_way_ms = self._round_trip_ms // 2
        return _World(
            seed,
            WorldOptions(
                delay_ms=(one_way_ms, one_way_ms),
                flush_ms=(0, 0),
                propose_every_ms=None,
                idle_ms=0,
                session_ms=3_600_000,
            ),
        )

    def controller(self, name: str) -> Controller:
        return cast(Controller, self.nodes[name].machine)

    def in_memory(self, name: str) -> int:
        return self.controller(name).image.topics.partition_count if self.nodes[name].up else 0

    def _settle(self, node: SimNode) -> None:
        if node.up and node.core.leads and (epoch := node.core.election.epoch) > self._active_epoch:
            self._elected.setdefault(epoch, (self.schedule.now_ms, self.controller(node.name).applied_bytes))
            self.schedule.after(0, partial(self._note_activation, node, epoch))

    def _note_activation(self, node: SimNode, epoch: Epoch) -> None:
        controller = self.controller(node.name)
        if epoch <= self._active_epoch or controller.active.active_epoch != epoch:
            return
        self._active_epoch = epoch
        if not self.in_memory(node.name):
            node.act(partial(self._create_topics, controller), "CreateTopics")
            return
        elected_ms, applied_bytes = self._elected[epoch]
        sent = [
            message
            for message in self.messages
            if message.source == node.name and elected_ms <= message.sent_ms < self.schedule.now_ms
        ]
        self.takeovers.append(
            Takeover(
                node=node.name,
                partitions=self.in_memory(node.name),
                requests=len(sent),
                bytes_read=controller.applied_bytes - applied_bytes,
                took_ms=self.schedule.now_ms - elected_ms,
            )
        )

    def _create_topics(self, controller: Controller) -> None:
        for first in range(0, self.partitions, _PARTITIONS_PER_TOPIC):
            count = min(_PARTITIONS_PER_TOPIC, self.partitions - first)
            topic = CreatableTopic(
                name=f"topic-{first}", num_partitions=count, replication_factor=len(_BROKERS)
            )
            controller.serve(CreateTopicsRequest(topics=(topic,)), lambda _: None, lambda: True)

    def _view(self, node: SimNode) -> NodeView:
        if not node.up:
            return NodeView(node.name, status="down", note="It is down. Its log is on its disk.")
        count = self.in_memory(node.name)
        view = NodeView(
            node.name,
            "standby",
            status="paused" if node.paused else "up",
            badge=f"{count:,} partitions",
            note=f"It has {count:,} partitions in memory.",
        )
        if self.controller(node.name).active.active_epoch is not None:
            return attrs.evolve(view, role="active", look="leader")
        return attrs.evolve(view, role="elected", look="candidate") if node.core.leads else view

    def scene(self) -> Scene:
        nodes = tuple(map(self._view, self.nodes.values()))
        active = " and ".join(node.name for node in nodes if node.role == "active")
        summary = f"Active controller: {active}." if active else "No controller is active."
        return Scene(nodes, summary, cut=self._cut, tables=takeover_table(self.takeovers))
