"""Presents a backup as a log source, for the commands that take --directory."""

import pathlib

import trio

from quorate.disks.metadata_logs.backup_file import read_backup_file
from quorate.disks.metadata_logs.topic_names import TopicNames, names_in_batches
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import Offset
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records.batch import RecordBatch
from quorate.procedures.backups.backup import replay_backup


class BackupSource:
    """A `LogSource` that, like a snapshot file, has one image and never grows."""

    def __init__(self, path: pathlib.Path) -> None:
        self._path = path
        self._file = read_backup_file(path)
        self._batches = iter(self._file.batches)
        self.topic_names = TopicNames(names_in_batches(self._file.batches))

    def rewind(self) -> None:
        self._batches = iter(self._file.batches)

    async def next(self, *, wait: bool) -> RecordBatch | None:
        await trio.lowlevel.checkpoint_if_cancelled()
        return next(self._batches, None)

    async def image(self, last: Offset | None) -> MetadataImage:
        image = replay_backup(self._path, self._file).image
        if last not in (None, image.offset):
            raise Refused(
                f"This backup has only the image at offset {image.offset}.",
                where=str(self._path),
                remedy="omit --offset",
            )
        return image
