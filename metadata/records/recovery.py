"""The record of a recovery without a majority of the old quorum (`quorate storage recover|restore`).

Kafka has no such record: its form has a NoOp at this offset (`DataRecord.in_kafka`).
"""

import uuid
from typing import ClassVar

from attrs import field

from quorate.metadata.records.declare import BYTES, INT32, INT64, STRING, UUID, ArrayOf, DataRecord, ours
from quorate.metadata.values import value_class


@value_class(kw_only=True)
class QuorumRecoveryRecord(DataRecord):
    """An operator recovered the log: who, when, from which log, and which other logs were compared.

    A log without this record may have records that this log lacks.
    """

    api_key: ClassVar = 20_001
    versions: ClassVar = (0, 0)
    in_kafka: ClassVar = False

    recovery_id: uuid.UUID = field(metadata=ours(UUID, "Names this log among all that had its cluster id."))
    previous_recovery_id: uuid.UUID = field(
        metadata=ours(UUID, "The recovery id before; zero if there was none.")
    )
    kind: str = field(metadata=ours(STRING, "recover: from a node's directory; restore: from a backup."))
    time_ms: int = field(
        metadata=ours(INT64, "When, wall clock ms; of a restore, of the last batch in the backup.")
    )
    operator: str = field(metadata=ours(STRING, "Who did it: user@host; empty for a restore."))
    source: str = field(
        metadata=ours(STRING, "The directory that was chosen; of a restore, the backup's SHA-256.")
    )
    source_directory_id: uuid.UUID = field(
        metadata=ours(UUID, "The directory id of the source; zero for a backup.")
    )
    source_end_offset: int = field(metadata=ours(INT64, "Where the log that was kept ends, exclusive."))
    source_epoch: int = field(metadata=ours(INT32, "The epoch of the last record that was kept."))
    epoch: int = field(metadata=ours(INT32, "The first epoch of the new quorum."))
    digest: bytes = field(metadata=ours(BYTES, "The digest of the image at the end of what was kept."))
    shown: tuple[str, ...] = field(
        metadata=ours(ArrayOf(STRING), "All logs that were compared, one sentence each.")
    )
