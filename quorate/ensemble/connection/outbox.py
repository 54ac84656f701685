"""Buffers the responses and watch events for one ZooKeeper client until they are written to its socket (pure).

They wait here until the end of the member's turn, so that many leave in one write. They wait longer if the connection
has no lease.
"""

from typing import Final

import attrs

from quorate.ensemble.limits import MESSAGE_OVERHEAD

_LARGE_BYTES: Final = 64 * 1024
_JOINED_BYTES: Final = 2 * _LARGE_BYTES
"""Up to this size, copying all messages into one write costs less than a write for each."""


def is_large(message: bytes) -> bool:
    """Tells whether this message alone would make an outbox large."""
    return len(message) + MESSAGE_OVERHEAD > _LARGE_BYTES


@attrs.define
class Outbox:
    """The buffered responses and watch events of one connection."""

    pieces: list[bytes] = attrs.Factory(list)
    """The queued data, in the order in which the client must receive it. A long message has several pieces."""
    size_bytes: int = 0
    """The size of the pieces, plus an overhead for each message."""

    @property
    def is_large(self) -> bool:
        """Tells whether it should be sent before the next request is answered."""
        return self.size_bytes > _LARGE_BYTES

    def add(self, pieces: tuple[bytes, ...]) -> None:
        """Appends one message."""
        self.pieces += pieces
        self.size_bytes += MESSAGE_OVERHEAD + sum(map(len, pieces))

    def take(self) -> list[bytes]:
        """Empties the outbox, and returns the data for each write to the socket."""
        writes = self.pieces
        if self.size_bytes <= _JOINED_BYTES:
            writes = [b"".join(writes)]
        self.clear()
        return writes

    def clear(self) -> None:
        self.pieces = []
        self.size_bytes = 0
