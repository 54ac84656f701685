"""Implements the guard, a watchdog process that runs the command of `quorate zookeeper lock`. It kills the command
and its descendants if the lock-holding process stops confirming the lock (shell).

It is a process in a session of its own, so it also acts when the holder or the holder's process group is killed or
stopped. The command stays in that group, as under flock(1): the terminal and the shell treat both as one job.

    holder ─▶ guard    what to run (`launch`). Then DEADLINES, again and again; the first start the command.
                       The end of the stream means: now
    guard ─▶ holder    lines: the command's pid; STARTED; EXITED or ENDED; DONE

All descendants are ended before the guard exits with the command's code.

The command inherits the holder's environment and signal actions, with two exceptions that Python causes: SIGPIPE and
SIGXFSZ are reset to their default actions, and on macOS `LC_CTYPE=C` is removed. Descendants are terminated in other
process groups and sessions too, such as a job that `timeout` has started.

The holder checks its lock twelve times per session timeout. Its checks also stop when it is suspended (Ctrl-Z).
Background processes get no time to finish if the command was killed by a signal. If the guard itself is killed, the
holder sends SIGKILL at once, before it releases the lock.
"""

import contextlib
import errno
import marshal
import os
import selectors
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Final, NoReturn

from quorate.metadata import system

DEADLINES: Final = struct.Struct("dd")
"""The message with the deadlines for SIGTERM and SIGKILL, in the seconds of `system.elapsed_s`."""
STARTED: Final = b"started"
EXITED: Final = b"exited"
"""The command has exited on its own."""
ENDED: Final = b"ended"
"""The guard is terminating the command, or will not start it."""
DONE: Final = b"done"
"""The guard has dealt with all descendants."""
FORWARDED: Final = (
    signal.SIGHUP,
    signal.SIGINT,
    signal.SIGQUIT,
    signal.SIGTERM,
    signal.SIGUSR1,
    signal.SIGUSR2,
)
"""The signals that the holder forwards to the command. They stay blocked in the guard."""
NOT_EXECUTABLE: Final = 126
NOT_FOUND: Final = 127
SHELL: Final = "/bin/sh"
_SIGNALLED: Final = 128
"""The offset that a shell adds to a signal's number to form the exit code of a killed process."""
_CHECK_INTERVAL_S: Final = 0.1
"""The interval for checking the deadline. A timer would stand still while the machine is suspended."""
_POLL_S: Final = 0.02
_FINISH_S: Final = 1.0
"""How long descendants may outlive a command that has exited: the reader of `exec > >(gzip > log)` still has input."""
_LONGEST_PAUSE_S: Final = 0.5
_KILL_TIMEOUT_S: Final = 5.0
_REAPED_AT_ONCE: Final = 10_000


def launch(
    command: Sequence[str], environment: Mapping[bytes, bytes], mask: Iterable[int], mark: str
) -> bytes:
    """Encodes the lock holder's first message, which tells the guard what to run.

    `mask` has the command's blocked signals. `mark` identifies its processes: see `system.descendants`.
    """
    return marshal.dumps((list(map(os.fsencode, command)), dict(environment), list(map(int, mask)), mark))


def send_signal(pid: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)


