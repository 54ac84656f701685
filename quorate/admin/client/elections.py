"""Sends ElectLeaders requests for preferred or unclean elections in any number of partitions.

Both Quorate and Kafka controllers limit the changes that one request may make. After a broker restart, a large
cluster needs more elections than that, so they are then requested in batches.
"""

from collections.abc import Sequence
from typing import Final

from quorate.admin.client.marks import read_preferred_leaders
from quorate.admin.client.partitions import by_topic
from quorate.admin.client.reader import read_partitions
from quorate.admin.client.results import ItemError, check_response
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import ElectLeadersRequest, ElectLeadersResponse, TopicPartitions

PREFERRED: Final = 0
UNCLEAN: Final = 1
SUCCESSES: Final = (ErrorCode.none, ErrorCode.election_not_needed)
NO_CANDIDATE: Final = (ErrorCode.eligible_leaders_not_available, ErrorCode.preferred_leader_not_available)
_BATCH_SIZE: Final = 5_000

type Outcomes = dict[TopicPartition, tuple[ErrorCode, str | None]]


async def elect_all(session: Session, election_type: int) -> Outcomes:
    """Returns an outcome for each partition of the cluster that needed an election."""
    response = await _request(session, election_type, None)
    if response.error_code is not ErrorCode.policy_violation:
        return _outcomes(response, "No leader was elected.")
    partitions = await read_partitions(session)
    if election_type == PREFERRED:
        preferred = await read_preferred_leaders(session, partitions)
        candidates = [name for name, partition in partitions.items() if partition.leader != preferred[name]]
    else:
        candidates = [name for name, partition in partitions.items() if not partition.has_leader]
    return await elect(session, election_type, candidates)


async def elect(session: Session, election_type: int, topic_partitions: Sequence[TopicPartition]) -> Outcomes:
    """Returns an outcome for each of these partitions."""
    outcomes: Outcomes = {}
    batch_size = _BATCH_SIZE
    completed = 0
    failure = "No leader was elected."
    while completed < len(topic_partitions):
        batch = topic_partitions[completed : completed + batch_size]
        response = await _request(session, election_type, batch)
        if response.error_code is ErrorCode.policy_violation and len(batch) > 1:
            batch_size = len(batch) // 2  # the controller's limit is configured lower
            continue
        outcomes |= _outcomes(response, failure)
        completed += len(batch)
        failure = f"The elections stopped after {completed:,} of {len(topic_partitions):,} partitions."
    return outcomes


async def elect_preferred(
    session: Session, topic_partitions: Sequence[TopicPartition]
) -> dict[TopicPartition, ItemError]:
    """Elects the preferred leaders, and returns the errors. A topic that was deleted meanwhile is not an error."""
    return {
        (topic, index): ItemError(item=f"partition {topic}-{index}", code=code, message=message)
        for (topic, index), (code, message) in (await elect(session, PREFERRED, topic_partitions)).items()
        if code not in (*SUCCESSES, ErrorCode.unknown_topic_or_partition)
    }


async def _request(
    session: Session, election_type: int, topic_partitions: Sequence[TopicPartition] | None
) -> ElectLeadersResponse:
    named = None
    if topic_partitions is not None:
        topics = by_topic(topic_partitions).items()
        named = tuple(TopicPartitions(topic=topic, partitions=tuple(indexes)) for topic, indexes in topics)
    response: ElectLeadersResponse = await session.write(
        ElectLeadersRequest(
            election_type=election_type, topic_partitions=named, timeout_ms=session.timeout_ms
        )
    )
    return response


def _outcomes(response: ElectLeadersResponse, failure: str) -> Outcomes:
    outcomes = {
        (topic.topic, partition.partition_id): (partition.error_code, partition.error_message)
        for topic in response.replica_election_results
        for partition in topic.partition_result
    }
    # The response has no top-level error message, so the partitions carry the reason for a rejected request.
    reason = next((message for _, message in outcomes.values()), None)
    check_response(failure, response.error_code, reason)
    return outcomes
