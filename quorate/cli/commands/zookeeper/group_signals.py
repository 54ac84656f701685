"""Tells `quorate zookeeper lock` whether a signal went to the whole process group, as Ctrl-C does, or only to this
process, so that the command under the lock does not get it twice (shell).

A command in the same group has already received a group signal, and many programs skip their cleanup on a second
SIGINT or SIGTERM. No system call tells the two kinds apart, so a helper process, the witness, waits in the group
and reports its signals. It is a shell, because `pkill python` or `pkill -f quorate` must not reach it.
"""

import contextlib
import signal
import subprocess
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from typing import Final

import trio

from quorate.cli.commands.zookeeper.guard import SHELL

_WITNESS: Final = """\
for number; do trap "echo $number; trapped=1" "$number"; done
while trapped=; if read -r line; then echo; else [ "$trapped" ]; fi; do :; done"""
"""A script that prints the number of each signal, and answers each line with an empty one. Signals interrupt
`read`.
"""
_REPLY_TIMEOUT_S: Final = 10.0


class GroupSignals:
    """Counts the signals that the process group receives, by asking the witness shell."""

    def __init__(self, witness: trio.Process | None) -> None:
        self._witness = witness
        self._counts: Counter[int] = Counter()
        self._claimed: Counter[int] = Counter()
        self._asking = trio.Lock()

    async def claim(self, number: int) -> bool:
        """Whether the group got the signal that this process has just received. False if that is unknown."""
        before, self._claimed[number] = self._claimed[number], await self.count(number)
        return self._claimed[number] > before

    async def count(self, number: int) -> int:
        """Returns how often the group has received this signal. The witness reports a signal before any later
        reply.
        """
        async with self._asking:
            if self._witness is not None:
                with trio.move_on_after(_REPLY_TIMEOUT_S, shield=True):
                    with contextlib.suppress(trio.BrokenResourceError):
                        await self._ask(self._witness)
                    return self._counts[number]
        return self._counts[number]

    async def _ask(self, witness: trio.Process) -> None:
        assert witness.stdio is not None
        witness.send_signal(
            signal.SIGCONT
        )  # the group may have been stopped, and only this process continued
        await witness.stdio.send_all(b"\n")
        output = b"\n"
        while b"\n\n" not in output or not output.endswith(b"\n"):
            if not (data := await witness.stdio.receive_some()):
                break
            output += data
        self._counts.update(map(int, output.split()))


@contextlib.asynccontextmanager
async def group_signals(numbers: Sequence[int]) -> AsyncIterator[GroupSignals]:
    """Starts the witness, and yields its signal counts. Without a shell, no signal counts as sent to the group."""
    try:
        witness = await trio.lowlevel.open_process(
            [SHELL, "-c", _WITNESS, "witness", *(str(int(number)) for number in numbers)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            env={},
        )
    except OSError:
        witness = None
    try:
        signals = GroupSignals(witness)
        await signals.count(0)  # its traps are set when it answers
        yield signals
    finally:
        if witness is not None and witness.stdio is not None:
            witness.kill()
            with trio.CancelScope(shield=True):
                await witness.stdio.aclose()
                await witness.wait()
