"""Whole brokers in ZooKeeper mode on loopback, on a ZooKeeper in the same process: what their clients see."""

import contextlib
import json
from collections.abc import AsyncIterator

import attrs
import pytest
import trio

from quorate.controller.handlers.policy_checks import NO_POLICIES
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls, cluster, configs, log_dirs
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreateTopicsRequest,
    DescribeTopicPartitionsRequest,
)
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient, open_client
from quorate.server.config.settings import RawSettings
from quorate.server.queries import topic_lists
from quorate.server.startup import Running
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper_mode.broker import run_zookeeper_broker
from quorate.zookeeper_mode.node import controller_factory, zookeeper_node
from tests.server.access import authorizers
from tests.zookeeper.faulty import FaultyServer

TIMEOUT_MS = 20_000
GUARDED = {
    "authorizer.class.name": f"{authorizers.__name__}:NoSecrets",
    "quorate.authorizer.timeout.ms": str(TIMEOUT_MS),
}


@attrs.define
class Brokers:
    """Started, each with its own session."""

    server: FaultyServer
    nursery: trio.Nursery
    running: dict[int, Running] = attrs.Factory(dict)
    stops: dict[int, trio.Event] = attrs.Factory(dict)

    async def start(self, broker_id: int, **settings: str) -> None:
        texts = {
            "broker.id": str(broker_id),
            "zookeeper.connect": "embedded:2181",
            "listeners": "INT://127.0.0.1:0,EXT://127.0.0.1:0",
            "listener.security.protocol.map": "INT:PLAINTEXT,EXT:PLAINTEXT",
            "inter.broker.listener.name": "INT",
            **{key.replace("_", "."): value for key, value in settings.items()},
        }
        node, _ = zookeeper_node(RawSettings.of(texts))
        session = self.server.connect(6_000)

        @contextlib.asynccontextmanager
        async def connect() -> AsyncIterator[ZooKeeper]:
            yield session
            session.close()

        stop = self.stops[broker_id] = trio.Event()

        async def run(*, task_status: trio.TaskStatus[Running]) -> None:
            make_controller = controller_factory(node, NO_POLICIES)
            await run_zookeeper_broker(
                node.broker, connect, make_controller, stop=stop, task_status=task_status
            )

        self.running[broker_id] = await self.nursery.start(run)

    def address(self, broker_id: int, listener: str = "INT") -> Address:
        endpoint = self.running[broker_id].endpoints[listener]
        return Address(endpoint.host, endpoint.port)

    @contextlib.asynccontextmanager
    async def client(self, broker_id: int, listener: str = "INT") -> AsyncIterator[ClusterClient]:
        async with open_client([self.address(broker_id, listener)]) as client:
            yield client


@pytest.fixture
async def two(nursery: trio.Nursery) -> Brokers:
    """The first one is the controller."""
    brokers = Brokers(FaultyServer(), nursery)
    for broker_id in (1, 2):
        await brokers.start(broker_id, num_partitions=str(broker_id))
    await both_are_known(brokers)
    return brokers


async def both_are_known(brokers: Brokers) -> None:
    async with brokers.client(1) as client:
        while len((await client.call_any(cluster.MetadataRequest(topics=()), TIMEOUT_MS)).brokers) < 2:
            await trio.lowlevel.checkpoint()


async def test_metadata_response_fits_the_broker_and_listener_of_the_request(two: Brokers) -> None:
    for broker_id in (1, 2):
        for listener in ("INT", "EXT"):
            async with two.client(broker_id, listener) as client:
                response = await client.call_any(cluster.MetadataRequest(topics=()), TIMEOUT_MS)

            assert response.controller_id == broker_id
            assert {node.node_id: node.port for node in response.brokers} == {
                one: two.address(one, listener).port for one in (1, 2)
            }


async def test_topic_created_at_one_broker_is_visible_at_the_other_at_once(two: Brokers) -> None:
    topic = CreatableTopic(name="orders", num_partitions=2, replication_factor=2)
    for broker_id in (2, 1):
        request = CreateTopicsRequest(topics=(attrs.evolve(topic, name=f"orders-{broker_id}"),))
        async with two.client(broker_id) as client, two.client(3 - broker_id) as other:
            made = await client.call_controller(request, TIMEOUT_MS)
            names = {one.name for one in (await other.call_any(cluster.MetadataRequest(), TIMEOUT_MS)).topics}

        assert made.topics[0].error_code is ErrorCode.none
        assert f"orders-{broker_id}" in names


async def test_describe_configs_shows_the_file_of_the_forwarding_broker(two: Brokers) -> None:
    for broker_id in (1, 2):
        resource = configs.DescribeConfigsResource(
            resource_type=ResourceType.BROKER, resource_name=str(broker_id)
        )
        async with two.client(broker_id) as client:
            request = configs.DescribeConfigsRequest(resources=(resource,))
            response = await client.call_any(request, TIMEOUT_MS)

        values = {config.name: config.value for config in response.results[0].configs}
        assert values["num.partitions"] == str(broker_id)
        assert values["zookeeper.connect"] == "embedded:2181"
        assert values["listeners"] == "INT://127.0.0.1:0,EXT://127.0.0.1:0"


async def test_describe_acls_is_rejected_without_an_authorizer(two: Brokers) -> None:
    everything = acls.DescribeAclsRequest(resource_type_filter=1, operation=1, permission_type=1)
    async with two.client(2) as client:
        response = await client.call_any(everything, TIMEOUT_MS)

    assert response.error_code is ErrorCode.security_disabled


