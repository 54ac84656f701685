"""ZooKeeper's requests, and the journal and the snapshots of its server."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.raft.log.errors import StorageRefused
from quorate.metadata.zookeeper import messages
from quorate.metadata.zookeeper.acls import OPEN, Acl
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.messages import Kind
from quorate.metadata.zookeeper.service import Client, ZooKeeperService
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.storage import journal_format
from quorate.metadata.zookeeper.storage.journal import open_journal
from quorate.metadata.zookeeper.storage.records import read_transaction, write_transaction
from quorate.metadata.zookeeper.storage.snapshot import SnapshotEncoder
from quorate.metadata.zookeeper.transactions import Transaction
from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER
from tests.fuzz.target import SEPARATOR, Parser, Target
from tests.fuzz.targets.samples import released_files

_CONNECT: Final = Writer().i32(0).i64(0).i32(6000).i64(0).buffer(bytes(16)).flag(False).done()


def session(data: bytes, _: Path) -> None:
    """A connect request and further requests. The journal must hold whatever they write."""
    service = _served(data.split(SEPARATOR))
    replayed = ServerState()
    for transaction in service.transactions:
        assert read_transaction(Reader(_encoded(transaction))) == transaction
        replayed.replay(transaction, now_ms=0)
    assert _snapshot_frames(replayed)[1:] == _snapshot_frames(service.state)[1:]


def stream(data: bytes, _: Path) -> None:
    """Messages arrive in pieces of the size in the first byte."""
    frames, step = FrameBuffer(JUTE_MAXBUFFER), 1 + int.from_bytes(data[:1])
    found: list[bytes] = []
    for at in range(1, len(data), step):
        frames.feed(data[at : at + step])
        found += iter(frames.next_frame, None)
    assert data[1:].startswith(b"".join(Writer().buffer(one).done() for one in found))


def journal(data: bytes, directory: Path) -> None:
    raw_journal(_with_checksums(data), directory)


def raw_journal(data: bytes, directory: Path) -> None:
    _recover(directory / f"journal.{0:016x}", data)


def snapshot(data: bytes, directory: Path) -> None:
    _recover(directory / f"snapshot.{0:016x}", _with_checksums(data))


def _recover(path: Path, content: bytes) -> None:
    path.write_bytes(content)
    opened, state, _ = open_journal(path.parent)
    opened.close()
    _snapshot_frames(state)


def _served(frames: list[bytes]) -> ZooKeeperService:
    service, client = ZooKeeperService(ServerState()), Client("127.0.0.1:1", ())
    connect = messages.read_connect(frames[0])
    service.connect(client, connect, session=1, password=bytes(16), now_ms=0, time_ms=5)
    for frame in frames[1:]:
        if client.session:
            service.handle(client, frame, now_ms=0, time_ms=5)
    return service


def _with_checksums(data: bytes) -> bytes:
    return b"".join(map(journal_format.frame, data.split(SEPARATOR)))


def _encoded(transaction: Transaction) -> bytes:
    writer = Writer()
    write_transaction(writer, transaction)
    return writer.done()


def _snapshot_frames(state: ServerState) -> list[bytes]:
    encoder = SnapshotEncoder(state)
    return [*iter(lambda: encoder.next_frame(100), None)]


def _request(kind: Kind) -> Writer:
    return Writer().i32(1).i32(kind)


def _in_multi(writer: Writer, kind: int) -> Writer:
    return writer.i32(kind).flag(kind < 0).i32(-1)


def _requests() -> Iterator[Writer]:
    acl = (Acl(31, "auth", ""), Acl(1, "ip", "10.0.0.0/8"), Acl(1, "digest", "bob:x"), *OPEN)
    yield _request(Kind.CREATE).text("/a").buffer(b"one").acl(OPEN).i32(0)
    yield _request(Kind.AUTH).i32(0).text("digest").buffer(b"alice:secret")
    yield _request(Kind.CREATE_2).text("/a/b").buffer(None).acl(acl).i32(3)
    for kind in (Kind.EXISTS, Kind.GET_DATA, Kind.GET_CHILDREN, Kind.GET_CHILDREN_2):
        yield _request(kind).text("/a").flag(True)
    yield from (_request(kind).text("/a") for kind in (Kind.SYNC, Kind.GET_ACL))
    yield _request(Kind.SET_WATCHES).i64(0).i32(1).text("/a").i32(1).text("/b").i32(1).text("/")
    yield _request(Kind.SET_DATA).text("/a").buffer(b"two").i32(-1)
    yield _request(Kind.SET_ACL).text("/a").acl(OPEN).i32(0)
    multi = _in_multi(_request(Kind.MULTI), Kind.CHECK).text("/a").i32(-1)
    multi = _in_multi(multi, Kind.CREATE).text("/c").buffer(b"").acl(OPEN).i32(0)
    yield _in_multi(_in_multi(multi, Kind.DELETE).text("/c").i32(0), -1)
    yield _in_multi(_in_multi(_request(Kind.MULTI_READ), Kind.GET_DATA).text("/a").flag(False), -1)
    yield _request(Kind.DELETE).text("/a").i32(-1)
    yield from map(_request, (Kind.PING, Kind.CLOSE))


def _frames() -> list[bytes]:
    return [_CONNECT, *(request.done() for request in _requests())]


def _session_seeds() -> list[bytes]:
    frames = _frames()
    return [SEPARATOR.join(frames), *(SEPARATOR.join([*frames[:2], one]) for one in frames[2:])]


def _journal_seeds() -> list[bytes]:
    payloads = [bytes(8) + _encoded(one) for one in _served(_frames()).transactions]
    return [SEPARATOR.join(payloads), SEPARATOR.join(payloads[:2])]


def _snapshot_seeds() -> list[bytes]:
    content = b"".join(_snapshot_frames(_served(_frames()[:-1]).state))
    return [SEPARATOR.join(kind + rows for kind, rows in journal_format.snapshot_frames(content))]


def _raw_journal_seeds() -> list[bytes]:
    released = released_files()[f"zookeeper-mode/zookeeper/journal.{0:016x}"]
    return [released[:4000], *map(_with_checksums, _journal_seeds())]


TARGET: Final = Target(
    (
        Parser(session, (RemoteProtocolError,), _session_seeds),
        Parser(stream, (RemoteProtocolError,), lambda: [b"\2" + Writer().buffer(_CONNECT).done() * 2]),
        Parser(journal, (StorageRefused,), _journal_seeds),
        Parser(raw_journal, (StorageRefused,), _raw_journal_seeds),
        Parser(snapshot, (StorageRefused,), _snapshot_seeds),
    ),
    ("metadata/zookeeper/",),
)
