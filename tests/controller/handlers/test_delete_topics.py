"""DeleteTopics by name and by id: rejections and authorization."""

import uuid

import pytest

from quorate.controller.handlers.topics import delete_topics
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import DeletableTopicResult, DeleteTopicsRequest, DeleteTopicState
from quorate.metadata.records import ConfigRecord
from tests.controller.cluster_state import ClusterState, config, permit_only, rejection_code

UNKNOWN = uuid.UUID(int=77_777)


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    made.add_broker(1)
    made.add_topic("a", (1,))
    made.add_topic("b", (1,))
    return made


def delete(cluster: ClusterState, *states: DeleteTopicState) -> list[DeletableTopicResult]:
    request = DeleteTopicsRequest(topics=states, timeout_ms=1000)
    return list(cluster.run(delete_topics, request).responses)


def by_name(name: str) -> DeleteTopicState:
    return DeleteTopicState(name=name)


def by_id(topic_id: uuid.UUID) -> DeleteTopicState:
    return DeleteTopicState(topic_id=topic_id)


def test_delete_topics_deletes_by_name_and_by_id(cluster: ClusterState) -> None:
    ids = {name: cluster.topic(name).id for name in "ab"}

    results = delete(cluster, by_name("a"), by_id(ids["b"]))

    assert [(r.name, r.topic_id, r.error_code) for r in results] == [
        ("a", ids["a"], ErrorCode.none),
        ("b", ids["b"], ErrorCode.none),
    ]
    assert cluster.image.topics.topic_count == 0


def test_delete_topics_removes_the_topics_configs(cluster: ClusterState) -> None:
    record = ConfigRecord(resource_type=2, resource_name="a", name="retention.ms", value="1")
    cluster.replay([record])

    delete(cluster, by_name("a"))

    assert not cluster.image.configs.of(ResourceType.TOPIC, "a")


@pytest.mark.parametrize(
    ("version", "code"),
    [(2, ErrorCode.invalid_request), (3, ErrorCode.topic_deletion_disabled)],
)
def test_delete_topics_is_rejected_when_deletion_is_disabled(version: int, code: ErrorCode) -> None:
    cluster = ClusterState(config=config(delete_topic_enable=False), api_version=version)

    assert (
        rejection_code(cluster, delete_topics, DeleteTopicsRequest(topics=(by_name("a"),), timeout_ms=1))
        is code
    )


@pytest.mark.parametrize(
    ("states", "codes"),
    [
        ([DeleteTopicState()], [ErrorCode.invalid_request]),
        ([DeleteTopicState(name="a", topic_id=UNKNOWN)], [ErrorCode.invalid_request]),
        ([by_name("a"), by_name("a")], [ErrorCode.invalid_request]),
        ([by_id(UNKNOWN), by_id(UNKNOWN)], [ErrorCode.invalid_request]),
        ([by_id(UNKNOWN)], [ErrorCode.unknown_topic_id]),
        ([by_name("c")], [ErrorCode.unknown_topic_or_partition]),
    ],
)
def test_delete_topics_rejects_invalid_duplicate_and_unknown_topics(
    cluster: ClusterState, states: list[DeleteTopicState], codes: list[ErrorCode]
) -> None:
    before = cluster.next_offset

    results = delete(cluster, *states)

    assert [r.error_code for r in results] == codes
    assert all(r.error_message for r in results)
    assert cluster.next_offset == before


def test_one_topic_by_name_and_by_id_is_refused_once(cluster: ClusterState) -> None:
    results = delete(cluster, by_name("a"), by_id(cluster.topic("a").id))

    assert [(r.name, r.error_code) for r in results] == [("a", ErrorCode.invalid_request)]
    assert cluster.image.topics.names() == ["a", "b"]


def test_a_name_that_the_client_may_not_describe_does_not_count_against_its_id(cluster: ClusterState) -> None:
    cluster.permits = permit_only((Operation.DELETE, Resource.TOPIC, "a"))

    results = delete(cluster, by_name("a"), by_id(cluster.topic("a").id))

    assert [r.error_code for r in results] == [ErrorCode.topic_authorization_failed, ErrorCode.none]


def test_a_denied_deletion_by_id_names_only_a_topic_that_the_client_may_describe(
    cluster: ClusterState,
) -> None:
    cluster.permits = permit_only((Operation.DESCRIBE, Resource.TOPIC, "b"))

    results = delete(cluster, *(by_id(cluster.topic(name).id) for name in "ab"))

    assert [r.name for r in results] == [None, "b"]


def test_delete_topics_hides_existence_from_an_unauthorized_client(cluster: ClusterState) -> None:
    cluster.permits = permit_only((Operation.DESCRIBE, Resource.TOPIC, "b"))

    results = delete(cluster, by_name("a"), by_name("nowhere"), by_name("b"), by_id(cluster.topic("a").id))

    assert [r.error_code for r in results] == [ErrorCode.topic_authorization_failed] * 4


def test_delete_topics_reports_an_unknown_topic_to_a_client_with_describe(cluster: ClusterState) -> None:
    cluster.permits = permit_only((Operation.DESCRIBE, Resource.TOPIC, "c"))

    assert delete(cluster, by_name("c"))[0].error_code is ErrorCode.unknown_topic_or_partition


@pytest.mark.parametrize(
    "right",
    [
        [(Operation.DELETE, Resource.CLUSTER, CLUSTER_NAME)],
        [(Operation.DELETE, Resource.TOPIC, "a"), (Operation.DESCRIBE, Resource.TOPIC, "a")],
    ],
)
def test_delete_on_the_cluster_or_the_topic_permits_deletion(
    cluster: ClusterState, right: list[tuple[Operation, Resource, str]]
) -> None:
    cluster.permits = permit_only(*right)

    assert delete(cluster, by_name("a"))[0].error_code is ErrorCode.none


def test_client_with_delete_but_not_describe_can_delete_only_by_id(cluster: ClusterState) -> None:
    """Without DESCRIBE a topic's name is hidden. A request by id reveals no name."""
    cluster.permits = permit_only((Operation.DELETE, Resource.TOPIC, "a"))

    results = delete(cluster, by_name("a"), by_name("nowhere"))
    assert [r.error_code for r in results] == [ErrorCode.topic_authorization_failed] * 2
    assert delete(cluster, by_id(cluster.topic("a").id))[0].error_code is ErrorCode.none


def test_delete_topics_over_the_record_limit_is_rejected() -> None:
    cluster = ClusterState(config=config(max_records_per_operation=1))
    cluster.add_topic("a", (1,))
    cluster.add_topic("b", (1,))
    request = DeleteTopicsRequest(topics=(by_name("a"), by_name("b")), timeout_ms=1)

    assert rejection_code(cluster, delete_topics, request) is ErrorCode.policy_violation
