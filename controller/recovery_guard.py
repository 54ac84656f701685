"""Keeps the log of a recovered quorum from those of Kafka's brokers that it would harm, and says why (pure).

A broker acts on the metadata that it has fetched, even before it is registered: it sets aside or deletes the partitions
that it does not find there. So a refused registration alone would protect nothing.
"""

import uuid
from collections.abc import Iterator

from quorate.controller.engine.rejected_brokers import RejectedBrokers
from quorate.controller.findings import Finding
from quorate.controller.handlers import recovery
from quorate.controller.wording import listed
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.raft.core.messages import FetchRequest, FetchSnapshotRequest


class RecoveryGuard:
    """Each controller has one, and judges by its committed image, so a failover changes nothing."""

    def __init__(self, recovery_id: uuid.UUID | None) -> None:
        """`recovery_id` is that of this node's directory."""
        self._recovery_id = recovery_id
        self._refused = RejectedBrokers()

    def judge(
        self, image: MetadataImage, asked: FetchRequest | FetchSnapshotRequest, now_ms: int
    ) -> str | None:
        """Returns why a request in Kafka's form is not served, or None. Refused brokers are noted for `findings`."""
        broker_id = asked.replica.id
        if self._recovery_id is None or broker_id < 0:  # a tool that only reads has no partitions to lose
            return None
        is_loaded = any(one.recovery_id == self._recovery_id for one in image.recoveries)
        if not is_loaded or recovery.is_raising(image):
            return "The controllers are still completing a recovery."
        if recovery.holds_kafka_brokers(image):
            why = recovery.HELD
        elif isinstance(asked, FetchRequest) and _has_lost_records(image, asked):
            why = "This broker's metadata log has records that the recovered quorum lacks."
        else:
            self._refused.accepted(broker_id)
            return None
        self._refused.add(broker_id, "", why, now_ms)
        return why

    def findings(self, image: MetadataImage, now_ms: int) -> Iterator[Finding]:
        refused = sorted(self._refused.recent(now_ms))
        if recovery.is_raising(image):
            text = "The active controller is raising the partitions' epochs after a recovery. Brokers and writes wait."
            yield Finding("raising epochs", text, is_logged=False)
        if recovery.holds_kafka_brokers(image):
            # A backup without any broker does not say whether the cluster has those of Kafka.
            is_outage = bool(refused or image.cluster.brokers or image.awaited_brokers)
            yield Finding("held brokers", recovery.HELD, is_outage=is_outage)
            return
        if refused:
            yield Finding(
                "newer metadata logs",
                f"Broker {listed(refused)} gets no metadata, because its own copy has records that the recovered "
                "quorum lacks. Stop it, move __cluster_metadata-0 out of its log directory, and start it. To keep "
                "those records, recover from that copy instead (docs/recovery.md).",
                is_outage=True,
            )
        if image.awaited_brokers:
            yield Finding(
                "awaited brokers",
                f"Broker {listed(image.awaited_brokers)} has not returned since the recovery. Until it has, no leader "
                "is elected uncleanly unless you ask for it. Start it, or give it up with "
                "`quorate brokers unregister`.",
            )


def _has_lost_records(image: MetadataImage, asked: FetchRequest) -> bool:
    """Tells whether the broker's log goes beyond the copy that a later recovery continued from.

    A snapshot would replace that log, and a running broker would then delete the topics that the snapshot lacks.
    """
    later = next((one for one in image.recoveries if one.epoch > asked.last_fetched_epoch), None)
    if later is None or image.recovery_state is None:
        return False
    return asked.offset > later.source_end_offset or asked.last_fetched_epoch > later.source_epoch
