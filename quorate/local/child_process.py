"""The base class that starts, watches and stops a child process (shell).

Subclasses define what runs in it: a Quorate node (`cluster`) or a Kafka broker (`kafka_process`).
"""

import abc
import pathlib
import signal
import subprocess
from collections.abc import Mapping
from typing import Protocol

import trio


class Files(Protocol):
    """The name and the log file of a child process."""

    @property
    def name(self) -> str: ...

    @property
    def log(self) -> pathlib.Path:
        """The file for its stdout and stderr."""
        ...


class ChildProcess[AnyFiles: Files](abc.ABC):
    """A restartable child process. It has its own session, so Ctrl-C in a terminal does not reach it."""

    stop_within_s: float
    """How long a graceful shutdown may take before the process is killed."""
    _stdin = subprocess.DEVNULL

    def __init__(self, files: AnyFiles) -> None:
        self.files = files
        self._process: trio.Process | None = None
        self._stop_requested = False

    @abc.abstractmethod
    def _command(self) -> list[str]: ...

    def _environment(self) -> Mapping[str, str] | None:
        """Returns the child's environment, or None to inherit that of this process."""
        return None

    @property
    def name(self) -> str:
        return self.files.name

    @property
    def pid(self) -> int | None:
        """The pid of the process, or None if it is not running."""
        return self._process.pid if self._process is not None and self.running else None

    @property
    def running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    @property
    def exited_unexpectedly(self) -> bool:
        """Whether it has exited although this launcher did not stop it."""
        return self._process is not None and not self.running and not self._stop_requested

    async def start(self) -> None:
        """Starts the process unless it is running. Does not wait until it is ready."""
        if self.running:
            return
        self._stop_requested = False
        with self.files.log.open("ab") as log:
            self._process = await trio.lowlevel.open_process(
                self._command(),
                stdin=self._stdin,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                env=self._environment(),
            )

    def kill(self) -> None:
        """Kills the process with SIGKILL."""
        self._stop_requested = True
        self._signal(signal.SIGKILL)

    def suspend(self) -> None:
        """Pauses the process with SIGSTOP. Its connections stay open."""
        self._signal(signal.SIGSTOP)

    def resume(self) -> None:
        self._signal(signal.SIGCONT)

    def terminate(self) -> None:
        """Requests a graceful shutdown with SIGTERM."""
        self._stop_requested = True
        self._signal(signal.SIGTERM)

    async def wait(self) -> int:
        """Waits for the exit, and returns the exit code or the negated signal number."""
        return 0 if self._process is None else await self._process.wait()

    async def stop(self, within_s: float | None = None) -> int:
        """Shuts the process down gracefully, and kills it after `within_s` (by default `stop_within_s`)."""
        self.terminate()
        with trio.move_on_after(self.stop_within_s if within_s is None else within_s):
            return await self.wait()
        self.kill()
        return await self.wait()

    def lines(self) -> list[str]:
        """Returns the lines that the process has printed so far."""
        try:
            return self.files.log.read_text(errors="replace").splitlines()
        except FileNotFoundError:
            return []

    def _signal(self, number: int) -> None:
        if self._process is not None and self.running:
            self._process.send_signal(number)
