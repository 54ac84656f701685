"""Decodes ZooKeeper's requests, and encodes its responses (pure). Types are those of ZooDefs.OpCode.

Messages are length-prefixed. The first one of a connection is the connect request, without a header. All others begin
with the client's request number (xid) and the request type.
"""

import enum
import struct
from collections.abc import Collection, Iterable, Sequence
from typing import Final

import attrs

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.steps import STEP_ZNODES, Steps, is_step_end
from quorate.metadata.values import value_class
from quorate.zookeeper import java_text
from quorate.zookeeper.acls import MAX_ACL_ENTRIES, Acl, Identity, shown_name, without_aliases
from quorate.zookeeper.jute import Reader, RequestReader, Writer, encoded_buffer, encoded_stat
from quorate.zookeeper.pending_write import InvalidCreate, SetAcl, Write
from quorate.zookeeper.tree import Applied, Node
from quorate.zookeeper.watches import WatchKind
from quorate.zookeeper.znodes import (
    CONTAINER,
    MAX_TTL_MS,
    Check,
    Create,
    Delete,
    ErrorCode,
    MultiFailed,
    SetData,
    Stat,
    WatchEvent,
    Znode,
    ZooKeeperError,
)

WATCH_XID: Final = -1
PING_XID: Final = -2
PASSWORD_BYTES: Final = 16
_SYNC_CONNECTED: Final = 3
"""The KeeperState in every watch event."""
_STEP_CHARACTERS: Final = 4_096
_EPHEMERAL: Final = 1
_SEQUENTIAL: Final = 2
_CONTAINER: Final = 4
_WITH_TTL: Final = (5, 6)
_SEQUENTIAL_MODES: Final = (_SEQUENTIAL, _SEQUENTIAL | _EPHEMERAL, 6)
_MODES_WITHOUT_TTL: Final = range(_CONTAINER + 1)
_ADDED_KINDS: Final = {0: WatchKind.PERSISTENT, 1: WatchKind.RECURSIVE}
_REMOVED_KINDS: Final = {3: tuple(WatchKind), **{kind.value: (kind,) for kind in WatchKind}}


class OpCode(enum.IntEnum):
    """The request types, with ZooKeeper's numbers (ZooDefs.OpCode)."""

    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN_2 = 12
    CHECK = 13
    MULTI = 14
    CREATE_2 = 15
    RECONFIG = 16
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    SET_WATCHES = 101
    SASL = 102
    GET_EPHEMERALS = 103
    GET_ALL_CHILDREN_NUMBER = 104
    SET_WATCHES_2 = 105
    ADD_WATCH = 106
    WHO_AM_I = 107
    CLOSE = -11


_KINDS: Final = {kind.value: kind for kind in OpCode if kind is not OpCode.CHECK}
"""The request types by number. CHECK is left out, because it is only an op of a multi."""
_CREATES_WITH_STAT: Final = frozenset({OpCode.CREATE_2, OpCode.CREATE_CONTAINER, OpCode.CREATE_TTL})
_CREATES: Final = _CREATES_WITH_STAT | {OpCode.CREATE}
_IN_MULTI: Final = {kind.value: kind for kind in (*_CREATES, OpCode.DELETE, OpCode.SET_DATA, OpCode.CHECK)}
SINGLE_WRITES: Final = _CREATES | {OpCode.DELETE, OpCode.SET_DATA, OpCode.SET_ACL}
"""Each of these requests changes one znode."""
AUTHENTICATION_KINDS: Final = frozenset({OpCode.AUTH, OpCode.SASL})
REPLICATED_KINDS: Final = SINGLE_WRITES | {OpCode.MULTI, OpCode.SYNC, OpCode.CLOSE}
"""The requests that an ensemble's leader turns into records."""
_ERROR: Final = -1
"""The type of results in a failed multi, and of the end marker."""
_HEADER: Final = struct.Struct("!iqi")
"""A response begins with the xid, the zxid and the error code."""
_REQUEST_HEADER: Final = struct.Struct("!ii")
_OP_HEADER: Final = struct.Struct("!i?i")
"""Each op of a multi, and each result, begins with its type, whether it is the end marker, and an error code."""
_PING: Final = Writer().i32(PING_XID).i32(OpCode.PING).done()
_STEP_BYTES: Final = 8 * 1024
"""The bytes of a multi that one step decodes, or of a response that it encodes."""
_SHORT_BYTES: Final = 1024
_WITH_LISTS: Final = frozenset({OpCode.MULTI_READ, OpCode.SET_WATCHES, OpCode.SET_WATCHES_2})


