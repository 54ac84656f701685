"""Shows long text in the user's pager."""

import os
import pathlib
import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from typing import Final, Self

import attrs

_SHELL_CANNOT_RUN: Final = (2, 126, 127)
"""The shell's exit codes for a syntax error, a file that is not executable, and a missing program."""


@attrs.frozen
class Pager:
    """A shell command that pages its input. If it is empty, text is printed directly."""

    command: str

    @classmethod
    def from_environment(cls) -> Self:
        installed = (program for program in ("less", "more") if shutil.which(program) and not _is_dumb())
        return cls(os.environ.get("PAGER", next(installed, "")).strip())

    @property
    def is_less(self) -> bool:
        """Whether it accepts the options of less. BusyBox's less, which is a link, does not."""
        program = shutil.which(self.command.partition(" ")[0])
        return program is not None and pathlib.Path(program).resolve().name == "less"

    @property
    def shows_styles(self) -> bool:
        """Whether to use ANSI styles. An unknown pager might show them as text."""
        return (self.is_less or not self.command) and not os.environ.get("NO_COLOR") and not _is_dumb()

    def show(self, lines: Sequence[str], start: int = 0) -> None:
        """Pages the lines, unless they fit on the screen. less opens at the line with the index `start`."""
        text = "".join(f"{line}\n" for line in lines).encode(sys.stdout.encoding, "replace")
        fits = len(lines) < shutil.get_terminal_size().lines
        if fits or not self.command or self._run(text, start) in _SHELL_CANNOT_RUN:
            sys.stdout.write(text.decode(sys.stdout.encoding))

    def _run(self, text: bytes, start: int) -> int:
        command = self.command
        if self.is_less:
            command += f" -R +{start + 1}g" if start else " -R"
        # Ctrl-C belongs to the pager. If this process or the shell exited, the pager would be left on the terminal.
        previous = signal.signal(signal.SIGINT, lambda number, frame: None)
        try:
            return subprocess.run(f"trap : INT; {command}", shell=True, input=text, check=False).returncode
        finally:
            signal.signal(signal.SIGINT, previous)


def _is_dumb() -> bool:
    return os.environ.get("TERM") == "dumb"
