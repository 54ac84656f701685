"""The broker as its clients see it: a listener over streams in memory, and controllers that the test plays."""

import pathlib
import uuid
from typing import Any

import attrs
import pytest
import structlog
import trio
import trio.testing

from quorate.broker.config import BrokerConfig
from quorate.broker.forwarding import FORWARD_TIMEOUT_MS
from quorate.metadata.configs.codes import AlterOperation
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.cluster import (
    ApiVersion,
    ApiVersionsRequest,
    ApiVersionsResponse,
    DescribeClusterRequest,
    MetadataRequest,
    MetadataRequestTopic,
)
from quorate.metadata.protocol.configs import (
    AlterableConfig,
    AlterConfigsRequest,
    AlterConfigsResource,
    DescribeConfigsRequest,
    DescribeConfigsResource,
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.coordinators import (
    FindCoordinatorRequest,
    InitProducerIdRequest,
    ListTransactionsRequest,
)
from quorate.metadata.protocol.envelope import EnvelopeResponse
from quorate.metadata.protocol.log_dirs import DescribeLogDirsRequest
from quorate.metadata.protocol.principal import decode_principal
from quorate.metadata.protocol.raft import DescribeQuorumRequest
from quorate.metadata.protocol.table import APIS, encode_response
from quorate.metadata.protocol.topics import (
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
    CreateTopicsResponse,
    DescribeTopicPartitionsRequest,
)
from quorate.network.connection import FailureKind
from quorate.server.queries.coordinators import Redirect
from quorate.server.queries.read_scheduler import SLOW_READ_COST
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.broker.server_rig import CONFIG, QUORUM, TEXTS, inner, serving
from tests.broker.wire import Sent, failure, leader
from tests.server.queries.small_clusters import Broker, Cluster, Partition

Clock = trio.testing.MockClock

CREATE = CreateTopicsRequest(topics=(CreatableTopic(name="new", num_partitions=1, replication_factor=1),))
CREATE_KEY = CreateTopicsRequest.api_key
VERSION = 7


def created(sent: Sent, code: ErrorCode = ErrorCode.none) -> EnvelopeResponse:
    """The controller's response to a CreateTopics in an envelope."""
    head = inner(sent)
    answer = CreateTopicsResponse(
        topics=tuple(
            CreatableTopicResult(name=topic.name, error_code=code, error_message="because")
            for topic in head.body.topics
        )
    )
    frame = encode_response(CREATE_KEY, head.api_version, head.correlation_id, answer)
    return EnvelopeResponse(response_data=frame[4:])


# --- served here ------------------------------------------------------------------------------------------


async def test_reads_are_served_from_the_image_without_forwarding() -> None:
    async with serving() as rig:
        metadata = await rig.ask(MetadataRequest(topics=None), 12)
        assert [topic.name for topic in metadata.topics] == ["known"]
        assert (metadata.cluster_id, metadata.controller_id) == ("a-cluster", 1)
        cluster = await rig.ask(DescribeClusterRequest(), 1)
        assert [node.broker_id for node in cluster.brokers] == [1]
        page = await rig.ask(DescribeTopicPartitionsRequest(), 0)
        assert [topic.name for topic in page.topics] == ["known"]
        resource = DescribeConfigsResource(
            resource_type=4, resource_name="1", configuration_keys=("num.partitions",)
        )
        configs = await rig.ask(DescribeConfigsRequest(resources=(resource,)), 4)
        assert [config.value for config in configs.results[0].configs] == ["4"]
        assert rig.wire.sent == []


async def test_describe_log_dirs_lists_one_directory_without_topics(tmp_path: pathlib.Path) -> None:
    """kafka-reassign-partitions of 4.4 asks every broker before it plans."""
    async with serving(attrs.evolve(CONFIG, metadata_log_dir=tmp_path)) as rig:
        response = await rig.ask(DescribeLogDirsRequest(topics=None), 5)

    (found,) = response.results
    assert (response.error_code, found.error_code, found.topics) == (ErrorCode.none, ErrorCode.none, ())
    assert found.log_dir == str(tmp_path)
    assert found.total_bytes >= found.usable_bytes > 0


async def test_describe_log_dirs_reports_a_missing_directory(tmp_path: pathlib.Path) -> None:
    async with serving(attrs.evolve(CONFIG, metadata_log_dir=tmp_path / "gone")) as rig:
        response = await rig.ask(DescribeLogDirsRequest(topics=None), 5)

    assert (response.error_code, response.results) == (ErrorCode.kafka_storage_error, ())


async def test_a_read_uses_the_latest_image() -> None:
    async with serving() as rig:
        rig.image = Cluster(brokers={}, topics={"later": ()}).image()
        metadata = await rig.ask(MetadataRequest(topics=None), 12)
        assert [topic.name for topic in metadata.topics] == ["later"]


async def test_a_large_response_keeps_its_place_in_the_order_of_responses() -> None:
    one = Partition(replicas=(1,), isr=(1,), leader=1)
    async with serving() as rig:
        rig.image = Cluster(
            brokers={}, topics={"large": (one,) * (SLOW_READ_COST + 1), "small": (one,)}
        ).image()
        large, small = (MetadataRequest(topics=(MetadataRequestTopic(name=n),)) for n in ("large", "small"))
        for number, request in enumerate((small, large, small)):
            await rig.client.send(request, 12, number)
        answers = [await rig.client.response(MetadataRequest.api_key, 12) for _ in range(3)]
        assert [number for number, _ in answers] == [0, 1, 2]
        assert [len(response.topics[0].partitions) for _, response in answers] == [1, SLOW_READ_COST + 1, 1]


async def test_a_large_read_uses_the_latest_image() -> None:
    one = Partition(replicas=(1,), isr=(1,), leader=1)
    topics = {"large": (one,) * (SLOW_READ_COST + 1)}
    alone, joined = Broker(listeners={"PLAINTEXT": 1}), Broker(listeners={"PLAINTEXT": 2})
    everything = MetadataRequest(topics=None)
    async with serving() as rig:
        for brokers in ({1: alone}, {1: alone, 2: joined}, {2: joined}):
            rig.image = Cluster(brokers=brokers, topics=topics).image()
            first, again = await rig.ask(everything, 12), await rig.ask(everything, 12)
            assert first == again
            assert [broker.node_id for broker in first.brokers] == list(brokers)
            assert [partition.leader_id for partition in first.topics[0].partitions][:1] == (
                [1] if 1 in brokers else [-1]
            )


async def test_a_rejected_read_gets_the_error_response_of_its_api() -> None:
    async with serving() as rig:
        by_id = MetadataRequest(topics=(MetadataRequestTopic(topic_id=uuid.UUID(int=5), name=""),))
        response = await rig.ask(by_id, 10)
        assert [topic.error_code for topic in response.topics] == [ErrorCode.invalid_request]


async def test_a_bug_in_a_read_fails_only_that_request(
    monkeypatch: pytest.MonkeyPatch, unexpected_errors: list[Exception]
) -> None:
    def tripped(*_: object) -> None:
        raise ZeroDivisionError

    async with serving() as rig:
        with monkeypatch.context() as patched, structlog.testing.capture_logs() as logs:
            patched.setattr("quorate.server.queries.image_reads.metadata_response", tripped)
            response = await rig.ask(MetadataRequest(topics=(MetadataRequestTopic(name="t"),)), 13)
        assert response.error_code is ErrorCode.unknown_server_error
        assert [line["event"] for line in logs] == ["unexpected error"]
        assert (await rig.ask(MetadataRequest(topics=None), 13)).error_code is ErrorCode.none
    unexpected_errors.clear()


async def test_topic_data_is_neither_advertised_nor_served() -> None:
    async with serving() as rig:
        shown = {one.api_key for one in (await rig.ask(ApiVersionsRequest(), 4)).api_keys}
        produce, fetch = 0, 1
        assert not shown & {produce, fetch}
        assert shown == {*rig.server.serves, ApiVersionsRequest.api_key}
        await rig.client.stream.send_all(b"\0\0\0\x0a\0\x01\0\x0d\0\0\0\x01\xff\xff")
        assert await rig.client.is_closed()


async def test_a_client_that_expects_another_broker_gets_rebootstrap_required() -> None:
    async with serving() as rig:
        named = rig.server._cluster_id, rig.server._config.node_id
        right, wrong = (ApiVersionsRequest(cluster_id=named[0], node_id=named[1] + more) for more in (0, 1))
        assert (await rig.ask(wrong, 5)).error_code is ErrorCode.rebootstrap_required
        assert (await rig.ask(right, 5)).error_code is ErrorCode.none
        assert (await rig.ask(wrong, 4)).error_code is ErrorCode.none


async def test_coordinator_apis_are_advertised_only_if_some_broker_stores_data() -> None:
    of_data = {
        one.api_key for one in (FindCoordinatorRequest, InitProducerIdRequest, ListTransactionsRequest)
    }
    async with serving() as rig:
        assert of_data <= {one.api_key for one in (await rig.ask(ApiVersionsRequest(), 4)).api_keys}
        alone = Broker(listeners={"PLAINTEXT": 9092}, lightweight=True)
        rig.image = Cluster(brokers={1: alone}, topics={}).image()
        assert not of_data & {one.api_key for one in (await rig.ask(ApiVersionsRequest(), 4)).api_keys}
        found = await rig.ask(FindCoordinatorRequest(coordinator_keys=("g",)), 6)
        assert found.coordinators[0].error_code is ErrorCode.coordinator_not_available
        assert (await rig.ask(ListTransactionsRequest(), 2)).transaction_states == ()


@pytest.mark.parametrize("version", [2, 6])
@pytest.mark.parametrize("has_topic", [False, True])
async def test_find_coordinator_responds_and_disconnects_while_the_internal_topic_is_missing(
    autojump_clock: Clock, version: int, has_topic: bool
) -> None:
    topics = {"__consumer_offsets": (Partition(replicas=(2,), isr=(2,), leader=2),)} if has_topic else {}
    request = (
        FindCoordinatorRequest(key="g") if version < 4 else FindCoordinatorRequest(coordinator_keys=("g",))
    )
    async with serving() as rig:
        rig.image = Cluster(brokers={2: Broker(listeners={"PLAINTEXT": 9092})}, topics=topics).image()
        response = await rig.ask(request, version)
        with trio.move_on_after(10) as still_open:
            assert await rig.client.is_closed()

    assert (response if version < 4 else response.coordinators[0]).node_id == 2
    assert still_open.cancelled_caught == has_topic
    redirect = Redirect(key_type=request.key_type, key="g", host="b2", port=9092)
    assert rig.repeated == ([] if has_topic else [("PLAINTEXT", redirect)])


async def test_forwarded_apis_advertise_only_versions_that_the_controller_supports() -> None:
    async with serving() as rig:
        rig.controller = ApiVersionsResponse(
            api_keys=(ApiVersion(api_key=CREATE_KEY, min_version=2, max_version=5),)
        )
        shown = {one.api_key: one.max_version for one in (await rig.ask(ApiVersionsRequest(), 4)).api_keys}
        assert shown[CREATE_KEY] == 5
        forwardable = {key for key, api in APIS.items() if api.forwardable}
        assert set(shown) & forwardable == {CREATE_KEY}


# --- forwarded --------------------------------------------------------------------------------------------


def cordoning(broker: str, operation: AlterOperation, value: str | None) -> IncrementalAlterConfigsRequest:
    config = IncrementalAlterableConfig(name="cordoned.log.dirs", config_operation=operation, value=value)
    resource = IncrementalAlterConfigsResource(resource_type=4, resource_name=broker, configs=(config,))
    return IncrementalAlterConfigsRequest(resources=(resource,))


@pytest.mark.parametrize(
    ("request_", "version"),
    [
        (cordoning("2", AlterOperation.SET, "/disk"), 1),
        (cordoning("2", AlterOperation.APPEND, "/disk"), 1),
        (
            AlterConfigsRequest(
                resources=(
                    AlterConfigsResource(
                        resource_type=4,
                        resource_name="2",
                        configs=(AlterableConfig(name="cordoned.log.dirs", value="*"),),
                    ),
                )
            ),
            2,
        ),
    ],
)
async def test_cordoning_another_brokers_directories_is_rejected(request_: Any, version: int) -> None:
    """The message is that of Kafka's `ConfigAdminManager`, which accepts no config of another broker."""
    async with serving() as rig:
        response = await rig.ask(request_, version)

        assert response.responses[0].error_code is ErrorCode.invalid_request
        assert response.responses[0].error_message.startswith(
            "Unexpected broker id, expected 1, but received 2"
        )
        assert rig.wire.sent == []


@pytest.mark.parametrize(
    "request_",
    [
        cordoning("1", AlterOperation.SET, "/disk"),
        cordoning("2", AlterOperation.SET, ""),
        cordoning("2", AlterOperation.SUBTRACT, "/disk"),
        cordoning("2", AlterOperation.DELETE, None),
    ],
)
async def test_cordoning_own_directories_and_uncordoning_any_are_forwarded(
    request_: IncrementalAlterConfigsRequest,
) -> None:
    async with serving() as rig:
        await rig.client.send(request_, 1, 1)

        assert inner(await rig.forwarded()).body == request_


async def test_a_write_is_forwarded_unchanged_and_its_response_is_returned(
    mock_clock: trio.testing.MockClock,
) -> None:
    """The clock is frozen, because time spent waiting is subtracted from the timeout."""
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 42)
        sent = await rig.forwarded()
        head = inner(sent)
        assert (sent.endpoint.host, sent.timeout_ms) == ("c3001", FORWARD_TIMEOUT_MS)
        assert (head.body, head.api_version, head.correlation_id, head.client_id) == (
            CREATE,
            VERSION,
            42,
            "tester",
        )
        assert decode_principal(sent.request.request_principal) == ("User:ANONYMOUS", False)
        sent.on_response(created(sent))
        number, response = await rig.client.response(CREATE_KEY, VERSION)
        assert (number, response.topics[0].name, response.topics[0].error_code) == (42, "new", ErrorCode.none)


