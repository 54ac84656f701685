"""Builds the initial metadata of a recovered quorum from the image of a log or a backup (pure).

The result depends on neither the time nor the machine, so voters that are restored separately get the same bytes.
The exception is a recovery with running brokers, which has one voter: its epoch is derived from the clock.
"""

import enum
from collections.abc import Iterable, Iterator
from typing import Any, Final

import attrs

from quorate.admin.text.table import Table
from quorate.controller.handlers import absence, migration_guard, recovery
from quorate.disks.kafka_disks.inventory import Inventory
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.former_isrs import NO_FORMER_ISRS
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import RecoveryStateRecord
from quorate.procedures.recovery import disks_comparison, missing_brokers
from quorate.procedures.recovery.attempts import OFFSETS_SKIPPED, HighestCounters
from quorate.procedures.recovery.disks import Disks, kafka_brokers
from quorate.procedures.recovery.live_plan import Running, running_remarks
from quorate.procedures.recovery.remarks import RecoveryRisk, RemarkKind, remark_lines
from quorate.raft.core.safeguards.recovery_ids import first_epoch

_OLD_INVENTORY_MS: Final = 3_600_000


class NoInventoryPolicy(enum.Enum):
    """How a recovery treats Kafka brokers when there are no inventories of their disks."""

    HELD = enum.auto()
    SERVED = enum.auto()
    LOSS_ACCEPTED = enum.auto()
    """The brokers are served, because the operator passed --accept-message-loss."""
    NEW = enum.auto()
    """No broker has known a later state: it is another cluster, or the first start after a migration."""


@attrs.frozen(kw_only=True)
class InitialMetadata:
    """The initial metadata of a recovered quorum, with the remarks that the operator must confirm."""

    image: MetadataImage
    """The initial image, without the audit record of the recovery."""
    snapshot_id: OffsetAndEpoch
    disks: Disks | None = None
    running: Running | None = None
    remarks: tuple[RecoveryRisk, ...] = ()
    is_for_new_brokers: bool = False

    def document(self) -> dict[str, Any]:
        disks, state = self.disks, self.image.recovery_state
        broker_inputs = disks or self.running
        return {
            "holds_kafka_brokers": recovery.holds_kafka_brokers(self.image),
            "inspected_brokers": [] if disks is None else list(disks.broker_ids),
            "lost_brokers": [] if broker_inputs is None else sorted(broker_inputs.lost_brokers),
            "absent_brokers": list(self.image.absent_brokers),
            "running_brokers": [] if state is None else list(state.running_brokers),
            "remarks": [remark.document() for remark in self.remarks],
        }

    def lines(self, now_ms: int) -> list[str | Table]:
        """Returns the report of the comparison with the disks."""
        if self.disks is None:
            return [*remark_lines(self.remarks)]
        rows = [
            (
                inventory.broker_id,
                inventory.host,
                sum(len(directory.replicas) for directory in inventory.directories),
                f"{max(now_ms - inventory.taken_at_ms, 0) // 60_000:,} min ago",
            )
            for inventory in self.disks.inventories
        ]
        return [
            "",
            "Compared with the disks of these brokers. The most complete replicas of each partition form its ISR.",
            Table(("BROKER", "HOST", "REPLICAS", "INSPECTED"), rows),
            "Check that no broker is missing, such as one that was added lately, and that none has served since.",
            *remark_lines(self.remarks),
        ]

    @property
    def has_kafka_brokers(self) -> bool:
        registered = self.image.cluster.brokers.values()
        return bool(self.image.awaited_brokers) or any(not broker.is_lightweight for broker in registered)

    def check_not_broker_id(self, node_id: int) -> None:
        """Raises `Refused` if a broker has the new controller's id, as it does after Kafka's combined mode."""
        if node_id in self.image.awaited_brokers or self.image.cluster.broker(node_id) is not None:
            raise Refused(
                f"The new controller has the node id of broker {node_id}.",
                why="a broker and a controller cannot have the same id",
                remedy="give the controller another node.id",
            )

    def warnings(self) -> list[str]:
        return [recovery.KAFKA_BROKERS_BLOCKED] if recovery.holds_kafka_brokers(self.image) else []


