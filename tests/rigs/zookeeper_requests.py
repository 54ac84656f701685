"""ZooKeeper's requests, also those that kazoo lacks, and readers of responses. The numbers are ZooDefs.OpCode's."""

from typing import Any, NamedTuple

from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, OPEN_ACL_UNSAFE, Id

from quorate.zookeeper.jute import Reader, Writer

PING = kazoo.int_int_struct.pack(-2, 11)
EPHEMERAL = 1
PERSISTENT, RECURSIVE = 0, 1
"""The modes of `add_watch`."""
CHILD_WATCHES, DATA_WATCHES, ANY_WATCHES = 1, 2, 3
CREATORS = [ACL(31, Id("auth", ""))]


class Raw(NamedTuple):
    """Like a request of kazoo."""

    type: int
    body: bytes = b""

    def serialize(self) -> bytes:
        return self.body


class Reply(NamedTuple):
    xid: int
    zxid: int
    error: int
    body: bytes

    @classmethod
    def of(cls, message: bytes) -> Reply:
        reader = Reader(message)
        return cls(reader.i32(), reader.i64(), reader.i32(), message[16:])

    def read(self) -> Reader:
        assert self.error == 0
        return Reader(self.body)

    def event(self) -> tuple[int, str]:
        """Type and path."""
        reader = self.read()
        kind, _state, path = reader.i32(), reader.i32(), reader.text()
        return kind, path

    def results(self) -> list[tuple[int, Any]]:
        """Of a multi of creates: each op's type, with its path or its error."""
        reader, results = self.read(), []
        while True:
            kind, done, _ = reader.i32(), reader.flag(), reader.i32()
            if done:
                return results
            results.append((kind, reader.i32() if kind == -1 else reader.text()))
            if kind == 15:
                reader.stat()


WHO_AM_I = Raw(107)


def encoded(xid: int, request: Any) -> bytes:
    return kazoo.int_int_struct.pack(xid, request.type) + bytes(request.serialize())


def create(path: str, flags: int = 0, acl: Any = OPEN_ACL_UNSAFE) -> Any:
    return kazoo.Create(path, b"x", acl, flags)


def set_data(path: str, data: bytes = b"y") -> Any:
    return kazoo.SetData(path, data, -1)


def delete(path: str) -> Any:
    return kazoo.Delete(path, -1)


def digest(credential: str) -> Any:
    return kazoo.Auth(0, "digest", credential)


def create_container(path: str) -> Raw:
    return Raw(19, bytes(create(path, 4).serialize()))


def create_with_ttl(path: str, ttl_ms: int, flags: int = 5) -> Raw:
    return Raw(21, Writer().raw(create(path, flags).serialize()).i64(ttl_ms).done())


def add_watch(path: str, mode: int) -> Raw:
    return Raw(106, Writer().text(path).i32(mode).done())


def check_watches(path: str, kind: int) -> Raw:
    return Raw(17, Writer().text(path).i32(kind).done())


def remove_watches(path: str, kind: int) -> Raw:
    return Raw(18, Writer().text(path).i32(kind).done())


def get_ephemerals(prefix: str) -> Raw:
    return Raw(103, Writer().text(prefix).done())


def count_descendants(path: str) -> Raw:
    return Raw(104, Writer().text(path).done())


def sasl(token: bytes) -> Raw:
    return Raw(102, Writer().buffer(token).done())


def set_watches(zxid: int = 2**62, data=(), exist=(), child=(), persistent=(), recursive=()) -> Raw:
    """As Java's client, it uses the second version only for persistent watches."""
    writer, lists = Writer().i64(zxid), [data, exist, child]
    lists += [persistent, recursive] if persistent or recursive else []
    for paths in lists:
        writer.i32(len(paths))
        for path in paths:
            writer.text(path)
    return Raw(101 if len(lists) == 3 else 105, writer.done())


def multi(requests: Any) -> Raw:
    writer = Writer()
    for request in requests:
        writer.i32(request.type).flag(False).i32(-1).raw(request.serialize())
    return Raw(14, writer.i32(-1).flag(True).i32(-1).done())
