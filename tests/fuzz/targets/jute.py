"""ZooKeeper's requests, and what members store and send to each other: records, snapshot blocks, Forward."""

import contextlib
import random
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from quorate.ensemble.forward import (
    Accepted,
    Forward,
    Handshake,
    Touch,
    Writes,
    read_accepted,
    read_forward,
    write_accepted,
    write_forward,
)
from quorate.ensemble.in_memory import InMemory, MemoryLink
from quorate.ensemble.records import read_entry, write_entry
from quorate.ensemble.settings import MemberSettings
from quorate.ensemble.snapshot import SnapshotEncoder, load_state
from quorate.metadata.errors import InvariantViolated, RemoteProtocolError
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import finish
from quorate.zookeeper import messages
from quorate.zookeeper.acls import OPEN, Acl, Identity
from quorate.zookeeper.jute import Writer
from quorate.zookeeper.messages import OpCode
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.znodes import JUTE_MAXBUFFER
from tests.fuzz.target import SEPARATOR, Parser, Target
from tests.rigs import zookeeper_requests as requests

_CONNECT: Final = Writer().i32(0).i64(0).i32(6000).i64(0).buffer(bytes(16)).flag(False).done()


def session(data: bytes, _: Path) -> None:
    """A connect request and further requests. Only the first may raise: the others cost their connection."""
    connect, *frames = data.split(SEPARATOR)
    request = messages.read_connect(connect)
    with _no_errors():
        _check_stored(_served(request, frames))


def forward(data: bytes, _: Path) -> None:
    """A leader takes it. The client of its one session is at another member."""
    found = read_forward(0, data)
    with _no_errors():
        assert read_forward(0, write_forward(found)) == found
        host = _served(messages.read_connect(_CONNECT), [])
        for connection in host.member.connections.all():
            host.member.on_gone(connection)
        host.member.serve_forward(found, lambda _result: None)
        host.run()
        _check_stored(host)


def taken(data: bytes, _: Path) -> None:
    assert read_accepted(write_accepted(found := read_accepted(data))) == found


def record(data: bytes, _: Path) -> None:
    entry = finish(read_entry(data))
    assert finish(read_entry(finish(write_entry(entry)))) == entry


def snapshot(data: bytes, _: Path) -> None:
    written = blocks(_loaded(data.split(SEPARATOR)[:1000]))
    with _no_errors():
        assert blocks(_loaded(written)) == written


def stream(data: bytes, _: Path) -> None:
    """Messages arrive in pieces of the size in the first byte."""
    frames, step = FrameBuffer(JUTE_MAXBUFFER), 1 + int.from_bytes(data[:1])
    found: list[bytes] = []
    for at in range(1, len(data), step):
        frames.feed(data[at : at + step])
        found += iter(frames.next_frame, None)
    assert data[1:].startswith(b"".join(Writer().buffer(one).done() for one in found))


@contextlib.contextmanager
def _no_errors() -> Iterator[None]:
    """A parser's own errors are faults here."""
    try:
        yield
    except (RemoteProtocolError, InvariantViolated) as error:
        raise AssertionError(repr(error)) from error


def _served(connect: messages.Connect, frames: list[bytes]) -> InMemory:
    host, link = InMemory(MemberSettings(), now_ms=5, rng=random.Random(1)), MemoryLink("127.0.0.1:1")
    host.member.connect(link.connection, connect)
    host.run()
    host.member.receive(link.connection, frames)
    host.run()
    return host


def _check_stored(host: InMemory) -> None:
    """The records and a snapshot each reproduce the tree."""
    replayed: ServerState[Any] = ServerState()
    for entry in host.take_entries():
        replayed.replay(entry.transaction)
    written = blocks(host.member.state)
    assert [one for one in blocks(replayed) if one[:1] != b"S"] == [one for one in written if one[:1] != b"S"]
    assert blocks(_loaded(written)) == written


def blocks(state: ServerState[Any]) -> list[bytes]:
    with contextlib.closing(SnapshotEncoder(state, 300)) as encoder:
        return [one.data for one in encoder.records()]


def _loaded(written: list[bytes]) -> ServerState[Any]:
    records = [OpaqueRecord(data=one) for one in written]
    return finish(load_state([RecordBatch.seal(records, base_offset=0, epoch=1, append_time_ms=0)]))


def _request(kind: OpCode) -> Writer:
    return Writer().i32(1).i32(kind)


