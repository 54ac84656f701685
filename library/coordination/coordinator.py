"""`Coordinator`: the entrance to locks and elections (shell).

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
from quorate.metadata.zookeeper.client.kazoo_changes import Client
from quorate.metadata.zookeeper.client.server_addresses import why_invalid_hosts
from quorate.metadata.zookeeper.interface import ConnectSettings
from quorate.metadata.zookeeper.paths import is_reserved, why_invalid
from quorate.metadata.zookeeper.znodes import SessionState

_LONGEST_S: Final = 3600
_DEFAULT_TIMEOUT_MS: Final = 10_000
_MAX_PATH_BYTES: Final = 4096
_MAX_NAME_BYTES: Final = 4096
"""A server closes the connection of a request that is too large, which would cost all locks of the session."""


class Coordinator:
    """A connection to a ZooKeeper ensemble, which threads and tasks may share.

    It is open for one `with` or `async with` block, or from `start` to `close`. It reconnects by itself, and replaces
    an expired session. The interpreter's exit closes it too.
    """

    def __init__(
        self,
        hosts: str,
        *,
        session_timeout: float | None = None,
        timeout: float | None = None,
        close_timeout: float = 10,
        disconnect_on_close_timeout: bool = False,
        require_rising_tokens: bool = False,
        config: Config | None = None,
    ) -> None:
        """
        hosts: `HOST:PORT,HOST:PORT`, optionally followed by a chroot.
        session_timeout: how many seconds a dead holder keeps its locks. The ensemble limits it. Default: 18.
        timeout: how many seconds to wait for the first connection. Default: 10.
        close_timeout: how many seconds a caller of `close` waits for holders to leave their blocks.
        disconnect_on_close_timeout: let the session expire after `close_timeout`, even though a holder still works.
        require_rising_tokens: give up, and do not only warn, if the servers come back with lower tokens.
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
        check_seconds("close_timeout", close_timeout, least=0, most=_LONGEST_S)
        _check_flag("disconnect_on_close_timeout", disconnect_on_close_timeout)
        _check_flag("require_rising_tokens", require_rising_tokens)
        settings = attrs.evolve(settings, requires_rising_zxids=require_rising_tokens)
        self._waits_at_start = True
        self._wanted_timeout_s = session_timeout
        self._close_timeout_s = close_timeout
        self._disconnects = disconnect_on_close_timeout
        self._attempts = Attempts("Coordinator")
        self._thread: LoopThread[Holder] = LoopThread(
            "Coordinator",
            lambda: open_holder(
                settings, close_timeout, waits=self._waits_at_start, disconnects=self._disconnects
            ),
            lingers_s=(close_timeout if self._disconnects else 0) + settings.session_timeout_ms / 1000 / 2,
            on_close=self._attempts.close,
            at_exit=self._prepare_exit,
        )

    @property
    def state(self) -> Literal["connected", "reconnecting", "failed", "closed"]:
        """The state of the connection, for a health check. "failed" and "closed" do not pass by waiting."""
        try:
            zookeeper = self._thread.require_open().session.zookeeper
        except Closed:
            return "closed"
        if zookeeper.has_failed_login or zookeeper.why_set_back is not None:
            return "failed"
        return "connected" if zookeeper.state is SessionState.CONNECTED else "reconnecting"

    @property
    def session_timeout(self) -> float:
        """The seconds that the ensemble has granted. Raises: Closed."""
        return self._thread.require_open().session.timeout_s

    def start(self, *, wait: bool = True) -> Self:
        """Connects, and blocks meanwhile. A Coordinator starts only once.

        wait: if false, it only checks the settings, and connects in the background as after an outage.

        Raises:
            Unreachable, Rejected, InvalidArgument: there is no session.
        """
        _check_flag("wait", wait)
        self._waits_at_start = wait
        self._thread.open().result()
        self._finish_start()
        return self

    async def astart(self, *, wait: bool = True) -> Self:
        """Does what `start` does, under asyncio or trio."""
        _check_flag("wait", wait)
        self._waits_at_start = wait
        await self._thread.open().awaited()
        self._finish_start()
        return self

    def close(self, *, wait: bool = True) -> None:
        """Ends all waits and tenures, and releases each lock when its holder has left. Any thread may call it.

        It waits for the holders for at most `close_timeout`, and not at all if that would block one of them. Closing
        then continues in the background.

        wait: if false, it only starts the closing. Use that in a signal handler, because the interrupted code may
            have a mutex that a holder needs.
        """
        _check_flag("wait", wait)
        self._thread.close()
        if wait and not self._would_wait_for_caller(blocks_thread=True):
            self._closing_wait().block()

    async def aclose(self) -> None:
        """Does what `close` does, under asyncio or trio. A cancellation takes effect only afterwards."""
        self._thread.close()
        if not self._would_wait_for_caller(blocks_thread=False):
            await run_to_end(self._closing_wait().wait())

    def lock(
        self, path: str, *, name: str | None = None, timeout: float | None = None, container: bool = False
    ) -> Lock:
        """Returns a context manager that waits for the lock at `path`, and holds it.

        name: what others see of the holder. Default: `HOST:PID`.
        timeout: raise `LockTimeout` after this many seconds; 0 tries once. Default: wait for ever, also for an ensemble
            that is down or full.
        container: create a missing path so that the ensemble deletes it when it is unused. kazoo's Lock fails then.
        """
        if timeout is not None:
            check_seconds("timeout", timeout, least=0, most=math.inf)
        timeout_s = math.inf if timeout is None else timeout
        return Lock(self._candidate(path, name, timeout_s, container=container))

    def election(self, path: str, *, name: str | None = None, container: bool = False) -> Election:
        """Returns an iterable that stands for election at `path`, and gives one `Tenure` after another.

        name: what others see of the leader, such as its address. Default: `HOST:PID`.
        container: as for `lock`.
        """
        return Election(self._candidate(path, name, math.inf, container=container))

    def leaders(self, path: str) -> Leaders:
        """Returns an iterator over the leaders of the election, or the holders of the lock, at `path`."""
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
        """Raises: Closed: it was closed before, or meanwhile."""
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
        wanted_s, granted_s = self._wanted_timeout_s, holder.session.timeout_s
        if wanted_s is not None and not math.isclose(wanted_s, granted_s, abs_tol=0.01):
            log.warning(
                "The ensemble has granted a session timeout of %g s in place of %g s.", granted_s, wanted_s
            )

    def _closing_wait(self) -> ClosingWait:
        deadline = system.elapsed_s() + self._close_timeout_s
        return ClosingWait(self._thread, self._attempts, deadline, self._disconnects)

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
        """Whoever leaves the Coordinator's block has left its locks, even if it keeps an election's iterator."""
        caller = current_caller()
        for attempt in self._attempts.holding():
            if attempt.owner == caller:
                attempt.give_up()

    def _prepare_exit(self) -> Callable[[], None]:
        """Releases the locks of the threads that have ended, and returns the wait for the others."""
        # Before Python 3.13, `is_alive` is false for a running thread after Ctrl-C has interrupted its `join`.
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
        raise InvalidArgument(f"hosts must be a text such as 'zk1:2181,zk2:2181', not {hosts!r}.")
    why = why_invalid_hosts(hosts)
    if why is not None:
        raise InvalidArgument(f"Invalid hosts: {hosts!r}.", why=why)
    if config is None:
        return ConnectSettings(hosts=hosts, connect_timeout_ms=_DEFAULT_TIMEOUT_MS)
    # Kafka's definitions of configs take long to import, and most programs pass no config.
    from quorate.library.coordination.zookeeper_settings import (
        reject_foreign_keys,
        require_login_for_acls,
        zookeeper_settings,
    )
    from quorate.metadata.server.config.settings import InvalidSettings

    try:
        raw = raw_settings(config)
        if isinstance(config, Mapping):
            reject_foreign_keys(raw)
        settings = zookeeper_settings(hosts, raw, _DEFAULT_TIMEOUT_MS, warn=log_warnings)
        require_login_for_acls(settings, raw)
    except InvalidSettings as error:
        raise public_error(error) from None
    return settings


def _check_flag(name: str, value: object) -> None:
    if not isinstance(value, bool):
        raise InvalidArgument(f"{name} must be True or False, not {value!r}.")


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


def _checked_name(name: object) -> str | None:
    if name is None:
        return None
    if not isinstance(name, str) or len(name.encode(errors="replace")) > _MAX_NAME_BYTES:
        raise InvalidArgument(f"name must be a text of at most {_MAX_NAME_BYTES} bytes.")
    return name