@attrs.frozen
class Connect:
    """The connect request, which opens or resumes a session."""

    last_zxid: int
    """The newest zxid that the client has seen: it must not see an older state."""
    timeout_ms: int
    session: int
    """The id of the session to resume, or 0 to open a new one."""
    password: bytes = attrs.field(repr=False)
    has_read_only: bool
    """Whether the client supports read-only servers (since 3.4): then the response has that field."""


@attrs.frozen
class Read:
    path: str
    watch: bool


@attrs.frozen
class Auth:
    scheme: str
    credential: bytes | None = attrs.field(repr=False)


@attrs.frozen
class SetWatches:
    zxid: int
    data: list[str]
    exist: list[str]
    child: list[str]
    persistent: list[str] = attrs.Factory(list)
    recursive: list[str] = attrs.Factory(list)


@attrs.frozen
class Watches:
    """The watches that a request adds, checks or removes."""

    path: str
    kinds: tuple[WatchKind, ...]


@value_class
class Multi:
    ops: list[Write]
    kinds: list[OpCode]
    """The type of each op's result: create and create2 have different results."""


@attrs.frozen
class MultiRead:
    """Many reads in one request, without watches (ZOOKEEPER-1416); each has its own result."""

    reads: list[tuple[OpCode, str]]


Body = Write | Read | Multi | MultiRead | Auth | SetWatches | Watches | str | bytes | None
"""The body of a request. `str`: its only field, a path; `bytes`: a token of SASL; None: it has no fields."""


@value_class
class Request:
    xid: int
    kind: OpCode
    body: Body


def read_connect(data: bytes) -> Connect:
    """Decodes a connect request. Raises RemoteProtocolError if the data is not one."""
    reader = Reader(data)
    reader.i32()  # the protocol version, always 0
    zxid, timeout_ms, session, password = reader.i64(), reader.i32(), reader.i64(), reader.buffer()
    has_read_only = not reader.at_end()
    return Connect(zxid, timeout_ms, session, password or b"", has_read_only)


def write_connected(timeout_ms: int, session: int, password: bytes, *, has_read_only: bool) -> bytes:
    """Encodes the connect response. A `timeout_ms` of 0 means an expired session or a wrong password."""
    writer = Writer().i32(0).i32(timeout_ms).i64(session).buffer(password)
    return framed(writer.flag(False) if has_read_only else writer)


class InvalidRequest(Exception):
    """A request with a valid header, and an invalid body or (UNIMPLEMENTED) an unknown type."""

    def __init__(self, xid: int, code: ErrorCode, why: str) -> None:
        super().__init__(why)
        self.xid: Final = xid
        self.code: Final = code


def is_ping(data: bytes) -> bool:
    return data == _PING


def read_single_write(data: bytes) -> Request | None:
    """Decodes a well-formed write of one znode without yielding. Returns None if `read_request` must decode it."""
    reader = RequestReader(data)
    try:
        xid, number = reader.fields(_REQUEST_HEADER)
        if number not in SINGLE_WRITES:
            return None
        kind = _KINDS[number]
        return Request(xid, kind, _write(kind, reader))
    except RemoteProtocolError, ZooKeeperError:
        return None


def read_request(data: bytes) -> Steps[Request]:
    """Decodes a request in steps.

    Raises RemoteProtocolError if it has no header or is an invalid authentication request. Raises InvalidRequest,
    whose code goes into the response, if its body is invalid.
    """
    reader = RequestReader(data)
    xid, number = reader.fields(_REQUEST_HEADER)
    kind = _KINDS.get(number)
    if kind is None:
        raise InvalidRequest(xid, ErrorCode.UNIMPLEMENTED, f"requests of type {number} are not supported")
    # Many requests that are each just below a step must not share one. A valid multi is weighed by its ops instead.
    is_long = len(data) > _SHORT_BYTES
    if is_long and kind in _WITH_LISTS:
        yield
    try:
        return Request(xid, kind, (yield from _body(kind, reader)))
    except RemoteProtocolError as e:
        if kind in AUTHENTICATION_KINDS:
            raise
        code = ErrorCode.MARSHALLING_ERROR
        why = str(e)
    except ZooKeeperError as e:
        code = e.code
        why = str(e)
    if is_long and kind is OpCode.MULTI:
        yield
    raise InvalidRequest(xid, code, f"{kind.name}: {why}")


