"""Brokers without a process: the test registers them, and asks the leader to fence them and to let them return."""

import itertools
import uuid
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

import attrs

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol import brokers, topics
from quorate.network.ports import LOOPBACK
from tests.e2e.mixed.cluster import MixedCluster
from tests.rigs.nodes import WITHIN_S, Node

SETTINGS: Final = {
    "broker.session.timeout.ms": "86400000",
    # The whole log stays, for `faults_at`.
    "metadata.max.retention.bytes": str(2**40),
}
"""The controllers need these settings. Stand-ins send no regular heartbeats."""

_PARTITIONS_OF_A_TOPIC: Final = 5_000
_FEATURES: Final = tuple(
    brokers.Feature(name=f"{name}.version", min_supported_version=0, max_supported_version=99)
    for name in ("metadata", "kraft", "group", "transaction", "share", "streams", "eligible.leader.replicas")
)


@attrs.frozen(kw_only=True)
class Checkpoint:
    """The leader has acknowledged that just these brokers are fenced. `end` is its high watermark after that."""

    end: int
    fenced: frozenset[int]


class StandIns:
    """They never ask to enlarge an ISR. So a partition loses its leader with its last member, until that returns."""

    def __init__(self, cluster: MixedCluster, ids: Sequence[int]) -> None:
        self._cluster = cluster
        self.ids = ids
        self._epochs: dict[int, int] = {}
        self.fenced: set[int] = set()

    async def register(self) -> None:
        for id in self.ids:
            port = self._cluster.new_place(id).port
            request = brokers.BrokerRegistrationRequest(
                broker_id=id,
                cluster_id=self._cluster.cluster_id,
                incarnation_id=uuid.uuid4(),
                features=_FEATURES,
                log_dirs=(uuid.uuid4(),),
                listeners=(
                    brokers.Listener(name="PLAINTEXT", host=LOOPBACK, port=port, security_protocol=0),
                ),
            )
            response = await self.repeat(request, lambda response: response.error_code is ErrorCode.none)
            self._epochs[id] = response.broker_epoch
            await self.set_fenced(id, is_fenced=False)

    async def create_partitions(self, count: int) -> None:
        """Every second topic has one replica, so a broker that has left all larger ISRs still has partitions."""
        created = (ErrorCode.none, ErrorCode.topic_already_exists)
        for first, factor in zip(range(0, count, _PARTITIONS_OF_A_TOPIC), itertools.cycle((2, 1))):
            partitions = min(_PARTITIONS_OF_A_TOPIC, count - first)
            topic = topics.CreatableTopic(
                name=f"from-{first}", num_partitions=partitions, replication_factor=factor
            )
            request = topics.CreateTopicsRequest(topics=(topic,), timeout_ms=int(WITHIN_S * 1000))
            await self.repeat(request, lambda response: response.topics[0].error_code in created)

    async def set_fenced(self, id: int, *, is_fenced: bool) -> None:
        """Sends heartbeats until a leader acknowledges the state."""

        def is_acknowledged(response: brokers.BrokerHeartbeatResponse) -> bool:
            return response.error_code is ErrorCode.none and response.is_fenced == is_fenced

        heartbeat = brokers.BrokerHeartbeatRequest(
            broker_id=id, broker_epoch=self._epochs[id], current_metadata_offset=2**40, want_fence=is_fenced
        )
        await self.repeat(heartbeat, is_acknowledged)
        if is_fenced:
            self.fenced.add(id)
        else:
            self.fenced.discard(id)

    async def shut_down(self, id: int) -> None:
        """Completes a controlled shutdown."""
        heartbeat = brokers.BrokerHeartbeatRequest(
            broker_id=id, broker_epoch=self._epochs[id], current_metadata_offset=2**40, want_shut_down=True
        )
        await self.repeat(heartbeat, lambda response: response.should_shut_down)
        self.fenced.add(id)

    async def checkpoint(self) -> Checkpoint:
        return Checkpoint(end=(await self._cluster.report()).high_watermark, fenced=frozenset(self.fenced))

    async def repeat(self, request: Any, is_done: Callable[[Any], bool]) -> Any:
        async def attempt() -> Any:
            response = await self._cluster.ask(await self._cluster.leader(), request, WITHIN_S)
            return response if response is not None and is_done(response) else None

        return await self._cluster.until(attempt, f"a leader accepts {request}", within_s=3 * WITHIN_S)


def faults_at(checkpoints: Sequence[Checkpoint], node: Node) -> list[str]:
    """Replays the node's log from offset 0, and returns what is wrong at the checkpoints.

    No request would do: Metadata reports a partition whose leader is fenced as one without a leader.
    """
    remaining = list(checkpoints)
    builder = ImageBuilder()
    faults: list[str] = []
    for batch in LogFiles.at(node.files.data).batches():
        builder.add(batch)
        while remaining and remaining[0].end <= batch.end_offset:
            faults += _faults_in(builder.image(), remaining.pop(0))
    assert not remaining, f"the log of {node} ends before offset {remaining[0].end}"
    return faults


def _faults_in(image: MetadataImage, checkpoint: Checkpoint) -> Iterator[str]:
    fenced = {broker.id for broker in image.cluster.brokers.values() if broker.fenced}
    if fenced != checkpoint.fenced:
        yield f"at offset {checkpoint.end} brokers {fenced} are fenced, and not {set(checkpoint.fenced)}"
    count = sum(partition.leader in fenced for topic in image.topics for _, partition in topic.partitions())
    if count:
        yield f"at offset {checkpoint.end} the fenced brokers {fenced} lead {count} partitions"
