"""A cluster with eligible leader replicas, and the events that change a partition's replicas in sync."""

from typing import Any

from quorate.controller.handlers import isr
from quorate.controller.handlers.alter_partition import alter_partition
from quorate.controller.handlers.registration import register_broker
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    BrokerRegistrationRequest,
    BrokerState,
    Feature,
)
from quorate.metadata.records import RECOVERED, ConfigRecord, FeatureLevelRecord
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.cluster_state import CLUSTER_ID, ClusterState, config, directory, incarnation

MIN_ISR = "min.insync.replicas"


def cluster_with(min_isr: int, *partitions: tuple[int, ...], **settings: Any) -> ClusterState:
    """Three brokers with data, and topic t; a write needs `min_isr` replicas."""
    made = ClusterState(config=config(**settings))
    made.replay([
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=23),
        FeatureLevelRecord(name=ELR_VERSION, feature_level=1),
    ])  # fmt: skip
    for broker_id in (1, 2, 3):
        made.add_broker(broker_id)
    made.add_topic("t", *(partitions or [(1, 2, 3)]))
    set_min_isr(made, str(min_isr))
    return made


def set_min_isr(cluster: ClusterState, value: str, topic: str = "t") -> None:
    cluster.replay([ConfigRecord(resource_type=2, resource_name=topic, name=MIN_ISR, value=value)])


def fence(cluster: ClusterState, *broker_ids: int) -> None:
    for broker_id in broker_ids:
        cluster.replay(isr.fence(cluster.context(), cluster.broker(broker_id)).records)


def unfence(cluster: ClusterState, *broker_ids: int) -> None:
    for broker_id in broker_ids:
        cluster.replay(isr.unfence(cluster.context(), cluster.broker(broker_id)).records)


def restart(cluster: ClusterState, broker_id: int, *, cleanly: bool, life: int = 1) -> ErrorCode:
    """Another process registers in a broker's place."""
    known = cluster.image.cluster.broker(broker_id)
    request = BrokerRegistrationRequest(
        broker_id=broker_id,
        cluster_id=CLUSTER_ID,
        incarnation_id=incarnation(broker_id, life),
        features=(
            Feature(name=METADATA_VERSION, min_supported_version=1, max_supported_version=25),
            Feature(name=ELR_VERSION, min_supported_version=0, max_supported_version=1),
        ),
        log_dirs=(directory(broker_id),),
        previous_broker_epoch=known.epoch if cleanly and known is not None else -1,
    )
    code: ErrorCode = cluster.run(register_broker, request).error_code
    return code


def in_sync(cluster: ClusterState, *members: int) -> ErrorCode:
    """Sends the leader's AlterPartition with this ISR."""
    now = cluster.partition("t")
    states = tuple(BrokerState(broker_id=m, broker_epoch=cluster.broker(m).epoch) for m in members)
    wanted = AlterPartitionRequestPartitionData(
        partition_index=0,
        leader_epoch=now.leader_epoch,
        partition_epoch=now.partition_epoch,
        new_isr_with_epochs=states,
        leader_recovery_state=RECOVERED,
    )
    topic = AlterPartitionRequestTopicData(topic_id=cluster.topic("t").id, partitions=(wanted,))
    request = AlterPartitionRequest(
        broker_id=now.leader, broker_epoch=cluster.broker(now.leader).epoch, topics=(topic,)
    )
    response = cluster.run(alter_partition, request)
    code: ErrorCode = response.topics[0].partitions[0].error_code
    return code
