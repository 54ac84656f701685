"""Estimates how long metadata writes are blocked while a migration copies the metadata from ZooKeeper, and during its
rollback (pure).

    copy        claim ▸ read again ▸ write to the log ▸ the quorum accepts writes
    rollback    read ▸ make equal ▸ read ▸ compare ▸ release ▸ a broker claims ▸ reads ▸ it accepts writes

Both times grow with the number of znodes. So one reading and one decoding are measured and multiplied.
"""

from typing import Final

import attrs

_READS_PER_COPY: Final = 1
_DECODES_PER_COPY: Final = 3
"""Writing the records to the log, on leader and followers, takes as long as decoding the znodes this many times."""
_READS_PER_ROLLBACK: Final = 4
_DECODES_PER_ROLLBACK: Final = 7
"""Three decodings and two comparisons. Measured with 29,000 znodes and three controllers."""
_COMMIT_S: Final = 0.01
"""Assumed: the time to commit a batch."""
_READ_S: Final = 0.00005
"""Assumed for a tree from a file: the time per znode, with many requests in flight."""


@attrs.frozen(kw_only=True)
class Measurement:
    """The measured times for all znodes, on the machine that makes the estimate."""

    znodes: int
    batches: int
    """The number of batches in the copy."""
    reading_s: float | None
    """One reading from the ensemble; None: the tree came from a file."""
    decoding_s: float
    """One decoding into records."""


@attrs.frozen(kw_only=True)
class Downtime:
    """Seconds without metadata writes, if the controllers are as fast and as idle as the measuring machine."""

    copy_s: float
    rollback_s: float


def estimate_downtime(measured: Measurement) -> Downtime:
    """Estimates how long `migrate run` and `migrate rollback` block metadata writes."""
    reading_s = measured.znodes * _READ_S if measured.reading_s is None else measured.reading_s
    return Downtime(
        copy_s=_READS_PER_COPY * reading_s
        + _DECODES_PER_COPY * measured.decoding_s
        + _COMMIT_S * measured.batches,
        rollback_s=_READS_PER_ROLLBACK * reading_s + _DECODES_PER_ROLLBACK * measured.decoding_s,
    )
