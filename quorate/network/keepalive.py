"""TCP keepalive for the sockets that a process connects and accepts (shell).

By default, the kernel sends the first probe after two hours, long after a firewall has forgotten the connection.
With these intervals the firewall keeps its state, and a connection to a vanished host is closed after 30 seconds.
"""

import contextlib
import contextvars
from collections.abc import Iterator
from typing import Final

from quorate.metadata import system

_IDLE_S: Final = 15
_INTERVAL_S: Final = 5
_PROBES: Final = 3

_ENABLED: Final = contextvars.ContextVar("tcp_keepalive", default=True)


def configure_keepalive(tcp_socket: system.SocketOptions) -> None:
    """Enables keepalive, unless `tcp_keepalive` has disabled it. Accepted sockets inherit it from the listening one."""
    if _ENABLED.get():
        system.enable_keepalive(tcp_socket, idle_s=_IDLE_S, interval_s=_INTERVAL_S, probes=_PROBES)


@contextlib.contextmanager
def tcp_keepalive(*, enabled: bool) -> Iterator[None]:
    """Turns keepalive on or off for the sockets that are opened in this block, or by the tasks that it starts."""
    previous = _ENABLED.get()
    _ENABLED.set(enabled)
    try:
        yield
    finally:
        _ENABLED.set(previous)
