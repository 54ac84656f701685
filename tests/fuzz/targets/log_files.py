"""The files of a metadata directory, and backups."""

import contextlib
import hashlib
import json
import random
import struct
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from crc32c import crc32c

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import NodeId, Offset, OffsetAndEpoch
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records import SnapshotFooterRecord
from quorate.metadata.records.batch import HEADER_BYTES, CorruptBatch, RecordBatch, decode_batches
from quorate.metadata.records.codec import MalformedRecord, encode_payload
from quorate.procedures.backups.backup import read_backup
from quorate.raft.log import layout
from quorate.raft.log.directory import open_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import read_meta
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.segments import LogConfig
from tests.fuzz.target import SEPARATOR, Parser, Target
from tests.fuzz.targets.cbor_mutation import mutated_rows
from tests.fuzz.targets.samples import released_files, with_checksums, without_checksums

_SEGMENT: Final = layout.segment_name(Offset(0))
_ERRORS: Final = (StorageRefused, Refused)


def segment(data: bytes, directory: Path) -> None:
    content = b""
    for batch in with_checksums(data):
        content += layout.pack_prefix(Offset(0), len(content), Offset(0), batch) + batch
    raw_segment(content, directory)


def raw_segment(data: bytes, directory: Path) -> None:
    _verify_and_open(directory, {_SEGMENT: data})


def snapshot(data: bytes, directory: Path) -> None:
    _verify_and_open(directory, {layout.snapshot_name(_backup_id()): _with_footer(data)})


def bootstrap(data: bytes, directory: Path) -> None:
    _verify_and_open(directory, {layout.BOOTSTRAP: _with_footer(data)})


def backup(data: bytes, directory: Path) -> None:
    content = _with_footer(data)
    head = _backup()[0] | {"sha256": hashlib.sha256(content).hexdigest()}
    _read_backup(directory, json.dumps(head).encode(), content)


def backup_header(data: bytes, directory: Path) -> None:
    _read_backup(directory, data, _backup()[1])


def quorum_state(data: bytes, directory: Path) -> None:
    """A JSON object gets the right CRC. What is read must be fit for the next vote."""
    with contextlib.suppress(ValueError, RecursionError):
        if isinstance(fields := json.loads(data), dict):
            fields.pop("crc32c", None)
            crc = crc32c(json.dumps(fields, sort_keys=True, separators=(",", ":")).encode())
            data = json.dumps(fields | {"crc32c": crc}).encode()
    (directory / layout.QUORUM_STATE).write_bytes(data)
    state = QuorumStateFile(RealFiles(), directory).read()
    struct.pack(">iii", state.epoch, state.leader_id or 0, state.voted.id if state.voted else 0)


def meta_properties(data: bytes, directory: Path) -> None:
    path = directory / layout.META_PROPERTIES
    path.write_bytes(data)
    meta = read_meta(RealFiles(), directory)
    path.write_bytes(meta.encode())
    assert read_meta(RealFiles(), directory) == meta


def _verify_and_open(directory: Path, files: dict[str, bytes]) -> None:
    """As `quorate log verify`, and as a controller's start."""
    for name in (layout.META_PROPERTIES, layout.QUORUM_STATE):
        (directory / name).write_bytes(released_files()[f"controller-1/{name}"])
    for name, content in files.items():
        (directory / name).write_bytes(content)
    with contextlib.suppress(*_ERRORS), records_may_contradict():
        verify_directory(directory)
    config = LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
    open_directory(directory, node_id=NodeId(1), is_controller=True, log_config=config).close()


@contextlib.contextmanager
def records_may_contradict() -> Iterator[None]:
    """A replay stops at a record that cannot be true. In a snapshot it reports that as InvariantViolated."""
    try:
        yield
    except ReplayError:
        pass
    except InvariantViolated as error:
        if not isinstance(error.__cause__, ReplayError | MalformedRecord):
            raise