def _body(kind: OpCode, reader: RequestReader) -> Steps[Body]:
    if kind in SINGLE_WRITES:
        return _write(kind, reader)
    match kind:
        case OpCode.MULTI:
            return (yield from _multi(reader))
        case OpCode.EXISTS | OpCode.GET_DATA | OpCode.GET_CHILDREN | OpCode.GET_CHILDREN_2:
            return Read(reader.path(), reader.flag())
        case OpCode.GET_ACL | OpCode.GET_ALL_CHILDREN_NUMBER:
            return reader.path()
        case OpCode.SYNC | OpCode.GET_EPHEMERALS:
            return reader.text()
        case OpCode.MULTI_READ:
            return (yield from _multi_read(reader))
        case OpCode.AUTH:
            reader.i32()  # an unused type
            return Auth(reader.text(), reader.buffer())
        case OpCode.SASL:
            return reader.buffer() or b""
        case OpCode.SET_WATCHES | OpCode.SET_WATCHES_2:
            zxid, lists = reader.i64(), []
            for _ in range(3 if kind is OpCode.SET_WATCHES else 5):
                lists.append((yield from _paths(reader)))  # noqa: PERF401  a comprehension cannot yield
            return SetWatches(zxid, *lists)
        case OpCode.ADD_WATCH | OpCode.CHECK_WATCHES | OpCode.REMOVE_WATCHES:
            return _watches(kind, reader.text(), reader.i32())
        case OpCode.RECONFIG:
            raise ZooKeeperError(ErrorCode.RECONFIG_DISABLED)
        case _:
            return None


def _watches(kind: OpCode, path: str, number: int) -> Watches:
    if number not in (_ADDED_KINDS if kind is OpCode.ADD_WATCH else _REMOVED_KINDS):
        raise RemoteProtocolError(f"{number} is no kind of watch")
    return Watches(path, (_ADDED_KINDS[number],) if kind is OpCode.ADD_WATCH else _REMOVED_KINDS[number])


def _create(kind: OpCode, reader: RequestReader, *, in_multi: bool) -> tuple[OpCode, Write]:
    """Decodes a create, and returns it with its effective request type.

    That type makes the znode a container or a TTL node. In a multi, the flags determine it.
    """
    path, data, acl, mode = reader.path(), reader.buffer(), reader.acl(MAX_ACL_ENTRIES), reader.i32()
    lifetime = reader.i64() if kind is OpCode.CREATE_TTL else 0
    if in_multi and mode == _CONTAINER:
        kind = OpCode.CREATE_CONTAINER
    elif in_multi and kind is OpCode.CREATE_TTL:
        kind = kind if mode in _WITH_TTL else OpCode.CREATE
    elif in_multi and mode not in _MODES_WITHOUT_TTL:
        raise RemoteProtocolError(f"{mode} are no flags of {kind.name}")
    if kind is OpCode.CREATE_TTL:
        is_valid = mode in _WITH_TTL and 0 < lifetime <= MAX_TTL_MS
    else:
        is_valid, lifetime = mode in _MODES_WITHOUT_TTL, CONTAINER if kind is OpCode.CREATE_CONTAINER else 0
    if not is_valid:
        return kind, InvalidCreate(path)
    is_ephemeral = not lifetime and bool(mode & _EPHEMERAL)
    return kind, Create(path, data, is_ephemeral, mode in _SEQUENTIAL_MODES, acl, lifetime)


def _write(kind: OpCode, reader: RequestReader) -> Write:
    match kind:
        case OpCode.SET_DATA:
            return SetData(reader.text(), reader.buffer(), reader.i32())
        case OpCode.DELETE:
            return Delete(reader.path(), reader.i32())
        case OpCode.CHECK:
            return Check(reader.path(), reader.i32())
        case OpCode.SET_ACL:
            return SetAcl(reader.text(), reader.acl(MAX_ACL_ENTRIES), reader.i32())
        case _:
            return _create(kind, reader, in_multi=False)[1]


def _paths(reader: Reader) -> Steps[list[str]]:
    paths: list[str] = []
    for _ in range(reader.count()):
        paths.append(reader.text())
        if is_step_end(len(paths)):
            yield
    return paths


