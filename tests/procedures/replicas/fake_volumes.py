"""Answers DescribeLogDirs as a Kafka broker with the given volumes and replicas would."""

from collections.abc import Collection, Mapping, Sequence

import attrs

from quorate.admin.client.partitions import by_topic
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import log_dirs


@attrs.frozen(kw_only=True)
class Volume:
    """A log directory on a volume of its own."""

    path: str = "/data"
    total: int | None = None
    """None for a broker that does not report its space."""
    other_bytes: int = 0
    """What is used besides the replicas."""
    topics: Collection[str] = ()
    """The topics whose replicas are here. The broker's first directory has all others."""
    is_offline: bool = False
    is_cordoned: bool = False
    error: ErrorCode = ErrorCode.none


def describe_volumes(
    volumes: Sequence[Volume],
    sizes: Mapping[TopicPartition, int],
    request: log_dirs.DescribeLogDirsRequest,
    *,
    is_cordoned: bool = False,
) -> log_dirs.DescribeLogDirsResponse:
    """The response of a broker that holds the replicas in `sizes`. `is_cordoned` cordons all its directories."""
    paths = {topic: volume.path for volume in volumes for topic in volume.topics}
    wanted = {(topic.topic, index) for topic in request.topics or () for index in topic.partitions}

    def result(volume: Volume) -> log_dirs.DescribeLogDirsResult:
        if error := ErrorCode.kafka_storage_error if volume.is_offline else volume.error:
            return log_dirs.DescribeLogDirsResult(log_dir=volume.path, error_code=error)
        held = [key for key in sizes if paths.get(key[0], volumes[0].path) == volume.path]
        used = volume.other_bytes + sum(sizes[key] for key in held)
        listed = by_topic([key for key in held if request.topics is None or key in wanted])
        return log_dirs.DescribeLogDirsResult(
            log_dir=volume.path,
            topics=tuple(topic(name, indexes) for name, indexes in listed.items()),
            total_bytes=-1 if volume.total is None else volume.total,
            usable_bytes=-1 if volume.total is None else max(0, volume.total - used),
            is_cordoned=is_cordoned or volume.is_cordoned,
        )

    def topic(name: str, indexes: Collection[int]) -> log_dirs.DescribeLogDirsTopic:
        partitions = tuple(
            log_dirs.DescribeLogDirsPartition(
                partition_index=index, partition_size=sizes[name, index], offset_lag=0
            )
            for index in indexes
        )
        return log_dirs.DescribeLogDirsTopic(name=name, partitions=partitions)

    return log_dirs.DescribeLogDirsResponse(results=tuple(map(result, volumes)))
