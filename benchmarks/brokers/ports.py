"""The port of a simulated broker, which opens as late as a Kafka broker's, and counts the controller's probes."""

import contextlib
import socket

import trio

from quorate.network.ports import LOOPBACK


class Port:
    """It refuses connections until `open`, so a broker that registers before that proves that the port is its own."""

    def __init__(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery
        self._socket = _bound(0)
        self._accepting = trio.CancelScope()
        self.number: int = self._socket.getsockname()[1]
        self.probes = 0
        self.was_probed = trio.Event()

    def open(self) -> None:
        self._socket.listen()
        self._nursery.start_soon(self._accept, self._socket, self._accepting)

    def refuse(self) -> None:
        """Stops listening, but keeps the port."""
        self.close()
        self._socket, self._accepting = _bound(self.number), trio.CancelScope()

    def close(self) -> None:
        self._accepting.cancel()
        self._socket.close()

    async def _accept(self, listening: trio.socket.SocketType, scope: trio.CancelScope) -> None:
        with scope:
            while True:
                with contextlib.suppress(ConnectionAbortedError):
                    connection, _ = await listening.accept()
                    connection.close()
                self.probes += 1
                self.was_probed.set()


def _bound(port: int) -> trio.socket.SocketType:
    bound = socket.socket()
    bound.setsockopt(
        socket.SOL_SOCKET, socket.SO_REUSEADDR, 1
    )  # for the closed connections of earlier probes
    bound.bind((LOOPBACK, port))
    return trio.socket.from_stdlib_socket(bound)