async def test_describe_quorum_is_forwarded_to_the_controller() -> None:
    async with serving() as rig:
        await rig.client.send(DescribeQuorumRequest(), 2, 1)
        assert inner(await rig.forwarded()).api_key == DescribeQuorumRequest.api_key


async def test_a_broker_without_a_leader_describes_the_voters_itself() -> None:
    async with serving() as rig:
        rig.quorum = attrs.evolve(QUORUM, leader_id=NodeId(-1))
        response = await rig.ask(DESCRIBE_QUORUM, 2)

        assert response.error_code is ErrorCode.not_leader_or_follower
        assert [one.replica_id for one in response.topics[0].partitions[0].current_voters] == [3001, 3002]
        assert rig.wire.sent == []


async def test_a_write_is_retried_at_the_next_controller_after_not_controller() -> None:
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 1)
        first = await rig.forwarded()
        first.on_response(EnvelopeResponse(error_code=ErrorCode.not_controller))
        rig.forwarder.leader_changed(leader(3002, epoch=2))
        second = await rig.forwarded()
        assert (second.endpoint.host, second.request) == ("c3002", first.request)
        second.on_response(created(second))
        assert (await rig.client.response(CREATE_KEY, VERSION))[1].topics[0].error_code is ErrorCode.none


async def test_without_a_controller_a_write_waits_for_one() -> None:
    async with serving(active=None) as rig:
        await rig.client.send(CREATE, VERSION, 1)
        await trio.testing.wait_all_tasks_blocked()
        assert (rig.wire.sent, rig.forwarder.pending) == ([], 1)
        rig.forwarder.leader_changed(leader(3001))
        assert inner(await rig.forwarded()).body == CREATE


