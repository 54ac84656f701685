"""The snapshots of an ensemble: exact, although the tree changes while they are written (pure). A stored format.

Each record is a block, whose first byte is its kind:

    H  format u8 · last zxid i64 · whether the ensemble is founded
    S  sessions: id i64 · timeout i32 · password · attachment i64 · number i64
    Z  znodes (`records.write_node`), each after its parent

A znode that is about to change is copied first, without its data (`ZnodeTree.before_change`).
"""

import copy
from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorate.ensemble.records import FORMAT, read_nodes, write_node
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError, check
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import Steps
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.paths import UNDELETABLE
from quorate.metadata.zookeeper.sessions import Session
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.tree import Node

BLOCK_BYTES: Final = 32 * 1024
"""A block ends with the row that reaches this size. Writing or loading it takes a few milliseconds."""
MAX_PATH_AND_ACL_BYTES: Final = 6 * 1024 * 1024
"""Path and ACL of an imported znode. With data of `MAX_REQUEST_BYTES` its block fits `MAX_STORED_BATCH_BYTES`."""
_HEADER: Final = b"H"
_SESSIONS: Final = b"S"
_ZNODES: Final = b"Z"


class SnapshotEncoder:
    """The state as it is now. The tree copies on write until `close`."""

    def __init__(self, state: ServerState[Any], block_bytes: int = BLOCK_BYTES) -> None:
        check(state.tree.before_change is None, "another snapshot is in progress")
        self._zxid, self._is_founded = state.last_zxid, state.is_founded
        self._block_bytes = block_bytes
        self._tree: Final = state.tree
        self._paths = list(state.tree.nodes)
        self._originals: dict[str, Node] = {}
        self._sessions = [(session, one, one.number) for session, one in state.sessions.items()]
        state.tree.before_change = self._keep_original

    def records(self) -> Iterator[OpaqueRecord]:
        header = Writer().raw(_HEADER).byte(FORMAT).i64(self._zxid).flag(self._is_founded)
        yield OpaqueRecord(data=header.done())
        rows = Writer()
        for session, one, number in self._sessions:
            rows.i64(session).i32(one.timeout_ms).buffer(one.password).i64(one.attachment).i64(number)
            if len(rows) >= self._block_bytes or session == self._sessions[-1][0]:
                yield OpaqueRecord(data=_SESSIONS + rows.done())
                rows = Writer()
        for path in self._paths:
            original = self._originals.pop(path, None)
            write_node(rows, path, self._tree.nodes[path] if original is None else original)
            if len(rows) >= self._block_bytes or path is self._paths[-1]:
                yield OpaqueRecord(data=_ZNODES + rows.done())
                rows = Writer()

    def close(self) -> None:
        self._tree.before_change = None

    def _keep_original(self, path: str) -> None:
        node = self._tree.nodes[path]
        if node.czxid <= self._zxid and path not in self._originals:
            self._originals[path] = copy.copy(node)


def load_state(batches: Iterable[RecordBatch]) -> Steps[ServerState[Any]]:
    """A step for each block. A snapshot without blocks is a new tree.

    Raises:
        InvariantViolated: it is not a snapshot of an ensemble, or a later release wrote it.
    """
    state: ServerState[Any] = ServerState()
    is_first = True
    for batch in batches:
        for record in () if batch.is_control else batch.records():
            if not isinstance(record, OpaqueRecord) or is_first != record.data.startswith(_HEADER):
                raise InvariantViolated("the snapshot is not one of a ZooKeeper ensemble")
            try:
                _load_block(state, record.data)
            except RemoteProtocolError as error:
                raise InvariantViolated(f"a block of the snapshot cannot be read: {error}") from None
            is_first = False
            yield
    check(state.tree.nodes.keys() >= UNDELETABLE, "the snapshot lacks the root or /zookeeper")
    return state


def read_block(block: bytes) -> list[tuple[str, Node]] | ServerState[Any]:
    """One block alone: its znodes, or a state with only its sessions or its header.

    Raises:
        RemoteProtocolError, InvariantViolated: invalid data, or that of a later release.
    """
    if block.startswith(_ZNODES):
        return list(read_nodes(Reader(block, 1)))
    state: ServerState[Any] = ServerState()
    _load_block(state, block)
    return state


def is_block(data: bytes) -> bool:
    """A record of the log begins with its format instead."""
    return data[:1] in (_HEADER, _SESSIONS, _ZNODES)


def _load_block(state: ServerState[Any], block: bytes) -> None:
    kind, reader = block[:1], Reader(block, 1)
    if kind == _ZNODES:
        for path, node in read_nodes(reader):
            if path in state.tree.nodes:
                raise InvariantViolated(f"the snapshot has {path!r:.300} twice")
            state.tree.add(path, node)
    elif kind == _SESSIONS:
        while not reader.at_end():
            session = reader.i64()
            state.sessions[session] = Session(
                reader.i32(), reader.buffer() or b"", reader.i64(), reader.i64()
            )
    elif kind == _HEADER and reader.byte() == FORMAT:
        state.last_zxid, state.is_founded = reader.i64(), reader.flag()
        state.tree.clear()
    else:
        raise InvariantViolated(
            f"the snapshot has a block that begins with {block[:2]!r}: a later release wrote it"
        )
