"""The response to ListPartitionReassignments: the partitions that are being reassigned (pure; KIP-455)."""

from collections.abc import Iterable, Iterator

from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.patterns import Trait
from quorate.metadata.protocol.topics import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
)


def partition_reassignments_response(
    image: MetadataImage, request: ListPartitionReassignmentsRequest
) -> ListPartitionReassignmentsResponse:
    """The reassignments of the requested partitions, or of all. Unknown partitions are left out."""
    by_topic = (
        _all_reassigning_partitions(image)
        if request.topics is None
        else _requested_partitions(image, request)
    )
    return ListPartitionReassignmentsResponse(
        topics=tuple(
            OngoingTopicReassignment(name=name, partitions=partitions)
            for name, candidates in by_topic
            if (partitions := tuple(_ongoing(candidates)))
        )
    )


def _all_reassigning_partitions(
    image: MetadataImage,
) -> Iterator[tuple[str, Iterable[tuple[int, PartitionRegistration]]]]:
    for topic in image.topics.with_trait(Trait.REASSIGNING):
        indexes = topic.indexes_with(Trait.REASSIGNING)
        yield topic.name, [(index, partition) for index in indexes if (partition := topic.partition(index))]


def _requested_partitions(
    image: MetadataImage, request: ListPartitionReassignmentsRequest
) -> Iterator[tuple[str, Iterable[tuple[int, PartitionRegistration]]]]:
    for requested in request.topics or ():
        topic = image.topics.by_name(requested.name)
        if topic is not None:
            yield (
                topic.name,
                [
                    (index, partition)
                    for index in requested.partition_indexes
                    if (partition := topic.partition(index)) is not None
                ],
            )


def _ongoing(
    partitions: Iterable[tuple[int, PartitionRegistration]],
) -> Iterator[OngoingPartitionReassignment]:
    for index, partition in partitions:
        if partition.is_reassigning:
            yield OngoingPartitionReassignment(
                partition_index=index,
                replicas=partition.replicas,
                adding_replicas=partition.adding_replicas,
                removing_replicas=partition.removing_replicas,
            )