async def test_metadata_request_auto_creates_a_topic(two: Brokers) -> None:
    asked = cluster.MetadataRequest(topics=(cluster.MetadataRequestTopic(name="on-demand"),))
    async with two.client(2) as client:
        first = await client.call_any(asked, TIMEOUT_MS)
        assert first.topics[0].error_code is ErrorCode.unknown_topic_or_partition
        while (await client.call_any(asked, TIMEOUT_MS)).topics[0].error_code is not ErrorCode.none:
            await trio.lowlevel.checkpoint()


async def test_brokers_without_a_directory_have_no_log_dirs(two: Brokers) -> None:
    async with two.client(2) as client:
        response = await client.call_any(log_dirs.DescribeLogDirsRequest(), TIMEOUT_MS)

    assert (response.error_code, response.results) == (ErrorCode.none, ())


async def test_requests_wait_for_the_next_controller_after_a_clean_shutdown(two: Brokers) -> None:
    async with two.client(2) as client:
        two.stops[1].set()
        topic = CreatableTopic(name="orders", num_partitions=1, replication_factor=1)
        made = await client.call_controller(CreateTopicsRequest(topics=(topic,)), TIMEOUT_MS)
        while True:
            response = await client.call_any(cluster.MetadataRequest(topics=()), TIMEOUT_MS)
            if [node.node_id for node in response.brokers] == [2]:
                break

    assert made.topics[0].error_code is ErrorCode.none


async def test_acls_created_at_another_broker_are_stored_by_the_controller(
    nursery: trio.Nursery,
) -> None:
    guarded = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    brokers = Brokers(FaultyServer(), nursery)
    for broker_id in (1, 2):
        await brokers.start(broker_id, **guarded)
    await both_are_known(brokers)
    allowed = acls.AclCreation(
        resource_type=2,
        resource_name="orders",
        resource_pattern_type=3,
        principal="User:alice",
        host="*",
        operation=3,
        permission_type=3,
    )
    everything = acls.DescribeAclsRequest(resource_type_filter=1, operation=1, permission_type=1)
    async with brokers.client(2) as client:
        made = await client.call_controller(acls.CreateAclsRequest(creations=(allowed,)), TIMEOUT_MS)
        found = await client.call_any(everything, TIMEOUT_MS)

    assert made.results[0].error_code is ErrorCode.none
    assert [resource.resource_name for resource in found.resources] == ["orders"]
    node = brokers.server.znodes()["/kafka-acl/Topic/orders"]
    assert json.loads(node.data or b"")["acls"] == [
        {"principal": "User:alice", "permissionType": "Allow", "operation": "Read", "host": "*"}
    ]


async def test_a_python_authorizer_decides_envelopes_their_requests_and_log_dirs(
    nursery: trio.Nursery,
) -> None:
    brokers = Brokers(FaultyServer(), nursery)
    for broker_id in (1, 2):
        await brokers.start(broker_id, **GUARDED)
    await both_are_known(brokers)
    wanted = tuple(
        CreatableTopic(name=name, num_partitions=1, replication_factor=1) for name in ("a", "secret")
    )
    async with brokers.client(2) as client:
        made = await client.call_any(CreateTopicsRequest(topics=wanted), TIMEOUT_MS)
        directories = await client.call_any(log_dirs.DescribeLogDirsRequest(), TIMEOUT_MS)

    assert [one.error_code for one in made.topics] == [ErrorCode.none, ErrorCode.topic_authorization_failed]
    assert directories.error_code is ErrorCode.none


@pytest.mark.parametrize("partitions", [300, pytest.param(2_000, marks=pytest.mark.slow)])
@pytest.mark.parametrize("has_authorizer", [False, True])
async def test_a_long_list_of_topics_arrives_in_an_envelope_like_a_short_one(
    nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch, partitions: int, has_authorizer: bool
) -> None:
    brokers = Brokers(FaultyServer(), nursery)
    for broker_id in (1, 2):
        await brokers.start(broker_id, **(GUARDED if has_authorizer else {}))
    await both_are_known(brokers)
    topic = CreatableTopic(name="long", num_partitions=partitions, replication_factor=2)
    metadata = cluster.MetadataRequest(
        topics=tuple(cluster.MetadataRequestTopic(name=name) for name in ("long", "secret")),
        allow_auto_topic_creation=False,
        include_topic_authorized_operations=True,
    )
    requests = metadata, DescribeTopicPartitionsRequest(topics=(), response_partition_limit=partitions)
    assert partitions > topic_lists.LONG_LIST_PARTITIONS

    # Two brokers are asked, because the controller may keep its response to one.
    async with brokers.client(2) as client:
        await client.call_any(CreateTopicsRequest(topics=(topic,), timeout_ms=TIMEOUT_MS), TIMEOUT_MS)
        by_stencils = [(await client.call_any(request, TIMEOUT_MS)).topics for request in requests]
    monkeypatch.setattr(topic_lists, "LONG_LIST_PARTITIONS", partitions)
    async with brokers.client(1) as client:
        plain = [(await client.call_any(request, TIMEOUT_MS)).topics for request in requests]

    assert by_stencils == plain
    (listed, secret), (described,) = by_stencils
    assert len(listed.partitions) == len(described.partitions) == partitions
    assert (secret.error_code is ErrorCode.topic_authorization_failed) == has_authorizer
