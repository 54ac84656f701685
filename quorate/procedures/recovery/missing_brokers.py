"""Records, fences or unregisters the absent and lost brokers of a recovery, and reports on them (pure).

An absent broker is unreachable but may return with its data. A lost broker's disks are permanently gone.

If the source is outdated, an absent broker also becomes a replica of every new or moved partition.
"""

import uuid
from collections.abc import Collection, Iterator

import attrs

from quorate.controller.handlers import absence
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import FIRST_FREE_UUID
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import Trait
from quorate.metadata.image.writer import broker_record
from quorate.metadata.records import LostBroker, RecoveryStateRecord, UnregisterBrokerRecord
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind


def check_named_once(copy: MetadataImage, absent: frozenset[int], lost: frozenset[int]) -> None:
    """Raises `Refused` if a broker is named as both absent and lost, or if an absent broker is lightweight."""
    if both := sorted(absent & lost):
        raise Refused(
            f"Broker {both[0]} is named as absent and as lost.",
            remedy="keep --lost-broker only if it has stopped, and its disks are permanently lost",
        )
    for broker_id in sorted(absent):
        broker = copy.cluster.broker(broker_id)
        if broker is not None and broker.is_lightweight:
            raise Refused(
                f"Broker {broker_id} is lightweight, so no partition needs to wait for it.",
                remedy=f"leave out --absent-broker {broker_id}",
            )


def recorded(
    state: RecoveryStateRecord,
    copy: MetadataImage,
    *,
    absent: frozenset[int],
    lost: frozenset[int],
    epoch: int,
) -> RecoveryStateRecord:
    """Adds the missing brokers to the state. `epoch` is the first one of the new log."""
    earlier = [broker for broker in state.lost_brokers if broker.broker_id not in absent | lost]
    new = [
        LostBroker(broker_id=broker, directories=_directories(copy, broker), epoch=epoch)
        for broker in sorted(lost)
    ]
    return attrs.evolve(
        state,
        awaited_brokers=tuple(sorted({*state.awaited_brokers, *absent} - lost)),
        absent_brokers=tuple(sorted(absent)),
        lost_brokers=(*earlier, *new),
    )


def _directories(copy: MetadataImage, broker_id: int) -> tuple[uuid.UUID, ...]:
    """Returns all known directory ids of a broker. Partitions still name those that failed or were unregistered."""
    directories = {
        partition.directory(broker_id) for topic in copy.topics for _, partition in topic.partitions()
    }
    if (registered := copy.cluster.broker(broker_id)) is not None:
        directories.update(registered.log_dirs)
    if (earlier := absence.lost_broker(copy, broker_id)) is not None:
        directories.update(earlier.directories)
    return tuple(
        sorted(log_dir for log_dir in directories if log_dir is not None and log_dir.int >= FIRST_FREE_UUID)
    )


def fence_or_unregister(
    image: MetadataImage, *, absent: Collection[int], lost: Collection[int]
) -> MetadataImage:
    """Unregisters the lost brokers. Absent ones are only fenced, so a process that still runs can return."""
    delta = MetadataDelta(image)
    for _, broker in sorted(image.cluster.brokers.items()):
        if broker.id in lost:
            delta.replay(UnregisterBrokerRecord(broker_id=broker.id, broker_epoch=broker.epoch))
        elif broker.id in absent:
            delta.replay(broker_record(attrs.evolve(broker, fenced=True), image.features.metadata_version))
    return delta.apply(image.provenance)


def remarks_of(image: MetadataImage, lost: Collection[int]) -> Iterator[RecoveryRisk]:
    """Yields the remarks about lost and absent brokers, given the new quorum's initial image."""
    for broker_id in sorted(lost):
        count = image.topics.table.count(Trait.REPLICA, broker_id)
        text = "it must have stopped, and its old disks are refused"
        if count:
            text += (
                f". Its replicas ({count:,} in total) stay out of sync until you start it on new disks, "
                "or move them with `quorate brokers drain`"
            )
        yield RecoveryRisk(RemarkKind.LOST_BROKER, f"broker {broker_id}", text)
    for broker_id in image.absent_brokers:
        yield RecoveryRisk(
            RemarkKind.ABSENT_BROKER, f"broker {broker_id}", _what_absence_means(image, broker_id)
        )
    if image.absent_brokers:
        yield from _suspended(image)


def _what_absence_means(image: MetadataImage, broker_id: int) -> str:
    unregister = f"`quorate brokers unregister --id {broker_id}`"
    if absence.holds_absent_brokers(image):
        return (
            "this copy may be older than its disks, so it is blocked when it returns. Then repeat the recovery "
            f"with its inventory. Or confirm that it has stopped with {unregister}, and risk the messages that "
            "only it has"
        )
    return (
        "it leads again when it returns. After an unclean shutdown, `quorate partitions recover` must compare the "
        f"logs first. If it has stopped, {unregister} lets the former ISRs lead, which can lack the messages "
        "since a lost change"
    )


def _suspended(image: MetadataImage) -> Iterator[RecoveryRisk]:
    for topic in sorted(image.topics, key=lambda topic: topic.name):
        for index, stored in topic.partitions():
            partition = absence.with_safe_isr(image, stored)
            if absence.is_suspended(image, partition):
                first, *former = partition.isr
                others = (
                    f"the rest of its former ISR is {former}" if former else "no other replica is complete"
                )
                yield RecoveryRisk(
                    RemarkKind.WAITS, f"{topic.name}-{index}", f"it waits for broker {first}; {others}"
                )
