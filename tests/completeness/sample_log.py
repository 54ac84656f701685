"""A log with every type of data record. Each secret in it is planted with `secret`."""

import functools

import attrs

from quorate.metadata import records as r
from quorate.metadata.image.changes import Changes
from quorate.metadata.image.configs import BROKER
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from tests.metadata.records.building import (
    HERE,
    A,
    B,
    broker,
    config,
    delta_of,
    level,
    migration_order,
    partition,
    recovery,
    topic,
)
from tests.rigs.planted_secrets import secret

ADDITIONS = [
    level(33),
    r.RegisterControllerRecord(
        controller_id=9, incarnation_id=A, zk_migration_ready=False, end_points=(), features=()
    ),
    broker(1),
    r.UnfenceBrokerRecord(id=1, epoch=5),
    r.FenceBrokerRecord(id=1, epoch=5),
    r.BrokerRegistrationChangeRecord(broker_id=1, broker_epoch=5, fenced=False),
    topic(),
    topic("b", B),
    partition(),
    r.PartitionChangeRecord(version=2, topic_id=A, partition_id=0, isr=(1,), eligible_leader_replicas=(2,)),
    config("retention.ms", "123456789"),
    config("of.a.plugin", secret("unknown-topic-config")),
    config("of.a.plugin", secret("unknown-broker-config"), BROKER, ""),
    config("of.a.plugin", secret("unknown-resource-type"), 64),
    config("listener.name.a.plain.sasl.jaas.config", secret("jaas"), BROKER, "1"),
    config("ssl.key.password", secret("old-password"), BROKER, "1"),
    config("ssl.key.password", secret("new-password"), BROKER, "1"),
    r.ClientQuotaRecord(
        entity=(r.QuotaEntity(entity_type="user", entity_name="u"),),
        key="producer_byte_rate",
        value=1.0,
        remove=False,
    ),
    r.ProducerIdsRecord(broker_id=1, broker_epoch=5, next_producer_id=1000),
    r.AccessControlEntryRecord(
        id=A,
        resource_type=2,
        resource_name="a",
        pattern_type=3,
        principal="User:u",
        host="*",
        operation=3,
        permission_type=3,
    ),
    r.UserScramCredentialRecord(
        name="u",
        mechanism=1,
        salt=secret("salt").encode(),
        stored_key=secret("stored-key").encode(),
        server_key=secret("server-key").encode(),
        iterations=4096,
    ),
    r.DelegationTokenRecord(
        owner="User:u",
        requester="User:u",
        renewers=(),
        issue_timestamp=1,
        max_timestamp=3,
        expiration_timestamp=2,
        token_id=secret("token"),
    ),
    r.ZkMigrationStateRecord(zk_migration_state=3),
    attrs.evolve(migration_order(r.MigrationOrder.RUN.value), attempt=B),
    migration_order(r.MigrationOrder.RUN.value),
    recovery(1),
    r.RecoveryStateRecord(
        first_offset=1,
        former_voters=3,
        known_at_ms=1,
        highest_epoch=1,
        highest_producer_id=1,
        highest_broker_epoch=1,
    ),
    r.FormerIsrRecord(
        topic_id=A, partitions=(r.PartitionFormerIsr(partition_id=0, leader=1, members=(1, 2), missing=(2,)),)
    ),
]
"""After these, every part of the image has content."""

REMOVALS = [
    r.ClearElrRecord(topic_name="a"),
    config("ssl.key.password", None, BROKER, "1"),
    r.RemoveDelegationTokenRecord(token_id=secret("token")),
    r.RemoveUserScramCredentialRecord(name="u", mechanism=1),
    r.RemoveAccessControlEntryRecord(id=A),
    r.RemoveTopicRecord(topic_id=B),
    r.UnregisterBrokerRecord(broker_id=1, broker_epoch=5),
    r.UnregisterControllerRecord(controller_id=9),
]

WITHOUT_EFFECT = {r.NoOpRecord, r.BeginTransactionRecord, r.EndTransactionRecord, r.AbortTransactionRecord}
"""The types that leave the image as it is."""

RECORDS = [*ADDITIONS, *REMOVALS]
PARTS = [name for name in attrs.fields_dict(MetadataImage) if name != "provenance"]


@attrs.frozen(kw_only=True)
class Step:
    """One record of the log, and what it does to the image."""

    offset: int
    record: r.DataRecord
    before: MetadataImage
    after: MetadataImage
    changes: Changes

    @property
    def changed_parts(self) -> list[str]:
        return [part for part in PARTS if getattr(self.before, part) != getattr(self.after, part)]


@functools.cache
def steps() -> list[Step]:
    made = []
    before = attrs.evolve(MetadataImage.EMPTY, provenance=HERE)
    for offset, record in enumerate(RECORDS):
        try:
            delta = delta_of([record], before)
            after = delta.apply(HERE)
            changes = delta.changes()
        except Exception as error:
            raise AssertionError(f"metadata/image/delta.py must replay {record}: {error}") from error
        made.append(Step(offset=offset, record=record, before=before, after=after, changes=changes))
        before = after
    return made


def batches_of(records: list[r.DataRecord]) -> list[RecordBatch]:
    """Returns a batch for each record."""
    return [
        RecordBatch.seal([record], is_control=False, base_offset=offset, epoch=1, append_time_ms=1)
        for offset, record in enumerate(records)
    ]
