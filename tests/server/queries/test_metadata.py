"""Metadata: against the naive model, and the rules that a model would only repeat."""

import uuid

import attrs
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import (
    AUTHORIZED_OPERATIONS_OMITTED,
    MetadataRequest,
    MetadataRequestTopic,
    MetadataResponse,
)
from quorate.metadata.protocol.table import decode_response, encode_response
from quorate.metadata.protocol.writing import TooLongToWrite
from quorate.server.queries.cost import SLOW_READ_COST, cost_of
from quorate.server.queries.metadata import auto_creatable_topic_names, metadata_response
from quorate.server.queries.viewpoint import AtBroker, AtController, Viewpoint
from tests.server.queries import naive
from tests.server.queries.small_clusters import (
    CLUSTER_ID,
    TOPIC_NAMES,
    Broker,
    Cluster,
    Partition,
    clusters,
    leader,
)

NEWEST = 13
ALL = MetadataRequest(topics=None)
TWO = Cluster(
    brokers={1: Broker(listeners={"PLAINTEXT": 1}), 2: Broker(listeners={"PLAINTEXT": 2}, rack="r")},
    topics={
        "a": (Partition(replicas=(1, 2), isr=(1, 2), leader=1),),
        "b": (Partition(replicas=(2,), isr=(2,), leader=2),),
    },
    controllers={3001: "c1", 3002: "c2"},
)


def at_broker(node_id: int = 1, listener: str = "PLAINTEXT") -> AtBroker:
    return AtBroker(cluster_id=CLUSTER_ID, node_id=NodeId(node_id), listener_name=listener)


def at_controller(active: int | None, listener: str = "CONTROLLER") -> AtController:
    return AtController(cluster_id=CLUSTER_ID, leader=leader(active), listener_name=listener)


def ask(
    cluster: Cluster, *names: str, at: Viewpoint | None = None, version: int = NEWEST
) -> MetadataResponse:
    topics = tuple(MetadataRequestTopic(name=name) for name in names)
    return metadata_response(
        cluster.image(), MetadataRequest(topics=topics), at or at_broker(), api_version=version
    )


@given(
    clusters(),
    st.sampled_from(["PLAINTEXT", "EXTERNAL"]),
    st.booleans(),
    st.sampled_from([0, 1, 5, 6, NEWEST]),
)
def test_every_topic_is_reported_as_the_model_has_it(
    cluster: Cluster, listener: str, controller: bool, version: int
) -> None:
    at: Viewpoint = at_controller(3001, listener) if controller else at_broker(1, listener)
    asked = MetadataRequest(topics=() if version == 0 else None)
    response = metadata_response(cluster.image(), asked, at, api_version=version)

    told = [(n.node_id, n.host, n.port, n.rack) for n in response.brokers if n.node_id < 3000]
    assert told == naive.brokers(cluster, listener, controller)
    assert [topic.name for topic in response.topics] == sorted(cluster.topics)
    for topic in response.topics:
        assert topic.name is not None
        assert (topic.error_code, topic.topic_id) == (ErrorCode.none, cluster.topic_id(topic.name))
        assert topic.is_internal == (topic.name == "__consumer_offsets")
        expected = [
            naive.partition(cluster, number, one, listener, controller, version)
            for number, one in enumerate(cluster.topics[topic.name])
        ]
        assert [attrs.asdict(one) for one in topic.partitions] == expected


@given(clusters(), st.lists(st.sampled_from([*TOPIC_NAMES, "nowhere", "not legal"])))
@pytest.mark.slow
def test_a_named_topic_is_described_as_in_the_list_of_all_topics(cluster: Cluster, names: list[str]) -> None:
    image = cluster.image()
    whole = {t.name: t for t in metadata_response(image, ALL, at_broker(), api_version=NEWEST).topics}
    response = ask(cluster, *names)
    assert [topic.name for topic in response.topics] == list(dict.fromkeys(names))
    for topic in response.topics:
        if topic.name in whole:
            assert topic == whole[topic.name]
        else:
            unknown = ErrorCode.unknown_topic_or_partition
            assert topic.error_code is (
                ErrorCode.invalid_topic_exception if topic.name == "not legal" else unknown
            )
            assert topic.partitions == ()


@given(clusters(), st.sampled_from([0, 1, 4, 8, 9, 10, 12, NEWEST]))
def test_the_response_can_be_encoded_in_every_version(cluster: Cluster, version: int) -> None:
    request = MetadataRequest(topics=() if version == 0 else None)
    response = metadata_response(cluster.image(), request, at_broker(), api_version=version)
    data = encode_response(MetadataRequest.api_key, version, 1, response)
    read = decode_response(MetadataRequest.api_key, version, data[4:])
    assert [(t.name, len(t.partitions)) for t in read.topics] == [
        (t.name, len(t.partitions)) for t in response.topics
    ]


