"""A shell into which a test types the commands of a page, and a comparison with the output that the page shows."""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Self

from tests import ROOT
from tests.deploy.site import WITHIN_S, wait_for_site

_EXIT: Final = re.compile(r"<exit (\d+)>\n")
_VARYING: Final = re.compile(r"([\w-]{22}|\d+)")
"""Cluster ids and numbers."""
_STEP: Final = re.compile(r"^( {4,})\$ ((?:.*\\\n)*.*)\n((?:\n*\1(?!\$ ).*\n)*)", re.MULTILINE)
_QUESTION: Final = "[y/N]:"


class Step(NamedTuple):
    """A command of a page, and the output that the page shows below it."""

    command: str
    shown: str

    def replace(self, names: Mapping[str, object]) -> Self:
        """Returns the step with a test's paths and addresses in place of the page's."""
        pattern = "|".join(map(re.escape, names))
        return self._make(re.sub(pattern, lambda name: str(names[name[0]]), text) for text in self)


def steps_of(page: str, heading: str) -> list[Step]:
    """Returns the lines that begin with `$`, from a heading of a page in docs/ to the next one of its level."""
    text = (ROOT / "docs" / page).read_text()
    (level,) = re.findall(rf"^(#+) {re.escape(heading)}$", text, re.MULTILINE)
    section = re.split(rf"\n#{{1,{len(level)}}} ", text.partition(f"{level} {heading}\n")[2])[0]
    return [Step(command, shown) for _, command, shown in _STEP.findall(section)]


def shows(output: str, shown: str) -> bool:
    """Whether `output` has the words of `shown`, with any ids and numbers. `…` is any words, or a part of one."""
    pattern = ""
    for word in shown.split():
        if word == "…":
            pattern += r"(?:\S+ )*?"
        else:
            pattern += r"[\w-]+".join(map(re.escape, _VARYING.split(word)[::2])).replace("…", r"\S*") + " "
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

    def follow(self, step: Step) -> None:
        """Runs a step, answers its question as the page does, and checks the output."""
        if _QUESTION in step.shown:
            keyboard, stdin = os.openpty()
            with open(keyboard, "wb", buffering=0) as keys, open(stdin, "rb"):
                keys.write(b"y\n")
                self.run(f"{step.command} < {os.ttyname(stdin)}")
        else:
            self.run(step.command)
        assert shows(self.output, step.shown.replace(f"{_QUESTION} y", _QUESTION)), (step, self.output)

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
