"""Defines and encodes Forward, the request in which a ZooKeeper server passes client traffic to the leader (pure).

It carries session handshakes, writes and *touches*, which are client heartbeats. An *attachment* is the zxid that
identifies a session's current connection. The module also has the request's results, and estimates a write's cost.

    Forward     format u8 · handshakes · writes · touches · the age of each touch (i32)
    handshake   ticket i64 · session i64 · password · timeout i32 · last zxid i64
    writes      session i64 · attachment i64 · identities · first number i64 · frames
    touch       session i64 · attachment i64
    Accepted    zxid i64 · refused sessions

Each list begins with its length (i32). Texts and buffers are in Jute, as in ZooKeeper's own messages.
"""

import enum
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.records import FORMAT, why_incompatible
from quorate.metadata.errors import RemoteProtocolError
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.zookeeper.acls import OPEN, Identity
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.messages import Multi, OpCode, Request
from quorate.zookeeper.znodes import Create

MAX_ITEMS: Final = 10_000
"""The most items in each list of a Forward."""
LIGHT_WORK: Final = 8
"""The most work, counted in short writes, that a *light* connection has to send; see `TurnQueue` and `Intake`."""
RETRY_MS: Final = 10
"""The delay before a member retries a Forward that the leader has not accepted."""
_MAX_IDENTITIES: Final = 1024
_MULTI: Final = OpCode.MULTI.to_bytes(4, "big")
HEADER_BYTES: Final = 8
"""A client's request begins with its xid and its type."""
_TYPE: Final = slice(4, HEADER_BYTES)
_OP_BYTES: Final = 24
"""The approximate size of a short operation in a multi."""
_DATA_BYTES: Final = 4096
"""The amount of data that costs about as much as one short write."""


def write_cost(frame: bytes) -> int:
    """Estimates a write's cost without decoding it, as an equivalent number of short writes."""
    bytes_per_unit = _OP_BYTES if frame[_TYPE] == _MULTI else _DATA_BYTES
    return 1 + len(frame) // bytes_per_unit


