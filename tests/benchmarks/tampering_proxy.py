"""A proxy on loopback that makes a correct ZooKeeper server look wrong, by changing the frames that it sends."""

import contextlib
import socket
import socketserver
import struct
import threading
from collections.abc import Callable, Iterator
from typing import Final

from quorate.metadata.protocol.framing import framed
from quorate.network.ports import LOOPBACK

EVENT: Final = 0
"""Stands for the operation of a frame that is an event."""

Tamper = Callable[[int, bytes], list[bytes]]
"""Takes the code of the request's operation and the response, and returns the frames to send in its place."""


@contextlib.contextmanager
def tampering_proxy(server_port: int, tamper: Tamper) -> Iterator[int]:
    """Gives the proxy's port."""

    class Connection(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(OSError), socket.create_connection((LOOPBACK, server_port)) as server:
                _relay(self.request, server, tamper)

    class Proxy(socketserver.ThreadingTCPServer):
        request_queue_size = 64

    with Proxy((LOOPBACK, 0), Connection) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,)).start()
        try:
            yield proxy.server_address[1]
        finally:
            proxy.shutdown()


def _relay(client: socket.socket, server: socket.socket, tamper: Tamper) -> None:
    operations = {-1: EVENT}

    def forward_requests() -> None:
        with contextlib.suppress(OSError):
            for number, request in enumerate(_frames(client)):
                if number > 0:
                    xid, operation = struct.unpack_from(">ii", request)
                    operations[xid] = operation
                server.sendall(framed(request))
        with contextlib.suppress(OSError):
            server.shutdown(socket.SHUT_RDWR)

    threading.Thread(target=forward_requests).start()
    for number, response in enumerate(_frames(server)):
        (xid,) = struct.unpack_from(">i", response)
        # The first frame opens the session, and has no xid.
        replacements = tamper(operations[xid], response) if number > 0 else [response]
        client.sendall(b"".join(map(framed, replacements)))


def _frames(connection: socket.socket) -> Iterator[bytes]:
    with connection.makefile("rb") as stream:
        while length := stream.read(4):
            yield stream.read(int.from_bytes(length))
