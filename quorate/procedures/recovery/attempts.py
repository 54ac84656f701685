"""Lets a quorum recovery be repeated safely (pure). It detects a metadata log from an earlier recovery under which
no broker has served, and finds the highest log offset, epochs and producer id in the surviving metadata.

A recovery raises the epoch of its log, so Raft would prefer that log to every older one. This is correct once
brokers have served under it. Until then the log knows no more than its source, and must rank like the source. In
both cases the next recovery must continue above its offsets, epochs and producer ids.
"""

from collections.abc import Iterable
from typing import Final

import attrs

from quorate.controller.handlers import recovery
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import QuorumRecoveryRecord
from quorate.procedures.recovery.disks import kafka_brokers

OFFSETS_SKIPPED: Final = 1_000_000
"""The gap between the highest known offset and the first one of the new log."""
RECOVER: Final = "recover"
RESTORE: Final = "restore"
"""The two kinds in a `QuorumRecoveryRecord`."""


def is_later(end: OffsetAndEpoch, other: OffsetAndEpoch) -> bool:
    """Compares the ends of two logs by Raft's rule."""
    return (end.epoch, end.offset) > (other.epoch, other.offset)


def source_end(record: QuorumRecoveryRecord) -> OffsetAndEpoch:
    return OffsetAndEpoch(Offset(record.source_end_offset), Epoch(record.source_epoch))


def unserved_attempt(image: MetadataImage, end: OffsetAndEpoch) -> QuorumRecoveryRecord | None:
    """Returns the last recovery of a log that ends at `end`, if no broker can have served under it. Otherwise None."""
    if not image.recoveries:
        return None
    last = image.recoveries[-1]
    had_no_leader = end.epoch == last.epoch
    return last if had_no_leader or _awaits_every_broker(image) else None


def _awaits_every_broker(image: MetadataImage) -> bool:
    state = image.recovery_state
    if state is None or not kafka_brokers(image):
        return False
    if state.holds_kafka_brokers or not state.is_decided:
        return True
    if state.running_brokers:
        return False
    registered = {broker.id for broker in image.cluster.brokers.values() if not broker.is_lightweight}
    return bool(state.awaited_brokers) and registered <= set(state.awaited_brokers)


def abandoned_at(image: MetadataImage, other_end: OffsetAndEpoch) -> OffsetAndEpoch | None:
    """Returns the point at which a recovery of this image abandoned another log that continues past it, or None."""
    later = next((record for record in image.recoveries if record.epoch > other_end.epoch), None)
    if later is None or not is_later(other_end, source_end(later)):
        return None
    return source_end(later)


@attrs.frozen(kw_only=True)
class HighestCounters:
    """The highest counters that one or more copies of the metadata show."""

    log_offset: int = 0
    log_epoch: int = 0
    partition_epoch: int = 0
    """The highest partition epoch, which is also an upper bound for leader epochs."""
    producer_id: int = 0
    broker_epoch: int = 0

    @classmethod
    def of(cls, image: MetadataImage, end: OffsetAndEpoch) -> HighestCounters:
        epochs = [max(page.epochs, default=0) for page in image.topics.table.pages]
        producer_ids = [image.producer_ids.next_producer_id]
        broker_epochs = [recovery.broker_epoch_at(image, end.offset)]
        broker_epochs += [broker.epoch for broker in image.cluster.brokers.values()]
        if (earlier := image.recovery_state) is not None:  # it may not have raised the counters yet
            epochs += [earlier.highest_epoch, earlier.first_epoch]
            producer_ids.append(earlier.highest_producer_id)
            broker_epochs.append(earlier.highest_broker_epoch)
        return cls(
            log_offset=end.offset,
            log_epoch=end.epoch,
            partition_epoch=max([0, *epochs]),
            producer_id=max([0, *producer_ids]),
            broker_epoch=max(broker_epochs),
        )

    @classmethod
    def highest(cls, all_counters: Iterable[HighestCounters]) -> HighestCounters:
        copies = [cls(), *all_counters]
        return cls(
            log_offset=max(counters.log_offset for counters in copies),
            log_epoch=max(counters.log_epoch for counters in copies),
            partition_epoch=max(counters.partition_epoch for counters in copies),
            producer_id=max(counters.producer_id for counters in copies),
            broker_epoch=max(counters.broker_epoch for counters in copies),
        )
