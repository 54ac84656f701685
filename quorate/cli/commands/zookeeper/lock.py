"""`quorate zookeeper lock`: acquires a ZooKeeper lock, runs a command under it, and stops the command if the lock
may be lost.

The holder proves again and again that it has the lock (`library.coordination.proofs`). If a check that was sent at time
S succeeds, the session lives until S + 2T/3, where T is its timeout (`ensemble.leases`). The command must be gone by
then:

    S ──────── T/2 ────────▶ SIGTERM ── T/6 ──▶ SIGKILL

`guard` sends these signals, from a process of its own.
"""

import math
import os
import signal
from collections.abc import AsyncIterator, Sequence
from typing import Annotated, Final

import attrs
import trio
import typer

from quorate.cli.commands.zookeeper import guard
from quorate.cli.commands.zookeeper.group_signals import GroupSignals, group_signals
from quorate.cli.commands.zookeeper.guarded import Guarded, guarded
from quorate.cli.commands.zookeeper.tree import ConnectTimeoutOption, ensemble_settings
from quorate.cli.terminal.exit_codes import INTERRUPTED
from quorate.cli.terminal.options import CommandConfigOption
from quorate.cli.terminal.zookeeper_option import ZooKeeperOption
from quorate.library.coordination.claim import Claim
from quorate.library.coordination.proofs import Proofs, QueueEntryGone
from quorate.library.coordination.session import Session
from quorate.library.coordination.ticket import default_name
from quorate.metadata.command_errors import Refused, TimedOut, WrongUsage
from quorate.network.background import background_tasks
from quorate.zookeeper.client.queue_client import QueueClient
from quorate.zookeeper.client.session import started
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.lock_queue import QueuePosition
from quorate.zookeeper.paths import why_invalid

