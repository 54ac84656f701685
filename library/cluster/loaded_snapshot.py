"""A snapshot in memory, from a leader or from a file."""

import attrs

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch


@attrs.frozen
class LoadedSnapshot:
    """A complete, checked snapshot."""

    id: OffsetAndEpoch
    batches: tuple[RecordBatch, ...]