async def test_a_write_that_was_never_sent_times_out_with_nothing_was_changed(autojump_clock: Clock) -> None:
    async with serving(active=None) as rig:
        forwarded_by = trio.current_time()
        response = await rig.ask(attrs.evolve(CREATE, timeout_ms=10_000), VERSION)
        # Its client gives up after ten seconds, and would not hear why.
        assert trio.current_time() - forwarded_by == pytest.approx(9, abs=0.1)
        assert response.topics[0].error_code is ErrorCode.request_timed_out
        assert "nothing was changed" in response.topics[0].error_message


async def test_a_write_that_may_have_arrived_is_never_retried() -> None:
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 1)
        (await rig.forwarded()).on_response(failure(FailureKind.RESET, written=True))
        response = (await rig.client.response(CREATE_KEY, VERSION))[1]
        assert response.topics[0].error_code is ErrorCode.request_timed_out
        assert "unknown" in response.topics[0].error_message
        assert rig.wire.sent == []


async def test_unsent_writes_and_all_reads_are_retried(autojump_clock: Clock) -> None:
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 1)
        (await rig.forwarded()).on_response(failure(FailureKind.REFUSED, written=False))
        await trio.sleep(1)
        assert inner(rig.wire.take()).body == CREATE

        await rig.client.send(DescribeQuorumRequest(), 2, 2)
        (await rig.forwarded()).on_response(failure(FailureKind.RESET, written=True))
        await trio.sleep(1)
        assert inner(rig.wire.take()).api_key == DescribeQuorumRequest.api_key