class Descendants:
    """The descendants of this process, except the `spared` children and their descendants."""

    def __init__(self, mark: str, spared: Collection[int] = ()) -> None:
        self._mark, self._spared = mark, spared
        self.command: int | None = None
        """The command's pid, until it is reaped. It allows signalling the command even where processes cannot be
        listed.
        """
        self.code: int | None = None
        """The command's exit code, as a shell reports it."""

    def find(self) -> list[system.Process]:
        """Lists the descendants in signalling order: a script before its step, and a pipeline's end before its
        start.

        Otherwise a script could begin its next step, or a reader take half of its input for the whole.
        """
        return sorted(
            system.descendants(self._mark, self._spared), key=lambda process: (process.depth, -process.pid)
        )

    def send(self, *numbers: int) -> None:
        pids = [process.pid for process in self.find()]
        if self.command is not None and self.command not in pids:
            pids.insert(0, self.command)
        for number in numbers:
            for pid in pids:
                send_signal(pid, number)

    def reap(self) -> bool:
        """Reaps exited children. Returns whether a child remains that is certainly not among the spared ones."""
        for _ in range(_REAPED_AT_ONCE):
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return False
            if pid == 0:
                break
            if pid == self.command:
                code = os.waitstatus_to_exitcode(status)
                self.command, self.code = None, code if code >= 0 else _SIGNALLED - code
        return not self._spared

    def end(self, sigkill_at: float, is_held: Callable[[], bool]) -> None:
        """Sends SIGTERM to all descendants and waits for them. Those still running at `sigkill_at` are killed."""
        self.send(signal.SIGTERM, signal.SIGCONT)
        while self.reap() or self.find():
            if system.elapsed_s() + _POLL_S >= sigkill_at:
                self.kill(is_held)
                return
            time.sleep(_POLL_S)

    def kill(self, is_held: Callable[[], bool]) -> None:
        """Sends SIGKILL until no descendant is left.

        It waits for a survivor, such as another user's process, as long as the lock `is_held`.
        """
        began, has_warned = system.elapsed_s(), False
        self.send(signal.SIGKILL)
        while True:
            has_children, survivors = self.reap(), []
            for process in system.descendants(self._mark, self._spared):  # at once: it may be about to fork
                send_signal(process.pid, signal.SIGKILL)
                survivors.append(process.pid)
            if not survivors and not has_children:
                return
            spent_s = system.elapsed_s() - began
            if spent_s >= _KILL_TIMEOUT_S:
                if not has_warned:
                    has_warned = True
                    pids = ", ".join(map(str, survivors[:10])) or "hidden from this user"
                    _print_error(
                        f"warning: processes of the command survive SIGKILL (pid {pids}); the lock waits for them"
                    )
                if not is_held():
                    return
            time.sleep(min(spent_s / 100, _LONGEST_PAUSE_S))


class _Holder:
    """The socket to the lock's holder."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self.sigterm_at = self.sigkill_at = 0.0
        self._is_gone = False
        self._unread = b""
        self._children_changed = _sigchld_pipe()
        self._selector = selectors.DefaultSelector()
        self._selector.register(connection, selectors.EVENT_READ)
        self._selector.register(self._children_changed, selectors.EVENT_READ)

    def read(self) -> None:
        try:
            data = self._connection.recv(64 * 1024)
        except OSError:
            data = b""
        self._is_gone, self._unread = not data, self._unread + data
        whole = len(self._unread) - len(self._unread) % DEADLINES.size
        if whole:
            self.sigterm_at, self.sigkill_at = DEADLINES.unpack_from(self._unread, whole - DEADLINES.size)
            self._unread = self._unread[whole:]

    def send_line(self, line: bytes) -> None:
        with contextlib.suppress(OSError):
            self._connection.sendall(line + b"\n")

    def wait(self) -> bool:
        """Waits briefly for a message or a child's exit. Returns whether the command may still run."""
        remaining_s = max(0.0, self.sigterm_at - system.elapsed_s())
        return self.has_lock(within_s=min(remaining_s, _CHECK_INTERVAL_S))

    def has_lock(self, within_s: float = 0.0) -> bool:
        for key, _ in self._selector.select(within_s):
            if key.fd == self._children_changed:
                os.read(key.fd, 4096)
            else:
                self.read()
        return not self._is_gone and system.elapsed_s() < self.sigterm_at