def begin(
    copy: MetadataImage,
    end: OffsetAndEpoch,
    *,
    disks: Disks | Running | NoInventoryPolicy,
    former_voters: int,
    known_epochs: Iterable[int],
    reached: HighestCounters,
    now_ms: int,
) -> InitialMetadata:
    """Builds the new quorum's initial metadata from a surviving copy whose history ends at `end`.

    `reached` has the counters of that copy and of other attempts.

    Raises:
        Refused: the comparison with the disks needs the operator, or a counter is used up.
    """
    compared = disks if isinstance(disks, Disks) else None
    inventories = () if compared is None else compared.inventories
    last_offset = max([reached.log_offset, *(inventory.metadata_end or 0 for inventory in inventories)])
    epoch = first_epoch([reached.log_epoch, *known_epochs, *_epochs_on_disks(inventories)])
    if isinstance(disks, Running):
        # The brokers keep their logs, so only the epoch tells two attempts from the same copies apart.
        epoch = Epoch(recovery.EPOCHS.first_unused(epoch, copy.provenance.append_time_ms, now_ms))
    snapshot_id = OffsetAndEpoch(Offset(last_offset + OFFSETS_SKIPPED), epoch)
    # During a live migration ZooKeeper has the counters too, and they must stay equal.
    is_migrating = migration_guard.is_migrating(copy) or migration_guard.is_handed_back(copy)
    must_wait = disks is NoInventoryPolicy.HELD and bool(kafka_brokers(copy))
    keeps_counters = is_migrating and isinstance(disks, NoInventoryPolicy) and not must_wait
    if disks is NoInventoryPolicy.NEW or keeps_counters:
        return InitialMetadata(
            image=_without_awaited_brokers(copy),
            snapshot_id=snapshot_id,
            is_for_new_brokers=disks is NoInventoryPolicy.NEW,
        )
    state = _initial_recovery_state(copy, snapshot_id, former_voters, reached)
    if isinstance(disks, Running):
        return _for_running_brokers(copy, end, disks, state, snapshot_id)
    if isinstance(disks, Disks):
        return _from_inventories(copy, end, disks, state, snapshot_id, now_ms)
    _check_counter_limits(state)
    state = attrs.evolve(state, holds_kafka_brokers=disks is NoInventoryPolicy.HELD)
    return InitialMetadata(image=attrs.evolve(copy, recovery_state=state), snapshot_id=snapshot_id)


def _for_running_brokers(
    copy: MetadataImage,
    end: OffsetAndEpoch,
    running: Running,
    state: RecoveryStateRecord,
    snapshot_id: OffsetAndEpoch,
) -> InitialMetadata:
    """Builds the initial metadata of a recovery during which the brokers keep running."""
    absent, lost = running.absent_brokers, running.lost_brokers
    brokers = running.checked_brokers(copy, end)
    # No unclean election may take a partition from a fenced broker before that one is unfenced.
    fenced = [broker.id for broker in copy.cluster.brokers.values() if broker.fenced and broker.id in brokers]
    state = attrs.evolve(state, running_brokers=brokers, awaited_brokers=(*state.awaited_brokers, *fenced))
    state = missing_brokers.recorded(state, copy, absent=absent, lost=lost, epoch=snapshot_id.epoch)
    _check_counter_limits(state)
    image = missing_brokers.fence_or_unregister(
        attrs.evolve(copy, recovery_state=state), absent=absent, lost=lost
    )
    remarks = (*running_remarks(image, running), *missing_brokers.remarks_of(image, lost))
    return InitialMetadata(image=image, snapshot_id=snapshot_id, running=running, remarks=remarks)


def _from_inventories(
    copy: MetadataImage,
    end: OffsetAndEpoch,
    disks: Disks,
    state: RecoveryStateRecord,
    snapshot_id: OffsetAndEpoch,
    now_ms: int,
) -> InitialMetadata:
    """Builds the initial metadata by reconciling the copy with the inventories of the stopped brokers."""
    absent, lost = disks.absent_brokers, disks.lost_brokers
    missing_brokers.check_named_once(copy, absent, lost)
    was_held = recovery.holds_kafka_brokers(copy) or absence.holds_absent_brokers(copy)
    is_current = disks.confirm_is_current(copy, end) and not was_held
    image, remarks = disks_comparison.reconcile_with_disks(copy, disks, is_current=is_current)
    state = attrs.evolve(
        _with_counters_from_disks(state, disks), holds_absent_brokers=bool(absent) and not is_current
    )
    state = missing_brokers.recorded(state, copy, absent=absent, lost=lost, epoch=snapshot_id.epoch)
    _check_counter_limits(state)
    image = missing_brokers.fence_or_unregister(
        attrs.evolve(image, recovery_state=state), absent=absent, lost=lost
    )
    remarks += missing_brokers.remarks_of(image, lost)
    remarks += _newer_logs(disks, end)
    remarks += _old_inventories(disks, now_ms)
    return InitialMetadata(image=image, snapshot_id=snapshot_id, disks=disks, remarks=tuple(remarks))


