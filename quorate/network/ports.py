"""Finds free loopback ports, and keeps them reserved while their nodes are down.

A port found by "bind to 0, look, close" may be gone before the node binds it, and a killed node's port may be
taken by an outgoing connection before the node restarts. So a launcher reserves a port with a socket that is bound
and never listens. With SO_REUSEADDR on both sides, Linux lets the node bind and listen on the same port, gives it to no
other process, and refuses connections while the node is down. New ports are below the range of outgoing connections,
so they are still free at the next start.

On macOS that socket would keep the node out. There a launcher checks that the port is free, and holds the UDP port with
the same number, which keeps other launchers away.
"""

import contextlib
import random
import socket
from typing import Final, Self

from quorate.metadata import system
from quorate.metadata.command_errors import Refused

LOOPBACK: Final = "127.0.0.1"
_FIRST_PORT: Final = 20_000
_END_PORT: Final = 32_000
_TRIES: Final = 1_000


class HeldPorts:
    """Ports that belong to this process until `close`."""

    def __init__(self) -> None:
        self._sockets: dict[int, socket.socket] = {}

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def reserve(self, rng: random.Random) -> int:
        """Reserves a random free port against other launchers, and returns it.

        Raises:
            Refused: there is none.
        """
        for _ in range(_TRIES):
            port = rng.randrange(_FIRST_PORT, _END_PORT)
            holder = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
            try:
                # Exclusive while binding, so that two launchers never get the same one; shared afterwards.
                holder.bind((LOOPBACK, port))
                holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                self._keep(port, holder)
            except OSError:
                holder.close()
                continue
            return port
        raise Refused(
            "No free port was found.",
            where=f"{LOOPBACK}, ports {_FIRST_PORT} to {_END_PORT - 1}",
            why=f"{_TRIES} randomly chosen ports are all in use",
            remedy="stop some of the processes that use these ports",
        )

    def hold(self, port: int, owner: str) -> None:
        """Reserves a specific port, which a node's configuration has from an earlier start.

        Raises:
            Refused: another process listens there.
        """
        if port in self._sockets:
            return
        holder = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            holder.bind((LOOPBACK, port))
        except OSError as error:
            holder.close()
            raise Refused(
                f"The port of {owner} is in use.",
                where=f"{LOOPBACK}:{port}",
                why=f"another process uses it ({error.strerror}); this cluster may already be running",
                remedy="stop that process, or use another --dir",
            ) from error
        with contextlib.suppress(OSError):  # another launcher has reserved it, and no node listens there
            self._keep(port, holder)

    def _keep(self, port: int, holder: socket.socket) -> None:
        if not system.can_listen_on_bound_port():
            holder.close()
            holder = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            try:
                holder.bind((LOOPBACK, port))
            except OSError:
                holder.close()
                raise
        self._sockets[port] = holder

    def close(self) -> None:
        for holder in self._sockets.values():
            holder.close()
        self._sockets.clear()
