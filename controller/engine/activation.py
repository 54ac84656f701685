"""Builds the records that a new active controller writes first: the abort of an open transaction (KIP-868), and the
bootstrap records of an empty log. Also builds an idle controller's NoOp record (KIP-835).
"""

from collections.abc import Sequence

from quorate.controller.handlers import eligible_leaders
from quorate.controller.handlers.context import MIN_ISR, Context
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import (
    AbortTransactionRecord,
    AnyDataRecord,
    BeginTransactionRecord,
    EndTransactionRecord,
    FeatureLevelRecord,
    MigrationState,
    NoOpRecord,
    ZkMigrationStateRecord,
    features,
)
from quorate.metadata.records.batching import are_one_batch


def is_new(image: MetadataImage) -> bool:
    """Whether the log has no metadata yet: every log begins with its metadata.version."""
    return not image.features.levels


def activate(
    context: Context, bootstrap: Sequence[AnyDataRecord], transaction_open: bool
) -> ControllerResult[None]:
    """Aborts the open transaction of a former leader, and writes the bootstrap records of an empty log.

    Bootstrap records that do not fit one batch form a transaction, as in Kafka. The log's metadata.version takes
    precedence over the one that this node was formatted with. A quorum with Kafka voters prepares no migration,
    because they would not write to ZooKeeper.

    Unlike in Kafka, the default min.insync.replicas is not stored, because it would override the brokers' own values.
    """
    aborted = [AbortTransactionRecord(reason="The leader that began it is gone.")] if transaction_open else []
    records: list[AnyDataRecord] = []
    if is_new(context.image):
        may_migrate = context.config.migration_enabled and not context.kafka_voter_ids()
        bootstrap_records = bootstrap or features.format_records()
        # A migration needs the one metadata.version that brokers in ZooKeeper mode have. The directory may have been
        # formatted with another, before the migration was enabled.
        if may_migrate:
            others = (record for record in bootstrap if not isinstance(record, FeatureLevelRecord))
            bootstrap_records = (*features.format_records(), *others)
        records += bootstrap_records
        if eligible_leaders.is_enabled_by(bootstrap_records) and MIN_ISR in context.config.static:
            records += eligible_leaders.enablement_records(context.image, context.config)
        level = _metadata_version(bootstrap_records)
        if level >= features.MIGRATION_SINCE:
            state = MigrationState.PRE_MIGRATION if may_migrate else MigrationState.NONE
            records.append(ZkMigrationStateRecord(zk_migration_state=state.value))
    if are_one_batch([*aborted, *records]):
        return ControllerResult([*aborted, *records], None)
    begin = BeginTransactionRecord(name="Bootstrap records")
    return ControllerResult([*aborted, begin, *records, EndTransactionRecord()], None, atomic=False)


def no_op(context: Context) -> ControllerResult[None]:
    """Advances the high watermark while there are no requests."""
    return ControllerResult([NoOpRecord(version=context.version_of(NoOpRecord))], None)


def _metadata_version(records: Sequence[AnyDataRecord]) -> int:
    for record in records:
        if isinstance(record, FeatureLevelRecord) and record.name == features.METADATA_VERSION:
            return record.feature_level
    return features.LOWEST_METADATA_VERSION
