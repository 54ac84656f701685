"""Records for tests of the image's codecs: varied partitions, their changes, and some of every type."""

import uuid
from typing import Any

from quorate.metadata.ids import UNASSIGNED_DIRECTORY, NodeId
from quorate.metadata.records import (
    AccessControlEntryRecord,
    AnyRecord,
    ClientQuotaRecord,
    DelegationTokenRecord,
    FeatureLevelRecord,
    PartitionChangeRecord,
    PartitionRecord,
    ProducerIdsRecord,
    QuotaEntity,
    RegisterControllerRecord,
    TopicRecord,
    UserScramCredentialRecord,
    ZkMigrationStateRecord,
)
from tests.metadata.records.building import A, B, broker, config, level, partition, topic

TOPIC = TopicRecord(name="t", topic_id=partition().topic_id)


def varied(index: int, replicas: tuple[int, ...] = (1, 300, 70_000)) -> PartitionRecord:
    return PartitionRecord(
        version=2,
        partition_id=index,
        topic_id=TOPIC.topic_id,
        replicas=replicas,
        isr=replicas[:1],
        adding_replicas=replicas[1:2],
        removing_replicas=replicas[2:],
        leader=-1,
        leader_recovery_state=1,
        leader_epoch=37,
        partition_epoch=2**31 - 8,
        directories=(UNASSIGNED_DIRECTORY,) * len(replicas),
        eligible_leader_replicas=replicas[1:],
        last_known_elr=replicas[:1],
    )


def change(index: int, isr: tuple[int, ...], version: int = 2, **more: Any) -> PartitionChangeRecord:
    return PartitionChangeRecord(
        version=version, partition_id=index, topic_id=TOPIC.topic_id, isr=isr, **more
    )


def everything() -> list[AnyRecord]:
    """One or two records of every type, unsorted except for the first."""
    return [
        level(25),
        DelegationTokenRecord(
            owner="o",
            requester="r",
            renewers=(),
            issue_timestamp=1,
            max_timestamp=2,
            expiration_timestamp=2,
            token_id="t",
        ),
        UserScramCredentialRecord(
            name="u", mechanism=1, salt=b"", stored_key=b"", server_key=b"", iterations=1
        ),
        *(
            AccessControlEntryRecord(
                id=uuid.UUID(int=i),
                resource_type=2,
                resource_name=str(i),
                pattern_type=3,
                principal="User:x",
                host="*",
                operation=3,
                permission_type=3,
            )
            for i in (9, 5)
        ),
        ProducerIdsRecord(broker_id=NodeId(1), broker_epoch=5, next_producer_id=1000),
        *(
            ClientQuotaRecord(
                entity=(QuotaEntity(entity_type="user", entity_name=name),), key="k", value=1.0, remove=False
            )
            for name in ("z", None, "a")
        ),
        config("y", "1", 4, ""),
        config("y", "2"),
        config("x", "3"),
        topic("b", B),
        partition(1, B, version=1),
        partition(0, B, version=1),
        topic(),
        RegisterControllerRecord(
            controller_id=NodeId(3000), incarnation_id=A, zk_migration_ready=False, end_points=(), features=()
        ),
        broker(300, version=3, log_dirs=()),
        broker(2, version=3),
        ZkMigrationStateRecord(zk_migration_state=3),
        FeatureLevelRecord(name="group.version", feature_level=1),
        FeatureLevelRecord(name="a.feature", feature_level=1),
    ]