def _multi(reader: RequestReader) -> Steps[Multi]:
    ops: list[Write] = []
    kinds: list[OpCode] = []
    step_start = 0
    while True:
        if reader.position - step_start > _STEP_BYTES:  # not by count: an op may have a long ACL
            step_start = reader.position
            yield
        number, is_end, _ = reader.fields(_OP_HEADER)
        if is_end:
            return Multi(ops, kinds)
        kind = _IN_MULTI.get(number)
        if kind is None:
            raise RemoteProtocolError(f"it cannot have an op of type {number}")
        kind, op = _create(kind, reader, in_multi=True) if kind in _CREATES else (kind, _write(kind, reader))
        kinds.append(kind)
        ops.append(op)


def _multi_read(reader: RequestReader) -> Steps[MultiRead]:
    reads: list[tuple[OpCode, str]] = []
    while True:
        number, is_end, _ = reader.fields(_OP_HEADER)
        if is_end:
            return MultiRead(reads)
        if number not in (OpCode.GET_DATA, OpCode.GET_CHILDREN):
            raise RemoteProtocolError(f"it cannot have an op of type {number}")
        reads.append((OpCode(number), reader.path()))
        reader.flag()  # a watch, which ZooKeeper does not set here either
        if is_step_end(len(reads)):
            yield


# -- responses


def framed(body: Writer) -> bytes:
    return encoded_buffer(body.done())


def _header(xid: int, zxid: int, code: int = 0) -> Writer:
    return Writer(_HEADER.pack(xid, zxid, code))


def write_ok(xid: int, zxid: int) -> bytes:
    return framed(_header(xid, zxid))


def write_error(xid: int, zxid: int, code: ErrorCode) -> bytes:
    return framed(_header(xid, zxid, code))


def write_single_result(xid: int, zxid: int, kind: OpCode, result: Applied) -> bytes:
    """Encodes the response to a successful write of one znode."""
    return encoded_buffer(_HEADER.pack(xid, zxid, 0) + _result(kind, result))


class ResponseTooLarge(Exception):
    """A response exceeds the size limit, so its request is rejected."""


class _LongResponse:
    """Collects a response in pieces, so that no step copies all of it."""

    def __init__(self, xid: int, zxid: int, max_bytes: int | None = None) -> None:
        self.writer = _header(xid, zxid)
        self._max_bytes = max_bytes
        self._pieces: list[bytes] = []
        self._size = 0

    def end_piece_if_full(self) -> bool:
        """Ends the current piece if it is full. Returns True if it did, and the caller should then yield.

        Raises ResponseTooLarge if the response exceeds its limit.
        """
        if len(self.writer) < _STEP_BYTES:
            return False
        self._end_piece()
        return True

    def pieces(self) -> list[bytes]:
        """Returns the complete frame as a list of pieces. Raises ResponseTooLarge."""
        self._end_piece()
        self._pieces[0] = self._size.to_bytes(4, "big") + self._pieces[0]
        return self._pieces

    def multi_pieces(self) -> list[bytes]:
        self.writer.raw(_OP_HEADER.pack(_ERROR, True, _ERROR))
        return self.pieces()

    def _end_piece(self) -> None:
        self._size += len(self.writer)
        if self._max_bytes is not None and self._size > self._max_bytes:
            raise ResponseTooLarge
        self._pieces.append(self.writer.done())
        self.writer = Writer()


def write_multi(
    xid: int, zxid: int, kinds: Sequence[OpCode], results: Iterable[Applied]
) -> Steps[list[bytes]]:
    response = _LongResponse(xid, zxid)
    for kind, result in zip(kinds, results, strict=True):
        number = OpCode.CREATE_2 if kind in _CREATES_WITH_STAT else kind
        response.writer.raw(_OP_HEADER.pack(number, False, 0) + _result(kind, result))
        if response.end_piece_if_full():
            yield
    return response.multi_pieces()


def write_multi_failed(xid: int, zxid: int, count: int, failed: MultiFailed) -> Steps[list[bytes]]:
    """Encodes a failed multi. Earlier ops get code 0 (rolled back), later ones RUNTIME_INCONSISTENCY (not tried)."""
    response = _LongResponse(xid, zxid)
    for index in range(count):
        code = ErrorCode.OK if index < failed.index else ErrorCode.RUNTIME_INCONSISTENCY
        code = failed.code if index == failed.index else code
        response.writer.i32(_ERROR).flag(False).i32(code).i32(code)
        if response.end_piece_if_full():
            yield
    return response.multi_pieces()


