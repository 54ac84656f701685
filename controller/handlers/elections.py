"""ElectLeaders (KIP-183, KIP-460), and the periodic elections of preferred leaders and for leaderless partitions.

The two periodic tasks find their partitions in the index of the image at their start, and elect in slices. The
partitions of a slice are checked again on the latest image.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from quorate.controller.handlers import isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.isr import Electorate, Slice, newest
from quorate.controller.handlers.partition_change import Election
from quorate.controller.handlers.result import ControllerResult, TooLarge, reject
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.rows import LEADERLESS, NOT_PREFERRED, PartitionRegistration
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.protocol.topics import (
    ElectLeadersRequest,
    ElectLeadersResponse,
    PartitionResult,
    ReplicaElectionResult,
)
from quorate.metadata.records import NO_LEADER, AnyDataRecord

MAX_PARTITIONS_ELECTED_AT_ONCE: Final = 100_000
"""ElectLeaders without a list means every partition; above this number it would block the controller for seconds."""

PREFERRED: Final = 0
UNCLEAN: Final = 1

# --- ElectLeaders -------------------------------------------------------------------------------------------


def elect_leaders(context: Context, request: ElectLeadersRequest) -> ControllerResult[ElectLeadersResponse]:
    """Elects leaders. A request for all partitions gets results only for those that needed an election.

    Raises:
        RequestRejected: INVALID_REQUEST for an unknown type of election; POLICY_VIOLATION for too many partitions.
    """
    if request.election_type not in (PREFERRED, UNCLEAN):
        reject(
            ErrorCode.invalid_request,
            f"Unknown election type {request.election_type}: 0 elects preferred leaders, 1 elects uncleanly.",
        )
    election = Election.PREFERRED if request.election_type == PREFERRED else Election.UNCLEAN
    records: list[AnyDataRecord] = []
    requested = _every_partition(context) if request.topic_partitions is None else _named(request)
    results = []
    for topic, partitions in requested:
        outcomes = [_elect_one(context, topic, partition, election, records) for partition in partitions]
        if request.topic_partitions is None:
            outcomes = [o for o in outcomes if o.error_code is not ErrorCode.election_not_needed]
        if outcomes or request.topic_partitions is not None:
            results.append(ReplicaElectionResult(topic=topic, partition_result=tuple(outcomes)))
    response = ElectLeadersResponse(replica_election_results=tuple(results))
    return ControllerResult(records, response, atomic=False)


def _every_partition(context: Context) -> Iterator[tuple[str, Iterable[int]]]:
    topics = context.image.topics
    if topics.partition_count > MAX_PARTITIONS_ELECTED_AT_ONCE:
        reject(
            ErrorCode.policy_violation,
            f"The cluster has {topics.partition_count} partitions, and an election for all partitions is limited to "
            f"{MAX_PARTITIONS_ELECTED_AT_ONCE}. List the partitions in the request, a few thousand at a time.",
        )
    for topic in topics:
        yield topic.name, topic.indexes()


def _named(request: ElectLeadersRequest) -> Iterator[tuple[str, Iterable[int]]]:
    """Each partition once: a second election would not see the records of the first."""
    partitions: dict[str, dict[int, None]] = {}
    for wanted in request.topic_partitions or ():
        partitions.setdefault(wanted.topic, {}).update(dict.fromkeys(wanted.partitions))
    yield from partitions.items()


def _elect_one(
    context: Context, name: str, partition_id: int, election: Election, records: list[AnyDataRecord]
) -> PartitionResult:
    try:
        record = _decide(context, name, partition_id, election)
        context.check_record_limit(records, 1, "this election")
    except TooLarge:
        raise
    except RequestRejected as rejection:
        return PartitionResult(
            partition_id=partition_id, error_code=rejection.code, error_message=rejection.message
        )
    records.append(record)
    return PartitionResult(partition_id=partition_id)


def _decide(context: Context, name: str, partition_id: int, election: Election) -> AnyDataRecord:
    topic = context.image.topics.by_name(name)
    if topic is None:
        reject(ErrorCode.unknown_topic_or_partition, f"No such topic as {name}")
    partition = topic.partition(partition_id)
    if partition is None:
        reject(ErrorCode.unknown_topic_or_partition, f"No such partition as {name}-{partition_id}")
    if partition.leader != NO_LEADER and (
        election is Election.UNCLEAN or partition.leader == partition.preferred_replica
    ):
        reject(ErrorCode.election_not_needed, "Leader election not needed for topic partition.")
    electorate = Electorate(context)
    if election is Election.PREFERRED and not _can_lead(electorate, partition, partition.replicas[0]):
        # Kafka would elect another leader if the current one may not stay, and report success.
        reject(
            ErrorCode.preferred_leader_not_available,
            f"The preferred leader, broker {partition.replicas[0]}, is fenced, shutting down or not in the ISR "
            f"{list(partition.isr)}.",
        )
    for record in isr.elect(
        context, [(topic, partition_id, partition)], electorate, election=lambda _: election
    ):
        return record
    raise RequestRejected(
        ErrorCode.eligible_leaders_not_available,
        f"None of the replicas {list(partition.replicas)} is on an active broker.",
    )


def _can_lead(electorate: Electorate, partition: PartitionRegistration, replica: int) -> bool:
    return replica in (partition.isr or partition.eligible_leader_replicas) and electorate.admits(
        replica, partition
    )


# --- the periodic tasks -------------------------------------------------------------------------------------


def find_not_preferred(image: MetadataImage) -> Iterator[Slice]:
    """The partitions whose leader is not the preferred replica although that one is in the ISR, a slice at a time."""
    return isr.in_slices(image.topics.partitions_with_key(NOT_PREFERRED))


def find_leaderless(image: MetadataImage) -> Iterator[Slice]:
    """The leaderless partitions, a slice at a time."""
    return isr.in_slices(image.topics.partitions_with_key(LEADERLESS))


def elect_preferred(context: Context, candidates: Slice) -> ControllerResult[None]:
    """Elects preferred replicas that may lead."""
    electorate = Electorate(context)
    partitions = (
        located
        for located in newest(context, candidates)
        if located[2].leader != located[2].replicas[0]
        and _can_lead(electorate, located[2], located[2].replicas[0])
    )
    records = isr.elect(context, partitions, electorate, election=lambda _: Election.PREFERRED)
    return ControllerResult([*records], None, atomic=False)


def elect_leaderless(context: Context, candidates: Slice) -> ControllerResult[None]:
    """Elects leaders for leaderless partitions, uncleanly if the topic allows it.

    Clean elections are needed here if a controller failed between unfencing a broker and the elections after it.
    """
    partitions = (located for located in newest(context, candidates) if located[2].leader == NO_LEADER)
    return ControllerResult([*isr.elect(context, partitions, Electorate(context))], None, atomic=False)


def partitions_of(topic: TopicImage) -> Iterator[Slice]:
    """All partitions of one topic, a slice at a time."""
    return isr.in_slices((topic.id, index) for index in topic.indexes())
