"""`quorate zookeeper lock`: runs a command while it holds a lock.

The holder checks its znode again and again (`lock_check`). If a check that was sent at time S succeeds, the session
lives until S + 2T/3, where T is its timeout (`ensemble.leases`). The command must be gone by then:

    S ──────── T/2 ────────▶ SIGTERM ── T/6 ──▶ SIGKILL

`guard` sends these signals, from a process of its own. A check is sent every T/12. If it waits T/8 longer than the one
before, the holder moves to another member, which leaves more than T/4 for the move.
"""

import math
import os
import signal
import socket
import time
from collections.abc import AsyncIterator, Sequence
from typing import Annotated, Final

import attrs
import trio
import typer

from quorate.admin.cli.exit_codes import INTERRUPTED
from quorate.admin.cli.options import CommandConfigOption
from quorate.admin.cli.zookeeper_option import ZooKeeperOption
from quorate.admin.commands.zookeeper import guard
from quorate.admin.commands.zookeeper.group_signals import GroupSignals, group_signals
from quorate.admin.commands.zookeeper.guarded import Guarded, guarded
from quorate.admin.commands.zookeeper.lock_check import LockCheck, SessionReplaced
from quorate.admin.commands.zookeeper.lock_queue import Contender, Held
from quorate.admin.commands.zookeeper.tree import ConnectTimeoutOption, ensemble_settings
from quorate.admin.errors import Refused, TimedOut, WrongUsage
from quorate.metadata.network.background import background_tasks
from quorate.metadata.zookeeper.client import KazooZooKeeper, connected
from quorate.metadata.zookeeper.interface import ConnectSettings
from quorate.metadata.zookeeper.paths import why_invalid
from quorate.metadata.zookeeper.znodes import ErrorCode, SessionState, ZooKeeperError

TOKEN: Final = "QUORATE_FENCING_TOKEN"
ZNODE: Final = "QUORATE_LOCK_ZNODE"
_CHECK_SHARE, _SILENCE_SHARE, _SIGTERM_SHARE, _SIGKILL_SHARE = 1 / 12, 1 / 8, 1 / 2, 2 / 3
"""Of the session's timeout."""
_RETRY_S: Final = 0.02
_NO_CHECK: Final = (
    "no check of the lock succeeded for half of the session timeout: "
    "the ensemble was silent, or this job was stopped"
)


def lock(
    path: Annotated[str, typer.Argument(metavar="PATH", help="The lock's znode; created if missing.")],
    command: Annotated[list[str], typer.Argument(metavar="COMMAND", help="What to run, after --.")],
    wait: Annotated[
        float | None,
        typer.Option(
            metavar="SECONDS",
            min=0,
            help="Give up waiting for the lock after this time, with exit code 3. Default: never.",
        ),
    ] = None,
    conflict_exit_code: Annotated[
        int | None,
        typer.Option(
            metavar="CODE",
            min=0,
            max=255,
            help="If another still holds the lock after --wait, print nothing and exit with this code. "
            "A silent ensemble still gives 3.",
        ),
    ] = None,
    session_timeout: Annotated[
        float | None,
        typer.Option(
            metavar="SECONDS",
            min=0.5,
            max=3600,
            help="How long a dead holder keeps the lock; the ensemble limits it. Default: as in the settings file, "
            "or 18.",
        ),
    ] = None,
    identifier: Annotated[
        str | None, typer.Option(metavar="TEXT", help="The data of its znode. Default: HOST:PID.")
    ] = None,
    zookeeper: ZooKeeperOption = None,
    timeout: ConnectTimeoutOption = None,
    command_config: CommandConfigOption = None,
) -> None:
    """Runs a command while it holds a lock.

    The lock is that of kazoo's Lock. COMMAND finds the fencing token in QUORATE_FENCING_TOKEN, and gets the signals
    that this process gets. If the ensemble is silent for half of the session timeout, COMMAND and its descendants
    get SIGTERM, and at two thirds SIGKILL. Exits with the code of COMMAND, or with 1 if the lock was lost.
    """
    if (why := why_invalid(path)) is not None:
        raise WrongUsage("Invalid PATH.", where=path, why=why)
    if any(value is not None and math.isnan(value) for value in (wait, session_timeout)):
        raise WrongUsage("--wait and --session-timeout must be numbers of seconds.")
    settings = ensemble_settings(zookeeper, command_config, timeout)
    if session_timeout is not None:
        settings = attrs.evolve(settings, session_timeout_ms=round(session_timeout * 1000))
    identifier = f"{socket.gethostname()}:{os.getpid()}" if identifier is None else identifier
    wait_s = math.inf if wait is None else wait
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # as flock does: if it is ignored, exit codes are lost
    run = _LockedRun(settings, path, command, identifier, wait_s, conflict_exit_code)
    code = trio.run(run.run)
    if run.is_interrupted:  # a shell goes on with its script unless the step has died by SIGINT
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.raise_signal(signal.SIGINT)
    raise typer.Exit(code)


