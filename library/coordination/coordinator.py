"""`Coordinator`: the entrance to locks and elections (shell).

the caller's thread or task              the Coordinator's thread
Lock, Election ─▶ Ticket ── Attempt ──▶ Holder ─▶ Claim ─▶ Contender ─▶ ensemble
Tenure.check ────────────── Deadline ◀──┘ each proof moves it on
"""

import math
import os
import socket
from collections.abc import Mapping
from functools import partial
from types import TracebackType
from typing import Final, Self

import attrs

from quorate.library.coordination.holding import Attempt, open_holder
from quorate.library.coordination.leaders import Leaders
from quorate.library.coordination.locks import Election, Lock
from quorate.library.errors import InvalidArgument, public_error
from quorate.library.loop_thread import LoopThread
from quorate.library.settings import Config, check_seconds, log_warnings, raw_settings
from quorate.metadata.zookeeper.client.server_addresses import why_invalid_hosts
from quorate.metadata.zookeeper.interface import ConnectSettings
from quorate.metadata.zookeeper.paths import is_reserved, why_invalid

_LONGEST_S: Final = 3600
_DEFAULT_TIMEOUT_MS: Final = 10_000
_MAX_PATH_BYTES: Final = 4096
_MAX_NAME_BYTES: Final = 4096
"""A server closes the connection of a request that is too large, which would cost all locks of the session."""


class Coordinator:
    """A connection to a ZooKeeper ensemble, for one `with` or `async with` block. Threads and tasks may share it.

    It reconnects by itself, and replaces an expired session. The end of the block releases all its locks.
    """

    def __init__(
        self,
        hosts: str,
        *,
        session_timeout: float | None = None,
        timeout: float | None = None,
        config: Config | None = None,
    ) -> None:
        """
        hosts: `HOST:PORT,HOST:PORT`, optionally followed by a chroot.
        session_timeout: how many seconds a dead holder keeps its locks. The ensemble limits it. Default: 18.
        timeout: how many seconds to wait for the first connection. Default: 10.
        config: TLS and logins, by Kafka's `zookeeper.` keys: a mapping, or the path of a file.

        Raises:
            InvalidArgument: an argument cannot be used.
        """
        settings = _settings(hosts, config)
        if session_timeout is not None:
            check_seconds("session_timeout", session_timeout, least=0.5, most=_LONGEST_S)
            settings = attrs.evolve(settings, session_timeout_ms=round(session_timeout * 1000))
        if timeout is not None:
            check_seconds("timeout", timeout, least=0.1, most=_LONGEST_S)
            settings = attrs.evolve(settings, connect_timeout_ms=round(timeout * 1000))
        self._thread = LoopThread("Coordinator", partial(open_holder, settings))

    def lock(self, path: str, *, name: str | None = None, timeout: float | None = None) -> Lock:
        """Returns a context manager that waits for the lock at `path`, and holds it.

        name: what others see of the holder. Default: `HOST:PID`.
        timeout: raise `LockTimeout` after this many seconds; 0 tries once. Default: wait for ever, also for an ensemble
            that is down.
        """
        if timeout is not None:
            check_seconds("timeout", timeout, least=0, most=math.inf)
        timeout_s = math.inf if timeout is None else timeout
        return Lock(self._thread, Attempt(_checked_path(path), _checked_name(name), timeout_s))

    def election(self, path: str, *, name: str | None = None) -> Election:
        """Returns an iterable that stands for election at `path`, and gives one `Tenure` after another.

        name: what others see of the leader, such as its address. Default: `HOST:PID`.
        """
        return Election(self._thread, _checked_path(path), _checked_name(name))

    def leaders(self, path: str) -> Leaders:
        """Returns an iterator over the leaders of the election, or the holders of the lock, at `path`."""
        return Leaders(self._thread, _checked_path(path))

    def __enter__(self) -> Self:
        self._thread.open().result()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._thread.close().result()

    async def __aenter__(self) -> Self:
        await self._thread.open().awaited()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        await self._thread.close().awaited()


def _settings(hosts: object, config: Config | None) -> ConnectSettings:
    if not isinstance(hosts, str):
        raise InvalidArgument(f"hosts must be a text such as 'zk1:2181,zk2:2181', not {hosts!r}.")
    why = why_invalid_hosts(hosts)
    if why is not None:
        raise InvalidArgument(f"Invalid hosts: {hosts!r}.", why=why)
    if config is None:
        return ConnectSettings(hosts=hosts, connect_timeout_ms=_DEFAULT_TIMEOUT_MS)
    # Kafka's definitions of configs take long to import, and most programs pass no config.
    from quorate.library.coordination.zookeeper_settings import reject_foreign_keys, zookeeper_settings
    from quorate.metadata.server.config.settings import InvalidSettings

    try:
        raw = raw_settings(config)
        if isinstance(config, Mapping):
            reject_foreign_keys(raw)
        return zookeeper_settings(hosts, raw, _DEFAULT_TIMEOUT_MS, warn=log_warnings)
    except InvalidSettings as error:
        raise public_error(error) from None


def _checked_path(path: object) -> str:
    if not isinstance(path, str):
        raise InvalidArgument(f"path must be a text such as '/locks/backup', not {path!r}.")
    why = why_invalid(path)
    if why is None and is_reserved(path):
        why = "it belongs to ZooKeeper itself"
    if why is None and len(path.encode()) > _MAX_PATH_BYTES:
        why = f"it has more than {_MAX_PATH_BYTES} bytes"
    if why is not None:
        raise InvalidArgument(f"Invalid path: {path[:200]!r}.", why=why)
    return path


def _checked_name(name: object) -> str:
    if name is None:
        return default_name()
    if not isinstance(name, str) or len(name.encode(errors="replace")) > _MAX_NAME_BYTES:
        raise InvalidArgument(f"name must be a text of at most {_MAX_NAME_BYTES} bytes.")
    return name


def default_name() -> str:
    """Returns what others see of a holder that has given no name."""
    return f"{socket.gethostname()}:{os.getpid()}"
