"""AlterPartition (KIP-497, KIP-841, KIP-903): the leader of a partition changes its ISR.

The checks are in Kafka's order, since the leader reacts differently to each code: it retries at another controller,
resigns as leader, waits for newer metadata, or leaves out an ineligible replica.
"""

from typing import Final
from uuid import UUID

from quorate.controller.handlers import isr
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.isr import Electorate
from quorate.controller.handlers.partition_change import Target
from quorate.controller.handlers.result import ControllerResult, reject
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.image.rows import PartitionRegistration
from quorate.metadata.image.topics import TopicImage, merge
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponse,
    AlterPartitionResponsePartitionData,
    AlterPartitionResponseTopicData,
)
from quorate.metadata.records import RECOVERED, RECOVERING, AnyDataRecord

_EPOCH_UNKNOWN: Final = -1
"""The leader does not know the broker epoch of a member: it is not checked."""


def alter_partition(
    context: Context, request: AlterPartitionRequest
) -> ControllerResult[AlterPartitionResponse]:
    """Changes the ISR of each valid partition.

    Raises:
        RequestRejected: STALE_BROKER_EPOCH.
    """
    broker = context.broker(request.broker_id)
    if broker is None or broker.epoch != request.broker_epoch:
        reject(
            ErrorCode.stale_broker_epoch,
            f"Broker {request.broker_id} is not registered with epoch {request.broker_epoch}. Register again.",
        )
    records: list[AnyDataRecord] = []
    seen: set[tuple[UUID, int]] = set()
    topics = tuple([
        _alter_topic(context, request.broker_id, topic, records, seen) for topic in request.topics
    ])  # fmt: skip
    return ControllerResult(records, AlterPartitionResponse(topics=topics), atomic=False)


def _alter_topic(
    context: Context,
    sender: int,
    requested: AlterPartitionRequestTopicData,
    records: list[AnyDataRecord],
    seen: set[tuple[UUID, int]],
) -> AlterPartitionResponseTopicData:
    topic = context.image.topics.by_id(requested.topic_id)
    results = []
    for wanted in requested.partitions:
        key = (requested.topic_id, wanted.partition_index)
        try:
            if key in seen:
                # The second one would not see the record of the first.
                reject(ErrorCode.invalid_request, "The request names this partition twice.")
            seen.add(key)
            results.append(_alter(context, sender, topic, wanted, records))
        except RequestRejected as rejection:
            results.append(
                AlterPartitionResponsePartitionData(
                    partition_index=wanted.partition_index, error_code=rejection.code
                )
            )
    return AlterPartitionResponseTopicData(topic_id=requested.topic_id, partitions=tuple(results))


def _alter(
    context: Context,
    sender: int,
    topic: TopicImage | None,
    wanted: AlterPartitionRequestPartitionData,
    records: list[AnyDataRecord],
) -> AlterPartitionResponsePartitionData:
    if topic is None:
        reject(ErrorCode.unknown_topic_id, "No such topic id.")
    partition = topic.partition(wanted.partition_index)
    if partition is None:
        reject(
            ErrorCode.unknown_topic_or_partition, f"No such partition {topic.name}-{wanted.partition_index}."
        )
    _check_epochs(sender, partition, wanted)
    _check_isr(partition, wanted)
    _check_members(context, wanted)
    target = Target(
        isr=tuple([member.broker_id for member in wanted.new_isr_with_epochs]),
        leader_recovery_state=wanted.leader_recovery_state,
    )
    after = partition
    for record in isr.elect(
        context, [(topic, wanted.partition_index, partition)], Electorate(context), lambda _: target
    ):
        records.append(record)
        after = merge(partition, record)
    if after.leader != partition.leader or after.leader_epoch != partition.leader_epoch:
        # The change ended a reassignment that removes the sender as leader. It IS written; after this code the sender
        # waits for the metadata.
        reject(ErrorCode.new_leader_elected, "The change made another replica the leader.")
    return AlterPartitionResponsePartitionData(
        partition_index=wanted.partition_index,
        leader_id=after.leader,
        leader_epoch=after.leader_epoch,
        isr=after.isr,
        leader_recovery_state=after.leader_recovery_state,
        partition_epoch=after.partition_epoch,
    )


def _check_epochs(
    sender: int, partition: PartitionRegistration, wanted: AlterPartitionRequestPartitionData
) -> None:
    if wanted.leader_epoch > partition.leader_epoch or wanted.partition_epoch > partition.partition_epoch:
        # The leader has newer metadata, so this controller is not the active one any more.
        reject(ErrorCode.not_controller, "The request is ahead of this controller.")
    if wanted.leader_epoch < partition.leader_epoch:
        reject(ErrorCode.fenced_leader_epoch, f"The leader epoch is {partition.leader_epoch}.")
    if sender != partition.leader:
        reject(ErrorCode.invalid_request, f"The leader is broker {partition.leader}.")
    if wanted.partition_epoch < partition.partition_epoch:
        reject(ErrorCode.invalid_update_version, f"The partition epoch is {partition.partition_epoch}.")


def _check_isr(partition: PartitionRegistration, wanted: AlterPartitionRequestPartitionData) -> None:
    members = [member.broker_id for member in wanted.new_isr_with_epochs]
    if len(set(members)) != len(members) or not set(members) <= set(partition.replicas):
        reject(ErrorCode.invalid_request, "The ISR has a duplicate, or a broker that is not a replica.")
    if partition.leader not in members:
        reject(ErrorCode.invalid_request, "The leader must be in the ISR.")
    state = wanted.leader_recovery_state
    if state not in (RECOVERED, RECOVERING):
        reject(ErrorCode.invalid_request, f"Unknown leader recovery state {state}.")
    if state == RECOVERING and len(members) > 1:
        reject(ErrorCode.invalid_request, "A recovering leader must be the only member of the ISR.")
    if state == RECOVERING and partition.leader_recovery_state == RECOVERED:
        reject(ErrorCode.invalid_request, "A recovered leader cannot return to the state RECOVERING.")


def _check_members(context: Context, wanted: AlterPartitionRequestPartitionData) -> None:
    for member in wanted.new_isr_with_epochs:
        broker = context.broker(member.broker_id)
        if broker is None or broker.fenced or broker.in_controlled_shutdown:
            reject(ErrorCode.ineligible_replica, f"Broker {member.broker_id} is not active.")
        if member.broker_epoch not in (_EPOCH_UNKNOWN, broker.epoch):
            # The leader knows a previous incarnation of this broker, whose log may have had more records.
            reject(ErrorCode.ineligible_replica, f"Broker {member.broker_id} has epoch {broker.epoch}.")
