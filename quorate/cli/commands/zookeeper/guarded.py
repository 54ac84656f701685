"""Starts the watchdog process (`guard`) that runs the command of `quorate zookeeper lock`, extends its deadlines,
forwards signals to the command, and waits for its exit. This runs in the process that holds the lock (shell).

The holder adopts orphans too. So if the guard is killed, the holder ends what the command has started.
"""

import contextlib
import os
import signal
import sys
from collections.abc import AsyncIterator, Mapping, Sequence
from functools import partial

import trio

from quorate.cli.commands.zookeeper import guard
from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.network.workers import run_blocking


class Guarded:
    """The lock holder's connection to the guard of a running command."""

    def __init__(self, process: trio.Process, stream: trio.SocketStream, below: guard.Descendants) -> None:
        self._process, self._stream, self._descendants = process, stream, below
        self._received = b""
        self._allowed_until = 0.0

    @property
    def has_started(self) -> bool:
        return guard.STARTED in self._received

    @property
    def was_ended(self) -> bool:
        """Whether the guard has ended the command, or has not started it."""
        return guard.ENDED in self._received

    async def launch(self, message: bytes) -> None:
        """Sends the command to the guard. Returns once its process is forked and waits for the first `allow`."""
        await self._send(message)
        await self._listen(b"\n")
        if (pid := self._received.partition(b"\n")[0]).isdigit():
            self._descendants.command = int(pid)

    async def allow(self, sigterm_at: float, sigkill_at: float) -> None:
        """Sends new deadlines to the guard. The first call starts the command."""
        self._allowed_until = sigterm_at
        await self._send(guard.DEADLINES.pack(sigterm_at, sigkill_at))

    async def end(self) -> None:
        self._allowed_until = 0.0
        with contextlib.suppress(trio.BrokenResourceError):
            await self._stream.send_eof()

    async def forward(self, number: int, *, group_has_it: bool) -> None:
        """Sends a signal to the command, and to those descendants that have not created their own process group."""
        descendants = await run_blocking(self._descendants.find)
        if (command := self._descendants.command) is None:
            return
        own_group, groups = (
            os.getpgrp(),
            {
                descendant.pid: descendant.group
                for descendant in descendants
                if descendant.pid != self._process.pid
            },
        )
        if command not in groups:  # processes cannot be listed here
            groups = {command: own_group} | groups
        reached = {own_group, groups[command]} - ({own_group} if group_has_it else set())
        for pid, group in groups.items():
            if group in reached:
                guard.send_signal(pid, number)

    async def until_over(self) -> None:
        """Waits until the command has exited, the guard has begun to stop it, or the guard is gone."""
        await self._listen(guard.EXITED, guard.ENDED)
        if guard.EXITED in self._received:
            self._descendants.command = None

    async def until_all_are_gone(self) -> int:
        """Waits until the command and its descendants are gone. Returns its exit code, as a shell reports it.

        Raises:
            Refused: the guard has died.
        """
        await self._listen(guard.DONE)
        code = await self._process.wait()
        if guard.DONE in self._received:
            self._descendants.command = None
            return code
        await run_blocking(partial(self._descendants.kill, lambda: system.elapsed_s() < self._allowed_until))
        how = f"got signal {-code}" if code < 0 else f"exited with {code}"
        raise Refused("The command was killed.", why=f"the process that guards it {how}")

    async def _send(self, data: bytes) -> None:
        with contextlib.suppress(trio.BrokenResourceError):  # the guard has exited
            await self._stream.send_all(data)

    async def _listen(self, *markers: bytes) -> None:
        """Reads from the guard until it has sent one of these markers, or is gone."""
        with contextlib.suppress(trio.BrokenResourceError):  # it has not read the last deadlines
            while not any(marker in self._received for marker in markers) and (
                data := await self._stream.receive_some()
            ):
                self._received += data


@contextlib.asynccontextmanager
async def guarded(command: Sequence[str], variables: Mapping[str, str], mark: str) -> AsyncIterator[Guarded]:
    """Launches a command under a guard, and stops it when the block exits.

    The command inherits what this process has inherited, and `variables`.

    `mark`: a text that only the command's environment has.
    """
    environment = system.callers_environment()
    environment |= {os.fsencode(name): os.fsencode(value) for name, value in variables.items()}
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, [])
    system.adopt_orphans()
    existing_children = [
        descendant.pid for descendant in system.descendants(mark) if descendant.depth == 1
    ]  # such as a shell's `2> >(logger)`
    holder_socket, guard_socket = trio.socket.socketpair()
    stream = trio.SocketStream(holder_socket)
    with holder_socket:
        with guard_socket:
            guard_socket.set_inheritable(True)
            process = await trio.lowlevel.open_process(
                [sys.executable, "-P", guard.__file__, str(guard_socket.fileno())],
                close_fds=False,
                preexec_fn=partial(signal.pthread_sigmask, signal.SIG_BLOCK, guard.FORWARDED),
            )
        try:
            running = Guarded(process, stream, guard.Descendants(mark, existing_children))
            await running.launch(guard.launch(command, environment, mask, mark))
            yield running
        finally:
            holder_socket.close()
            with trio.CancelScope(shield=True):
                await process.wait()
