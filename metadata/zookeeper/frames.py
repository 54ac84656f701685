"""Splits a stream of bytes into length-prefixed messages (pure)."""

from collections.abc import Iterator
from typing import Final

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER


class Frames:
    def __init__(self, max_bytes: int = JUTE_MAXBUFFER) -> None:
        self._max_bytes: Final = max_bytes
        self._buffer = bytearray()

    def add(self, data: bytes | bytearray) -> Iterator[bytes]:
        """
        Raises:
            RemoteProtocolError: a message exceeds the limit.
        """
        buffer = self._buffer
        buffer += data
        at = 0
        while len(buffer) - at >= 4:
            size = int.from_bytes(buffer[at : at + 4], "big", signed=True)
            if not 0 <= size <= self._max_bytes:
                raise RemoteProtocolError(
                    f"a message of {size} bytes, and at most {self._max_bytes} are allowed"
                )
            end = at + 4 + size
            if end > len(buffer):
                break
            yield bytes(buffer[at + 4 : end])
            at = end
        del buffer[:at]