def _with_footer(data: bytes) -> bytes:
    """The batches, and a footer with their count and SHA-256 if they are intact."""
    content = b"".join(with_checksums(data))
    try:
        batches = [*decode_batches(content)]
    except CorruptBatch:
        return content
    count = sum(batch.record_count for batch in batches if not batch.is_control)
    footer = RecordBatch.seal_payload(
        encode_payload([SnapshotFooterRecord(record_count=count, digest=hashlib.sha256(content).digest())]),
        record_count=1,
        base_offset=Offset(batches[-1].end_offset % 2**63),
        epoch=batches[-1].epoch,
        append_time_ms=0,
        is_control=True,
    )
    return content + footer.data


def _read_backup(directory: Path, head: bytes, content: bytes) -> None:
    """A restore writes the cluster id to meta.properties."""
    (directory / "backup").write_bytes(head + b"\n" + content)
    found = read_backup(directory / "backup")
    assert isinstance(found.cluster_id, str)
    assert found.cluster_id.isprintable()
    assert type(found.snapshot_id.offset) is type(found.snapshot_id.epoch) is int


def _backup() -> tuple[dict, bytes]:
    head, _, content = released_files()["backup.snapshot"].partition(b"\n")
    return json.loads(head), content


def _backup_id() -> OffsetAndEpoch:
    point = _backup()[0]["snapshot_id"]
    return OffsetAndEpoch(point["end_offset"], point["epoch"])


def _before_footer(content: bytes) -> list[bytes]:
    return [without_checksums([*decode_batches(content)][:-1])]


@contextlib.contextmanager
def _released_log() -> Iterator[LogFiles]:
    with tempfile.TemporaryDirectory() as name:
        Path(name, _SEGMENT).write_bytes(released_files()[f"controller-1/{_SEGMENT}"])
        yield LogFiles.at(Path(name))


def _segment_seeds() -> list[bytes]:
    with _released_log() as log:
        batches = [*log.batches()]
    return [without_checksums(batches[:count]) for count in (1, 3, len(batches))]


def _mutate(data: bytes, rng: random.Random) -> bytes | None:
    """Changes the records of one batch."""
    pieces, head = data[1:].split(SEPARATOR), HEADER_BYTES - 8
    at = rng.randrange(len(pieces))
    if (found := mutated_rows(pieces[at][head:], rng)) is None:
        return None
    pieces[at] = pieces[at][: head - 12] + found[0].to_bytes(4) + pieces[at][head - 8 : head] + found[1]
    return data[:1] + SEPARATOR.join(pieces)


def _of_both_nodes(name: str) -> list[bytes]:
    return [released_files()[f"{node}/{name}"] for node in ("controller-1", "broker-101")]


TARGET: Final = Target(
    (
        Parser(segment, _ERRORS, _segment_seeds),
        Parser(raw_segment, _ERRORS, lambda: [released_files()[f"controller-1/{_SEGMENT}"]]),
        Parser(snapshot, _ERRORS, lambda: _before_footer(_backup()[1])),
        Parser(
            bootstrap, _ERRORS, lambda: _before_footer(released_files()["controller-1/bootstrap.checkpoint"])
        ),
        Parser(backup, (Refused,), lambda: _before_footer(_backup()[1])),
        Parser(backup_header, (Refused,), lambda: [json.dumps(_backup()[0]).encode()]),
        Parser(quorum_state, (StorageRefused,), lambda: _of_both_nodes(layout.QUORUM_STATE)),
        Parser(meta_properties, (StorageRefused,), lambda: _of_both_nodes(layout.META_PROPERTIES)),
    ),
    (
        "raft/log/",
        "raft/core/voters.py",
        "metadata/records/batch.py",
        *(f"metadata/image/{name}.py" for name in ("loading", "committed", "transactions")),
        "procedures/backups/backup.py",
        *(f"disks/metadata_logs/{name}.py" for name in ("verify", "offline_log", "quorate_log")),
    ),
    _mutate,
)
