"""Refuses a quorum recovery if a metadata log shows that a broker has run since its inventory (the list of replicas
on its disks) was taken. The check needs no access to those disks.

An inventory records where its broker's metadata log ended. A broker is unfenced only after it has fetched its own
registration. So the broker has run again if its own log goes further now, or if it was unfenced with a later
registration. The inventory of a broker without a metadata log is judged by its leader epochs, and by its time.
"""

from collections.abc import Iterable, Iterator, Sequence

import attrs

from quorate.admin.text.shell import quote
from quorate.controller.handlers import recovery
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import BrokerRegistrationChangeRecord, RegisterBrokerRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.procedures.recovery.attempts import is_later
from quorate.procedures.recovery.inventories import INSPECT
from quorate.procedures.recovery.sources import RecoverySource


@attrs.frozen
class _RunEvidence:
    """Evidence from a metadata log that a broker was running, and had fetched at least this far."""

    fetched_to: OffsetAndEpoch
    time_ms: int = 0
    """A time at which the broker was running, or 0 if none is known."""


def check_inventories(inventories: Sequence[Inventory], sources: Iterable[RecoverySource]) -> None:
    """Raises `Refused` if a source shows that a broker has run after its inventory was taken."""
    for source in sources:
        suspects = [inventory for inventory in inventories if is_later(source.end, _metadata_end(inventory))]
        if not suspects:
            continue
        image = source.readable_image()
        runs = dict(_runs(source, image))
        for inventory in suspects:
            run = runs.get(inventory.broker_id)
            if run is not None and (why := _why_outdated(inventory, run, image)):
                raise Refused(
                    f"The inventory of broker {inventory.broker_id} is outdated.",
                    where=str(source.directory),
                    why=why,
                    remedy=f"stop all brokers, and inspect each one again: {INSPECT}\n"
                    "If this inventory is new, that broker has lost the end of its metadata log. Then first run\n"
                    f"`quorate storage set-aside {quote(inventory.server_properties)} "
                    f"--epoch {source.end.epoch}` there",
                )


def _metadata_end(inventory: Inventory) -> OffsetAndEpoch:
    return OffsetAndEpoch(Offset(inventory.metadata_end or 0), Epoch(inventory.metadata_epoch or 0))


def _runs(source: RecoverySource, image: MetadataImage) -> Iterator[tuple[int, _RunEvidence]]:
    """Yields the evidence in a source that brokers have run, weakest first."""
    yield from _runs_in_image(image)
    yield from _runs_in_log(source.batches())
    if source.is_kafka and source.info is not None:
        yield source.info.meta.node_id, _RunEvidence(source.end, image.provenance.append_time_ms)


def _runs_in_image(image: MetadataImage) -> Iterator[tuple[int, _RunEvidence]]:
    """Yields the brokers whose epoch shows that they have registered since the last recovery."""
    state = image.recovery_state
    if state is None or not image.recoveries:
        return
    beginning = OffsetAndEpoch(Offset(state.first_offset), Epoch(image.recoveries[-1].epoch))
    for broker in image.cluster.brokers.values():
        if broker.epoch > state.highest_broker_epoch and broker.id not in state.awaited_brokers:
            yield broker.id, _RunEvidence(beginning)


def _runs_in_log(batches: Iterable[RecordBatch]) -> Iterator[tuple[int, _RunEvidence]]:
    registered_at: dict[int, OffsetAndEpoch] = {}
    for batch in batches:
        for record in batch.records():
            match record:
                case RegisterBrokerRecord():
                    registered_at[record.broker_id] = batch.end
                case BrokerRegistrationChangeRecord(fenced=False) if record.broker_id in registered_at:
                    yield (
                        record.broker_id,
                        _RunEvidence(registered_at[record.broker_id], batch.append_time_ms),
                    )
                case _:
                    pass


def _why_outdated(inventory: Inventory, run: _RunEvidence, image: MetadataImage) -> str | None:
    if inventory.metadata_end:
        ended = _metadata_end(inventory)
        if not is_later(run.fetched_to, ended):
            return None
        return f"its metadata log ended at {ended}, and this log shows that it has fetched up to {run.fetched_to}"
    if run.time_ms > inventory.taken_at_ms:
        return f"this log shows the broker running after it was taken, unless the clock of {inventory.host} is behind"
    gaps = list(_leader_epoch_gaps(inventory, image))
    has_met_recovery = not image.recoveries or run.fetched_to.epoch >= image.recoveries[-1].epoch
    if has_met_recovery and min(gaps, default=0) >= recovery.EPOCHS.margin:
        return "the broker has led partitions after a recovery, and the inventory has the leader epochs from before it"
    return None


def _leader_epoch_gaps(inventory: Inventory, image: MetadataImage) -> Iterator[int]:
    """Yields how far the inventory's leader epoch lags, for each partition that the broker leads in the image.

    A leader writes its epoch to disk at once, even if it receives no message.
    """
    for directory in inventory.directories:
        for replica in directory.replicas:
            topic = image.topics.by_name(replica.topic)
            partition = None if topic is None else topic.partition(replica.partition)
            if partition is not None and partition.leader == inventory.broker_id:
                yield partition.leader_epoch - replica.leader_epoch
