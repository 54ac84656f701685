"""The stored format of backup files, for both a cluster's metadata and an ensemble's tree.

A backup is a line of JSON that describes it, followed by a snapshot in format 1, which every release reads:

    {"quorate_backup": 1, "cluster_id": …, "snapshot_id": …, "sha256": …, "image_digest": …}

That of an ensemble also has `"state": "zookeeper"`. The SHA-256 is that of the snapshot's bytes. The snapshot's footer
has another checksum, and the digest is that of the replayed records. A backup is valid if all three match.
`"leader_confirmed"`, `"may_have_uncommitted"` and `"history_id"` are optional. Every release ignores the keys that it
does not know, so a new one needs no new format.
"""

import contextlib
import hashlib
import json
import pathlib
from collections.abc import Iterable, Iterator
from typing import Any, Final

import attrs

from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.files import RealFiles, replace_file
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch
from quorate.metadata.path_checks import exists, is_file
from quorate.metadata.records.batch import CorruptBatch, RecordBatch, decode_batches
from quorate.raft.log.layout import snapshot_id_of
from quorate.raft.log.snapshot_format import BadSnapshot, SnapshotChecker

_FORMAT: Final = 1
_FORMAT_KEY: Final = "quorate_backup"
_STATE: Final = "state"
_CONFIRMED: Final = "leader_confirmed"
_UNCOMMITTED: Final = "may_have_uncommitted"
_HISTORY_ID: Final = "history_id"
_ENSEMBLE_STATE: Final = "zookeeper"
_MAX_HEADER_BYTES: Final = 64 * 1024


@attrs.frozen(kw_only=True)
class History:
    """Identifies the log from which a backup was taken. Each format, restore or recovery begins another history."""

    cluster_id: str
    is_of_ensemble: bool
    history_id: int | None

    def differs_from(self, other: History) -> bool:
        """Tells whether the two are certainly different logs. An unknown history id matches any."""
        if (self.cluster_id, self.is_of_ensemble) != (other.cluster_id, other.is_of_ensemble):
            return True
        return None not in (self.history_id, other.history_id) and self.history_id != other.history_id


@attrs.frozen(kw_only=True)
class BackupHeader:
    """The fields of the JSON line that begins a backup file."""

    cluster_id: str
    snapshot_id: OffsetAndEpoch
    sha256: str
    image_digest: str
    is_of_ensemble: bool
    leader_confirmed: bool | None = None
    """Whether the backup has every write acknowledged before it began, or None if the file does not say."""
    may_have_uncommitted: bool = False
    """Whether it was read from a log whose last records the quorum may have dropped."""
    history_id: int | None = None
    """The log's history id (`raft.core.safeguards.history_ids`), which tells apart quorums with one cluster id.

    Kafka's nodes have none, and releases before 0.11.0 did not store it.
    """

    @property
    def history(self) -> History:
        return History(
            cluster_id=self.cluster_id, is_of_ensemble=self.is_of_ensemble, history_id=self.history_id
        )

    def confirmation_lines(self) -> list[str]:
        if self.leader_confirmed is None:
            return []
        if self.leader_confirmed:
            return ["Leader        confirmed by a majority"]
        lines = ["Leader        NOT CONFIRMED: acknowledged writes may be missing"]
        if self.may_have_uncommitted:
            lines.append("Last records  MAY BE UNCOMMITTED: it may have writes that never took effect")
        return lines


@attrs.frozen(kw_only=True)
class BackupFile(BackupHeader):
    """A backup whose checksums are verified, but whose records are not replayed yet."""

    size: int
    """The size of the snapshot, in bytes."""
    batches: tuple[RecordBatch, ...] = attrs.field(repr=False)


def backup_content(
    cluster_id: str,
    snapshot_id: OffsetAndEpoch,
    batches: Iterable[RecordBatch],
    digest: str,
    *,
    is_of_ensemble: bool = False,
    leader_confirmed: bool | None = None,
    may_have_uncommitted: bool = False,
    history_id: int | None = None,
) -> bytes:
    """Returns the bytes of a backup file: the JSON header line, followed by the snapshot's batches."""
    pieces, sha256 = [batch.data for batch in batches], hashlib.sha256()
    for piece in pieces:
        sha256.update(piece)
    header: dict[str, Any] = {
        _FORMAT_KEY: _FORMAT,
        "cluster_id": cluster_id,
        "snapshot_id": {"end_offset": snapshot_id.offset, "epoch": snapshot_id.epoch},
        "sha256": sha256.hexdigest(),
        "image_digest": digest,
        **({_STATE: _ENSEMBLE_STATE} if is_of_ensemble else {}),
        **({} if leader_confirmed is None else {_CONFIRMED: leader_confirmed}),
        **({_UNCOMMITTED: True} if may_have_uncommitted else {}),
        **({} if history_id is None else {_HISTORY_ID: history_id}),
    }
    return b"".join([json.dumps(header).encode(), b"\n", *pieces])


