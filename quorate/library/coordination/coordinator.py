"""Defines `Coordinator`, the public client for distributed locks and leader elections on a ZooKeeper ensemble. It
validates arguments, opens and closes the connection, and creates `Lock`, `Election` and `Leaders` objects (shell).

the caller's thread or task              the Coordinator's thread
Lock, Election ─▶ Ticket ── Attempt ──▶ Holder ─▶ Claim ─▶ Contender ─▶ ensemble
Tenure.check ────────────── Deadline ◀─ Keeper: each proof moves it on
"""

import math
import threading
from collections.abc import Callable, Mapping
from types import TracebackType
from typing import Final, Literal, Self

import attrs

from quorate.library.callers import current_caller, run_to_end
from quorate.library.coordination.attempts import Attempts
from quorate.library.coordination.closing import ClosingWait
from quorate.library.coordination.holding import Holder, open_holder
from quorate.library.coordination.leaders import Leaders
from quorate.library.coordination.locks import Election, Lock
from quorate.library.coordination.ticket import Candidate
from quorate.library.errors import Closed, InvalidArgument, public_error
from quorate.library.loop_thread import LoopThread
from quorate.library.settings import Config, check_seconds, log, log_warnings, raw_settings
from quorate.metadata import system
from quorate.zookeeper.client.kazoo_changes import Client
from quorate.zookeeper.client.server_addresses import why_invalid_hosts
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.paths import is_reserved, why_invalid
from quorate.zookeeper.znodes import SessionState
lazy from quorate.cluster.zookeeper_settings import (
    reject_foreign_keys,
    require_credentials_for_acls,
    zookeeper_settings,
)
lazy from quorate.server.config.settings import InvalidSettings

_MAX_TIMEOUT_S: Final = 3600
_DEFAULT_TIMEOUT_MS: Final = 10_000
_MAX_PATH_BYTES: Final = 4096
_MAX_NAME_BYTES: Final = 4096
"""Limits the request size. An oversized request closes the connection, which would cost all its locks."""


