"""A broker's listener over streams in memory, with a fake of the controller behind its forwarder."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import trio
import trio.testing

from quorate.broker.config import BrokerConfig
from quorate.broker.forwarder import Forwarder
from quorate.broker.server import BrokerServer
from quorate.metadata.ids import Epoch, NodeId, ReplicaKey
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.envelope import EnvelopeRequest
from quorate.metadata.protocol.table import decode_request
from quorate.network.listener import Listener
from quorate.raft.status.quorum import QuorumStatus, ReplicaStatus
from quorate.server.queries.coordinators import Redirect
from quorate.server.queries.read_scheduler import ReadScheduler
from tests.broker.wire import Sent, Wire, leader
from tests.network.streams import Client, MemorySource
from tests.server.queries.small_clusters import Broker, Cluster, Partition

TEXTS = {
    "process.roles": "broker",
    "node.id": "1",
    "metadata.log.dir": "unused",
    "listeners": "PLAINTEXT://127.0.0.1:9092",
    "controller.listener.names": "CONTROLLER",
    "controller.quorum.bootstrap.servers": "127.0.0.1:9093",
    "num.partitions": "4",
    "default.replication.factor": "2",
}
CONFIG = BrokerConfig.of(TEXTS)
IMAGE = Cluster(
    brokers={1: Broker(listeners={"PLAINTEXT": 9092})},
    topics={"known": (Partition(replicas=(1,), isr=(1,), leader=1),)},
).image()
QUORUM = QuorumStatus(
    leads=False,
    leader_id=NodeId(3001),
    epoch=Epoch(4),
    high_watermark=None,
    voters=(ReplicaStatus(replica=ReplicaKey(NodeId(3001))), ReplicaStatus(replica=ReplicaKey(NodeId(3002)))),
    observers=(),
    endpoints={},
)
"""The quorum as a broker sees it that is in contact with the leader."""


class BrokerAndClient:
    """One broker's server, its wire to controllers, and one client of it."""

    def __init__(self, config: BrokerConfig) -> None:
        self.wire = Wire()
        self.commit_awaited = trio.Event()
        self.forwarder = Forwarder([self.wire], await_commit=self.commit_awaited.set)
        self.scheduler = ReadScheduler()
        self.image: MetadataImage = IMAGE
        self.controller: ApiVersionsResponse | None = None
        self.quorum = QUORUM
        self.repeated: list[tuple[str, Redirect]] = []
        self.server = BrokerServer(
            config=config,
            cluster_id="a-cluster",
            image=lambda: self.image,
            published=lambda: self.image,
            forwarder=self.forwarder,
            scheduler=self.scheduler,
            kraft_version=lambda: 1,
            quorum=lambda: self.quorum,
            controller_versions=lambda: self.controller,
            repeat_lookup=lambda listener, redirect: self.repeated.append((listener, redirect)),
        )
        self.source = MemorySource()
        self.client: Client = self.source.connect()

    async def ask(self, request: Any, version: int) -> Any:
        await self.client.send(request, version, 11)
        number, answer = await self.client.response(request.api_key, version)
        assert number == 11
        return answer

    async def forwarded(self) -> Sent:
        """The only envelope that was sent, once all tasks are blocked."""
        await trio.testing.wait_all_tasks_blocked()
        return self.wire.take()


@asynccontextmanager
async def serving(
    config: BrokerConfig = CONFIG, *, active: int | None = 3001
) -> AsyncIterator[BrokerAndClient]:
    rig = BrokerAndClient(config)
    listener = Listener("PLAINTEXT", rig.server)
    rig.forwarder.leader_changed(leader(active))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(rig.forwarder.run)
        nursery.start_soon(rig.scheduler.run)
        await nursery.start(listener.serve, [rig.source])
        yield rig
        nursery.cancel_scope.cancel()


def inner(sent: Sent) -> Any:
    """The client's request inside an envelope."""
    assert isinstance(sent.request, EnvelopeRequest)
    return decode_request(sent.request.request_data)