TOKEN: Final = "QUORATE_FENCING_TOKEN"
ZNODE: Final = "QUORATE_LOCK_ZNODE"
_SIGTERM_SHARE: Final = 1 / 2
_SIGKILL_SHARE: Final = 2 / 3
"""The deadlines for SIGTERM and SIGKILL, as fractions of the session timeout."""
_NO_CHECK: Final = (
    "no check of the lock succeeded for half of the session timeout: "
    "the ensemble did not respond, or this job was stopped"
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
            help="If the lock is still held after --wait, print nothing and exit with this code. "
            "If the ensemble does not respond, the code is still 3.",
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
        str | None, typer.Option(metavar="TEXT", help="The znode's data. Default: HOST:PID.")
    ] = None,
    zookeeper: ZooKeeperOption = None,
    timeout: ConnectTimeoutOption = None,
    command_config: CommandConfigOption = None,
) -> None:
    """Runs a command while holding a lock.

    The lock is compatible with kazoo's Lock. COMMAND gets the fencing token in QUORATE_FENCING_TOKEN, and signals
    are forwarded to it. If the ensemble does not respond for half of the session timeout, COMMAND and its descendants
    get SIGTERM, and at two thirds SIGKILL. Exits with the code of COMMAND, or with 1 if the lock was lost.
    """
    if (why := why_invalid(path)) is not None:
        raise WrongUsage("Invalid PATH.", where=path, why=why)
    if any(value is not None and math.isnan(value) for value in (wait, session_timeout)):
        raise WrongUsage("--wait and --session-timeout must be numbers of seconds.")
    settings = ensemble_settings(zookeeper, command_config, timeout)
    if session_timeout is not None:
        settings = attrs.evolve(settings, session_timeout_ms=round(session_timeout * 1000))
    identifier = default_name() if identifier is None else identifier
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
    """Acquires the lock, runs the command while it is held, and forwards signals to the command."""

    settings: ConnectSettings
    path: str
    command: Sequence[str]
    identifier: str
    wait_s: float
    conflict_code: int | None

    is_interrupted: bool = False
    """Whether to exit by SIGINT because the process group received one.

    Without a terminal, a command that handled the signal keeps its own exit code.
    """
    _waiting: trio.CancelScope = attrs.Factory(trio.CancelScope)
    _signal: int = 0
    """The signal that ended the wait for the lock."""
    _running: Guarded | None = None
    """The guarded command, set as soon as it may start."""
    _handled_sigints: int = 0
    """How many SIGINTs the process group received while the command ran."""
    _why_lost: str | None = None

    async def run(self) -> int:
        handled = [number for number in guard.FORWARDED if signal.getsignal(number) is not signal.SIG_IGN]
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
            async with started(QueueClient(self.settings, is_for_one_lock=True)) as zookeeper:
                session = Session(zookeeper, self.settings.connect_timeout_ms / 1000)
                claim = Claim(Proofs(session), self.path, self.identifier)
                try:
                    queue_entry = await self._acquire(claim)
                except _HeldByAnother:
                    if self.conflict_code is None:
                        raise
                    return self.conflict_code
                try:
                    return await self._hold(session, claim, queue_entry, group)
                finally:
                    await session.prepare_closing()
        return 128 + self._signal

    async def _forward(self, signals: AsyncIterator[int], group: GroupSignals) -> None:
        async for number in signals:
            if self._running is None:
                self._signal = number
                self._waiting.cancel()
            else:
                await self._running.forward(number, group_has_it=await group.claim(number))

    async def _acquire(self, claim: Claim) -> QueuePosition:
        queue_entry = await claim.become_first(trio.current_time() + self.wait_s)
        if queue_entry is not None:
            return queue_entry
        what = f"The lock {self.path} was not free within {self.wait_s:g} s."
        if claim.behind is None:
            raise TimedOut(what, why="the ensemble did not respond")
        raise _HeldByAnother(what, why=f"{claim.behind} holds it")

    async def _hold(
        self, session: Session, claim: Claim, queue_entry: QueuePosition, group: GroupSignals
    ) -> int:
        variables = {TOKEN: str(queue_entry.token), ZNODE: queue_entry.znode}
        mark = queue_entry.znode.rpartition("/")[2]
        async with guarded(self.command, variables, mark) as command, background_tasks() as tasks:
            tasks.start_soon(self._keep_checking, session, claim, queue_entry, command)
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

    async def _keep_checking(
        self, session: Session, claim: Claim, queue_entry: QueuePosition, command: Guarded
    ) -> None:
        """Keeps checking that the lock is held, and stops the command when it is lost.

        The first successful check starts the command, and must come within a session timeout.
        """
        try:
            with trio.move_on_after(session.timeout_s) as checking:
                await claim.first_proof(queue_entry)
                checking.deadline = math.inf
                await trio.lowlevel.checkpoint_if_cancelled()  # a signal may have ended the wait
                self._running = command
                async with background_tasks() as tasks:
                    tasks.start_soon(self._watch, claim, queue_entry, checking)
                    await self._allow_at_each_proof(session, claim, queue_entry, command)
        except QueueEntryGone as gone:
            self._why_lost = str(gone)
        await command.end()

    async def _allow_at_each_proof(
        self, session: Session, claim: Claim, queue_entry: QueuePosition, command: Guarded
    ) -> None:
        """Extends the command's deadlines after each successful check of the lock, until `QueueEntryGone` is raised."""
        while True:
            proof, timeout_s = claim.proof, session.timeout_s
            await command.allow(proof + _SIGTERM_SHARE * timeout_s, proof + _SIGKILL_SHARE * timeout_s)
            await claim.next_proof(queue_entry)

    async def _watch(self, claim: Claim, queue_entry: QueuePosition, checking: trio.CancelScope) -> None:
        self._why_lost = str(await claim.until_gone(queue_entry))
        checking.cancel()


def _has_terminal() -> bool:
    try:
        os.close(os.open(os.ctermid(), os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


class _HeldByAnother(TimedOut):
    """The ensemble has responded, and the lock is not free."""
