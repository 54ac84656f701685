"""AssignReplicasToDirs (KIP-858): a broker reports the log directories of its replicas.

A broker with several directories chooses one for each new replica and reports it here, also when it moves a replica to
another disk. If the directory is not one of the broker's online ones, the replica has failed: it is removed from the
ISR and loses its leadership. A replica that comes from a failed directory is new and empty, so it is neither in sync
nor eligible. One that comes from a disk which was missing at the broker's start keeps what it has earned since then.
"""

from uuid import UUID

from quorate.controller.handlers import recovery
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.decisions import Decisions, LeaderEligibility
from quorate.controller.handlers.missing_disks import with_successor
from quorate.controller.handlers.partition_change import Target, awaits_any_member, without
from quorate.controller.handlers.result import ControllerResult, Records, reject
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.layout import FlatChange
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.image.runs import in_runs
from quorate.metadata.image.topics import TopicImage
from quorate.metadata.protocol.brokers import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestTopicData,
    AssignReplicasToDirsResponse,
    AssignReplicasToDirsResponseDirectoryData,
    AssignReplicasToDirsResponsePartitionData,
    AssignReplicasToDirsResponseTopicData,
)
from quorate.metadata.records import NO_LEADER
from quorate.metadata.records.features import DIRECTORIES_SINCE, describe_level


def assign_replicas_to_dirs(
    context: Context, request: AssignReplicasToDirsRequest
) -> ControllerResult[AssignReplicasToDirsResponse]:
    """Sets the directories of a broker's replicas.

    Raises:
        RequestRejected: UNSUPPORTED_VERSION, STALE_BROKER_EPOCH, in this order.
    """
    if context.metadata_version < DIRECTORIES_SINCE:
        reject(
            ErrorCode.unsupported_version,
            f"Directory assignment requires metadata.version {describe_level(DIRECTORIES_SINCE)}; the "
            f"cluster is at {describe_level(context.metadata_version)}.",
        )
    broker = context.broker(request.broker_id)
    if broker is None or broker.epoch != request.broker_epoch:
        reject(
            ErrorCode.stale_broker_epoch,
            f"Broker {request.broker_id} is not registered with epoch {request.broker_epoch}. Register again.",
        )
    assignment = _Assignment(context, broker)
    directories = tuple([assignment.to_directory(directory) for directory in request.directories])
    return ControllerResult(
        Records(in_runs(assignment.changes)),
        AssignReplicasToDirsResponse(directories=directories),
        atomic=False,
    )


class _Assignment:
    """The state of one request: the records so far."""

    def __init__(self, context: Context, broker: BrokerRegistration) -> None:
        self.changes: list[FlatChange] = []
        self._context = context
        self._with_data = Decisions(LeaderEligibility(context))
        self._without_data = Decisions(LeaderEligibility(context), stopped_uncleanly=(broker.id,))
        self._broker = broker
        self._seen: set[tuple[UUID, int]] = set()

    def to_directory(
        self, requested: AssignReplicasToDirsRequestDirectoryData
    ) -> AssignReplicasToDirsResponseDirectoryData:
        topics = tuple([self._topic(requested.id, topic) for topic in requested.topics])
        return AssignReplicasToDirsResponseDirectoryData(id=requested.id, topics=topics)

    def _topic(
        self, directory: UUID, requested: AssignReplicasToDirsRequestTopicData
    ) -> AssignReplicasToDirsResponseTopicData:
        topic = self._context.image.topics.by_id(requested.topic_id)
        partitions = tuple([
            AssignReplicasToDirsResponsePartitionData(
                partition_index=partition.partition_index,
                error_code=self._assign(directory, topic, partition.partition_index),
            )
            for partition in requested.partitions
        ])  # fmt: skip
        return AssignReplicasToDirsResponseTopicData(topic_id=requested.topic_id, partitions=partitions)

    def _assign(self, directory: UUID, topic: TopicImage | None, index: int) -> ErrorCode:
        if topic is None:
            return ErrorCode.unknown_topic_id
        partition = topic.partition(index)
        if partition is None:
            return ErrorCode.unknown_topic_or_partition
        if self._broker.id not in partition.replicas:
            return ErrorCode.not_leader_or_follower
        if (topic.id, index) in self._seen:
            # The second one would not see the record of the first.
            return ErrorCode.invalid_request
        self._seen.add((topic.id, index))
        is_replaced = self._is_replaced(partition)
        keeps_data = not is_replaced and self._broker.has_online_directory(directory)
        if is_replaced and recovery.would_truncate_other_replicas(
            self._context.image, partition, self._broker.id
        ):
            # The broker asks again. Meanwhile its empty replica cannot lead, which would empty the others too.
            return ErrorCode.not_leader_or_follower
        target = Target(
            directories=_directories_with(partition, self._broker.id, directory),
            isr=None if keeps_data else without(partition.isr, self._broker.id),
            last_known=None if keeps_data or is_replaced else with_successor(self._broker.id, partition),
        )
        decisions = self._with_data if keeps_data else self._without_data
        change = decisions.decide_for_target(topic.key, index, partition, target)
        if change is not None:
            self.changes.append(change)
        return ErrorCode.none

    def _is_replaced(self, partition: PartitionRegistration) -> bool:
        """Tells whether the partition's ISR and ELR may still refer to a replica that was lost with its directory."""
        old_directory = partition.directories[partition.replicas.index(self._broker.id)]
        if awaits_any_member(partition) or recovery.awaits_first_leader(self._context.image, partition):
            # These lists are older than the broker's registration, which has left them alone.
            return not self._broker.has_online_directory(old_directory)
        is_follower_in_sync = self._broker.id in partition.isr and partition.leader not in (
            NO_LEADER,
            self._broker.id,
        )
        if is_follower_in_sync and self._broker.is_active:
            return False  # its leader vouches for it, also before a new controller has heard which disks have failed
        return self._context.has_failed(self._broker.id, old_directory)


def _directories_with(partition: PartitionRegistration, broker_id: int, directory: UUID) -> tuple[UUID, ...]:
    return tuple([
        directory if replica == broker_id else current
        for replica, current in zip(partition.replicas, partition.directories, strict=True)
    ])  # fmt: skip