@attrs.define
class _LockedRun:
    settings: ConnectSettings
    path: str
    command: Sequence[str]
    identifier: str
    wait_s: float
    conflict_code: int | None

    is_interrupted: bool = False
    """The process group got SIGINT. Only without a terminal may the command choose another outcome."""
    _waiting: trio.CancelScope = attrs.Factory(trio.CancelScope)
    _signal: int = 0
    """The one that ended the wait."""
    _running: Guarded | None = None
    """From the moment at which the command may start."""
    _handled_sigints: int = 0
    """Those of the group that came while the command ran."""
    _why_lost: str | None = None

    async def run(self) -> int:
        handled = [one for one in guard.FORWARDED if signal.getsignal(one) is not signal.SIG_IGN]
        async with group_signals(handled) as group:
            with trio.open_signal_receiver(*handled) as signals:
                async with background_tasks() as tasks:
                    tasks.start_soon(self._forward, signals, group)
                    code = await self._run_in_session(group)
                sigints = await group.count(signal.SIGINT)
                keeps_code = code != INTERRUPTED and not _has_terminal()
                self.is_interrupted = sigints > (self._handled_sigints if keeps_code else 0)
        return code

    async def _run_in_session(self, group: GroupSignals) -> int:
        with self._waiting:
            async with connected(self.settings) as zookeeper:
                try:
                    held = await self._acquire(zookeeper)
                except _HeldByAnother:
                    if self.conflict_code is None:
                        raise
                    return self.conflict_code
                try:
                    return await self._hold(zookeeper, held, group)
                finally:
                    await self._release(zookeeper)
        return 128 + self._signal

    async def _forward(self, signals: AsyncIterator[int], group: GroupSignals) -> None:
        async for number in signals:
            if self._running is None:
                self._signal = number
                self._waiting.cancel()
            else:
                await self._running.forward(number, group_has_it=await group.claim(number))

    async def _acquire(self, zookeeper: KazooZooKeeper) -> Held:
        contender = Contender(zookeeper, self.path, self.identifier)
        patience_s = self.settings.connect_timeout_ms / 1000
        held = await contender.acquire(
            deadline=trio.current_time() + self.wait_s,
            patience_s=patience_s,
            silence_s=min(_SILENCE_SHARE * zookeeper.granted_timeout_ms / 1000, patience_s / 3),
        )
        if held is not None:
            return held
        what = f"The lock {self.path} was not free within {self.wait_s:g} s."
        if contender.behind is None:
            raise TimedOut(what, why="the ensemble did not respond")
        raise _HeldByAnother(what, why=f"{contender.behind} holds it")

    async def _hold(self, zookeeper: KazooZooKeeper, held: Held, group: GroupSignals) -> int:
        variables = {TOKEN: str(held.token), ZNODE: held.znode}
        mark = held.znode.rpartition("/")[2]
        async with guarded(self.command, variables, mark) as command, background_tasks() as tasks:
            tasks.start_soon(self._keep_checking, zookeeper, held, command)
            await command.until_over()
            self._handled_sigints = await group.count(signal.SIGINT)
            code = await command.until_all_are_gone()
        if command.was_ended:
            outcome = "ended" if command.has_started else "not started"
            raise Refused(
                f"The lock {self.path} was lost, so the command was {outcome}.",
                why=self._why_lost or _NO_CHECK,
            )
        return code

    async def _keep_checking(self, zookeeper: KazooZooKeeper, held: Held, command: Guarded) -> None:
        """The first check that succeeds starts the command."""
        check = LockCheck(zookeeper, held.znode)
        began, took_s = time.monotonic(), 0.0
        while self._why_lost is None:
            sent, timeout_s = time.monotonic(), zookeeper.granted_timeout_ms / 1000
            is_confirmed = await self._check(check, held, _SILENCE_SHARE * timeout_s + took_s)
            if is_confirmed:
                took_s, timeout_s = time.monotonic() - sent, zookeeper.granted_timeout_ms / 1000
                await trio.lowlevel.checkpoint_if_cancelled()  # a signal may have ended the wait
                self._running = command
                await command.allow(sent + _SIGTERM_SHARE * timeout_s, sent + _SIGKILL_SHARE * timeout_s)
                await trio.sleep(max(0, sent + _CHECK_SHARE * timeout_s - time.monotonic()))
            elif self._running is None and time.monotonic() > began + timeout_s:
                break
            else:
                took_s = max(
                    took_s, min(time.monotonic() - sent, _SILENCE_SHARE * timeout_s)
                )  # all may be slow
                await trio.sleep(_RETRY_S)
        await command.end()

    async def _check(self, check: LockCheck, held: Held, silence_s: float) -> bool:
        try:
            await check.run(silence_s)
        except SessionReplaced:
            held.session_lost.set()
        except ZooKeeperError as error:
            if error.code is ErrorCode.NO_NODE:
                self._why_lost = f"{held.znode} is gone: it was deleted, or the session has expired"
            elif not error.outcome_unknown:
                self._why_lost = f"the check of its znode failed: {error}"
            return False
        if held.session_lost.is_set():
            self._why_lost = f"the session that created {held.znode} has expired"
            return False
        return True

    async def _release(self, zookeeper: KazooZooKeeper) -> None:
        """Closing the session releases the lock, but only at a server that responds. Else the next one waits."""
        timeout_s = zookeeper.granted_timeout_ms / 1000
        with trio.move_on_after(_SIGTERM_SHARE * timeout_s):
            while True:
                try:
                    with zookeeper.leaving_silent_server(_SILENCE_SHARE * timeout_s):
                        await zookeeper.exists(self.path)
                except ZooKeeperError as error:
                    if error.outcome_unknown and zookeeper.state is not SessionState.LOST:
                        await trio.sleep(_RETRY_S)
                        continue
                return


def _has_terminal() -> bool:
    try:
        os.close(os.open(os.ctermid(), os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


class _HeldByAnother(TimedOut):
    """The ensemble has responded, and the lock is not free."""