async def test_the_error_names_a_controller_without_envelope_support() -> None:
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 1)
        (await rig.forwarded()).on_response(failure(FailureKind.UNSUPPORTED_VERSION, written=False))
        response = (await rig.client.response(CREATE_KEY, VERSION))[1]
        assert response.topics[0].error_code is ErrorCode.unsupported_version


async def test_writes_and_reads_of_one_connection_get_their_responses_in_order() -> None:
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 1)
        await rig.client.send(MetadataRequest(topics=()), 12, 2)
        sent = await rig.forwarded()
        sent.on_response(created(sent))
        assert (await rig.client.response(CREATE_KEY, VERSION))[0] == 1
        assert (await rig.client.response(MetadataRequest.api_key, 12))[0] == 2


async def test_the_request_of_a_disconnected_client_is_dropped() -> None:
    async with serving() as rig:
        await rig.client.send(CREATE, VERSION, 1)
        sent = await rig.forwarded()
        await rig.client.stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert rig.forwarder.pending == 0
        sent.on_response(created(sent))  # the late response is dropped
        assert (await rig.source.connect().send(CREATE, VERSION, 1)) is None
        assert inner(await rig.forwarded()).body == CREATE


# --- topics on demand -------------------------------------------------------------------------------------


def wanted(*names: str, allow: bool = True) -> MetadataRequest:
    topics = tuple(MetadataRequestTopic(name=name) for name in names)
    return MetadataRequest(topics=topics, allow_auto_topic_creation=allow)