def _epochs_on_disks(inventories: Iterable[Inventory]) -> Iterator[int]:
    """Yields epochs that the new metadata log must exceed.

    An earlier recovery may have left no log. But it has raised the leader epochs far above its own log's epoch.
    """
    for inventory in inventories:
        yield inventory.metadata_epoch or 0
        for directory in inventory.directories:
            yield from (replica.leader_epoch for replica in directory.replicas)


def _without_awaited_brokers(copy: MetadataImage) -> MetadataImage:
    """Clears what an earlier recovery still waits for.

    The rest of the recovery state is kept, because broker epochs depend on it.
    """
    if copy.recovery_state is None:
        return copy
    state = attrs.evolve(
        copy.recovery_state,
        holds_kafka_brokers=False,
        awaited_brokers=(),
        running_brokers=(),
        absent_brokers=(),
        lost_brokers=(),
        former_voters=0,
        former_addresses=(),
        accepted_risks=(),
    )
    return attrs.evolve(copy, recovery_state=state, former_isrs=NO_FORMER_ISRS)


def _initial_recovery_state(
    copy: MetadataImage, snapshot_id: OffsetAndEpoch, former_voters: int, reached: HighestCounters
) -> RecoveryStateRecord:
    earlier = copy.recovery_state
    return RecoveryStateRecord(
        version=1,
        first_offset=snapshot_id.offset,
        former_voters=former_voters,
        known_at_ms=copy.provenance.append_time_ms,
        highest_epoch=reached.partition_epoch,
        highest_producer_id=reached.producer_id,
        highest_broker_epoch=max(reached.broker_epoch, recovery.broker_epoch_at(copy, snapshot_id.offset)),
        awaited_brokers=copy.awaited_brokers,
        absent_brokers=copy.absent_brokers,
        holds_absent_brokers=absence.holds_absent_brokers(copy),
        lost_brokers=() if earlier is None else earlier.lost_brokers,
    )


def _with_counters_from_disks(state: RecoveryStateRecord, disks: Disks) -> RecoveryStateRecord:
    """Raises the state's counters to the highest values on the disks, and makes it wait for the inspected brokers."""
    replicas = [holder.replica for stored in disks.by_topic.values() for holder in stored]
    # A client may write with any producer id. The controllers never reach such a high one, so it needs no skip.
    producer_ids = [
        replica.producer_id for replica in replicas if recovery.IDS.has_room_above(2 * replica.producer_id)
    ]
    return attrs.evolve(
        state,
        known_at_ms=max(state.known_at_ms, min(inventory.taken_at_ms for inventory in disks.inventories)),
        highest_epoch=max([state.highest_epoch, *(replica.leader_epoch for replica in replicas)]),
        highest_producer_id=max([state.highest_producer_id, *producer_ids]),
        awaited_brokers=disks.broker_ids,
        lost_brokers=tuple(
            broker for broker in state.lost_brokers if broker.broker_id not in disks.broker_ids
        ),
    )


def _check_counter_limits(state: RecoveryStateRecord) -> None:
    """Raises `Refused` if a counter is too close to its limit for the recovery to raise it."""
    for name, counter, highest in (
        ("partition epochs", recovery.EPOCHS, state.highest_epoch),
        ("producer ids", recovery.IDS, state.highest_producer_id),
        ("broker epochs", recovery.IDS, state.highest_broker_epoch),
    ):
        if not counter.has_room_above(highest):
            raise Refused(
                f"The {name} cannot be raised.",
                why=f"the highest known is {highest:,}, and a recovery must stay below {counter.limit:,}",
                remedy="look for that number in the inventories: a damaged replica belongs outside its log directory",
            )


def _newer_logs(disks: Disks, end: OffsetAndEpoch) -> Iterator[RecoveryRisk]:
    for inventory in disks.inventories:
        if (inventory.metadata_epoch or 0, inventory.metadata_end or 0) > (end.epoch, end.offset):
            text = f"it ends at {inventory.metadata_end}@{inventory.metadata_epoch}, and this copy at {end}"
            yield RecoveryRisk(RemarkKind.NEWER_LOG, f"broker {inventory.broker_id}", text)


def _old_inventories(disks: Disks, now_ms: int) -> Iterator[RecoveryRisk]:
    for inventory in disks.inventories:
        if (age_ms := now_ms - inventory.taken_at_ms) > _OLD_INVENTORY_MS:
            yield RecoveryRisk(
                RemarkKind.OLD_INVENTORY,
                f"broker {inventory.broker_id}",
                f"it was taken {age_ms // 60_000:,} minutes ago",
            )
