"""Determines the status of brokers that DescribeCluster does not list.

A broker lists only the brokers that have the client's listener, and Kafka 3.9 also omits fenced ones. Such a broker
may therefore be unregistered, fenced or running. The controller reveals which when it validates a replica assignment,
so this module sends a CreateTopics request with `validate_only`, which creates nothing.

The topic's name is quorate-broker-check-ID. Without the CREATE permission for it, the status is inferred from the ISRs.
"""

import enum
from collections.abc import Iterable
from typing import Final

from quorate.admin.client.brokers import BrokerList
from quorate.admin.client.session import Session
from quorate.admin.client.topic_batches import in_parts
from quorate.admin.text import broker_state
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.topics import (
    CreatableReplicaAssignment,
    CreatableTopic,
    CreatableTopicResult,
    CreateTopicsRequest,
)

_TOPIC_PREFIX: Final = "quorate-broker-check-"


class BrokerStatus(enum.Enum):
    """The status of an unlisted broker. Each value completes the sentence "The broker is"."""

    UNREGISTERED = broker_state.NOT_REGISTERED
    FENCED = broker_state.FENCED
    RUNNING = "running without the listener of --bootstrap"
    UNKNOWN = "not listed, and may be running without the listener of --bootstrap"

    @property
    def may_be_running(self) -> bool:
        return self in (BrokerStatus.RUNNING, BrokerStatus.UNKNOWN)


async def read_unlisted(session: Session, brokers: BrokerList, ids: Iterable[int]) -> dict[int, BrokerStatus]:
    """Returns the status of each of these brokers that the list lacks."""
    unlisted = sorted(set(ids) - brokers.by_id.keys())
    if brokers.is_complete:
        return dict.fromkeys(unlisted, BrokerStatus.UNREGISTERED)
    statuses: dict[int, BrokerStatus] = {}
    for part in in_parts(unlisted):
        topics = {id: _topic_on(id) for id in part}
        response = await session.write(
            CreateTopicsRequest(topics=(*topics.values(),), timeout_ms=session.timeout_ms, validate_only=True)
        )
        by_name = {result.name: _status(result) for result in response.topics}
        statuses |= {id: by_name.get(topic.name, BrokerStatus.UNKNOWN) for id, topic in topics.items()}
    return statuses


def _topic_on(broker: int) -> CreatableTopic:
    assignment = CreatableReplicaAssignment(partition_index=0, broker_ids=(broker,))
    return CreatableTopic(name=f"{_TOPIC_PREFIX}{broker}", assignments=(assignment,))


def _status(result: CreatableTopicResult) -> BrokerStatus:
    """Interprets the messages that Kafka and Quorate share. Any other error, such as a missing ACL, proves nothing."""
    # Guardrails and policies are checked only after the brokers' states.
    if result.error_code in (ErrorCode.none, ErrorCode.policy_violation):
        return BrokerStatus.RUNNING
    if result.error_code is ErrorCode.invalid_replica_assignment:
        message = result.error_message or ""
        if "no such broker is registered" in message:
            return BrokerStatus.UNREGISTERED
        if "are fenced" in message:
            return BrokerStatus.FENCED
    return BrokerStatus.UNKNOWN