def check_is_new(path: pathlib.Path) -> None:
    if exists(path):
        raise Refused(
            "The file already exists.",
            where=str(path),
            why="existing files are never overwritten",
            remedy="name another file, or move this one away",
        )


def write_backup_file(path: pathlib.Path, content: bytes) -> None:
    """Writes a backup file atomically. Raises `Refused` if the file exists."""
    check_is_new(path)
    replace_file(RealFiles(), path.absolute(), content)


def is_backup(path: pathlib.Path) -> bool:
    """Whether the path is a file that begins like a backup."""
    if not is_file(path):
        return False
    beginning = f'{{"{_FORMAT_KEY}"'.encode()
    with path.open("rb") as file:
        return file.read(len(beginning)) == beginning


def read_backup_file(path: pathlib.Path) -> BackupFile:
    """Reads a backup and verifies its checksums. Raises `Refused` if the file is damaged or is not a backup."""
    if snapshot_id_of(path.name) is not None and is_file(path) and not is_backup(path):
        raise Refused(
            "This is a node's snapshot, not a backup.",
            where=str(path),
            remedy="`quorate log verify` checks its directory, `quorate image ls --directory` opens the file,\n"
            "and `quorate snapshot save` writes a backup",
        )
    with path.open("rb") as file:
        header = _parse_header(path, file.readline(_MAX_HEADER_BYTES))
        content = file.read()
    if (sha256 := hashlib.sha256(content).hexdigest()) != header.sha256:
        raise _invalid_backup(path, f"its SHA-256 is {sha256}, its header line has {header.sha256}")
    checker = SnapshotChecker(header.snapshot_id)
    with replaying(path):
        batches = tuple(decode_batches(content))
        for batch in batches:
            checker.add(batch)
        checker.finish()
    return BackupFile(**attrs.asdict(header, recurse=False), size=len(content), batches=batches)


def read_backup_header(path: pathlib.Path) -> BackupHeader:
    """Reads only the header line. Raises `Refused` if the file does not begin like a backup."""
    with path.open("rb") as file:
        return _parse_header(path, file.readline(_MAX_HEADER_BYTES))


def _parse_header(path: pathlib.Path, line: bytes) -> BackupHeader:
    try:
        header = json.loads(line)
        if header[_FORMAT_KEY] != _FORMAT:
            raise _invalid_backup(path, f"it has format {header[_FORMAT_KEY]}, this release reads {_FORMAT}")
        point = header["snapshot_id"]
        snapshot_id = OffsetAndEpoch(Offset(point["end_offset"]), Epoch(point["epoch"]))
        cluster_id, sha256, digest = header["cluster_id"], header["sha256"], header["image_digest"]
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise _invalid_backup(path, "it does not begin with a backup's header line") from error
    if not (type(cluster_id) is str and cluster_id.isprintable()):
        raise _invalid_backup(path, "its header line has no valid cluster_id")
    if {type(snapshot_id.offset), type(snapshot_id.epoch)} != {int}:
        raise _invalid_backup(path, "its header line has no valid snapshot_id")
    history_id = header.get(_HISTORY_ID)
    if history_id is not None and type(history_id) is not int:
        raise _invalid_backup(path, "its header line has no valid history_id")
    return BackupHeader(
        cluster_id=cluster_id,
        snapshot_id=snapshot_id,
        sha256=sha256,
        image_digest=digest,
        is_of_ensemble=header.get(_STATE) == _ENSEMBLE_STATE,
        leader_confirmed=header[_CONFIRMED] is True if _CONFIRMED in header else None,
        may_have_uncommitted=header.get(_UNCOMMITTED) is True,
        history_id=history_id,
    )


@contextlib.contextmanager
def replaying(path: pathlib.Path) -> Iterator[None]:
    """Reports a decoding or replay error in the block as an invalid backup."""
    try:
        yield
    except (CorruptBatch, BadSnapshot, InvariantViolated) as error:
        raise _invalid_backup(path, str(error)) from error


def check_digest(path: pathlib.Path, backup: BackupFile, actual_digest: str) -> None:
    if actual_digest != backup.image_digest:
        why = f"its records have the image digest {actual_digest}, its header line has {backup.image_digest}"
        raise _invalid_backup(path, why)


def _invalid_backup(path: pathlib.Path, why: str) -> Refused:
    return Refused(
        "The backup is invalid.",
        where=str(path),
        why=why,
        remedy="use another copy of it, or another backup (`quorate snapshot verify` checks one)",
    )
