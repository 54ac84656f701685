"""Rejects metadata fetches from Kafka brokers that would lose data by loading a recovered quorum's log. Also
reports the recovery's progress, and rejected or missing brokers, in `quorum status` (pure).

A broker acts on the metadata that it has fetched, even before it is registered: it renames or deletes the
partitions that the metadata lacks. So rejecting its registration alone would protect nothing.

Brokers that were left running get the log only after all of them have reported their log end offsets, or the wait
for them has timed out. If one is ahead, none gets the log. They keep serving with their current metadata, and the
recovery can be repeated from that broker's log.
"""

import uuid
from collections.abc import Iterator
from typing import Final

from quorate.controller.engine.rejected_brokers import RejectedBrokers
from quorate.controller.findings import HealthProblem
from quorate.controller.handlers import absence, recovery
from quorate.controller.handlers.roll_call import RollCall, roll_call_brokers
from quorate.controller.wording import listed
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.patterns import Trait
from quorate.raft.core.messages import FetchRequest, FetchSnapshotRequest
from quorate.server.conditions import NO_NODE, Condition, ConditionKind

_COMPLETING: Final = "The controllers are still completing a recovery."


class RecoveryGuard:
    """Decides which Kafka brokers may fetch after a recovery.

    Every controller has one and decides from its committed image, so the rules also hold after a failover.
    """

    def __init__(self, recovery_id: uuid.UUID | None) -> None:
        """`recovery_id` is that of this node's directory."""
        self._recovery_id = recovery_id
        self._refused = RejectedBrokers()
        self._roll_call = RollCall()
        self._ahead: set[int] = set()
        """The running brokers whose logs were found to be ahead, before any broker was served."""

    def check_fetch(
        self, image: MetadataImage, request: FetchRequest | FetchSnapshotRequest, now_ms: int
    ) -> str | None:
        """Returns why a fetch in Kafka's record format is rejected, or None. Rejected brokers are recorded for
        `findings`.
        """
        broker_id = request.replica.id
        if self._recovery_id is None or broker_id < 0:  # a tool that only reads has no partitions to lose
            return None
        is_loaded = any(record.recovery_id == self._recovery_id for record in image.recoveries)
        if not is_loaded:
            return _COMPLETING
        reason = self._rejection_reason(image, request, now_ms)
        if isinstance(request, FetchRequest) and broker_id in roll_call_brokers(image):
            self._note_answer(image, broker_id, now_ms, is_ahead=reason is not None)
        if reason is not None:
            self._refused.add(broker_id, "", reason, now_ms)
            return reason
        self._refused.accepted(broker_id)
        return _COMPLETING if self._blocks_all_brokers(image, now_ms) else None

    def _rejection_reason(
        self, image: MetadataImage, request: FetchRequest | FetchSnapshotRequest, now_ms: int
    ) -> str | None:
        broker_id = request.replica.id
        if recovery.holds_kafka_brokers(image):
            return recovery.KAFKA_BROKERS_BLOCKED
        if reason := absence.rejection_reason(image, broker_id, [request.replica.directory_id]):
            return reason
        if isinstance(request, FetchSnapshotRequest):  # it does not say where the broker's log ends
            return self._refused.recent(now_ms).get(broker_id)
        lost = absence.lost_broker(image, broker_id)
        if lost is not None and request.offset > 0 and request.last_fetched_epoch < lost.epoch:
            return absence.lost_disks_rejection_reason(broker_id)
        return _ahead_reason(image, broker_id) if _has_lost_records(image, request) else None

    def _note_answer(self, image: MetadataImage, broker_id: int, now_ms: int, *, is_ahead: bool) -> None:
        if not is_ahead:
            self._ahead.discard(broker_id)
        elif self._blocks_all_brokers(image, now_ms):
            self._ahead.add(broker_id)
        self._roll_call.note_answer(broker_id, now_ms)

    def _blocks_all_brokers(self, image: MetadataImage, now_ms: int) -> bool:
        if roll_call_brokers(image):
            return bool(self._ahead) or not self._roll_call.is_over(image, now_ms)
        state = image.recovery_state
        # Running brokers have the old epochs anyway, and follow the slices that raise them.
        return state is not None and not state.is_raised and not state.running_brokers

    def findings(self, image: MetadataImage, now_ms: int) -> Iterator[HealthProblem]:
        refused = self._refused.recent(now_ms)
        if roll_call_brokers(image):
            yield self._roll_call_finding(image)
            refused = {broker_id: why for broker_id, why in refused.items() if broker_id not in self._ahead}
        elif recovery.has_counters_to_raise(image):
            text = "The active controller is raising the partitions' epochs after a recovery. Brokers and writes wait."
            yield HealthProblem("raising epochs", text, is_logged=False)
        if recovery.holds_kafka_brokers(image):
            # A backup without any broker does not show whether the cluster has Kafka brokers.
            is_outage = bool(refused or image.cluster.brokers or image.awaited_brokers)
            held = Condition(ConditionKind.HOLDS_KAFKA_BROKERS, NO_NODE)
            yield HealthProblem(
                "held brokers", recovery.KAFKA_BROKERS_BLOCKED, is_outage=is_outage, conditions=(held,)
            )
            return
        for broker_id, why in sorted(refused.items()):
            yield HealthProblem(f"refused broker {broker_id}", why, is_outage=True)
        yield from _missing_brokers(image)

    def _roll_call_finding(self, image: MetadataImage) -> HealthProblem:
        if self._ahead:
            return HealthProblem(
                "newer metadata logs",
                f"Broker {listed(sorted(self._ahead))} is ahead: its metadata log has records that the recovered "
                "quorum lacks. So all brokers are blocked, and serve as before. Recover from its log: stop the new "
                "controllers, copy the brokers' logs again, and repeat `quorate storage recover --brokers-running`.",
                is_outage=True,
            )
        awaited = self._roll_call.silent(image) or roll_call_brokers(image)
        return HealthProblem(
            "running brokers",
            f"Writes wait until broker {listed(awaited)} follows the recovered quorum. If this lasts for a minute, "
            "check that the brokers' configurations name a new controller's address. If all brokers have stopped or "
            "restarted, repeat the recovery with inventories (docs/recovery.md).",
            is_outage=True,
            is_logged=False,
        )


