"""Sets up the output, signal handling and open file limit of a long-running process (shell).

`entry` calls it before the slow imports, so the setup is already in effect while a node starts.
"""

import atexit
import contextlib
import faulthandler
import os
import queue
import signal
import stat
import sys
import threading
import traceback
from collections.abc import Callable
from types import FrameType
from typing import Final

from quorate.metadata import system
from quorate.server.log_sink import LogSink

RESUMED: Final = "the process was resumed"
_STOP: Final = frozenset({signal.SIGINT, signal.SIGTERM})
_DISCARDED: Final = frozenset({signal.SIGPIPE, signal.SIGXFSZ, signal.SIGTTIN, signal.SIGTTOU})
"""Ignored signals that a read or a write causes. The call then fails or succeeds, and the process keeps running."""
_CRASHES: Final = frozenset({signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV})
_UNCHANGED: Final = frozenset(
    {signal.SIGKILL, signal.SIGSTOP, signal.SIGTSTP, signal.SIGCHLD, signal.SIGURG, signal.SIGWINCH}
)
_MAX_OPEN_FILES: Final = 1024 * 1024
_MAX_WAITING_SIGNALS: Final = 64


def _to_stderr(event: str, **fields: str) -> None:
    sys.stderr.write(
        " ".join([f"warning: {event}", *(f"{name}={text}" for name, text in fields.items())]) + "\n"
    )


class _Signals:
    """Reports signals from a thread: a handler may interrupt the log itself, and the event loop may be busy."""

    def __init__(self) -> None:
        self.report: Callable[..., object] = _to_stderr
        self._received: queue.SimpleQueue[int] = queue.SimpleQueue()

    def install(self, *, is_node: bool) -> None:
        threading.Thread(target=self._run, name="signals", daemon=True).start()
        left_alone = _CRASHES | _UNCHANGED | (set() if is_node else {*_STOP, signal.SIGHUP})
        for number in signal.valid_signals() - left_alone:
            signal.signal(number, signal.SIG_IGN if number in _DISCARDED else self._receive)

    def _receive(self, number: int, _frame: FrameType | None) -> None:
        if number in _STOP:  # a running event loop installs its own handlers, so none is running now
            signal.signal(number, signal.SIG_DFL)
        if number in _STOP or self._received.qsize() < _MAX_WAITING_SIGNALS:
            self._received.put(number)

    def _run(self) -> None:
        while True:
            number = self._received.get()
            name = system.signal_name(number)
            if number in _STOP:
                self.report("the process exits on a signal; no node is running", signal=name)
                _close_output()
                os.kill(os.getpid(), number)
                os._exit(128 + number)  # the first process of a container survives that signal
            elif number == signal.SIGQUIT:
                self._report_stacks()
            elif number == signal.SIGCONT:
                self.report(RESUMED, signal=name)
            else:
                self.report("signal ignored; SIGTERM stops this process", signal=name)

    def _report_stacks(self) -> None:
        names = {thread.ident: thread.name for thread in threading.enumerate()}
        # All frames first: logging lets other threads run, and a coroutine that pauses loses its callers.
        stacks = {ident: list(traceback.walk_stack(frame)) for ident, frame in sys._current_frames().items()}
        for ident, frames in stacks.items():
            stack = "".join(traceback.StackSummary.extract(reversed(frames)).format())
            self.report(
                "stack of a thread", signal="SIGQUIT", thread=names.get(ident, str(ident)), stack=stack
            )


_SIGNALS: Final = _Signals()


def prepare(*, is_node: bool) -> None:
    """Sets up the output, signal handlers and open file limit. Call it once, from the main thread.

    A process that is not a node handles `stop_signals` itself.
    """
    if is_node:
        system.use_one_malloc_arena()
    _occupy_standard_descriptors()
    sys.stdout, sys.stderr = LogSink(1), LogSink(2)
    atexit.register(_close_output)
    _SIGNALS.install(is_node=is_node)
    faulthandler.enable(_crash_output())
    system.raise_open_files_limit(_MAX_OPEN_FILES)  # as the JVM does


def report_signals_to(report: Callable[..., object]) -> None:
    """Reports signals through a method of the node's logger from now on, instead of stderr."""
    _SIGNALS.report = report


def stop_signals() -> tuple[signal.Signals, ...]:
    """Returns the signals that stop an interactive command. Under nohup, SIGHUP is not among them."""
    under_nohup = signal.getsignal(signal.SIGHUP) is signal.SIG_IGN
    return (*_STOP, *(() if under_nohup else (signal.SIGHUP,)))


def _occupy_standard_descriptors() -> None:
    """Opens /dev/null read-only in place of each closed standard descriptor, so that writes to it fail.

    Otherwise a segment could get the number of a closed stderr, and log lines with it.
    """
    while (descriptor := os.open(os.devnull, os.O_RDONLY)) <= 2:
        os.set_inheritable(descriptor, True)
    os.close(descriptor)


def _close_output() -> None:
    sys.stderr.close()
    sys.stdout.close()


def _crash_output() -> int:
    """Returns the descriptor for the stack traces of a crash.

    If stderr is a pipe, it is reopened as non-blocking, so that a full pipe cannot delay the exit.
    """
    with contextlib.suppress(OSError):
        if stat.S_ISFIFO(os.fstat(2).st_mode):
            return system.reopen_non_blocking(2)
    return 2
