"""Encodes and reads the journal file in which `migrate offline prepare` records a Kafka log directory's original
state, so that `revert` can restore it.

Kafka ignores the file. It is synced before the first change, and removed after the last change was undone. If the
broker has run in KRaft mode, `revert` keeps the journal under another name, as evidence of that run and so that
`prepare` can undo the revert.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Annotated, Final

import attrs

from quorate.disks.kafka_disks.inventory import FileName, Id, Int64
from quorate.disks.kafka_disks.segments import Unreadable, read_small
from quorate.disks.kafka_disks.typed_json import ADDED, Rule, decoder, plain

JOURNAL: Final = "quorate-offline.journal"
REVERTED: Final = "quorate-offline.reverted"
ABSENT: Final = -1

_HEAD: Final = b"quorate-offline-journal 1 "
_Size = Annotated[int, Rule("a small file's size", lambda size: ABSENT <= size < 2**31)]


@attrs.frozen(kw_only=True)
class Journal:
    """The state of one log directory before `prepare`, which `revert` needs to restore it."""

    manifest: str
    """The manifest's digest."""
    fingerprint: str
    kraft_config: str
    """The path of the new server.properties."""
    old_meta: str
    """The bytes of meta.properties, as Latin-1."""
    topic_id_files: Mapping[FileName, _Size]
    """The replicas that get a partition.metadata file, with the size of the zero-filled file that they had, or
    `ABSENT`.
    """
    strays: tuple[FileName, ...]
    """The replicas that the new broker was expected to set aside."""
    started: bool = False
    """Set by `revert` before it removes the traces of a start. In `REVERTED`, `fingerprint` is of that moment."""
    directory_id: Id | None = attrs.field(default=None, metadata=ADDED)
    """The directory id under which the broker ran in KRaft mode, if it differs from the manifest's."""
    metadata_end: Int64 | None = attrs.field(default=None, metadata=ADDED)
    """The end offset of the metadata log that `revert` has removed."""
    ignored_keys: tuple[str, ...] | None = attrs.field(default=None, metadata=ADDED)
    """The keys of the old server.properties that the old broker ignored. None if its release made no difference."""


def journal_bytes(journal: Journal) -> bytes:
    content = json.dumps(journal, default=plain, sort_keys=True).encode() + b"\n"
    return _first_line(content) + b"\n" + content


def read_journal(directory: str, name: str = JOURNAL) -> Journal | None:
    """Reads a directory's journal, or returns None if there is none. Raises `Unreadable` if it is damaged."""
    path = f"{directory}/{name}"
    data = read_small(path)
    if data is None:
        return None
    first, _, content = data.partition(b"\n")
    if first != _first_line(content):
        raise Unreadable(path, "it is damaged, or another release of Quorate wrote it")
    try:
        journal: Journal = decoder(Journal)(json.loads(content))
    except (ValueError, RecursionError) as error:
        raise Unreadable(path, str(error)) from error
    return journal


def _first_line(content: bytes) -> bytes:
    return _HEAD + hashlib.sha256(content).hexdigest().encode()