def test_topics_are_found_by_id_since_version_12() -> None:
    image, known, unknown = TWO.image(), TWO.topic_id("a"), uuid.UUID(int=12345)
    request = MetadataRequest(
        topics=(MetadataRequestTopic(topic_id=known), MetadataRequestTopic(topic_id=unknown))
    )
    found, missing = metadata_response(image, request, at_broker(), api_version=12).topics
    assert (found.name, found.error_code) == ("a", ErrorCode.none)
    assert (missing.name, missing.topic_id, missing.error_code) == (None, unknown, ErrorCode.unknown_topic_id)
    with pytest.raises(RequestRejected, match="by id") as raised:
        metadata_response(image, request, at_broker(), api_version=11)
    assert raised.value.code is ErrorCode.invalid_request


def test_an_empty_list_asks_for_no_topic_but_in_version_0_for_all() -> None:
    assert ask(TWO, version=1).topics == ()
    assert len(ask(TWO, version=0).topics) == 2


def test_a_broker_names_itself_as_the_controller() -> None:
    assert ask(TWO, at=at_broker(2)).controller_id == 2


def test_a_fenced_broker_names_another_broker_as_the_controller() -> None:
    fenced = Cluster(
        brokers={1: Broker(listeners={"PLAINTEXT": 1}, fenced=True), 2: Broker(listeners={"PLAINTEXT": 2})},
        topics={},
    )
    response = ask(fenced, at=at_broker(1))
    assert [node.node_id for node in response.brokers] == [2]
    assert response.controller_id == 2


def test_the_controller_id_is_minus_one_without_a_reachable_node() -> None:
    nobody = Cluster(brokers={}, topics={})
    assert ask(nobody, at=at_broker(1)).controller_id == -1
    assert ask(nobody, at=at_controller(None)).controller_id == -1


def test_a_controller_lists_the_unfenced_brokers_and_the_active_controller() -> None:
    response = ask(TWO, at=at_controller(3002))
    assert [(n.node_id, n.host, n.port) for n in response.brokers] == [
        (1, "b1", 1),
        (2, "b2", 2),
        (3002, "quorum-side", 9093),
    ]
    assert response.controller_id == 3002
    assert response.cluster_id == CLUSTER_ID


def test_an_unregistered_active_controller_is_listed_with_its_voter_endpoint() -> None:
    response = ask(attrs.evolve(TWO, controllers={}), at=at_controller(3002))
    assert [(n.node_id, n.host) for n in response.brokers][-1] == (3002, "quorum-side")


def test_operations_are_reported_only_if_asked_for() -> None:
    image = TWO.image()
    silent = metadata_response(image, ALL, at_broker(), api_version=NEWEST)
    assert {
        silent.cluster_authorized_operations,
        *(t.topic_authorized_operations for t in silent.topics),
    } == {AUTHORIZED_OPERATIONS_OMITTED}
    asked = attrs.evolve(
        ALL, include_topic_authorized_operations=True, include_cluster_authorized_operations=True
    )
    told = metadata_response(image, asked, at_broker(), api_version=8)
    # What Kafka without an authorizer returns.
    assert told.cluster_authorized_operations == 8096
    assert {topic.topic_authorized_operations for topic in told.topics} == {3576}


def test_only_valid_topic_names_are_auto_created() -> None:
    request = MetadataRequest(
        topics=tuple(
            MetadataRequestTopic(name=name) for name in ("a", "new", "new", "not legal", "..", "n" * 250)
        )
    )
    assert auto_creatable_topic_names(TWO.image(), request) == ("new",)
    assert auto_creatable_topic_names(MetadataImage.EMPTY, ALL) == ()


@pytest.fixture(scope="module")
def large():
    return attrs.evolve(TWO, topics={f"t{n:02}": TWO.topics["ab"[n % 2]] * 100 for n in range(21)}).image()


@pytest.mark.parametrize("version", range(NEWEST + 1))
def test_a_streamed_list_of_all_topics_equals_the_visible_topics_by_name(large, version) -> None:
    def permits(_operation, _resource, name, **_):
        return name != "t07"

    def frame(request):
        return encode_response(
            3, version, 1, metadata_response(large, request, at_broker(), version, permits)
        )

    visible = tuple(MetadataRequestTopic(name=name) for name in large.topics.names() if name != "t07")

    assert cost_of(ALL, large) > SLOW_READ_COST
    assert frame(ALL) == frame(MetadataRequest(topics=visible))


def test_topics_beyond_the_limit_of_bytes_are_never_described(large, monkeypatch) -> None:
    described = []
    monkeypatch.setattr(
        "quorate.server.queries.metadata.operations_on_topic",
        lambda _, name: described.append(name) or 0,
    )
    request = MetadataRequest(topics=None, include_topic_authorized_operations=True)

    with pytest.raises(TooLongToWrite):
        encode_response(3, NEWEST, 1, metadata_response(large, request, at_broker(), NEWEST), 1_000)

    assert described == ["t00"]
