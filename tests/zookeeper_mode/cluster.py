"""Brokers in ZooKeeper mode without their sockets: real controllers, on a ZooKeeper in the same process."""

import random
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

import attrs
import trio

from quorate.controller.handlers.policy_checks import NO_POLICIES
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataRequestTopic, MetadataResponse
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.envelope import EnvelopeResponse
from quorate.metadata.protocol.table import APIS, decode_response, encode_request
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreateTopicsRequest,
    DeleteTopicsRequest,
    DeleteTopicState,
)
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.network.call import Call, ForwardingBroker, envelope_of
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.nodes import (
    BrokerListener,
    ControllerZnode,
    decode_controller,
    encode_controller,
)
from quorate.zookeeper.kafka_znodes.reader import read
from quorate.zookeeper.kafka_znodes.reading import Reading, ReadOptions
from quorate.zookeeper.kafka_znodes.topics import PartitionState, decode_state
from quorate.zookeeper.znodes import Create, Delete, SetData, Tree
from quorate.zookeeper_mode.controller import ZooKeeperController
from quorate.zookeeper_mode.controller_config import ZooKeeperControllerConfig
from quorate.zookeeper_mode.loading import Loaded, load
from quorate.zookeeper_mode.registration import Registration, ensure_paths, find_cluster_id
from tests.rigs.waiting import until
from tests.zookeeper.faulty import FaultyServer, FaultyZooKeeper

SESSION_MS = 6_000
LISTENER = "PLAINTEXT"
SET, DELETE = 0, 1


class NotController(Exception):
    """This broker is not the controller."""


@attrs.define
class Broker:
    """One broker: its session, its controller, and the means to end both."""

    id: int
    session: FaultyZooKeeper
    controller: ZooKeeperController
    registration: Registration
    scope: trio.CancelScope

    def submit(self, request: Any, version: int | None = None) -> SentRequest:
        """Sends a request to this broker's controller, as a broker forwards a client's request."""
        api = APIS[request.api_key]
        version = api.last if version is None else version
        asked = SentRequest(request.api_key, version)
        frame = encode_request(request, version, 7, "client")[4:]
        here = ForwardingBroker(broker_id=NodeId(self.id), listener_name=LISTENER, configs={})
        outer = encode_request(envelope_of(_call(asked, frame), here), 0, 0, None)[4:]
        self.controller.handle(_call(asked, outer), own=True)
        return asked

    async def ask(self, request: Any, version: int | None = None) -> Any:
        """
        Raises:
            Moved: it is not the controller.
        """
        return await self.submit(request, version).outcome()

    async def create(self, *names: str, partitions: int = 2, replicas: int = 2) -> list[ErrorCode]:
        topics = tuple(
            CreatableTopic(name=name, num_partitions=partitions, replication_factor=replicas)
            for name in names
        )
        response = await self.ask(CreateTopicsRequest(topics=topics, timeout_ms=30_000))
        return [topic.error_code for topic in response.topics]

    async def delete(self, *names: str) -> list[ErrorCode]:
        topics = tuple(DeleteTopicState(name=name) for name in names)
        response = await self.ask(DeleteTopicsRequest(topics=topics, timeout_ms=30_000))
        return [one.error_code for one in response.responses]

    async def set_config(self, kind: int, name: str, key: str, value: str) -> ErrorCode:
        return await self._alter(kind, name, key, SET, value)

    async def unset_config(self, kind: int, name: str, key: str) -> ErrorCode:
        return await self._alter(kind, name, key, DELETE, None)

    async def _alter(self, kind: int, name: str, key: str, operation: int, value: str | None) -> ErrorCode:
        resource = IncrementalAlterConfigsResource(
            resource_type=kind,
            resource_name=name,
            configs=(IncrementalAlterableConfig(name=key, config_operation=operation, value=value),),
        )
        response = await self.ask(IncrementalAlterConfigsRequest(resources=(resource,)))
        found: ErrorCode = response.responses[0].error_code
        return found

    async def metadata(self, *names: str) -> MetadataResponse:
        topics = tuple(MetadataRequestTopic(name=name) for name in names) or None
        response: MetadataResponse = await self.ask(
            MetadataRequest(topics=topics, allow_auto_topic_creation=False)
        )
        return response


class SentRequest:
    """A request on its way; receives the response to its Envelope."""

    def __init__(self, api_key: int, version: int) -> None:
        self._api_key = api_key
        self._version = version
        self._responded = trio.Event()
        self._envelope: EnvelopeResponse | None = None

    @property
    def responded(self) -> bool:
        return self._responded.is_set()

    def deliver(self, call: Call, response: Any, data: bytes) -> None:
        assert isinstance(response, EnvelopeResponse)
        assert not self._responded.is_set()
        self._envelope = response
        self._responded.set()

    async def outcome(self) -> Any:
        """
        Raises:
            Moved: the Envelope got NOT_CONTROLLER.
        """
        await self._responded.wait()
        assert self._envelope is not None
        if self._envelope.error_code is ErrorCode.not_controller:
            raise NotController
        assert self._envelope.error_code is ErrorCode.none, self._envelope
        assert self._envelope.response_data is not None
        return decode_response(self._api_key, self._version, self._envelope.response_data)


def _call(sink: Any, frame: bytes) -> Call:
    return Call(
        sink,
        frame,
        principal="User:ANONYMOUS",
        client_host="127.0.0.1",
        listener_name=LISTENER,
        connection_id=1,
        received_ms=0,
    )