class Coordinator:
    """A connection to a ZooKeeper ensemble that provides distributed locks and leader elections.

    The connection is open for one `with` or `async with` block, or from `start` until `close` or the interpreter's
    exit. It reconnects automatically and replaces an expired session. Threads and tasks may share it. A forked process
    needs its own `Coordinator` and inherits no locks. Processes patched by gevent or eventlet are rejected.

    It does not switch ensembles while its original one serves at any configured address. If some addresses are
    unavailable, it waits 15 s before it switches to a recovered ensemble, and at least a minute before it gives up on
    servers that were reset. `state` then becomes "failed", and waiting calls raise `Rejected`.

    Args:
        hosts: `HOST:PORT,HOST:PORT`, optionally followed by a chroot such as `/my-app`.
        session_timeout: How many seconds a crashed holder keeps its locks. The default is 18. The ensemble may grant a
            different value, usually between 4 and 40, which the `session_timeout` property returns.
        timeout: How many seconds to wait for the first connection. The default is 10. A `lock` with a timeout waits
            this much longer if the ensemble does not respond.
        close_timeout: How many seconds `close` waits for lock holders to leave their blocks.
        require_rising_tokens: Fail permanently if the servers come back with lower fencing tokens. Pass false only for
            throwaway servers: a lock may then have two holders.
        config: TLS and authentication settings, as a mapping or as the path of a `--command-config` file. The keys are
            listed in docs/configuration.md.

    Raises:
        InvalidArgument: An argument is invalid. Entering the block also raises the errors of `start`.

    Example::

        with quorate.Coordinator("zk1:2181,zk2:2181,zk3:2181") as coordinator:
            with coordinator.lock("/locks/report") as tenure:
                print("holding the lock with token", tenure.token)
    """

    def __init__(
        self,
        hosts: str,
        *,
        session_timeout: float | None = None,
        timeout: float | None = None,
        close_timeout: float = 10,
        require_rising_tokens: bool = True,
        config: Config | None = None,
    ) -> None:
        settings = _settings(hosts, config)
        if session_timeout is not None:
            check_seconds("session_timeout", session_timeout, least=0.5, most=_MAX_TIMEOUT_S)
            settings = attrs.evolve(settings, session_timeout_ms=round(session_timeout * 1000))
        if timeout is not None:
            check_seconds("timeout", timeout, least=0.1, most=_MAX_TIMEOUT_S)
            settings = attrs.evolve(settings, connect_timeout_ms=round(timeout * 1000))
        check_seconds("close_timeout", close_timeout, least=0, most=_MAX_TIMEOUT_S)
        _check_flag("require_rising_tokens", require_rising_tokens)
        settings = attrs.evolve(settings, requires_rising_zxids=require_rising_tokens)
        self._waits_at_start = True
        self._requested_timeout_s = session_timeout
        self._close_timeout_s = close_timeout
        self._attempts = Attempts("Coordinator")
        self._thread: LoopThread[Holder] = LoopThread(
            "Coordinator",
            lambda: open_holder(settings, close_timeout, waits=self._waits_at_start),
            lingers_s=settings.session_timeout_ms / 1000 / 2,
            on_close=self._attempts.close,
            at_exit=self._prepare_exit,
        )

    @property
    def state(self) -> Literal["connected", "reconnecting", "failed", "closed"]:
        """The state of the connection, for a health check.

        "failed" means that the `Coordinator` has given up, for example because authentication was rejected. Waiting
        does not resolve "failed" or "closed".
        """
        try:
            zookeeper = self._thread.require_open().session.zookeeper
        except Closed:
            return "closed"
        if zookeeper.has_failed_auth or zookeeper.revert_evidence is not None:
            return "failed"
        return "connected" if zookeeper.state is SessionState.CONNECTED else "reconnecting"

    @property
    def session_timeout(self) -> float:
        """The session timeout that the ensemble granted, in seconds.

        Raises:
            Closed: The `Coordinator` is not open.
        """
        return self._thread.require_open().session.timeout_s

    def start(self, *, wait: bool = True) -> Self:
        """Connects to the ensemble and returns this `Coordinator`, which can be started only once.

        Args:
            wait: Block until connected. If false, only validate the settings, and connect in the background.

        Raises:
            Unreachable: No server responded within `timeout`.
            Rejected: Authentication failed, or a certificate was rejected.
            InvalidArgument: A setting is invalid.
            Closed: The `Coordinator` was closed before or during the call.
        """
        _check_flag("wait", wait)
        self._waits_at_start = wait
        self._thread.open().result()
        self._finish_start()
        return self

    async def astart(self, *, wait: bool = True) -> Self:
        """The async version of `start`, for asyncio and trio."""
        _check_flag("wait", wait)
        self._waits_at_start = wait
        await self._thread.open().awaited()
        self._finish_start()
        return self

    def close(self, *, wait: bool = True) -> None:
        """Ends all waits and tenures, and releases each lock once its holder has left its block.

        The call waits for the holders for at most `close_timeout`, and not at all if waiting would block a holder.
        Closing then continues in the background. Any thread may call this method, and may call it repeatedly.

        At the interpreter's exit, a daemon thread that works for longer dies with the process, and its lock is released
        when the session expires. The same applies to shielded work on an abandoned or crashed event loop. A non-daemon
        thread keeps the program and its election running, unless the main thread has crashed. A `multiprocessing` child
        must close its own `Coordinator`.

        Args:
            wait: If false, start closing and return immediately. Use this in a signal handler, because the interrupted
                code may hold a mutex that a lock holder needs.
        """
        _check_flag("wait", wait)
        self._thread.close()
        if wait and not self._would_wait_for_caller(blocks_thread=True):
            self._closing_wait().block()

    async def aclose(self) -> None:
        """The async version of `close`. A cancellation takes effect only after it has finished."""
        self._thread.close()
        if not self._would_wait_for_caller(blocks_thread=False):
            await run_to_end(self._closing_wait().wait())

    def lock(
        self, path: str, *, name: str | None = None, timeout: float | None = None, container: bool = False
    ) -> Lock:
        """Returns a context manager that acquires and holds the lock at `path`.

        A missing path and its missing parents are created with access for the identities that have the create
        permission on the nearest existing ancestor. Copying digest identities requires ADMIN on that ancestor. Without
        ADMIN, other digest users are omitted, and a warning is logged.

        After 2³¹ contenders on one path the sequence numbers overflow, and kazoo grants the lock twice. Quorate's locks
        are not affected. To reset the numbers, delete the path while it has no children.

        Args:
            path: The lock's znode, such as `/locks/report`, of at most 4,096 bytes. It is created if it is missing.
            name: The holder's name as other clients see it, of at most 4,096 bytes. The default is `HOST:PID`.
            timeout: How many seconds to wait for the lock; 0 tries once. The default is to wait indefinitely, even
                while the ensemble is down or full.
            container: Create a missing path as a container znode, which the ensemble (ZooKeeper 3.5 or later) deletes
                within about a minute of its last use. Do not share such a path with kazoo's lock, which fails if its
                path disappears.
                Other paths are persistent, so use this if you have many, such as one for each order.

        Raises:
            InvalidArgument: An argument is invalid. `Lock` lists the errors of acquiring the lock.
        """
        if timeout is not None:
            check_seconds("timeout", timeout, least=0, most=math.inf)
        timeout_s = math.inf if timeout is None else timeout
        return Lock(self._candidate(path, name, timeout_s, container=container))

    def election(self, path: str, *, name: str | None = None, container: bool = False) -> Election:
        """Returns an iterable that takes part in the leader election at `path`.

        Args:
            path: The election's znode, as for `lock`.
            name: The leader's name as other clients see it, such as its address. The default is `HOST:PID`.
            container: Create a missing path as a container znode, as for `lock`.

        Raises:
            InvalidArgument: An argument is invalid.
        """
        return Election(self._candidate(path, name, math.inf, container=container))

    def leaders(self, path: str) -> Leaders:
        """Returns an iterator that observes an election's leaders or a lock's holders, without competing.

        Args:
            path: The znode of the election or lock.

        Raises:
            InvalidArgument: The path is invalid.
            Closed: The `Coordinator` is not open.
        """
        return Leaders(self._thread, _checked_path(path))

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._thread.close()
        if kind is not GeneratorExit:  # the garbage collector may run this in any thread, and amid any work
            self._release_callers_locks()
            self.close()

    async def __aenter__(self) -> Self:
        return await self.astart()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self._thread.close()
        if kind is not GeneratorExit:
            self._release_callers_locks()
            await self.aclose()

    def _candidate(self, path: str, name: str | None, timeout_s: float, *, container: bool) -> Candidate:
        _check_flag("container", container)
        return Candidate(
            self._thread, (self._attempts,), _checked_path(path), _checked_name(name), timeout_s, container
        )

    def _finish_start(self) -> None:
        """Completes a start, and warns if the granted session timeout differs. Raises `Closed` if it was closed."""
        if self._attempts.is_closed:
            self._thread.close()
        holder = self._thread.require_open()
        if self._waits_at_start:
            self._warn_of_other_timeout(holder)
        else:
            self._thread.submit(self._warn_once_connected)

    async def _warn_once_connected(self, holder: Holder) -> None:
        await holder.session.until_worth_retrying()
        self._warn_of_other_timeout(holder)

    def _warn_of_other_timeout(self, holder: Holder) -> None:
        requested_s, granted_s = self._requested_timeout_s, holder.session.timeout_s
        if requested_s is not None and not math.isclose(requested_s, granted_s, abs_tol=0.01):
            log.warning(
                "The ensemble has granted a session timeout of %g s in place of %g s.", granted_s, requested_s
            )

    def _closing_wait(self) -> ClosingWait:
        deadline = system.elapsed_s() + self._close_timeout_s
        return ClosingWait(self._thread, self._attempts, deadline)

    def _would_wait_for_caller(self, *, blocks_thread: bool) -> bool:
        """Tells whether a holder cannot leave while the caller waits."""
        caller = current_caller()
        holding = self._attempts.holding()
        owners = {attempt.owner for attempt in holding}
        if caller in owners or any(attempt.encloses_caller for attempt in holding):
            return True
        in_this_thread = [owner for owner in owners if owner.thread is caller.thread]
        return any(blocks_thread or owner.task_id is None for owner in in_this_thread)

    def _release_callers_locks(self) -> None:
        """Gives up the caller's locks when it leaves the Coordinator's block, even if it keeps an election's
        iterator.
        """
        caller = current_caller()
        for attempt in self._attempts.holding():
            if attempt.owner == caller:
                attempt.give_up()

    def _prepare_exit(self) -> Callable[[], None]:
        """Releases the locks of the threads that have ended, and returns the wait for the others."""
        running = set(threading.enumerate()) - {threading.main_thread()}
        for attempt in self._attempts.holding():
            if attempt.owner.thread not in running:
                attempt.give_up()
        return self._closing_wait().block


