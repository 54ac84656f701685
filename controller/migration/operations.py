"""Builds the records that a migration from ZooKeeper writes to the log: the operator's decisions (*orders*), the
takeover of /controller (the *claim*), the metadata copy and the finalization (pure; KIP-866).

These operations run on the uncommitted image, like request handlers. `try_copy` tests a copy without writing it.

The copy is one metadata transaction: Begin, all metadata of ZooKeeper, ZkMigrationState(MIGRATION), End. An incomplete
copy never becomes visible; the next leader aborts its transaction (`engine.activation`).
"""

import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from quorate.controller.engine.uncommitted import UncommittedState
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult, reject
from quorate.controller.wording import listed
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.findings import Finding, Severity
from quorate.metadata.ids import Epoch, Offset, uuid_to_text
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import (
    AnyDataRecord,
    BeginTransactionRecord,
    ConfigRecord,
    EndTransactionRecord,
    MigrationOrder,
    MigrationOrderRecord,
    MigrationState,
    ZkMigrationStateRecord,
)
from quorate.metadata.records.codec import MalformedRecord, encode_records
from quorate.zookeeper.kafka_znodes.paths import broker_config, topic_config
from quorate.zookeeper.kafka_znodes.reading import Batch

Operation = Callable[[Context], ControllerResult[None]]

_INITIAL_ORDER = MigrationOrder.WAIT


def order_of(image: MetadataImage) -> MigrationOrder:
    """Returns the current migration order, which is the last decision in the log to wait, run or roll back."""
    return _INITIAL_ORDER if image.migration_order is None else MigrationOrder(image.migration_order.order)


def gathered(batches: Iterable[Batch], records: int) -> Iterator[list[Batch]]:
    """Groups batches until each group has at least `records` records; no batch is split."""
    group: list[Batch] = []
    count = 0
    for batch in batches:
        group.append(batch)
        count += len(batch.records)
        if count >= records:
            yield group
            group, count = [], 0
    if group:
        yield group


def try_copy(batches: Iterable[Batch], image: MetadataImage) -> tuple[MetadataImage, list[Finding]]:
    """The image after a copy onto `image`, and the batches that the log would reject, which are left out.

    During the real copy such a batch would make the leader resign, and then each next one. So it is checked before.
    """
    blockers: list[Finding] = []
    for batch in batches:
        trial = UncommittedState(image, Epoch(0), Offset(0))
        try:
            trial.add(batch.records, atomic=False, wall_ms=0)
        except ReplayError as error:
            message = f"The znode contradicts other metadata: {error}"
            blockers.append(_blocker(batch, "contradiction", batch.path, message))
        except (MalformedRecord, RequestRejected) as error:
            path, subject = _find_unencodable(batch)
            blockers.append(
                _blocker(batch, "malformed-record", path, f"The log cannot store {subject}: {error}")
            )
        else:
            image = trial.image
    return image, blockers


_REMEDIES: Final = {
    "contradiction": "Correct the znode. Do not delete it: that would delete a topic with its messages",
    "malformed-record": "Shorten or remove it with Kafka's own tools",
}


def _blocker(batch: Batch, code: str, path: str, message: str) -> Finding:
    return Finding(
        category=batch.category,
        severity=Severity.BLOCKER,
        code=code,
        path=path,
        message=message,
        remedy=_REMEDIES[code],
    )


def _find_unencodable(batch: Batch) -> tuple[str, str]:
    """The znode and key of the first record that cannot be encoded: a batch may have records of several znodes."""
    for record in batch.records:
        if not isinstance(record, ConfigRecord):
            continue
        try:
            encode_records([record])
        except MalformedRecord:
            is_topic = record.resource_type == ResourceType.TOPIC
            return (topic_config if is_topic else broker_config)(record.resource_name), record.name
    return batch.path, "the znode"


def record_claim(attempt: uuid.UUID, over: uuid.UUID) -> Operation:
    """Writes to the log that this attempt claims ZooKeeper, and the claim that it replaces (`ClaimZnodes.name`).

    Raises (when it is run):
        RequestRejected: as `begin_copy`.
    """

    def run(context: Context) -> ControllerResult[None]:
        _require(context, MigrationState.PRE_MIGRATION, MigrationOrder.RUN, attempt)
        order = context.image.migration_order
        assert order is not None
        return ControllerResult([*map(MigrationOrderRecord.of_claim, (over, attempt)), order], None)

    return run


