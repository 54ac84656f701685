"""What recovery, restore and the conversions of Kafka's logs share to write a new metadata directory."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import snapshot_records
from quorate.metadata.raft.log.errors import AlreadyFormatted
from quorate.metadata.raft.log.files import (
    Files,
    failing_storage,
    replace_file,
)
from quorate.metadata.raft.log.identity import DirectoryLock, MetaProperties
from quorate.metadata.raft.log.layout import (
    META_PROPERTIES,
    occupants,
)
from quorate.metadata.raft.log.snapshot_format import SnapshotComposer
from quorate.metadata.records import (
    KRaftVersionRecord,
    VotersRecord,
)
from quorate.metadata.records.batch import RecordBatch


def sealed(
    snapshot_id: OffsetAndEpoch, image: MetadataImage, voters: VotersRecord | None
) -> Iterator[RecordBatch]:
    """The batches of a snapshot of an image."""
    wall_ms = image.provenance.append_time_ms
    composer = SnapshotComposer(snapshot_id, wall_ms=wall_ms)
    yield composer.header(
        last_contained_log_timestamp=wall_ms,
        kraft_version=None if voters is None else KRaftVersionRecord(k_raft_version=1),
        voters=voters,
    )
    yield from composer.data(snapshot_records(image))
    yield composer.footer()


@contextlib.contextmanager
def creating_directory(files: Files, target: Path, meta: MetaProperties) -> Iterator[None]:
    """Creates a directory. Its identity is written last."""
    with failing_storage("Creating the directory", target):
        files.make_directory(target)
        check_is_empty(files, target)
        lock = DirectoryLock.take(files, target)
        try:
            yield
            replace_file(files, target / META_PROPERTIES, meta.encode())
        finally:
            lock.release()


def check_is_empty(files: Files, target: Path) -> None:
    if found := occupants(files.names(target)):
        raise occupied(target, f"it holds {found[0]}")


def occupied(target: Path, why: str) -> AlreadyFormatted:
    return AlreadyFormatted(
        "The directory is not empty",
        where=target,
        why=f"{why}; existing files are never overwritten",
        remedy="name another directory, or move this one away. A directory without meta.properties is from an\n"
        "interrupted command and may be deleted",
    )
