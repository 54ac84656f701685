"""Describes damage in a log's files that need not stop the node, and tracks what is left to do about it (pure)."""

import attrs

from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import Offset, OffsetAndEpoch


class DamagedRecords(InvariantViolated):
    """Raised when a read finds that the log's bytes have changed on disk. It is fatal unless the reader can do without
    those records.
    """


@attrs.frozen(kw_only=True)
class Damage:
    """A damaged snapshot, or a damaged place in the log."""

    file_name: str
    why: str
    offset: Offset
    """The first unreadable offset of the log, or the end of the snapshot. A snapshot beyond it replaces the damage."""
    snapshot_id: OffsetAndEpoch | None = None

    def __str__(self) -> str:
        place = f" at offset {self.offset}" if self.file_name.endswith(".log") else ""
        return f"{self.file_name} is damaged{place} ({self.why})"


@attrs.define(eq=False)
class KnownDamage:
    """The damage that a log has found since it was opened."""

    at_start: tuple[Damage, ...] = ()
    """What log recovery has left out. It stays here until `Log.set_aside_damaged` is called."""
    unrepaired: tuple[Damage, ...] = ()
    """What reads have found since, in records and snapshots that still belong to the log."""
    file_names: set[str] = attrs.Factory(set)
    """All files in which damage was found, including those that have been replaced since."""

    def has_snapshot(self, snapshot_id: OffsetAndEpoch) -> bool:
        return any(damage.snapshot_id == snapshot_id for damage in self.unrepaired)