def begin_copy(attempt: uuid.UUID) -> Operation:
    """Opens the transaction.

    Raises (when it is run):
        RequestRejected: INVALID_REQUEST; the order was withdrawn, or the copy already exists.
    """

    def run(context: Context) -> ControllerResult[None]:
        _require(context, MigrationState.PRE_MIGRATION, MigrationOrder.RUN, attempt)
        return ControllerResult(
            [BeginTransactionRecord(name=f"ZooKeeper migration {uuid_to_text(attempt)}")], None
        )

    return run


def copy(records: Sequence[AnyDataRecord]) -> Operation:
    """Writes a part of the copy. It may be split into several batches, because the transaction keeps them together."""

    def run(context: Context) -> ControllerResult[None]:
        return ControllerResult(records, None, atomic=False)

    return run


def end_copy(attempt: uuid.UUID) -> Operation:
    """Ends the transaction, which makes the copy visible.

    Raises (when it is run):
        RequestRejected: as `begin_copy`.
    """

    def run(context: Context) -> ControllerResult[None]:
        _require(context, MigrationState.PRE_MIGRATION, MigrationOrder.RUN, attempt)
        state = ZkMigrationStateRecord(zk_migration_state=MigrationState.MIGRATION.value)
        return ControllerResult([state, EndTransactionRecord()], None)

    return run


def finish() -> Operation:
    """Finalizes the migration.

    Raises (when it is run):
        RequestRejected: INVALID_REQUEST; a broker in ZooKeeper mode is registered, or there is nothing to finalize.
    """

    def run(context: Context) -> ControllerResult[None]:
        _require(context, MigrationState.MIGRATION, MigrationOrder.RUN, None)
        zookeeper_brokers = [
            broker.id for broker in context.image.cluster.brokers.values() if broker.is_migrating_zk_broker
        ]
        if zookeeper_brokers:
            reject(
                ErrorCode.invalid_request, f"Brokers {sorted(zookeeper_brokers)} still run in ZooKeeper mode."
            )
        return ControllerResult(
            [ZkMigrationStateRecord(zk_migration_state=MigrationState.POST_MIGRATION.value)], None
        )

    return run


def write_order(
    order: MigrationOrder,
    attempt: uuid.UUID,
    *,
    forced: bool = False,
    operator: str = "",
    expected: MigrationOrder,
    replaces: uuid.UUID | None = None,
) -> Operation:
    """Writes an order to the log.

    `replaces`: the claim that it allows to replace (`ClaimZnodes.name`). `expected`: the previous order.
    Raises (when it is run):
        RequestRejected: INVALID_REQUEST; the previous order is another one, or a voter runs Kafka.
    """

    def run(context: Context) -> ControllerResult[None]:
        current = order_of(context.image)
        if current is not expected:
            reject(
                ErrorCode.invalid_request,
                f"The order {expected.name} was replaced by {current.name} in the meantime. Check the status.",
            )
        kafka_voters = context.kafka_voter_ids()
        if (
            kafka_voters
            and order is MigrationOrder.RUN
            and context.image.migration is MigrationState.PRE_MIGRATION
        ):
            reject(
                ErrorCode.invalid_request,
                f"Voter {listed(kafka_voters)} is a Kafka controller, and would not write to ZooKeeper as the "
                "leader. The migration can begin once all voters run Quorate.",
            )
        record = MigrationOrderRecord(
            order=order.value, attempt=attempt, forced=forced, time_ms=context.wall_ms, operator=operator
        )
        allowed = () if replaces is None else (MigrationOrderRecord.of_claim(replaces),)
        return ControllerResult([*allowed, record], None)

    return run


def _require(
    context: Context, state: MigrationState, order: MigrationOrder, attempt: uuid.UUID | None
) -> None:
    image = context.image
    if image.migration is not state:
        reject(
            ErrorCode.invalid_request, f"The migration is in state {image.migration.name}, not {state.name}."
        )
    if order_of(image) is not order or (
        attempt is not None and image.migration_order is not None and image.migration_order.attempt != attempt
    ):
        reject(ErrorCode.invalid_request, f"The order {order.name} was withdrawn or replaced.")
