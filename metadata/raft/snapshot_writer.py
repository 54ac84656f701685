"""Writes a node's own snapshots from its image (shell)."""

from collections.abc import Awaitable, Callable, Iterator
from typing import Final, Self

import attrs
import trio

from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.raft.core.core import RaftCore
from quorate.metadata.raft.core.log_interface import Log
from quorate.metadata.raft.log.files import MAX_UNFLUSHED_BYTES
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records import AnyRecord, KRaftVersionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.codec import EncodedRecords

_SNAPSHOT_SLICE_MS: Final = 2
_REST: Final = 24
_REST_IF_LATE: Final = 9
"""After each slice, writing a snapshot pauses this many times as long: it takes 4 % of the event loop, or 10 %."""


@attrs.frozen
class SnapshotSource:
    """An image as records, at an offset of the log."""

    snapshot_id: OffsetAndEpoch
    append_time_ms: int
    """Wall clock, of the last batch in the image."""
    records: Iterator[AnyRecord | EncodedRecords]
    image: MetadataImage | None = None

    @classmethod
    def of(cls, image: MetadataImage) -> Self | None:
        """None for the empty image."""
        at = image.provenance
        if at.offset < 0:
            return None
        return cls(
            OffsetAndEpoch(Offset(at.offset + 1), Epoch(at.epoch)),
            at.append_time_ms,
            snapshot_records(image),
            image,
        )


async def write_snapshot(
    core: RaftCore,
    log: Log,
    source: SnapshotSource,
    before_finish: Callable[[], Awaitable[None]] | None = None,
    is_late: Callable[[], bool] = lambda: False,
) -> None:
    """Writes a snapshot in slices, without delaying elections and heartbeats; flushes it in a worker thread.

    `is_late`: whether the log has grown so much meanwhile that the next snapshot is due.
    """
    writer = log.new_snapshot(source.snapshot_id)
    try:
        began, unflushed = trio.current_time(), 0
        for batch in snapshot_batches(core, source):
            writer.append(batch)
            spent = trio.current_time() - began
            unflushed += len(batch.data)
            if unflushed >= MAX_UNFLUSHED_BYTES:
                await trio.to_thread.run_sync(writer.flush)
                began, unflushed = trio.current_time() - spent, 0
            if spent * 1000 >= _SNAPSHOT_SLICE_MS:
                await trio.sleep(spent * (_REST_IF_LATE if is_late() else _REST))
                began = trio.current_time()
        if before_finish is not None:
            await before_finish()
        await trio.to_thread.run_sync(writer.finish)
    except BaseException:
        writer.abort()
        raise


def snapshot_batches(core: RaftCore, source: SnapshotSource) -> Iterator[RecordBatch]:
    """The batches of a snapshot: header and voters, the image's records, the footer (KIP-630)."""
    composer = SnapshotComposer(source.snapshot_id, wall_ms=source.append_time_ms)
    version, voters = core.log.voters.at(source.snapshot_id.offset)
    dynamic = version > 0
    yield composer.header(
        last_contained_log_timestamp=source.append_time_ms,
        kraft_version=KRaftVersionRecord(k_raft_version=version) if dynamic else None,
        voters=voters.record() if dynamic else None,
    )
    yield from composer.data(source.records)
    yield composer.footer()
