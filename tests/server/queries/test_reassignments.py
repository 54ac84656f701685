"""ListPartitionReassignments: the requested partitions that are being reassigned."""

import pytest

from quorate.metadata.protocol.topics import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsTopics,
)
from quorate.server.queries.image_reads import IMAGE_ONLY_READS
from quorate.server.queries.reassignments import partition_reassignments_response
from tests.controller.cluster_state import ClusterState


@pytest.fixture
def cluster() -> ClusterState:
    made = ClusterState()
    for broker_id in (1, 2, 3):
        made.add_broker(broker_id)
    made.add_topic("still", (1, 2))
    made.add_topic("b", (3, 1), (3, 1), adding_replicas=(3,), isr=(1,), leader=1)
    made.add_topic("a", (1, 2), removing_replicas=(2,))
    return made


def asked(cluster: ClusterState, *wanted: tuple[str, tuple[int, ...]] | None) -> list[tuple[str, list[int]]]:
    """(topic, numbers) of the response; None asks for all."""
    topics = tuple(
        ListPartitionReassignmentsTopics(name=one[0], partition_indexes=one[1]) for one in wanted if one
    )
    request = ListPartitionReassignmentsRequest(topics=None if wanted == (None,) else topics)
    found = partition_reassignments_response(cluster.image, request).topics
    return [(topic.name, [one.partition_index for one in topic.partitions]) for topic in found]


def test_all_reassignments_are_listed_without_a_filter(cluster: ClusterState) -> None:
    assert asked(cluster, None) == [("a", [0]), ("b", [0, 1])]


def test_reassignments_of_partitions_with_hundreds_of_replicas_are_listed(cluster: ClusterState) -> None:
    many = tuple(range(300))
    cluster.add_topic("c", many)
    cluster.add_topic("d", many, many, removing_replicas=(299,))
    cluster.add_topic("e", many, adding_replicas=many[1:])

    assert asked(cluster, None)[2:] == [("d", [0, 1]), ("e", [0])]


def test_only_the_requested_partitions_are_listed(cluster: ClusterState) -> None:
    assert asked(cluster, ("b", (1, 7)), ("still", (0,)), ("nowhere", (0,))) == [("b", [1])]
    assert asked(cluster) == []


def test_a_reassignment_lists_its_adding_and_removing_replicas(cluster: ClusterState) -> None:
    request = ListPartitionReassignmentsRequest()
    added, removed = (topic.partitions[0] for topic in reversed(answer_of(cluster, request)))
    assert (added.replicas, added.adding_replicas, added.removing_replicas) == ((3, 1), (3,), ())
    assert (removed.replicas, removed.adding_replicas, removed.removing_replicas) == ((1, 2), (), (2,))


def answer_of(cluster: ClusterState, request: ListPartitionReassignmentsRequest):
    return IMAGE_ONLY_READS[type(request)](cluster.image, request).topics