class BrokerCluster:
    """A ZooKeeper and the brokers on it."""

    def __init__(self, server: FaultyServer, nursery: trio.Nursery) -> None:
        self.server = server
        self.nursery = nursery
        self.brokers: dict[int, Broker] = {}
        self.rng = random.Random(1)

    async def start(self, broker_id: int, **settings: str) -> Broker:
        """Starts a broker, and waits until it is registered and a candidate for controller."""
        session = self.server.connect(SESSION_MS)
        await ensure_paths(session)
        cluster_id = await find_cluster_id(session, self.rng)
        config = config_of(broker_id, **settings)
        controller = ZooKeeperController(
            config,
            session,
            cluster_id,
            rng=random.Random(broker_id),
            policies=NO_POLICIES,
            own_keys={},
            hook=None,
        )
        registration = Registration(
            session,
            broker_id,
            listeners=(
                BrokerListener(
                    name=LISTENER, host="127.0.0.1", port=9000 + broker_id, security_protocol="PLAINTEXT"
                ),
            ),
            rack=None,
            features={LIGHTWEIGHT: (1, 1)},
            wall_ms=lambda: 1_700_000_000_000,
            patience_s=SESSION_MS / 1000,
        )
        scope = trio.CancelScope()
        broker = Broker(broker_id, session, controller, registration, scope)
        self.brokers[broker_id] = broker
        self.nursery.start_soon(self._run, broker)
        await registration.registered.wait()
        await run_until(lambda: self._queues(session))
        return broker

    def _queues(self, session: FaultyZooKeeper) -> bool:
        owners = {
            node.stat.ephemeral_owner
            for path, node in self.server.znodes().items()
            if path.startswith("/quorate/candidates/")
        }
        return session.session_id in owners

    async def _run(self, broker: Broker) -> None:
        with broker.scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(broker.registration.run)
                nursery.start_soon(broker.controller.run)

    def kill(self, broker: Broker) -> None:
        """The process is gone; its session ends at once."""
        broker.session.disconnect()
        broker.scope.cancel()
        self.server.expire(broker.session.session_id)
        del self.brokers[broker.id]

    async def leader(self, *, other_than: Broker | None = None) -> Broker:
        """The active controller, once one is elected."""
        await run_until(
            lambda: any(one.controller.is_active and one is not other_than for one in self.brokers.values())
        )
        return next(
            one for one in self.brokers.values() if one.controller.is_active and one is not other_than
        )

    def all_are_served(self) -> bool:
        """A controller is active, and knows every broker."""
        images = (broker.controller.image() for broker in self.brokers.values())
        return any(image is not None and len(image.cluster.brokers) == len(self.brokers) for image in images)

    @property
    def tree(self) -> Tree:
        return self.server.znodes()

    def data(self, path: str) -> bytes | None:
        return self.tree[path].data

    def state(self, topic: str, partition: int) -> tuple[PartitionState, int]:
        """(the state, the version of its znode)"""
        node = self.tree[paths.state(topic, partition)]
        return decode_state(node.data), node.stat.version

    @property
    def controller(self) -> int:
        return decode_controller(self.data(paths.CONTROLLER)).broker_id

    def reading(self) -> Reading:
        return read(self.tree, ReadOptions())

    def loaded(self) -> Loaded:
        """What a newly elected controller would load."""
        return load(
            self.tree,
            metadata_version=21,
            epoch=1,
            wall_ms=0,
            delete_topics=True,
            rng=random.Random(0),
        )


async def run_until(condition: Callable[[], object]) -> None:
    """Runs the other tasks until the condition holds, in steps of 10 ms of virtual time."""
    await until(condition, within_s=50, every_s=0.01)


def config_of(broker_id: int, **settings: str) -> ZooKeeperControllerConfig:
    """`settings`: keys with underscores for dots."""
    given = {key.replace("_", "."): value for key, value in settings.items()}
    texts = {"broker.id": str(broker_id), "listeners": "PLAINTEXT://127.0.0.1:0", **given}
    return ZooKeeperControllerConfig.of(texts)


@asynccontextmanager
async def broker_cluster(
    brokers: Sequence[int] = (1, 2, 3), tree: Tree | None = None, **settings: str
) -> AsyncIterator[BrokerCluster]:
    """Brokers that were started one after the other, so that the first one leads."""
    async with trio.open_nursery() as nursery:
        made = BrokerCluster(FaultyServer(tree), nursery)
        for broker_id in brokers:
            await made.start(broker_id, **settings)
        await run_until(made.all_are_served)
        yield made
        nursery.cancel_scope.cancel()


def same_but_for_ids(one: MetadataImage, other: MetadataImage) -> list[str]:
    """The parts in which two images differ; ACLs are compared by content, since ZooKeeper has no ids for them."""
    parts = ("topics", "configs", "quotas", "producer_ids", "credentials", "tokens")
    found = [part for part in parts if getattr(one, part) != getattr(other, part)]
    if sorted(map(repr, one.acls.by_id.values())) != sorted(map(repr, other.acls.by_id.values())):
        found.append("acls")
    if {b.id: b.epoch for b in one.cluster.brokers.values()} != {
        b.id: b.epoch for b in other.cluster.brokers.values()
    }:
        found.append("brokers")
    return found


def claim_as_another_controller(broker_cluster: BrokerCluster) -> int:
    """Elects another controller, without a process, and without notice to the former one; returns its session."""
    client = broker_cluster.server.connect()
    epoch = broker_cluster.tree[paths.CONTROLLER_EPOCH]
    znode = encode_controller(ControllerZnode(broker_id=77, timestamp_ms=0))
    broker_cluster.server.multi(
        client.session_id,
        [
            Delete(paths.CONTROLLER),
            Create(paths.CONTROLLER, znode, ephemeral=True),
            SetData(paths.CONTROLLER_EPOCH, str(int(epoch.data or b"0") + 1).encode(), epoch.stat.version),
        ],
    )
    return client.session_id
