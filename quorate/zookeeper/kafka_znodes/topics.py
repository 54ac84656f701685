"""Encodes and decodes Kafka's znodes for replica assignments (v1 to v3) and for a partition's leader and ISR (v1).

The partition epoch is no field, but the version of the state znode. A topic znode of `version` 3 may lack a topic id.
"""

import uuid
from collections.abc import Mapping
from typing import Any, Final

import attrs

from quorate.metadata.ids import uuid_from_text, uuid_to_text
from quorate.metadata.records import RECOVERED, RECOVERING
from quorate.zookeeper.kafka_znodes.formats import (
    ZnodeFormatError,
    brokers,
    decimal,
    decoded,
    encoded,
    integer,
    raise_wrong_member,
    submap,
    version_of,
)

Replicas = Mapping[int, tuple[int, ...]]

_TOPIC_VERSION: Final = 3
_INT32: Final = 2**31 - 1


@attrs.frozen(kw_only=True)
class TopicZnode:
    """The assignment in `/brokers/topics/<topic>`. `adding` and `removing` list only partitions being reassigned."""

    topic_id: uuid.UUID | None
    partitions: Replicas
    adding: Replicas
    removing: Replicas


@attrs.frozen(kw_only=True)
class PartitionState:
    """A partition's leader and ISR, as stored in `/brokers/topics/<topic>/partitions/<n>/state`."""

    leader: int
    leader_epoch: int
    isr: tuple[int, ...]
    controller_epoch: int
    """The epoch of the controller that wrote the state. One with a smaller epoch does not update the partition."""
    leader_recovery_state: int = RECOVERED


def decode_topic(data: bytes | None) -> TopicZnode:
    """Decodes a topic's znode. Raises ZnodeFormatError."""
    members = decoded(data)
    topic_id = members.get("topic_id")
    if topic_id is not None and not isinstance(topic_id, str):
        raise_wrong_member("topic_id", members, "a string")
    return TopicZnode(
        topic_id=None if topic_id is None else _uuid(topic_id),
        partitions=_replicas(members, "partitions"),
        adding=_replicas(members, "adding_replicas"),
        removing=_replicas(members, "removing_replicas"),
    )


def encode_topic(topic: TopicZnode) -> bytes:
    """Encodes a topic's znode in version 3, as Kafka 2.8 and newer write it."""
    id_member = {} if topic.topic_id is None else {"topic_id": uuid_to_text(topic.topic_id)}
    return encoded(
        {
            "partitions": _replicas_map(topic.partitions),
            **id_member,
            "adding_replicas": _replicas_map(topic.adding),
            "removing_replicas": _replicas_map(topic.removing),
            "version": _TOPIC_VERSION,
        }
    )


def decode_state(data: bytes | None) -> PartitionState:
    """Decodes a partition's state znode. Raises ZnodeFormatError."""
    members = decoded(data)
    version_of(members, 1, 1)
    recovery = integer(members, "leader_recovery_state", RECOVERED)
    if recovery not in (RECOVERED, RECOVERING):
        raise ZnodeFormatError("wrong-value", f"its leader_recovery_state is {recovery}; it must be 0 or 1")
    return PartitionState(
        leader=integer(members, "leader"),
        leader_epoch=integer(members, "leader_epoch"),
        isr=brokers(members.get("isr"), "isr"),
        controller_epoch=integer(members, "controller_epoch"),
        leader_recovery_state=recovery,
    )


def encode_state(state: PartitionState) -> bytes:
    """Encodes a partition's state in version 1. `leader_recovery_state` is written only while recovering."""
    members: dict[str, Any] = {
        "controller_epoch": state.controller_epoch,
        "leader": state.leader,
        "version": 1,
        "leader_epoch": state.leader_epoch,
        "isr": state.isr,
    }
    if state.leader_recovery_state != RECOVERED:
        members["leader_recovery_state"] = state.leader_recovery_state
    return encoded(members)


def _uuid(value: str) -> uuid.UUID:
    try:
        return uuid_from_text(value)
    except ValueError as error:
        raise ZnodeFormatError("wrong-value", f"its topic_id: {error}") from None


def _replicas(members: Mapping[str, Any], name: str) -> Replicas:
    by_partition = {
        decimal(index, f"a partition in {name!r}", _INT32): brokers(value, f"partition {index} in {name!r}")
        for index, value in submap(members, name).items()
    }
    if any(index < 0 for index in by_partition):
        raise ZnodeFormatError(
            "wrong-value", f"a partition in {name!r} has the negative number {min(by_partition)}"
        )
    return dict(sorted(by_partition.items()))


def _replicas_map(replicas: Replicas) -> dict[str, tuple[int, ...]]:
    return {str(index): replicas[index] for index in sorted(replicas)}
