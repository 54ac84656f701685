"""Runs the real `quorate` command in its own process, and compares its output with golden files."""

import contextlib
import json
import os
import pathlib
import random
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from typing import Any

import attrs

from quorate.admin.clusters.cluster_files import ClusterSpec, lay_out
from tests.rigs.ports import PORTS

GOLDEN = pathlib.Path(__file__).parent / "golden"
REWRITE = "REWRITE_GOLDEN"
"""If it is 1, the golden files are rewritten. Review the diff."""
_TIMEOUT_S = 60


@attrs.frozen
class Ran:
    """The exit code and output of a command."""

    code: int
    out: str
    err: str


@contextlib.contextmanager
def dev_cluster(
    directory: pathlib.Path, spec: ClusterSpec, *, in_process: bool = True
) -> Iterator[dict[str, Any]]:
    """Runs `quorate dev` during the block, and yields its ready line. It must then exit with 0."""
    lay_out(directory, PORTS, random.Random(), spec)
    words = ["dev", "--dir", str(directory), "--output", "json", *(["--in-process"] if in_process else [])]
    with subprocess.Popen(
        [sys.executable, "-P", "-m", "quorate.admin", *words],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env=environment(),
    ) as process:
        assert process.stdout is not None
        assert process.stderr is not None
        line = process.stdout.readline()
        assert line, process.stderr.read()
        try:
            yield json.loads(line)
        finally:
            process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=30) == 0, process.stderr.read()


def quorate(
    *words: str, env: Mapping[str, str] | None = None, cwd: pathlib.Path | None = None, input: str = ""
) -> Ran:
    """Runs one command line to its end."""
    done = subprocess.run(
        [sys.executable, "-P", "-m", "quorate.admin", *words],
        capture_output=True,
        text=True,
        input=input,
        env=environment() | dict(env or {}),
        cwd=cwd,
        timeout=_TIMEOUT_S,
        check=False,
    )
    return Ran(done.returncode, done.stdout, done.stderr)


def environment() -> dict[str, str]:
    """This environment, without the variables that colour, wrap or redirect the command."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("QUORATE_", "_TYPER"))}
    return kept | {"COLUMNS": "80", "TERMINAL_WIDTH": "80", "NO_COLOR": "1"}


def check_golden(name: str, text: str, replaced: Mapping[str, str] | None = None) -> None:
    """Compares the text with golden/<name>.txt. `replaced` maps varying parts, such as paths, to placeholders."""
    for found, shown in (replaced or {}).items():
        text = text.replace(found, shown)
    path = GOLDEN / f"{name}.txt"
    if os.environ.get(REWRITE) == "1":
        path.write_text(text)
    assert path.read_text() == text, f"{path} differs; review it, and run with {REWRITE}=1 to accept"