def kazoo_client_of(coordinator: Coordinator) -> Client:
    """Returns the client whose session `quorate.testing` expires. Raises: Closed."""
    return coordinator._thread.require_open().session.zookeeper._client


def _settings(hosts: object, config: Config | None) -> ConnectSettings:
    if not isinstance(hosts, str):
        raise InvalidArgument(f"hosts must be a string such as 'zk1:2181,zk2:2181', not {hosts!r}.")
    why = why_invalid_hosts(hosts)
    if why is not None:
        raise InvalidArgument(f"Invalid hosts: {hosts!r}.", why=why)
    if config is None:
        return ConnectSettings(hosts=hosts, connect_timeout_ms=_DEFAULT_TIMEOUT_MS)
    try:
        raw = raw_settings(config)
        if isinstance(config, Mapping):
            reject_foreign_keys(raw)
        settings = zookeeper_settings(hosts, raw, _DEFAULT_TIMEOUT_MS, warn=log_warnings)
        require_credentials_for_acls(settings, raw)
    except InvalidSettings as error:
        raise public_error(error) from None
    return settings


def _check_flag(name: str, value: object) -> None:
    if not isinstance(value, bool):
        raise InvalidArgument(f"{name} must be True or False, not {value!r}.")


def _checked_path(path: object) -> str:
    if not isinstance(path, str):
        raise InvalidArgument(f"path must be a string such as '/locks/backup', not {path!r}.")
    why = why_invalid(path)
    if why is None and is_reserved(path):
        why = "it belongs to ZooKeeper itself"
    if why is None and len(path.encode()) > _MAX_PATH_BYTES:
        why = f"it has more than {_MAX_PATH_BYTES} bytes"
    if why is not None:
        raise InvalidArgument(f"Invalid path: {path[:200]!r}.", why=why)
    return path


def _checked_name(name: object) -> str | None:
    if name is None:
        return None
    if not isinstance(name, str) or len(name.encode(errors="replace")) > _MAX_NAME_BYTES:
        raise InvalidArgument(f"name must be a string of at most {_MAX_NAME_BYTES} bytes.")
    return name
