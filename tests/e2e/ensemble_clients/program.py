"""A program of `programs/` in a process, and the lines that a test exchanges with it."""

import contextlib
import os
import pathlib
import queue
import signal
import subprocess
import threading
from collections.abc import Callable, Sequence
from typing import Any, Final

from tests.rigs.zookeeper_servers import WITHIN_S

_STEP_WITHIN_S: Final = 600.0
"""A scenario's own waits end sooner, with a better message."""


class Program:
    """Runs in `home`, and writes its errors to program.log there. `options`: for `subprocess.Popen`."""

    def __init__(self, command: Sequence[object], home: pathlib.Path, **options: Any) -> None:
        self.log: Final = home / "program.log"
        self.events: Final[queue.Queue[str]] = queue.Queue()
        """The paths of its lines `event PATH`."""
        self._lines: queue.Queue[str | None] = queue.Queue()
        home.mkdir(parents=True, exist_ok=True)
        with self.log.open("ab") as log:
            pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
            self._process = subprocess.Popen(
                [*map(str, command)], cwd=home, text=True, start_new_session=True, **pipes, **options
            )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def tell(self, line: str) -> None:
        print(line, file=self._process.stdin, flush=True)

    def next_line(self, within_s: float = WITHIN_S) -> str:
        try:
            line = self._lines.get(timeout=within_s)
        except queue.Empty:
            raise AssertionError(f"The program does not answer. {self._last_errors()}") from None
        assert line is not None, f"The program has ended. {self._last_errors()}"
        return line

    def ask(self, line: str) -> str:
        self.tell(line)
        return self.next_line()

    def play(self, fail_over: Callable[[], None]) -> int:
        """Follows a scenario, which prints `failover` and waits for a line, until it prints `passed`.

        Returns the number of failovers. A scenario that fails ends without that word.
        """
        count = 0
        while (line := self.next_line(_STEP_WITHIN_S)) != "passed":
            assert line == "failover"
            fail_over()
            count += 1
            self.tell("done")
        return count

    def kill(self) -> None:
        """Kills its process group. The sessions are not closed."""
        if self._process.returncode is None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
            with contextlib.suppress(BrokenPipeError):
                self._process.stdin.close()

    def _read(self) -> None:
        with self._process.stdout as output:
            for line in map(str.strip, output):
                if line.startswith("event "):
                    self.events.put(line.removeprefix("event "))
                else:
                    self._lines.put(line)
        self._lines.put(None)

    def _last_errors(self) -> str:
        return f"{self.log}:\n{self.log.read_text(errors='replace')[-4000:]}"
