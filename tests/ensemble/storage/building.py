"""Writes the files that the readers take: those of releases 0.1, and Apache's."""

import zlib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from crc32c import crc32c

from quorate.ensemble.records import Entry, write_entry, write_node
from quorate.ensemble.snapshot import load_state
from quorate.ensemble.storage.old_format import MAGIC
from quorate.metadata.files import Files, RealFiles
from quorate.metadata.steps import finish
from quorate.raft.log.layout import snapshot_id_of
from quorate.raft.log.snapshot_files import read_batches
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.jute import Writer
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Transaction

_ENTRY_HEAD_BYTES: Final = 25
_LIFETIME_BYTES: Final = 8


def first_state(directory: Path, files: Files | None = None) -> ServerState[Any]:
    """What a member loads from the only snapshot of a directory."""
    files = files or RealFiles()
    (name,) = filter(snapshot_id_of, files.names(directory))
    file = files.open(directory / name, "read")
    try:
        return finish(load_state(batch for _, batch in read_batches(file)))
    finally:
        file.close()


# ---- releases 0.1 ------------------------------------------------------------------------------------


def frame(payload: bytes) -> bytes:
    return MAGIC + Writer().i32(len(payload)).done() + crc32c(payload).to_bytes(4) + payload


def journal_payload(transaction: Transaction, flushed_zxid: int | None = None) -> bytes:
    flushed = Writer().i64(transaction.zxid - 1 if flushed_zxid is None else flushed_zxid).done()
    return flushed + finish(write_entry(Entry(transaction)))[_ENTRY_HEAD_BYTES:]


def journal(transactions: Iterable[Transaction]) -> bytes:
    return b"".join(frame(journal_payload(one)) for one in transactions)


def old_snapshot_payloads(state: ServerState[Any]) -> list[bytes]:
    sessions, rows = Writer().raw(b"S"), b"R"
    for session, one in state.sessions.items():
        sessions.i64(session).i32(one.timeout_ms).buffer(one.password)
    for path, node in state.tree.nodes.items():
        write_node(row := Writer(), path, node)
        rows += row.done()[:-_LIFETIME_BYTES]
    return [sessions.done(), rows, Writer().raw(b"E").i64(state.last_zxid).i64(len(state.tree)).done()]


def old_snapshot(state: ServerState[Any]) -> bytes:
    return b"".join(map(frame, old_snapshot_payloads(state)))


# ---- Apache ------------------------------------------------------------------------------------------


def apache_node(path: str, data: bytes = b"", *, acl: int = -1, owner: int = 0, zxid: int = 0) -> bytes:
    row = Writer().text(path).buffer(data).i64(acl).i64(zxid).i64(zxid).i64(5).i64(5)
    return row.i32(0).i32(0).i32(0).i64(owner).i64(zxid).done()


def apache_snapshot(
    *nodes: bytes, acls: Mapping[int, tuple[Acl, ...]] | None = None, sessions: Iterable[int] = ()
) -> bytes:
    """It has the root besides."""
    writer = Writer().raw(b"ZKSN").i32(2).i64(-1).i32(len(sessions := [*sessions]))
    for session in sessions:
        writer.i64(session).i32(6000)
    writer.i32(len(acls or ()))
    for number, acl in (acls or {}).items():
        writer.i64(number).acl(acl)
    return sealed(writer.raw(b"".join([apache_node(""), *nodes])).text("/").done())


def sealed(content: bytes) -> bytes:
    return Writer().raw(content).i64(zlib.adler32(content)).text("/").done()


def apache_header(zxid: int, kind: int, session: int = 7) -> Writer:
    return Writer().i64(session).i32(0).i64(zxid).i64(9).i32(kind)


def apache_create(zxid: int, path: str, data: bytes = b"", acl: tuple[Acl, ...] = OPEN) -> bytes:
    return apache_header(zxid, 1).text(path).buffer(data).acl(acl).flag(False).i32(1).done()


def apache_log(*transactions: bytes) -> bytes:
    entries = [Writer().i64(zlib.adler32(one)).buffer(one).raw(b"B").done() for one in transactions]
    return b"ZKLG\0\0\0\2" + bytes(8) + b"".join(entries)
