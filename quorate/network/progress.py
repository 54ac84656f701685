"""Tells a dead client connection from a slow one (shell).

Any received byte is progress. Sent bytes count only while an upload is still under way: the kernel of a frozen process,
or a proxy that has lost its backend, acknowledges complete requests for ever.

When a request times out, Kafka closes the connection, and its other requests fail. Here the connection is replaced only
if no data has moved, and the other requests keep their timeouts.
"""

import contextlib
import math
import socket
import struct
from typing import Final

import trio

from quorate.metadata import system

_CHUNK_BYTES: Final = 64 * 1024
"""An upload reports its progress after each chunk of this size."""
_BUFFERING_S: Final = 0.1
"""Bytes that are accepted this soon after a request was sent may only have filled buffers."""
_MAX_RETRANSMISSIONS: Final = 5
_MAX_UNACKNOWLEDGED_S: Final = 10.0
_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)


class Progress:
    """Tracks when data last moved on a connection. Times are trio's."""

    def __init__(self, transport: trio.abc.Stream) -> None:
        """`transport` is the stream below TLS."""
        self._socket = transport.socket if isinstance(transport, trio.SocketStream) else None
        self.received_at = trio.current_time()
        self._uploaded_at = -math.inf

    async def upload(self, stream: trio.abc.Stream, data: bytearray) -> None:
        """Sends the data like `stream.send_all`, and records its progress."""
        for start in range(0, len(data), _CHUNK_BYTES):
            await stream.send_all(data[start : start + _CHUNK_BYTES])
            self._uploaded_at = trio.current_time()
        self._uploaded_at = -math.inf

    @property
    def uploading_at(self) -> float:
        """The last time that an unfinished upload has moved, or minus infinity."""
        backlog = self._backlog()
        acknowledged_at = -math.inf if backlog is None else trio.current_time() - backlog.since_ack_s
        return max(self._uploaded_at, acknowledged_at)

    def has_progressed_since(self, sent_at: float) -> bool:
        """Tells whether data has moved in either direction since a request was sent."""
        if self.received_at > sent_at or self.uploading_at > sent_at + _BUFFERING_S:
            return True
        # This process may have been too busy to read.
        return self._socket is not None and system.unread_bytes(self._socket.fileno()) > 0

    @property
    def is_unreachable(self) -> bool:
        """Tells whether TCP keeps retransmitting without an acknowledgement.

        Keepalive does not run in that state, and TCP would go on for 15 minutes. TCP_USER_TIMEOUT is no substitute,
        because it also closes the connection to a healthy server that applies backpressure.
        """
        backlog = self._backlog()
        if backlog is None:
            return False
        return (
            backlog.retransmissions >= _MAX_RETRANSMISSIONS and backlog.since_ack_s >= _MAX_UNACKNOWLEDGED_S
        )

    def discard_backlog_on_close(self, *, is_aborted: bool) -> None:
        """Keeps the kernel from delivering abandoned requests when the network returns, after their retries.

        An aborted connection is always reset. Any other is reset only if it has data that is stuck in the kernel.
        """
        if self._socket is None:
            return
        backlog = self._backlog()
        is_retransmitting = backlog is not None and backlog.retransmissions > 0
        if is_aborted or is_retransmitting or system.unsent_bytes(self._socket.fileno()):
            with contextlib.suppress(OSError):
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)

    def _backlog(self) -> system.TcpBacklog | None:
        return None if self._socket is None else system.tcp_backlog(self._socket)