def _result(kind: OpCode, result: Applied) -> bytes:
    if isinstance(result, Stat):
        return encoded_stat(result)
    if isinstance(result, tuple):
        path, stat = result
        created = encoded_buffer(path.encode())
        return created + encoded_stat(stat) if kind in _CREATES_WITH_STAT else created
    return b""


def write_data(xid: int, zxid: int, znode: Znode) -> bytes:
    return framed(_header(xid, zxid).buffer(znode.data).stat(znode.stat))


def write_multi_read(
    xid: int, zxid: int, results: Iterable[tuple[OpCode, Node | ErrorCode]], max_bytes: int
) -> Steps[list[bytes]]:
    """Encodes the response to a multi-read, in steps. Raises ResponseTooLarge."""
    response = _LongResponse(xid, zxid, max_bytes)
    for count, (kind, result) in enumerate(results, 1):
        if isinstance(result, ErrorCode):
            response.writer.i32(_ERROR).flag(False).i32(result).i32(result)
        elif kind is OpCode.GET_DATA:
            response.writer.i32(kind).flag(False).i32(0).buffer(result.data).stat(result.stat())
        else:
            response.writer.i32(kind).flag(False).i32(0)
            yield from _write_names(response, result.children or ())
        if response.end_piece_if_full() or count % STEP_ZNODES == 0:
            yield
    return response.multi_pieces()


def write_stat(xid: int, zxid: int, stat: Stat) -> bytes:
    return framed(_header(xid, zxid).stat(stat))


def write_children(xid: int, zxid: int, kind: OpCode, parent: Node, max_bytes: int) -> Steps[list[bytes]]:
    """Encodes the list of a znode's children, in steps. Raises ResponseTooLarge."""
    response = _LongResponse(xid, zxid, max_bytes)
    yield from _write_names(response, parent.children or ())
    if kind is OpCode.GET_CHILDREN_2:
        response.writer.stat(parent.stat())
    return response.pieces()


def write_listing(xid: int, zxid: int, kind: OpCode, parent: Node, listing: bytes, max_bytes: int) -> bytes:
    """Returns what `write_children` would, from the encoded count and names. Raises ResponseTooLarge."""
    writer = _header(xid, zxid).raw(listing)
    if kind is OpCode.GET_CHILDREN_2:
        writer.stat(parent.stat())
    if len(writer) > max_bytes:
        raise ResponseTooLarge
    return framed(writer)


def write_paths(xid: int, zxid: int, paths: Collection[str], max_bytes: int) -> Steps[list[bytes]]:
    """Encodes a list of paths, in steps. Raises ResponseTooLarge."""
    response = _LongResponse(xid, zxid, max_bytes)
    yield from _write_names(response, paths)
    return response.pieces()


def _write_names(response: _LongResponse, names: Collection[str]) -> Steps[None]:
    response.writer.i32(len(names))
    for name in names:
        response.writer.text(name)
        if response.end_piece_if_full():
            yield


def write_acl(xid: int, zxid: int, acl: tuple[Acl, ...], stat: Stat) -> bytes:
    return framed(_header(xid, zxid).acl(acl).stat(stat))


def write_synced(xid: int, zxid: int, path: str) -> Steps[list[bytes]]:
    """Encodes a sync response, in steps. Its path is unchecked, so it may fill a request and have any character."""
    parts: list[bytes] = []
    for start in range(0, len(path), _STEP_CHARACTERS):
        if start:
            yield
        parts.append(java_text.encoded(path[start : start + _STEP_CHARACTERS]))
    return [framed(_header(xid, zxid).buffer(b"".join(parts)))]


def write_number(xid: int, zxid: int, number: int) -> bytes:
    return framed(_header(xid, zxid).i32(number))


def write_token(xid: int, zxid: int, token: bytes | None) -> bytes:
    return framed(_header(xid, zxid).buffer(token))


def write_auth_failure(xid: int, code: ErrorCode) -> bytes:
    """Encodes an authentication failure. Without the null token, Java's client reports none and retries forever."""
    return framed(_header(xid, 0, code).buffer(None))


def write_identities(xid: int, zxid: int, identities: Collection[Identity]) -> bytes:
    shown = without_aliases(identities)
    writer = _header(xid, zxid).i32(len(shown))
    for identity in shown:
        writer.text(identity.scheme).text(shown_name(identity))
    return framed(writer)


def write_event(event: WatchEvent) -> bytes:
    return framed(_header(WATCH_XID, event.zxid).i32(event.type).i32(_SYNC_CONNECTED).text(event.path))