def guard(connection: socket.socket) -> int:
    """Runs the command within the holder's deadlines, and returns its exit code as a shell reports it."""
    connection.set_inheritable(False)
    connection.setblocking(True)
    try:
        with connection.makefile("rb") as file:
            command, environment, mask, mark = marshal.load(file)
    except EOFError, OSError:  # the holder is gone
        return 1
    system.adopt_orphans()
    descendants = Descendants(mark)
    descendants.command, start = _fork(command, environment, mask)
    os.setsid()  # from another group of the same session, it would keep the command's group from being orphaned
    holder = _Holder(connection)
    holder.send_line(b"%d" % descendants.command)
    holder.read()
    if holder.has_lock():
        holder.send_line(STARTED)
        with contextlib.suppress(BrokenPipeError):  # it was killed
            os.write(start, b"!")
        while descendants.reap() and descendants.code is None and holder.wait():
            pass
    os.close(start)
    holder.send_line(ENDED if descendants.code is None else EXITED)
    grace_s = holder.sigkill_at - holder.sigterm_at
    has_exited = descendants.code is not None and descendants.code < _SIGNALLED
    has_leftovers = has_exited and not _wait_for_descendants(descendants, holder, min(grace_s, _FINISH_S))
    descendants.end(min(holder.sigkill_at, system.elapsed_s() + grace_s), holder.has_lock)
    if has_leftovers:
        _print_error(
            "warning: the command has left processes behind, and they were ended; `wait` for them in the command"
        )
    holder.send_line(DONE)
    return 1 if descendants.code is None else descendants.code


def _wait_for_descendants(descendants: Descendants, holder: _Holder, within_s: float) -> bool:
    """Waits for the descendants to exit. Returns whether all did so in time, and while the lock was held."""
    until = system.elapsed_s() + within_s
    while descendants.reap() or descendants.find():
        if system.elapsed_s() >= until or not holder.has_lock(_POLL_S):
            return False
    return True


def _sigchld_pipe() -> int:
    """Returns a file descriptor that becomes readable after SIGCHLD."""
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    signal.set_wakeup_fd(writing, warn_on_full_buffer=False)
    signal.signal(signal.SIGCHLD, lambda *_: None)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGCHLD])
    return reading


def _fork(command: list[bytes], environment: dict[bytes, bytes], mask: list[int]) -> tuple[int, int]:
    """Forks the command's process. Returns its pid, and a pipe in which a byte starts it and unblocks its signals."""
    reading, writing = os.pipe()
    if pid := os.fork():
        os.close(reading)
        return pid, writing
    code = NOT_EXECUTABLE
    try:
        os.close(writing)
        system.die_with_parent()
        if os.read(reading, 1):
            _restore_signals(mask)
            _execute(command, environment)
    except OSError as error:
        code = NOT_FOUND if isinstance(error, FileNotFoundError) else NOT_EXECUTABLE
        _print_error(f"Cannot run {os.fsdecode(command[0])}: {error.strerror}.")
    finally:
        os._exit(code)


def _restore_signals(mask: list[int]) -> None:
    """Undoes what Python did at its start. It does not record whether SIGPIPE and SIGXFSZ were ignored before."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    if signal.getsignal(signal.SIGINT) is not signal.SIG_IGN:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _execute(command: list[bytes], environment: dict[bytes, bytes]) -> NoReturn:
    """Executes the command as execvp(3) does. `os.execvpe` does not pass a file without `#!` to the shell."""
    name = command[0]
    folders = environment.get(b"PATH", os.fsencode(os.defpath)).split(b":")
    failure = OSError(errno.ENOENT, os.strerror(errno.ENOENT))
    for file in (
        [name] if b"/" in name else [os.path.join(folder or b".", name) for folder in folders if name]
    ):
        try:
            os.execve(file, command, environment)
        except OSError as error:
            if error.errno == errno.ENOEXEC:
                os.execve(SHELL, [os.fsencode(SHELL), file, *command[1:]], environment)
            if error.errno not in (errno.ENOENT, errno.ENOTDIR) or file == name:
                failure = error
    raise failure


def _print_error(line: str) -> None:
    if sys.stderr is not None:  # None: the caller has closed it
        with contextlib.suppress(OSError):
            sys.stderr.write(f"{line}\n")
            sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(guard(socket.socket(fileno=int(sys.argv[1]))))
