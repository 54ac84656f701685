"""Writes and loads the snapshots of an ensemble (pure). This is a stored format.

Each record of a snapshot is a block, whose first byte is its kind. The header comes first:

    H  format u8 · last zxid i64 · whether the ensemble is bootstrapped
    S  sessions: id i64 · timeout i32 · password · attachment i64 · number i64
    Z  znodes (`records.write_node`), each after its parent

A member goes on applying records while it writes a snapshot, block by block. Yet the snapshot is exact: it has the
state at one zxid, and no later change. Otherwise a restart would apply such a change twice (ZOOKEEPER-3145).
So the encoder lists the paths at its start, and the tree tells it of each znode that is about to change or go
(`ZnodeTree.before_change`). The encoder then copies that znode, and later writes the copy.
"""

import copy
from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorate.ensemble.records import FORMAT, read_nodes, write_node
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError, check
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import Steps
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.paths import UNDELETABLE
from quorate.zookeeper.sessions import Session
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.tree import Node

BLOCK_BYTES: Final = 32 * 1024
"""A block ends with the session or znode that reaches this size. Writing or loading it takes a few milliseconds."""
MAX_PATH_AND_ACL_BYTES: Final = 6 * 1024 * 1024
"""The limit for the path and the ACL of an imported znode together. With data of `MAX_REQUEST_BYTES`, its block
then still fits `MAX_STORED_BATCH_BYTES`."""
_HEADER: Final = b"H"
_SESSIONS: Final = b"S"
_ZNODES: Final = b"Z"


class SnapshotEncoder:
    """Encodes the state as it was when the encoder was made. The tree reports its changes to it until `close`."""

    def __init__(self, state: ServerState[Any], block_bytes: int = BLOCK_BYTES) -> None:
        check(state.tree.before_change is None, "another snapshot is in progress")
        self._zxid = state.last_zxid
        self._is_bootstrapped = state.is_bootstrapped
        self._block_bytes = block_bytes
        self._tree: Final = state.tree
        self._paths = list(state.tree.nodes)
        """The paths at `_zxid`. The tree keeps them in the order of their creation, so parents come first."""
        self._originals: dict[str, Node] = {}
        """The znodes that have changed or gone since `_zxid`, as they were then."""
        self._sessions = [
            (session_id, session, session.number) for session_id, session in state.sessions.items()
        ]
        """Each session with its id and its `number` at `_zxid`. That is the only field that changes in place."""
        state.tree.before_change = self._keep_original

    def records(self) -> Iterator[OpaqueRecord]:
        """Yields the blocks. The state may change between two of them."""
        header = Writer().raw(_HEADER).byte(FORMAT).i64(self._zxid).flag(self._is_bootstrapped)
        yield OpaqueRecord(data=header.done())
        yield from self._session_blocks()
        yield from self._znode_blocks()

    def close(self) -> None:
        """Ends the copying of znodes, so that another snapshot can begin."""
        self._tree.before_change = None

    def _session_blocks(self) -> Iterator[OpaqueRecord]:
        block = Writer()
        for session_id, session, number in self._sessions:
            block.i64(session_id).i32(session.timeout_ms).buffer(session.password)
            block.i64(session.attachment).i64(number)
            if len(block) >= self._block_bytes:
                yield OpaqueRecord(data=_SESSIONS + block.done())
                block = Writer()
        if len(block) > 0:
            yield OpaqueRecord(data=_SESSIONS + block.done())

    def _znode_blocks(self) -> Iterator[OpaqueRecord]:
        block = Writer()
        for path in self._paths:
            node = self._originals.pop(path, None)
            if node is None:
                node = self._tree.nodes[path]
            write_node(block, path, node)
            if len(block) >= self._block_bytes:
                yield OpaqueRecord(data=_ZNODES + block.done())
                block = Writer()
        if len(block) > 0:
            yield OpaqueRecord(data=_ZNODES + block.done())

    def _keep_original(self, path: str) -> None:
        """Copies a znode before its first change. The copy is shallow, so it shares the znode's data."""
        node = self._tree.nodes[path]
        is_in_snapshot = node.czxid <= self._zxid
        if is_in_snapshot and path not in self._originals:
            self._originals[path] = copy.copy(node)


def load_state(batches: Iterable[RecordBatch]) -> Steps[ServerState[Any]]:
    """Builds the state from a snapshot, with one step for each block. A snapshot without blocks gives a new tree.

    Raises:
        InvariantViolated: it is not a snapshot of an ensemble, or a later release wrote it.
    """
    state: ServerState[Any] = ServerState()
    is_first = True
    for batch in batches:
        if batch.is_control:
            continue
        for record in batch.records():
            # The first block must be the header, and no other block may be one.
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
    """Decodes one block without the others, for tools that print it.

    A block of znodes gives their list. Another block gives a state that has only its sessions, or only its header.

    Raises:
        RemoteProtocolError, InvariantViolated: the data is invalid, or a later release wrote it.
    """
    if block.startswith(_ZNODES):
        return list(read_nodes(Reader(block, 1)))
    state: ServerState[Any] = ServerState()
    _load_block(state, block)
    return state


def is_block(data: bytes) -> bool:
    """Tells a block of a snapshot from a record of the log, whose first byte is its format."""
    return data[:1] in (_HEADER, _SESSIONS, _ZNODES)


def _load_block(state: ServerState[Any], block: bytes) -> None:
    kind = block[:1]
    reader = Reader(block, 1)
    if kind == _ZNODES:
        for path, node in read_nodes(reader):
            if path in state.tree.nodes:
                raise InvariantViolated(f"the snapshot has {path!r:.300} twice")
            state.tree.add(path, node)
    elif kind == _SESSIONS:
        while not reader.at_end():
            session_id = reader.i64()
            state.sessions[session_id] = Session(
                timeout_ms=reader.i32(),
                password=reader.buffer() or b"",
                attachment=reader.i64(),
                number=reader.i64(),
            )
    elif kind == _HEADER and reader.byte() == FORMAT:
        state.last_zxid = reader.i64()
        state.is_bootstrapped = reader.flag()
        state.tree.clear()  # a new tree has the root and /zookeeper, which the snapshot brings too
    else:
        raise InvariantViolated(
            f"the snapshot has a block that begins with {block[:2]!r}: a later release wrote it"
        )
