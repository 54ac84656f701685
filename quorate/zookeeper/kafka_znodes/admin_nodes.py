"""Decodes the znodes in which old tools and brokers leave requests and notifications for the controller."""

from collections.abc import Mapping
from typing import Any

import attrs

from quorate.zookeeper.kafka_znodes.formats import (
    brokers,
    decoded,
    integer,
    objects,
    text,
    version_of,
)


@attrs.frozen(order=True)
class TopicPartition:
    topic: str
    partition: int


def decode_reassignment(data: bytes | None) -> dict[TopicPartition, tuple[int, ...]]:
    """Decodes `/admin/reassign_partitions` into the target replicas of each partition.

    Raises:
        ZnodeFormatError
    """
    members = decoded(data)
    version_of(members, 1, 1)
    return {
        _partition(entry): brokers(entry.get("replicas"), "replicas")
        for entry in objects(members, "partitions")
    }


def decode_partitions(data: bytes | None) -> tuple[TopicPartition, ...]:
    """Decodes the partitions in `/admin/preferred_replica_election`, or in a child of `/isr_change_notification`.

    Raises:
        ZnodeFormatError
    """
    members = decoded(data)
    version_of(members, 1, 1)
    return tuple(_partition(entry) for entry in objects(members, "partitions"))


def _partition(members: Mapping[str, Any]) -> TopicPartition:
    return TopicPartition(text(members, "topic"), integer(members, "partition"))
