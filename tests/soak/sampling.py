"""The resources of a process, as the kernel reports them."""

import pathlib
from collections import defaultdict
from typing import Any

import attrs

from quorate.local.cluster import QuorateProcess

MIB = 1024 * 1024
MEMORY, FILES, THREADS, DIRECTORY = "memory", "open files", "threads", "directory"


def measure(pid: int, directory: pathlib.Path) -> dict[str, float]:
    """By quantity; empty: the process is gone."""
    process = pathlib.Path(f"/proc/{pid}")
    try:
        status = dict(line.split(":", 1) for line in (process / "status").read_text().splitlines())
        return {
            MEMORY: int(status["VmRSS"].split()[0]) / 1024,
            FILES: float(len(list((process / "fd").iterdir()))),
            THREADS: float(status["Threads"]),
            DIRECTORY: _bytes_in(directory) / MIB,
        }
    except OSError, KeyError:
        return {}


def _bytes_in(directory: pathlib.Path) -> int:
    found = 0
    for path in directory.rglob("*"):
        try:
            found += path.stat().st_blocks * 512
        except FileNotFoundError:
            continue  # it was deleted meanwhile
    return found


@attrs.define(eq=False)
class Samples:
    """The series of (seconds, value), by node and quantity."""

    series: dict[str, dict[str, list[tuple[float, float]]]] = attrs.Factory(
        lambda: defaultdict(lambda: defaultdict(list))
    )

    def take(self, node: QuorateProcess[Any], elapsed_s: float) -> None:
        values = {} if node.pid is None else measure(node.pid, node.files.data)
        for quantity, value in values.items():
            self.series[node.name][quantity].append((elapsed_s, value))
