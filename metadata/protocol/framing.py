"""Splits a Kafka connection's byte stream into frames: a four-byte length, then a request or a response.

`FrameBuffer` accepts bytes in chunks of any size, and returns complete frames. It does no I/O. An invalid length is
a protocol error, and is detected before any memory is allocated for the frame.
"""

import struct
from typing import Final

from quorate.metadata.errors import RemoteProtocolError

MAX_FRAME_BYTES: Final = 100 * 1024 * 1024
"""The default frame limit, equal to Kafka's socket.request.max.bytes. Listeners configure their own."""

_LARGE_FRAME_BYTES: Final = 64 * 1024
_LENGTH: Final = struct.Struct(">i")
_LENGTH_BYTES: Final = _LENGTH.size

_OTHER_PROTOCOLS: Final = {
    b"GET ": "an HTTP request",
    b"POST": "an HTTP request",
    b"PUT ": "an HTTP request",
    b"HEAD": "an HTTP request",
    b"HTTP": "an HTTP response",
    b"SSH-": "an SSH banner",
}


class FrameBuffer:
    """Collects received bytes until a frame is complete.

    >>> buffer = FrameBuffer(100)
    >>> buffer.feed(bytes([0, 0, 0, 2, 65]))
    >>> buffer.next_frame() is None
    True
    >>> buffer.feed(b"B")
    >>> buffer.next_frame()
    b'AB'
    """

    __slots__ = ("_data", "_limit", "_start", "size")

    def __init__(self, limit: int = MAX_FRAME_BYTES) -> None:
        self._data: bytes | bytearray = b""
        self._start = 0  # the bytes before this offset have been consumed
        self._limit = limit
        self.size = 0
        """The number of buffered bytes; at 0 the stream may end."""

    def feed(self, data: bytes | bytearray | memoryview) -> None:
        """Appends received bytes."""
        if (
            not self.size and type(data) is bytes
        ):  # most reads have whole frames, which then need only one copy
            self._data, self._start, self.size = data, 0, len(data)
            return
        if not isinstance(self._data, bytearray):
            self._data = bytearray(self._data)
        if self._start:
            del self._data[: self._start]
            self._start = 0
        self._data += data
        self.size += len(data)

    def next_frame(self) -> bytes | None:
        """The next whole frame without its length; None until more is fed.

        Raises:
            RemoteProtocolError: a negative or too large length. No later frame can be found then.
        """
        available = self.size - _LENGTH_BYTES
        if available < 0:
            return None
        (length,) = _LENGTH.unpack_from(self._data, self._start)
        if not 0 <= length <= self._limit:
            raise RemoteProtocolError(self._explain_length(length))
        if length > available:
            return None
        begin = self._start + _LENGTH_BYTES
        self._start = begin + length
        self.size = available - length
        if length <= _LARGE_FRAME_BYTES:
            part = self._data[begin : self._start]
            return part if type(part) is bytes else bytes(part)
        with memoryview(self._data) as view:  # one copy instead of two
            frame = bytes(view[begin : self._start])
        self._data, self._start = self._data[self._start :], 0  # the connection may be idle for long
        return frame

    def peek(self, count: int) -> bytes:
        """The first bytes of the next frame, as far as they have arrived."""
        begin = self._start + _LENGTH_BYTES
        return bytes(self._data[begin : begin + count])

    def rest(self) -> bytes:
        """Removes and returns the buffered bytes."""
        rest = bytes(self._data[self._start :])
        self._data = b""
        self._start = self.size = 0
        return rest

    def _explain_length(self, length: int) -> str:
        start = bytes(self._data[self._start : self._start + 4])
        if start in _OTHER_PROTOCOLS:
            return f"this is {_OTHER_PROTOCOLS[start]}, not the Kafka protocol"
        if start[:2] == b"\x16\x03":
            return "this is the beginning of TLS, and this side of the connection speaks plaintext"
        if start[:2] == b"\x15\x03":
            return "this is a TLS alert: the other side expects TLS, this side speaks plaintext"
        if length < 0:
            return f"a frame cannot have {length} bytes"
        return f"a frame of {length} bytes is over the limit of {self._limit}"


def with_correlation_id(frame: bytes, correlation_id: int) -> bytes:
    """A response frame with another correlation id."""
    return b"".join(
        (frame[:_LENGTH_BYTES], _LENGTH.pack(correlation_id), memoryview(frame)[2 * _LENGTH_BYTES :])
    )


def framed(data: bytes) -> bytes:
    """A frame with its length in front."""
    return _LENGTH.pack(len(data)) + data