def _in_multi(writer: Writer, kind: int) -> Writer:
    return writer.i32(kind).flag(kind < 0).i32(-1)


def _requests() -> Iterator[Writer]:
    acl = (Acl(31, "auth", ""), Acl(1, "ip", "10.0.0.0/8"), Acl(1, "digest", "bob:x"), *OPEN)
    yield _request(OpCode.CREATE).text("/a").buffer(b"one").acl(OPEN).i32(0)
    yield _request(OpCode.AUTH).i32(0).text("digest").buffer(b"alice:secret")
    yield _request(OpCode.CREATE_2).text("/a/b").buffer(None).acl(acl).i32(3)
    for kind in (OpCode.EXISTS, OpCode.GET_DATA, OpCode.GET_CHILDREN, OpCode.GET_CHILDREN_2):
        yield _request(kind).text("/a").flag(True)
    yield from (_request(kind).text("/a") for kind in (OpCode.SYNC, OpCode.GET_ACL))
    yield _request(OpCode.SET_WATCHES).i64(0).i32(1).text("/a").i32(1).text("/b").i32(1).text("/")
    yield _request(OpCode.SET_DATA).text("/a").buffer(b"two").i32(-1)
    yield _request(OpCode.SET_ACL).text("/a").acl(OPEN).i32(0)
    multi = _in_multi(_request(OpCode.MULTI), OpCode.CHECK).text("/a").i32(-1)
    multi = _in_multi(multi, OpCode.CREATE).text("/c").buffer(b"").acl(OPEN).i32(0)
    yield _in_multi(_in_multi(multi, OpCode.DELETE).text("/c").i32(0), -1)
    yield _in_multi(_in_multi(_request(OpCode.MULTI_READ), OpCode.GET_DATA).text("/a").flag(False), -1)
    for one in (
        requests.add_watch("/", requests.RECURSIVE),
        requests.create_container("/container"),
        requests.create_with_ttl("/ttl", 1000),
        requests.check_watches("/", requests.ANY_WATCHES),
        requests.remove_watches("/", requests.ANY_WATCHES),
        requests.set_watches(0, persistent=["/a"], recursive=["/"]),
        requests.get_ephemerals("/"),
        requests.count_descendants("/"),
        requests.WHO_AM_I,
    ):
        yield Writer().raw(requests.encoded(1, one))
    yield _request(OpCode.DELETE).text("/a").i32(-1)
    yield from map(_request, (OpCode.PING, OpCode.CLOSE))


def _frames() -> list[bytes]:
    return [_CONNECT, *(request.done() for request in _requests())]


def _session_seeds() -> list[bytes]:
    frames = _frames()
    return [SEPARATOR.join(frames), *(SEPARATOR.join([*frames[:2], one]) for one in frames[2:])]


def busy_host() -> InMemory:
    """After every kind of request, with its session still open."""
    return _served(messages.read_connect(_CONNECT), _frames()[1:-1])


def _record_seeds() -> list[bytes]:
    entries = _served(messages.read_connect(_CONNECT), _frames()[1:]).take_entries()
    return [finish(write_entry(entry)) for entry in entries]


def _forward_seeds() -> Iterator[bytes]:
    ((number, one),) = busy_host().member.state.sessions.items()
    writes = Writes(number, one.attachment, (Identity("digest", "alice:x"),), 1, _frames()[1:])
    yield write_forward(Forward(0, writes=[writes]))
    yield write_forward(
        Forward(0, [Handshake(9, 0, b"", 6000, 0), Handshake(8, number, one.password, 6000, 1)])
    )
    yield write_forward(Forward(0, touches=[Touch(number, one.attachment, 3), Touch(1, 1)]))


TARGET: Final = Target(
    (
        Parser(session, (RemoteProtocolError,), _session_seeds),
        Parser(stream, (RemoteProtocolError,), lambda: [b"\2" + Writer().buffer(_CONNECT).done() * 2]),
        Parser(forward, (RemoteProtocolError,), _forward_seeds),
        Parser(taken, (RemoteProtocolError,), lambda: [write_accepted(Accepted(5, [1, 2]))]),
        Parser(record, (RemoteProtocolError, InvariantViolated), _record_seeds),
        Parser(snapshot, (InvariantViolated,), lambda: [SEPARATOR.join(blocks(busy_host().member.state))]),
    ),
    ("zookeeper/", "ensemble/"),
)
