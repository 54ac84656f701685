"""Chooses the snapshots and log to delete, by metadata.max.retention.bytes and .ms or for lack of disk space
(pure).

As in Kafka the oldest snapshots go first, and the log then starts at the end of the oldest remaining one. The newest
snapshot and the records after it are always kept, whatever the limits. This module only proposes; the core knows which
snapshots their readers hold, and decides (`snapshots.delete_before`).

A large snapshot replaces the log only after about the time that a replica would need to fetch it. Otherwise each new
snapshot would force every replica that lags by a second to fetch the whole state.
"""

from typing import Final

import attrs

from quorate.metadata.ids import OffsetAndEpoch
from quorate.raft.core.log_interface import LogUse, SnapshotUse

_BYTES_PER_GRACE_S: Final = 5_000_000
_CONVERSION_FACTOR: Final = 15
"""How many times longer a Kafka broker may need to fetch a snapshot, which a busy leader first converts."""
_MAX_CONVERSION_GRACE_S: Final = 120
_MAX_SNAPSHOTS_IN_GRACE: Final = 3
"""With more snapshots than this, the limits apply at once."""


@attrs.frozen(kw_only=True)
class RetentionLimits:
    """The limits of size and age; None: no limit."""

    max_bytes: int | None = None
    """The maximum size of the log and the snapshots together."""
    max_age_ms: int | None = None
    """The maximum age of a snapshot's last record."""

    @classmethod
    def of(cls, max_bytes: int, max_age_ms: int) -> RetentionLimits:
        """Builds the limits from Kafka's settings, where -1 means no limit."""
        return cls(
            max_bytes=None if max_bytes < 0 else max_bytes, max_age_ms=None if max_age_ms < 0 else max_age_ms
        )


def oldest_kept(use: LogUse, limits: RetentionLimits, wall_ms: int) -> OffsetAndEpoch | None:
    """Returns the oldest snapshot to retain, or None if nothing exceeds the limits."""
    retained = [
        snapshot for snapshot in use.snapshots if snapshot.id.offset > 0
    ]  # 0-0 is never sent, and has no records
    before = len(retained)
    while len(retained) > 1 and (
        retained[0].id.offset < use.start  # useless: the log after it is deleted
        or (_too_large(use, retained, limits) and not _is_in_grace(retained, wall_ms))
        or _too_old(retained[0], limits, wall_ms)
    ):
        retained.pop(0)
    return retained[0].id if len(retained) < before else None


@attrs.frozen(kw_only=True)
class Reserve:
    """The files that the newest snapshot has replaced. A node that is short of space deletes them at once."""

    replaced_by: OffsetAndEpoch
    byte_count: int


def reserve(use: LogUse, limits: RetentionLimits) -> Reserve | None:
    """Returns what the newest snapshot has made deletable, or None if that is nothing.

    Without any retention limit, the old log is history that the operator wants to keep.
    """
    snapshots = [snapshot for snapshot in use.snapshots if snapshot.id.offset > 0]
    if not snapshots or limits == RetentionLimits():
        return None
    *older, newest = snapshots
    replaced_log = [part for part in use.parts[:-1] if part.end <= newest.id.offset]
    byte_count = sum(snapshot.byte_count for snapshot in older) + sum(
        part.byte_count for part in replaced_log
    )
    return Reserve(replaced_by=newest.id, byte_count=byte_count) if byte_count else None


def _too_large(use: LogUse, retained: list[SnapshotUse], limits: RetentionLimits) -> bool:
    if limits.max_bytes is None:
        return False
    start = use.start if len(retained) == len(use.snapshots) else retained[0].id.offset
    log = sum(part.byte_count for part in use.parts if part.end > start)
    return log + sum(snapshot.byte_count for snapshot in retained) > limits.max_bytes


def _is_in_grace(retained: list[SnapshotUse], wall_ms: int) -> bool:
    successor = retained[1]
    fetch_s = successor.byte_count // _BYTES_PER_GRACE_S
    grace_ms = 1000 * max(fetch_s, min(_CONVERSION_FACTOR * fetch_s, _MAX_CONVERSION_GRACE_S))
    return len(retained) <= _MAX_SNAPSHOTS_IN_GRACE and 0 <= wall_ms - successor.time_ms < grace_ms


def _too_old(oldest: SnapshotUse, limits: RetentionLimits, wall_ms: int) -> bool:
    return limits.max_age_ms is not None and wall_ms - oldest.time_ms > limits.max_age_ms
