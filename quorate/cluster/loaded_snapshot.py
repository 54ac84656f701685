"""Defines the data class for a complete metadata snapshot in memory: its id and record batches, fetched from the
quorum's leader or read from a file.
"""

import attrs

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch


@attrs.frozen
class LoadedSnapshot:
    """A complete, checked snapshot."""

    id: OffsetAndEpoch
    batches: tuple[RecordBatch, ...]
