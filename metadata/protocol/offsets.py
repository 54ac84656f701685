"""The ListOffsets messages, which only Kafka brokers serve. Commands use them to check or compare logs.

Lightweight brokers must not offer it. Its absence is what gives Java's and librdkafka's consumers an error: with an
offset, they go on to Fetch, and retry that for ever.
"""

from collections import defaultdict
from collections.abc import Sequence
from typing import ClassVar, Final

import attrs

from quorate.metadata.errors import ErrorCode

EARLIEST: Final = -2
LATEST: Final = -1
"""The timestamp that asks for a partition's end."""
MAX_TIMESTAMP: Final = -3
"""The timestamp that asks for the record with the highest timestamp."""
DEBUGGING_REPLICA: Final = -2
"""The replica id that gets the log's end offset, instead of its high watermark."""


@attrs.frozen(kw_only=True)
class ListOffsetsPartition:
    partition_index: int
    current_leader_epoch: int = -1
    timestamp: int


@attrs.frozen(kw_only=True)
class ListOffsetsTopic:
    name: str
    partitions: tuple[ListOffsetsPartition, ...] = ()


@attrs.frozen(kw_only=True)
class ListOffsetsRequest:
    api_key: ClassVar[int] = 2

    replica_id: int
    isolation_level: int = 0
    topics: tuple[ListOffsetsTopic, ...] = ()

    def response_type(self) -> type[ListOffsetsResponse]:
        return ListOffsetsResponse


@attrs.frozen(kw_only=True)
class ListOffsetsPartitionResponse:
    partition_index: int
    error_code: ErrorCode = ErrorCode.none
    timestamp: int = -1
    offset: int = -1
    leader_epoch: int = -1


@attrs.frozen(kw_only=True)
class ListOffsetsTopicResponse:
    name: str
    partitions: tuple[ListOffsetsPartitionResponse, ...] = ()


@attrs.frozen(kw_only=True)
class ListOffsetsResponse:
    api_key: ClassVar[int] = 2

    throttle_time_ms: int = 0
    topics: tuple[ListOffsetsTopicResponse, ...] = ()


def offsets_request(partitions: Sequence[tuple[str, int]], timestamp: int) -> ListOffsetsRequest:
    """Builds a ListOffsets request in which LATEST means the log end offset.

    The high watermark would not do, because it lags until the followers are back.
    """
    topics: defaultdict[str, list[ListOffsetsPartition]] = defaultdict(list)
    for name, index in partitions:
        topics[name].append(ListOffsetsPartition(partition_index=index, timestamp=timestamp))
    return ListOffsetsRequest(
        replica_id=DEBUGGING_REPLICA,
        topics=tuple(
            ListOffsetsTopic(name=name, partitions=tuple(queries)) for name, queries in topics.items()
        ),
    )
