"""Jute, the encoding of ZooKeeper's messages: big-endian numbers, strings and buffers with their length (pure).

A length of -1 is null. Also the encoding of an ensemble's records and snapshots.
"""

import struct
from typing import Final

from quorate.metadata.errors import RemoteProtocolError
from quorate.zookeeper.acls import OPEN, Acl
from quorate.zookeeper.java_text import decoded
from quorate.zookeeper.znodes import ErrorCode, Stat, ZooKeeperError

_BYTE: Final = struct.Struct("!B")
_INT: Final = struct.Struct("!i")
_LONG: Final = struct.Struct("!q")
STAT: Final = struct.Struct("!qqqqiiiqiiq")
_NULL: Final = _INT.pack(-1)
_OPEN_ACL: Final = _INT.pack(1) + _INT.pack(31) + _INT.pack(5) + b"world" + _INT.pack(6) + b"anyone"


class Reader:
    """Decodes the fields of one jute message in sequence.

    Raises:
        RemoteProtocolError: the message is too short, or a string is invalid UTF-8.
    """

    __slots__ = ("_data", "position")

    def __init__(self, data: bytes, position: int = 0) -> None:
        self._data = data
        self.position = position

    def _too_short(self) -> RemoteProtocolError:
        return RemoteProtocolError(
            f"a message of {len(self._data)} bytes ends before the end of its field at byte {self.position}"
        )

    def at_end(self) -> bool:
        return self.position == len(self._data)

    def byte(self) -> int:
        return self.fields(_BYTE)[0]

    def flag(self) -> bool:
        return self.byte() != 0

    def i32(self) -> int:
        return self.fields(_INT)[0]

    def i64(self) -> int:
        return self.fields(_LONG)[0]

    def fields(self, layout: struct.Struct) -> tuple[int, ...]:
        """Reads several fixed-size numbers at once."""
        try:
            numbers = layout.unpack_from(self._data, self.position)
        except struct.error:
            raise self._too_short() from None
        self.position += layout.size
        return numbers

    def buffer(self) -> bytes | None:
        (size,) = self.fields(_INT)
        if size == -1:
            return None
        start = self.position
        end = start + size
        if size < 0 or end > len(self._data):
            raise self._too_short()
        self.position = end
        return self._data[start:end]

    def text(self) -> str:
        """Reads a string. Null is read as the empty string, for which kazoo sends null."""
        data = self.buffer()
        try:
            return "" if data is None else data.decode()
        except UnicodeDecodeError as e:
            raise RemoteProtocolError(f"a string is not valid UTF-8: {e}") from None

    def texts(self) -> list[str]:
        return [self.text() for _ in range(self.count())]

    def acl(self, max_entries: int | None = None) -> tuple[Acl, ...]:
        """Reads an ACL. Raises INVALID_ACL if it has more than `max_entries` entries."""
        if self._data.startswith(_OPEN_ACL, self.position):
            self.position += len(_OPEN_ACL)
            return OPEN
        count = self.count()
        if max_entries is not None and count > max_entries:
            raise ZooKeeperError(ErrorCode.INVALID_ACL)
        return tuple(Acl(self.i32(), self.text(), self.text()) for _ in range(count))

    def stat(self) -> Stat:
        return Stat(*self.fields(STAT))

    def count(self) -> int:
        """The length of the list that follows."""
        count = self.i32()
        if count > len(self._data):
            raise RemoteProtocolError(f"a message of {len(self._data)} bytes cannot hold {count} elements")
        return max(count, 0)


class RequestReader(Reader):
    """Decodes a client's request. As in ZooKeeper, a string need not be valid UTF-8."""

    __slots__ = ()

    def text(self) -> str:
        return decoded(self.buffer() or b"")

    def path(self) -> str:
        """Reads a path, which must not be null."""
        data = self.buffer()
        if data is None:
            raise RemoteProtocolError("a path is null")
        return decoded(data)


class Writer:
    """Encodes the fields of one jute message in sequence."""

    __slots__ = ("_parts",)

    def __init__(self, head: bytes = b"") -> None:
        self._parts = bytearray(head)

    def __len__(self) -> int:
        return len(self._parts)

    def done(self) -> bytes:
        return bytes(self._parts)

    def raw(self, data: bytes) -> Writer:
        self._parts += data
        return self

    def byte(self, value: int) -> Writer:
        self._parts.append(value)
        return self

    def flag(self, value: bool) -> Writer:
        return self.byte(1 if value else 0)

    def i32(self, value: int) -> Writer:
        self._parts += _INT.pack(value)
        return self

    def i64(self, value: int) -> Writer:
        self._parts += _LONG.pack(value)
        return self

    def buffer(self, data: bytes | None) -> Writer:
        if data is None:
            self._parts += _NULL
        else:
            self._parts += _INT.pack(len(data))
            self._parts += data
        return self

    def text(self, value: str) -> Writer:
        return self.buffer(value.encode())

    def acl(self, acl: tuple[Acl, ...]) -> Writer:
        if acl is OPEN:
            self._parts += _OPEN_ACL
            return self
        self.i32(len(acl))
        for entry in acl:
            self.i32(entry.permissions).text(entry.scheme).text(entry.id)
        return self

    def stat(self, s: Stat) -> Writer:
        self._parts += encoded_stat(s)
        return self


def encoded_buffer(data: bytes) -> bytes:
    return _INT.pack(len(data)) + data


def encoded_stat(s: Stat) -> bytes:
    return STAT.pack(
        s.czxid,
        s.mzxid,
        s.ctime,
        s.mtime,
        s.version,
        s.cversion,
        s.aversion,
        s.ephemeral_owner,
        s.data_length,
        s.num_children,
        s.pzxid,
    )
