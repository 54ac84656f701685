"""What a member sends to the leader for its clients, what it gets back, and the bytes of both (pure)."""

import enum
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, TypeAlias

from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.records import FORMAT, why_incompatible
from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.zookeeper.acls import Identity
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.messages import Kind, Request
from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER

MAX_ITEMS: Final = 10_000
"""Of each list in a Forward."""
RETRY_MS: Final = 10
"""After a Forward that the leader has not taken."""
_MAX_IDENTITIES: Final = 1024
_MULTI: Final = Kind.MULTI.to_bytes(4, "big")
_HEADER_BYTES: Final = 8
_OP_BYTES: Final = 24
"""A short op of a multi."""
_DATA_BYTES: Final = 4096
"""So much data takes about as long as a short write."""


def work_of(frame: bytes) -> int:
    """What a write costs, in short writes, as far as that is known without decoding it."""
    return 1 + len(frame) // (_OP_BYTES if frame[4:8] == _MULTI else _DATA_BYTES)


class Handshake(NamedTuple):
    """Opens a session, or resumes one."""

    ticket: int
    """Drawn by the member, which finds it again in the record."""
    session: int
    password: bytes
    timeout_ms: int
    last_zxid: int


class Writes(NamedTuple):
    """Consecutive requests of one connection, as the client sent them."""

    session: int
    attachment: int
    identities: tuple[Identity, ...]
    first_number: int
    frames: Sequence[bytes]
    requests: Sequence[Request] = ()
    """The same, decoded but for the ops of a multi. They are not sent: only the leader's own clients have them."""


class Touch(NamedTuple):
    """A client was heard from."""

    session: int
    attachment: int
    age_ms: int = 0
    """How long ago. Release 0.2 neither sends nor reads it."""


class Forward(NamedTuple):
    """It has one of the three lists; members of release 0.2 send handshakes and writes together.

    Handshakes are answered at once, writes once they are queued, and touches once the leadership is confirmed.
    """

    epoch: int
    handshakes: Sequence[Handshake] = ()
    writes: Sequence[Writes] = ()
    touches: Sequence[Touch] = ()


class Taken(NamedTuple):
    """The leader has queued the handshakes and the writes, and extended the sessions."""

    zxid: int = 0
    """For touches: it covers everything that was committed when they arrived."""
    refused: Sequence[int] = ()
    """The touched sessions that have ended, or have another attachment."""


class NotTaken(enum.Enum):
    REFUSED = "the node does not lead, is busy, or was not reached"
    UNKNOWN = "no response came: the Forward may have been taken"


Result: TypeAlias = Taken | NotTaken
OnResult: TypeAlias = Callable[[Result], None]
Send: TypeAlias = Callable[[LeaderAndEpoch, Forward, OnResult], None]
"""Calls `OnResult` exactly once, possibly before it returns."""


def in_format_1(forward: Forward) -> Forward:
    """For a leader of release 0.2, which rejects a whole Forward with a large request. Without one: the same object.

    A large request keeps only its header. So the leader refuses it in its turn, and later writes keep their numbers.
    """
    if all(len(frame) <= JUTE_MAXBUFFER for writes in forward.writes for frame in writes.frames):
        return forward
    return forward._replace(
        writes=[
            writes._replace(
                frames=[one if len(one) <= JUTE_MAXBUFFER else one[:_HEADER_BYTES] for one in writes.frames],
                requests=(),
            )
            for writes in forward.writes
        ]
    )


def write_forward(forward: Forward) -> bytes:
    writer = Writer().byte(FORMAT).i32(len(forward.handshakes))
    for one in forward.handshakes:
        writer.i64(one.ticket).i64(one.session).buffer(one.password).i32(one.timeout_ms).i64(one.last_zxid)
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
    """Raises: RemoteProtocolError: no member would have sent it."""
    reader = Reader(data)
    form = reader.byte()
    if (why := why_incompatible(form, form)) is not None:
        raise RemoteProtocolError(f"a member and its leader cannot work together: {why}")
    handshakes = [
        Handshake(reader.i64(), reader.i64(), reader.buffer() or b"", reader.i32(), reader.i64())
        for _ in _items(reader, MAX_ITEMS)
    ]
    writes, room = [], MAX_ITEMS
    for _ in _items(reader, MAX_ITEMS):
        session, attachment = reader.i64(), reader.i64()
        identities = tuple([Identity(reader.text(), reader.text()) for _ in _items(reader, _MAX_IDENTITIES)])
        first_number, frames = reader.i64(), [reader.buffer() or b"" for _ in _items(reader, room)]
        if max(map(len, frames), default=0) > MAX_REQUEST_BYTES:
            raise RemoteProtocolError(f"a forwarded request has more than {MAX_REQUEST_BYTES} bytes")
        room -= len(frames)
        writes.append(Writes(session, attachment, identities, first_number, frames))
    touches = [Touch(reader.i64(), reader.i64()) for _ in _items(reader, MAX_ITEMS)]
    if not reader.at_end():
        touches = [one._replace(age_ms=max(0, reader.i32())) for one in touches]
    return Forward(epoch, handshakes, writes, touches)


def write_taken(taken: Taken) -> bytes:
    writer = Writer().i64(taken.zxid).i32(len(taken.refused))
    for session in taken.refused:
        writer.i64(session)
    return writer.done()


def read_taken(data: bytes) -> Taken:
    """Raises: RemoteProtocolError."""
    reader = Reader(data)
    return Taken(reader.i64(), [reader.i64() for _ in _items(reader, MAX_ITEMS)])


def _items(reader: Reader, limit: int) -> range:
    count = reader.count()
    if count > limit:
        raise RemoteProtocolError(f"a Forward has a list of {count} items, above the limit of {limit}")
    return range(count)
