"""Declares the records of a disaster recovery without a majority of the old quorum (`quorate storage
recover|restore`).

They hold its audit entry, the work that it has left for the controllers, and the ISRs from before it.

Kafka has no such records, so Kafka's record format has a NoOp at their offsets (`DataRecord.in_kafka`).
"""

import uuid
from typing import ClassVar

from attrs import field

from quorate.metadata.records.declare import (
    BOOL,
    BYTES,
    INT32,
    INT64,
    STRING,
    UUID,
    ArrayOf,
    DataRecord,
    quorate_only,
    struct_of,
)
from quorate.metadata.values import value_class


@value_class(kw_only=True)
class QuorumRecoveryRecord(DataRecord):
    """An operator recovered the log: who, when, from which log, and which other logs were compared.

    A log without this record may have records that this log lacks.
    """

    api_key: ClassVar = 20_001
    versions: ClassVar = (0, 0)
    in_kafka: ClassVar = False

    recovery_id: uuid.UUID = field(
        metadata=quorate_only(UUID, "Names this log among all that had its cluster id.")
    )
    previous_recovery_id: uuid.UUID = field(
        metadata=quorate_only(UUID, "The recovery id before; zero if there was none.")
    )
    kind: str = field(
        metadata=quorate_only(STRING, "recover: from a node's directory; restore: from a backup.")
    )
    time_ms: int = field(
        metadata=quorate_only(INT64, "When, wall clock ms; of a restore, of the last batch in the backup.")
    )
    operator: str = field(metadata=quorate_only(STRING, "Who did it: user@host; empty for a restore."))
    source: str = field(
        metadata=quorate_only(STRING, "The directory that was chosen; of a restore, the backup's SHA-256.")
    )
    source_directory_id: uuid.UUID = field(
        metadata=quorate_only(UUID, "The directory id of the source; zero for a backup.")
    )
    source_end_offset: int = field(
        metadata=quorate_only(INT64, "Where the log that was kept ends, exclusive.")
    )
    source_epoch: int = field(metadata=quorate_only(INT32, "The epoch of the last record that was kept."))
    epoch: int = field(metadata=quorate_only(INT32, "The first epoch of the new quorum."))
    digest: bytes = field(
        metadata=quorate_only(BYTES, "The digest of the image at the end of what was kept.")
    )
    shown: tuple[str, ...] = field(
        metadata=quorate_only(ArrayOf(STRING), "All logs that were compared, one sentence each.")
    )


@value_class(kw_only=True)
class LostBroker:
    """A broker whose disks the operator has declared lost, with the values that identify those disks."""

    broker_id: int = field(metadata=quorate_only(INT32, "The broker's id."))
    directories: tuple[uuid.UUID, ...] = field(
        metadata=quorate_only(ArrayOf(UUID), "Its former log directories.")
    )
    epoch: int = field(metadata=quorate_only(INT32, "Its former metadata log ends before this epoch."))


@value_class(kw_only=True)
class RecoveryStateRecord(DataRecord):
    """What the last recovery has left for the controllers to do, and how far they are. Each record replaces the last.

    The command writes the first one. `controller.handlers.recovery` has the rules.
    """

    api_key: ClassVar = 20_004
    versions: ClassVar = (0, 1)
    in_kafka: ClassVar = False

    first_offset: int = field(metadata=quorate_only(INT64, "Where the log of the new quorum begins."))
    former_voters: int = field(
        metadata=quorate_only(INT32, "How many voters the old quorum had; 0 if unknown.")
    )
    known_at_ms: int = field(
        metadata=quorate_only(INT64, "When the next three values were seen, wall clock ms.")
    )
    highest_epoch: int = field(
        metadata=quorate_only(INT32, "The highest known leader epoch or partition epoch.")
    )
    highest_producer_id: int = field(metadata=quorate_only(INT64, "The highest known producer id."))
    highest_broker_epoch: int = field(metadata=quorate_only(INT64, "The highest known broker epoch."))
    holds_kafka_brokers: bool = field(
        default=False,
        metadata=quorate_only(BOOL, "Kafka brokers are not served, since their disks were not compared."),
    )
    awaited_brokers: tuple[int, ...] = field(
        default=(),
        metadata=quorate_only(ArrayOf(INT32), "The inspected or absent brokers that have not served since."),
    )
    first_epoch: int = field(
        default=0,
        metadata=quorate_only(INT32, "The new leader epoch and partition epoch; 0 until it is decided."),
    )
    broker_epoch_base: int = field(
        default=0,
        metadata=quorate_only(INT64, "A broker's epoch is the offset of its registration plus this."),
    )
    is_raised: bool = field(default=False, metadata=quorate_only(BOOL, "Every partition has its new epochs."))
    running_brokers: tuple[int, ...] = field(
        default=(),
        metadata=quorate_only(
            ArrayOf(INT32), "Kafka brokers that were left running; empty after a stop.", since=1
        ),
    )
    absent_brokers: tuple[int, ...] = field(
        default=(),
        metadata=quorate_only(
            ArrayOf(INT32), "The awaited brokers that may still lead their partitions.", since=1
        ),
    )
    holds_absent_brokers: bool = field(
        default=False,
        metadata=quorate_only(BOOL, "The copy may be outdated, so absent brokers are not served.", since=1),
    )
    given_up_brokers: tuple[int, ...] = field(
        default=(),
        metadata=quorate_only(
            ArrayOf(INT32), "The absent brokers that the operator has unregistered.", since=1
        ),
    )
    lost_brokers: tuple[LostBroker, ...] = field(
        default=(),
        metadata=quorate_only(
            ArrayOf(struct_of(LostBroker)), "The brokers whose old disks are refused.", since=1
        ),
    )
    former_addresses: tuple[str, ...] = field(
        default=(),
        metadata=quorate_only(
            ArrayOf(STRING), "The voters of the old quorum, each as ID@HOST:PORT.", since=1
        ),
    )
    accepted_risks: tuple[str, ...] = field(
        default=(),
        metadata=quorate_only(
            ArrayOf(STRING), "The risks that the operator has confirmed, one sentence each.", since=1
        ),
    )

    @property
    def is_decided(self) -> bool:
        """Tells whether an active controller has chosen the new values."""
        return self.first_epoch > 0


@value_class(kw_only=True)
class PartitionFormerIsr:
    """The former ISR of one partition."""

    partition_id: int = field(metadata=quorate_only(INT32, "The partition's index."))
    leader: int = field(
        metadata=quorate_only(INT32, "The broker that leads it, or that it waits for; -1 if none.")
    )
    members: tuple[int, ...] = field(
        metadata=quorate_only(
            ArrayOf(INT32), "The replicas in sync at the recovery or since; empty removes the entry."
        )
    )
    missing: tuple[int, ...] = field(
        metadata=quorate_only(ArrayOf(INT32), "The members that have not rejoined.")
    )


@value_class(kw_only=True)
class FormerIsrRecord(DataRecord):
    """The ISRs that some partitions had before a recovery shrank them. Each entry replaces the partition's last one.

    The active controller writes it. `controller.handlers.former_isr` has the rules.
    """

    api_key: ClassVar = 20_005
    versions: ClassVar = (0, 0)
    in_kafka: ClassVar = False

    topic_id: uuid.UUID = field(metadata=quorate_only(UUID, "The topic's id."))
    partitions: tuple[PartitionFormerIsr, ...] = field(
        metadata=quorate_only(ArrayOf(struct_of(PartitionFormerIsr)), "The partitions whose entries change.")
    )