async def test_a_requested_topic_is_auto_created_with_the_brokers_defaults() -> None:
    async with serving() as rig:
        response = await rig.ask(wanted("known", "new"), 12)
        assert [topic.error_code for topic in response.topics] == [
            ErrorCode.none,
            ErrorCode.unknown_topic_or_partition,
        ]
        sent = await rig.forwarded()
        (topic,) = inner(sent).body.topics
        assert (topic.name, topic.num_partitions, topic.replication_factor) == ("new", 4, 2)
        assert decode_principal(sent.request.request_principal) == ("User:ANONYMOUS", False)


async def test_auto_creation_uses_the_controllers_defaults_if_the_broker_has_none() -> None:
    # Kafka since 4.3 (KAFKA-19655).
    for key, asked in (("default.replication.factor", (4, -1)), ("num.partitions", (-1, 2))):
        texts = {name: text for name, text in TEXTS.items() if name != key}
        async with serving(BrokerConfig.of(texts)) as rig:
            await rig.ask(wanted("new"), 12)
            (topic,) = inner(await rig.forwarded()).body.topics
            assert (topic.num_partitions, topic.replication_factor) == asked


async def test_kafkas_internal_topics_are_not_auto_created() -> None:
    async with serving() as rig:
        response = await rig.ask(
            wanted("__consumer_offsets", "__transaction_state", "__share_group_state"), 12
        )
        assert {topic.error_code for topic in response.topics} == {ErrorCode.unknown_topic_or_partition}
        await trio.testing.wait_all_tasks_blocked()
        assert rig.wire.sent == []


async def test_concurrent_requests_auto_create_a_topic_once() -> None:
    async with serving() as rig:
        for _ in range(3):
            await rig.ask(wanted("new"), 12)
        sent = await rig.forwarded()
        sent.on_response(created(sent))
        await rig.ask(wanted("new"), 12)  # this broker has not heard of it yet
        again = await rig.forwarded()
        with structlog.testing.capture_logs() as logs:
            again.on_response(created(again, ErrorCode.topic_already_exists))
        assert logs == []


async def test_a_failed_topic_creation_is_logged() -> None:
    async with serving() as rig:
        await rig.ask(wanted("new"), 12)
        sent = await rig.forwarded()
        with structlog.testing.capture_logs() as logs:
            sent.on_response(created(sent, ErrorCode.invalid_replication_factor))
        assert [(line["topic"], line["error"], line["why"]) for line in logs] == [
            ("new", "INVALID_REPLICATION_FACTOR", "because")
        ]


async def test_topics_are_not_auto_created_if_the_client_or_the_broker_disables_it() -> None:
    async with serving() as rig:
        await rig.ask(wanted("new", allow=False), 12)
        await trio.testing.wait_all_tasks_blocked()
        assert rig.wire.sent == []
    async with serving(attrs.evolve(CONFIG, auto_create_topics_enable=False)) as rig:
        await rig.ask(wanted("new"), 12)
        await trio.testing.wait_all_tasks_blocked()
        assert rig.wire.sent == []


async def test_a_forwarded_write_makes_the_broker_fetch_promptly() -> None:
    async with serving() as rig:
        assert not rig.commit_awaited.is_set()
        await rig.client.send(CreateTopicsRequest(topics=()), 7, 11)
        await rig.forwarded()
        assert rig.commit_awaited.is_set()