def _missing_brokers(image: MetadataImage) -> Iterator[HealthProblem]:
    if image.absent_brokers:
        yield HealthProblem(
            "absent brokers",
            f"Broker {listed(image.absent_brokers)} is absent since the recovery, and may still acknowledge messages. "
            "So its partitions get no other leader. Bring it back. Or make sure that it has stopped, and run "
            "`quorate brokers unregister`: then their former ISRs lead, which loses messages if a last change of an "
            "ISR was lost. If its host has lost power, start it anyway: its partitions then stay offline until you "
            "have compared the logs with the command that `quorate quorum check-recovery` prints.",
            is_outage=image.topics.table.count(Trait.LEADERLESS) > 0,
        )
    if inspected := [
        broker_id for broker_id in image.awaited_brokers if broker_id not in image.absent_brokers
    ]:
        yield HealthProblem(
            "awaited brokers",
            f"Broker {listed(inspected)} has not returned since the recovery. Until it has, no leader "
            "is elected uncleanly unless you ask for it. Start it, or decommission it with "
            "`quorate brokers unregister`.",
        )


def _ahead_reason(image: MetadataImage, broker_id: int) -> str:
    return (
        f"Broker {broker_id} gets no metadata, because its own copy has records that the recovered quorum lacks. "
        "Stop it. To keep those records, recover from its log, with --from and an inventory of each broker "
        "(docs/recovery.md). To drop them, and any messages that depend on them, run `quorate storage set-aside "
        f"server.properties --epoch {image.recoveries[-1].epoch}` on its host, and start it."
    )


def _has_lost_records(image: MetadataImage, request: FetchRequest) -> bool:
    """Tells whether the broker's log goes beyond the copy that a later recovery continued from.

    A snapshot would replace that log, and a running broker would then delete the topics that the snapshot lacks.
    """
    later = next((record for record in image.recoveries if record.epoch > request.last_fetched_epoch), None)
    if later is None or image.recovery_state is None:
        return False
    # A Kafka leader also sends uncommitted records. No broker has acted on those that a later epoch replaced.
    return (request.last_fetched_epoch, request.offset) > (later.source_epoch, later.source_end_offset)
