"""Protects the snapshots that replicas are still fetching from deletion by retention (pure).

A reader whose snapshot is deleted starts again, and on a slow link it might never finish. So it holds that snapshot and
the log after it, from the offer until it has caught up. If it passes the newest snapshot, it holds that instead.
Readers without a replica id cannot be told apart; those of one snapshot share a hold.

At most three snapshots are held, and those that voters fetch are preferred. A hold ends if its replica sends no request
for 30 s during the snapshot, or for 2 minutes while it fetches the log after it. A snapshot that is converted for a
Kafka broker is offered for up to ten minutes.
"""

from collections.abc import Sequence
from typing import Final

import attrs

from quorate.metadata.ids import Offset, OffsetAndEpoch, ReplicaKey

READER_TIMEOUT_MS: Final = 30_000
"""How long a hold lasts after the last request for the snapshot."""
LOG_READER_TIMEOUT_MS: Final = 120_000
"""How long a hold lasts after the last fetch of the log after it. The largest batch takes 84 s at 100 kB/s."""
READER_LIMIT_MS: Final = 60 * 60 * 1000
"""The longest hold on a snapshot, so that an endless fetch cannot fill the disk. Time spent reading the newest
snapshot does not count, because that one is kept anyway.
"""
OFFER_LIMIT_MS: Final = 10 * 60 * 1000
"""How long an older snapshot is offered at most. Its conversion may fail where that of a newer one succeeds."""
MAX_HELD_SNAPSHOTS: Final = 3
"""The maximum number of held snapshots. Voters' come first, then the oldest, whose readers are closest to the end."""


@attrs.define(eq=False)
class _Hold:
    snapshot_id: OffsetAndEpoch
    until_ms: int
    is_converted: bool = False


@attrs.define(eq=False)
class SnapshotHolds:
    """Tracks the snapshots that replicas are reading, so that retention does not delete them.

    In each method, `reader` is a replica that the leader tracks, or None, and `snapshots` are the leader's, newest
    last.
    """

    _holds: dict[ReplicaKey | OffsetAndEpoch, _Hold] = attrs.Factory(dict)
    _began_ms: dict[OffsetAndEpoch, int] = attrs.Factory(dict)

    def standing_offer(
        self, reader: ReplicaKey | None, snapshots: Sequence[OffsetAndEpoch], now_ms: int
    ) -> OffsetAndEpoch | None:
        """Returns the snapshot to offer this reader again because it has requested its conversion, or None.

        A Kafka broker starts again with a Fetch if the conversion outlasts its timeout. If it were offered the newest
        snapshot each time, it would never get one from a busy leader.
        """
        if reader is None or not self._has_active_hold(reader, now_ms):
            return None
        hold = self._holds[reader]
        if not hold.is_converted or hold.snapshot_id not in snapshots:
            return None
        return hold.snapshot_id if now_ms - self._began_ms[hold.snapshot_id] < OFFER_LIMIT_MS else None

    def on_offer(
        self,
        reader: ReplicaKey | None,
        snapshot_id: OffsetAndEpoch,
        snapshots: Sequence[OffsetAndEpoch],
        now_ms: int,
    ) -> None:
        """Holds an offered snapshot. An existing hold stays instead, because the replica may resume that transfer."""
        if (
            reader is None
            or not self._has_active_hold(reader, now_ms)
            or self._holds[reader].snapshot_id not in snapshots
        ):
            self.on_snapshot_read(reader, snapshot_id, snapshots, now_ms)

    def on_snapshot_read(
        self,
        reader: ReplicaKey | None,
        snapshot_id: OffsetAndEpoch,
        snapshots: Sequence[OffsetAndEpoch],
        now_ms: int,
        *,
        is_converted: bool = False,
    ) -> None:
        """Starts or renews the hold on an existing snapshot that a reader has requested."""
        if snapshot_id not in self._began_ms:
            self._forget_ended(snapshots, now_ms)
            self._began_ms[snapshot_id] = now_ms
        elif snapshot_id == snapshots[-1]:
            self._began_ms[snapshot_id] = now_ms
        self._holds[reader or snapshot_id] = _Hold(snapshot_id, now_ms + READER_TIMEOUT_MS, is_converted)

    def on_log_read(
        self,
        reader: ReplicaKey | None,
        offset: Offset,
        high_watermark: int,
        snapshots: Sequence[OffsetAndEpoch],
        now_ms: int,
    ) -> None:
        """Extends or ends a reader's hold after a valid Fetch. A reader without a hold gets none."""
        if not self._holds:
            return
        key: ReplicaKey | OffsetAndEpoch | None = reader
        if key is None:
            key = next(
                (
                    snapshot
                    for snapshot in reversed(snapshots)
                    if snapshot.offset <= offset and self._has_active_hold(snapshot, now_ms)
                ),
                None,
            )
        hold = None if key is None else self._holds.get(key)
        if hold is None:
            return
        if offset < high_watermark and now_ms < hold.until_ms:
            if offset >= (newest := snapshots[-1]).offset:
                self.on_snapshot_read(reader, newest, snapshots, now_ms)
                hold = self._holds[reader or newest]
            hold.until_ms = now_ms + LOG_READER_TIMEOUT_MS
        elif reader is not None:
            self.forget(reader)

    def forget(self, reader: ReplicaKey) -> None:
        self._holds.pop(reader, None)

    def held(
        self, older: Sequence[OffsetAndEpoch], voters: Sequence[ReplicaKey], now_ms: int
    ) -> list[OffsetAndEpoch]:
        """Returns the snapshots in `older` that are kept for their readers, oldest first."""
        active = {key: hold.snapshot_id for key, hold in self._holds.items() if now_ms < hold.until_ms}
        read, by_voters = set(active.values()), {active.get(key) for key in voters}
        in_use = [
            snapshot
            for snapshot in older
            if snapshot in read and now_ms - self._began_ms[snapshot] < READER_LIMIT_MS
        ]
        within_limit = sorted(in_use, key=lambda snapshot: snapshot not in by_voters)[:MAX_HELD_SNAPSHOTS]
        return [snapshot for snapshot in in_use if snapshot in within_limit]

    def _has_active_hold(self, key: ReplicaKey | OffsetAndEpoch, now_ms: int) -> bool:
        hold = self._holds.get(key)
        return hold is not None and now_ms < hold.until_ms

    def _forget_ended(self, snapshots: Sequence[OffsetAndEpoch], now_ms: int) -> None:
        existing = set(snapshots)
        self._began_ms = {
            snapshot: at_ms for snapshot, at_ms in self._began_ms.items() if snapshot in existing
        }
        self._holds = {
            key: hold
            for key, hold in self._holds.items()
            if hold.snapshot_id in existing and now_ms < hold.until_ms
        }
