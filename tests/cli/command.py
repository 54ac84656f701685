"""A cluster for tests of commands, and the comparison of their output with golden files."""

import contextlib
import json
import os
import pathlib
import random
import signal
import subprocess
from collections.abc import Iterator, Mapping
from typing import Any

from quorate.local.cluster import QUORATE
from quorate.local.cluster_files import ClusterSpec, lay_out
from tests.rigs.commands import environment
from tests.rigs.ports import PORTS

GOLDEN = pathlib.Path(__file__).parent / "golden"
REWRITE = "REWRITE_GOLDEN"
"""If it is 1, the golden files are rewritten. Review the diff."""


@contextlib.contextmanager
def dev_cluster(
    directory: pathlib.Path, spec: ClusterSpec, *, in_process: bool = True
) -> Iterator[dict[str, Any]]:
    """Runs `quorate dev` during the block, and yields its ready line. It must then exit with 0."""
    lay_out(directory, PORTS, random.Random(), spec)
    words = ["dev", "--dir", str(directory), "--output", "json", *(["--in-process"] if in_process else [])]
    with subprocess.Popen(
        [*QUORATE, *words],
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


def check_golden(name: str, text: str, replaced: Mapping[str, str] | None = None) -> None:
    """Compares the text with golden/<name>.txt. `replaced` maps varying parts, such as paths, to placeholders."""
    for found, shown in (replaced or {}).items():
        text = text.replace(found, shown)
    path = GOLDEN / f"{name}.txt"
    if os.environ.get(REWRITE) == "1":
        path.write_text(text)
    assert path.read_text() == text, f"{path} differs; review it, and run with {REWRITE}=1 to accept"
