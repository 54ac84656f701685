"""A shell into which a test types the commands of a page, and a comparison with the output that the page shows."""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from typing import Final

from tests.deploy.site import WITHIN_S, wait_for_site

_EXIT: Final = re.compile(r"<exit (\d+)>\n")
_VARYING: Final = re.compile(r"([\w-]{22}|\d+)")
"""Cluster ids and numbers."""


def shows(output: str, shown: str) -> bool:
    """Whether `output` has the words of `shown`, with any ids and numbers. `…` stands for any words."""
    pattern = ""
    for word in shown.split():
        if word == "…":
            pattern += r"(?:\S+ )*?"
        else:
            pattern += r"[\w-]+".join(map(re.escape, _VARYING.split(word)[::2])) + " "
    return re.search(f" {pattern}", f" {' '.join(output.split())} ") is not None


class Terminal:
    """One bash, with this environment activated. It ends with `stack`, and so do its jobs."""

    def __init__(self, name: str, directory: pathlib.Path, stack: contextlib.ExitStack) -> None:
        self._screen = directory / f"{name}.screen"
        self._start = 0
        self._shell = stack.enter_context(
            subprocess.Popen(
                ["bash"],
                cwd=directory,
                env={**os.environ, "PATH": f"{sys.prefix}/bin:{os.environ['PATH']}"},
                stdin=subprocess.PIPE,
                stdout=stack.enter_context(self._screen.open("a")),
                stderr=subprocess.STDOUT,
                text=True,
                start_new_session=True,
            )
        )
        stack.callback(self._close)
        # With a trap, bash outlives its commands, so its end shows that they have stopped their nodes.
        self.run("trap 'wait; exit' TERM")

    @property
    def output(self) -> str:
        """What was printed since the last command was typed."""
        return _EXIT.sub("", self._printed())

    def type(self, commands: str) -> None:
        self._start = self._screen.stat().st_size
        print(f'{{ {commands}\n}} < /dev/null; echo "<exit $?>"', file=self._shell.stdin, flush=True)

    def run(self, commands: str, exit_code: int = 0) -> None:
        self.type(commands)
        self._wait(lambda: _EXIT.search(self._printed()))
        assert _EXIT.findall(self._printed()) == [str(exit_code)], f"{commands}\n{self.output}"

    def wait_for(self, shown: str) -> None:
        self._wait(lambda: shows(self.output, shown))

    def _printed(self) -> str:
        return self._screen.read_bytes()[self._start :].decode(errors="replace")

    def _wait(self, condition: Callable[[], object]) -> None:
        # One command may be a whole demo, which starts a dozen processes on a busy machine.
        wait_for_site(lambda: condition() or self._shell.poll() is not None, within_s=3 * WITHIN_S)
        assert condition(), self.output

    def _close(self) -> None:
        sys.stdout.write(self._screen.read_text())  # pytest shows it after a failure
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self._shell.pid, signal.SIGTERM)
            try:
                self._shell.communicate(timeout=WITHIN_S)
            finally:
                os.killpg(self._shell.pid, signal.SIGKILL)