def decoded_write_cost(request: Request, frame: bytes) -> int:
    """Estimates a decoded write's cost, counting the operations of a multi. The result is at most `write_cost`."""
    if not isinstance(request.body, Multi):
        return write_cost(frame)
    ops = request.body.ops
    acl_entries = sum([len(op.acl) for op in ops if isinstance(op, Create) and op.acl is not OPEN])
    return min(1 + len(ops) + acl_entries + len(frame) // _DATA_BYTES, write_cost(frame))


class Handshake(NamedTuple):
    """A client's request to open or resume a session."""

    ticket: int
    """A random number by which the member recognizes the resulting record."""
    session: int
    """The session to resume, or 0 for a new session."""
    password: bytes
    timeout_ms: int
    last_zxid: int

    def __repr__(self) -> str:
        """Leaves the password out."""
        return f"Handshake(ticket={self.ticket}, session={self.session})"


class Writes(NamedTuple):
    """Consecutive requests of one connection, as the client sent them."""

    session: int
    attachment: int
    identities: tuple[Identity, ...]
    first_number: int
    frames: Sequence[bytes]
    requests: Sequence[Request] = ()
    """The decoded frames, without the operations of a multi. Only the leader's own member provides them."""


class Touch(NamedTuple):
    """A client heartbeat that a member reports to the leader to extend the session; see `leases`."""

    session: int
    attachment: int
    age_ms: int = 0
    """The time since the client's heartbeat."""


class Forward(NamedTuple):
    """A member's request to the leader, with either handshakes, writes or touches.

    Handshakes are answered at once, writes once they are queued, and touches once the leadership is confirmed.
    """

    epoch: int
    handshakes: Sequence[Handshake] = ()
    writes: Sequence[Writes] = ()
    touches: Sequence[Touch] = ()


class Accepted(NamedTuple):
    """The result of an accepted Forward.

    The leader has queued the handshakes and writes, and extended the touched sessions.
    """

    zxid: int = 0
    """In a response to touches, a zxid that covers every record that was committed when they arrived."""
    refused: Sequence[int] = ()
    """The touched sessions that have ended or moved to another connection."""


class NotAccepted(enum.Enum):
    """The result of a Forward that the leader is not known to have accepted."""

    REFUSED = "the node does not lead, is busy, or was not reached"
    UNKNOWN = "no response came: the Forward may have been taken"


type Result = Accepted | NotAccepted
type OnResult = Callable[[Result], None]
type Send = Callable[[LeaderAndEpoch, Forward, OnResult], None]
"""Sends a Forward to the leader. It calls `OnResult` exactly once, possibly before it returns."""


def write_forward(forward: Forward) -> bytes:
    writer = Writer().byte(FORMAT).i32(len(forward.handshakes))
    for handshake in forward.handshakes:
        writer.i64(handshake.ticket).i64(handshake.session).buffer(handshake.password)
        writer.i32(handshake.timeout_ms).i64(handshake.last_zxid)
    writer.i32(len(forward.writes))
    for writes in forward.writes:
        writer.i64(writes.session).i64(writes.attachment).i32(len(writes.identities))
        for identity in writes.identities:
            writer.text(identity.scheme).text(identity.id)
        writer.i64(writes.first_number).i32(len(writes.frames))
        for frame in writes.frames:
            writer.buffer(frame)
    writer.i32(len(forward.touches))
    for touch in forward.touches:
        writer.i64(touch.session).i64(touch.attachment)
    for touch in forward.touches:
        writer.i32(touch.age_ms)
    return writer.done()


def read_forward(epoch: int, data: bytes) -> Forward:
    """Decodes a Forward. Raises RemoteProtocolError if it is malformed or has an incompatible format."""
    reader = Reader(data)
    sent_format = reader.byte()
    if (why := why_incompatible(sent_format, sent_format)) is not None:
        raise RemoteProtocolError(f"a member and its leader cannot work together: {why}")
    handshakes = [_read_handshake(reader) for _ in _items(reader, MAX_ITEMS)]
    all_writes = []
    frames_left = MAX_ITEMS
    for _ in _items(reader, MAX_ITEMS):
        writes = _read_writes(reader, frames_left)
        frames_left -= len(writes.frames)
        all_writes.append(writes)
    touches = [Touch(session=reader.i64(), attachment=reader.i64()) for _ in _items(reader, MAX_ITEMS)]
    touches = [touch._replace(age_ms=max(0, reader.i32())) for touch in touches]
    return Forward(epoch, handshakes, all_writes, touches)


def _read_handshake(reader: Reader) -> Handshake:
    return Handshake(
        ticket=reader.i64(),
        session=reader.i64(),
        password=reader.buffer() or b"",
        timeout_ms=reader.i32(),
        last_zxid=reader.i64(),
    )


def _read_writes(reader: Reader, max_frames: int) -> Writes:
    session = reader.i64()
    attachment = reader.i64()
    identities = tuple([Identity(reader.text(), reader.text()) for _ in _items(reader, _MAX_IDENTITIES)])
    first_number = reader.i64()
    frames = [reader.buffer() or b"" for _ in _items(reader, max_frames)]
    if max(map(len, frames), default=0) > MAX_REQUEST_BYTES:
        raise RemoteProtocolError(f"a forwarded request has more than {MAX_REQUEST_BYTES} bytes")
    return Writes(session, attachment, identities, first_number, frames)


def write_accepted(result: Accepted) -> bytes:
    writer = Writer().i64(result.zxid).i32(len(result.refused))
    for session in result.refused:
        writer.i64(session)
    return writer.done()


def read_accepted(data: bytes) -> Accepted:
    """Decodes the leader's result. Raises RemoteProtocolError if it is malformed."""
    reader = Reader(data)
    return Accepted(reader.i64(), [reader.i64() for _ in _items(reader, MAX_ITEMS)])


def _items(reader: Reader, limit: int) -> range:
    """Reads the length of a list, and returns a range of that length."""
    count = reader.count()
    if count > limit:
        raise RemoteProtocolError(f"a Forward has a list of {count} items, above the limit of {limit}")
    return range(count)
