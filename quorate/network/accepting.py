"""Accepts connections for a node's servers, with a file descriptor budget, retries and rate-limited warnings
(shell).

The open file limit is allocated in this order: descriptors that are already open; a reserve for the node's files,
outgoing connections and metrics endpoint; spare connections, which let peers connect to a node at its limit; and
clients.
"""

import contextlib
import contextvars
import os
import resource
from typing import Any, Final

import attrs
import structlog
import trio

_MAX_RESERVED: Final = 128
_MAX_SPARE: Final = 64
_ACCEPT_PAUSE_S: Final = 0.1
_WINDOW_S: Final = 10.0
_CLOSED_PER_WINDOW: Final = 30

NODES_IN_PROCESS: Final = contextvars.ContextVar("nodes_in_process", default=1)
"""How many nodes share the limit of open files of this process. Their launcher sets it."""


_log = structlog.get_logger("network")


@attrs.frozen(kw_only=True)
class ConnectionBudget:
    """How many connections a node may accept."""

    open_files: int
    """The node's share of the limit on open files."""
    connections: int
    spare: int

    @classmethod
    def of(cls, open_files: int, in_use: int) -> ConnectionBudget:
        reserved = min(open_files // 3, _MAX_RESERVED)
        spare = max(2, min(open_files // 16, _MAX_SPARE))
        # Spare connections count twice, because a displaced connection is closed only a few event loop iterations
        # later.
        connections = max(1, open_files - in_use - reserved - 2 * spare)
        return cls(open_files=open_files, connections=connections, spare=spare)


def connection_budget() -> ConnectionBudget:
    """Computes this node's current connection budget. Nodes in one process get equal shares."""
    (in_use, limit), nodes = file_descriptors(), NODES_IN_PROCESS.get()
    return ConnectionBudget.of(limit // nodes, in_use // nodes)


def file_descriptors() -> tuple[int, int]:
    """Returns the number of file descriptors that the process has open, and their limit."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    in_use = 0
    with contextlib.suppress(OSError):
        in_use = len(os.listdir("/dev/fd"))
    return in_use, 2**31 if limit == resource.RLIM_INFINITY else limit


class RateLimitedWarnings:
    """Logs each kind of warning a limited number of times per ten seconds, and reports how many were omitted."""

    def __init__(self, listener: str) -> None:
        self._listener = listener
        self._windows: dict[str, _Window] = {}

    def warn(self, event: str, **fields: Any) -> None:
        """Logs a warning about the node's state, at most once per window."""
        self._log_if_allowed(event, 1, fields)

    def connection_closed(self, client: str, why: str) -> None:
        """Logs a client's error, such as a failed handshake. Several fit in a window, to show different clients."""
        self._log_if_allowed("connection closed", _CLOSED_PER_WINDOW, {"client": client, "why": why})

    def _log_if_allowed(self, event: str, limit: int, fields: dict[str, Any]) -> None:
        now, window = trio.current_time(), self._windows.get(event)
        if window is None or now - window.began_s >= _WINDOW_S:
            if window is not None and window.count > limit:
                fields["omitted"] = window.count - limit
            window = self._windows[event] = _Window(now)
        window.count += 1
        if window.count <= limit:
            _log.warning(event, listener=self._listener, **fields)


@attrs.define
class _Window:
    began_s: float
    count: int = 0


async def accept[Stream: trio.abc.AsyncResource](
    source: trio.abc.Listener[Stream], warnings: RateLimitedWarnings
) -> Stream:
    """Accepts the next connection. After an error, such as too many open files, it pauses and retries."""
    while True:
        try:
            return await source.accept()
        except OSError as error:
            warnings.warn("cannot accept connections", why=str(error))
            await trio.sleep(_ACCEPT_PAUSE_S)


def close_now(stream: trio.abc.Stream, nursery: trio.Nursery) -> None:
    """Closes a refused connection. A socket's descriptor is free when this returns."""
    if isinstance(stream, trio.SocketStream):
        stream.socket.close()
    else:
        nursery.start_soon(trio.aclose_forcefully, stream)
