"""A link between a client and a member, on which a test can delay what the client sends."""

import contextlib
import socket
import socketserver
import threading
from collections.abc import Iterator
from typing import Final, Self

from quorate.network.ports import LOOPBACK


class Relay(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, member_port: int) -> None:
        super().__init__((LOOPBACK, 0), socketserver.BaseRequestHandler)
        self.address: Final = f"{LOOPBACK}:{self.server_address[1]}"
        self._member_port = member_port
        self._may_send = threading.Lock()

    def __enter__(self) -> Self:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    @contextlib.contextmanager
    def delaying_the_client(self) -> Iterator[None]:
        """No byte of the client reaches the member before the block ends, not even on a new connection."""
        with self._may_send:
            yield

    def finish_request(self, request: socket.socket, client_address: object) -> None:
        with contextlib.suppress(OSError), socket.create_connection((LOOPBACK, self._member_port)) as member:
            answers = threading.Thread(
                target=_copy, args=(member, request, contextlib.nullcontext()), daemon=True
            )
            answers.start()
            _copy(request, member, self._may_send)
            answers.join()


def _copy(
    source: socket.socket, target: socket.socket, may_send: contextlib.AbstractContextManager[object]
) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            with may_send:
                target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_WR)
