"""Reads the broker marks `no.replicas` and `leads.last`, and the preferred leaders that follow from them."""

import contextlib
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

from quorate.admin.client.authorized_operations import may_describe_configs
from quorate.admin.client.cluster_values import Partition
from quorate.admin.client.configs import described, node_configs_request
from quorate.admin.client.guardrails import REQUEST_ERRORS, readable_guardrails
from quorate.admin.client.session import Session
from quorate.admin.text.partition_files import TopicPartition
from quorate.metadata.image.guardrails import BROKER_KINDS, Guardrails


async def read_marks(send: Callable[[Any], Awaitable[Any]], brokers: Iterable[int]) -> Guardrails:
    """Returns the marks of these brokers, or none if they cannot be read: a move needs no DESCRIBE_CONFIGS.

    It asks only for their keys, because a move reads them before each batch.
    """
    keys = [kind.key(broker) for broker in sorted(set(brokers)) for kind in BROKER_KINDS]
    with contextlib.suppress(*REQUEST_ERRORS):
        if keys and await may_describe_configs(send):
            return Guardrails.of(described(await send(node_configs_request("", *keys))) or {})
    return Guardrails()


async def read_preferred_leaders(
    session: Session, partitions: Mapping[TopicPartition, Partition]
) -> dict[TopicPartition, int]:
    """Returns the replica that the active controller prefers in each partition. A Kafka controller ignores marks."""
    first = (partition.replicas[0] for partition in partitions.values())
    marked = (await read_marks(session.write, first)).leads_last
    if marked:
        marked = (await readable_guardrails(session)).enforced().leads_last
    return {name: min(partition.replicas, key=marked.__contains__) for name, partition in partitions.items()}
