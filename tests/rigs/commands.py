"""Runs a `quorate` command line to its end. A word may be any value, such as a path or a number."""

import contextlib
import io
import json
import os
import pathlib
import re
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any, Final, Self

import attrs
import trio

from quorate.cli.entry import main
from quorate.local.cluster import QUORATE

_WITHIN_S: Final = 600.0
"""A timeout that only a hang exceeds, also on a busy machine."""


@attrs.frozen
class Ran:
    """The exit code and output of a command."""

    code: int
    out: str
    err: str
    argv: Sequence[object] = attrs.field(default=(), eq=False)

    @property
    def output(self) -> str:
        return self.out + self.err

    @property
    def messages(self) -> str:
        """The text on stderr, without the line in which a destructive command names its cluster."""
        return re.sub(r"(?m)^Cluster: .*\n", "", self.err)

    @property
    def transcript(self) -> str:
        return f"$ {' '.join(map(str, self.argv))}\n{self.output}[exit code {self.code}]\n"

    def checked(self, code: int = 0) -> Self:
        """Fails unless the command has exited with this code."""
        assert self.code == code, self.transcript
        return self

    def json(self) -> Any:
        return json.loads(self.out)

    def noted_in(self, directory: pathlib.Path) -> Self:
        """Appends the transcript to commands.log, which a failing run keeps."""
        with (directory / "commands.log").open("a") as log:
            log.write(f"{self.transcript}\n")
        return self


def quorate(
    *args: object,
    launcher: Sequence[str] = QUORATE,
    env: Mapping[str, str] | None = None,
    cwd: pathlib.Path | None = None,
    input: str = "",
    within_s: float = _WITHIN_S,
) -> Ran:
    """Blocks until the command's process ends. Another `launcher` starts an earlier release or a planted bug."""
    done = subprocess.run(
        [*launcher, *map(str, args)],
        capture_output=True,
        text=True,
        input=input,
        env=environment() | dict(env or {}),
        cwd=cwd,
        timeout=within_s,
        check=False,
    )
    return Ran(done.returncode, done.stdout, done.stderr, ("quorate", *args))


async def quorate_async(
    *args: object,
    launcher: Sequence[str] = QUORATE,
    env: Mapping[str, str] | None = None,
    cwd: pathlib.Path | None = None,
    within_s: float = _WITHIN_S,
) -> Ran:
    """Lets other tasks run until the command's process ends. A cancellation ends the process."""
    with trio.fail_after(within_s):
        done = await trio.run_process(
            [*launcher, *map(str, args)],
            capture_stdout=True,
            capture_stderr=True,
            env=environment() | dict(env or {}),
            cwd=cwd,
            check=False,
        )
    return Ran(done.returncode, done.stdout.decode(), done.stderr.decode(), ("quorate", *args))


def call_main(*args: object) -> Ran:
    """Calls the command's `main` in this process, which saves a start and lets the test's patches apply."""
    with contextlib.redirect_stdout(io.StringIO()) as out, contextlib.redirect_stderr(io.StringIO()) as err:
        code = main([str(arg) for arg in args])
    return Ran(code, out.getvalue(), err.getvalue(), ("quorate", *args))


def environment() -> dict[str, str]:
    """This environment, without the variables that colour, wrap or redirect the command."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("QUORATE_", "_TYPER"))}
    return kept | {"COLUMNS": "80", "TERMINAL_WIDTH": "80", "NO_COLOR": "1"}
