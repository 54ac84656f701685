"""The time, the CPU time and the peak memory of one command line."""

import pathlib
import subprocess
import sys
from collections.abc import Sequence
from typing import Final

from quorate.local.cluster import QUORATE

_MAXRSS_PER_MB: Final = 2**20 if sys.platform == "darwin" else 2**10
_LAUNCHER: Final = """
import resource, subprocess, sys, time
began = time.perf_counter()
code = subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL).returncode
usage = resource.getrusage(resource.RUSAGE_CHILDREN)
print(time.perf_counter() - began, usage.ru_utime + usage.ru_stime, usage.ru_maxrss, code)
"""
"""A child's peak is at least its parent's memory, so the parent is small."""


def run_measured(root: pathlib.Path, args: Sequence[str]) -> dict[str, float]:
    """Runs any program, and discards its output."""
    command = [sys.executable, "-S", "-c", _LAUNCHER, *args]
    output = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, check=True).stdout
    seconds, cpu_s, peak, code = output.split()
    return {
        "seconds": float(seconds),
        "cpu_s": float(cpu_s),
        "mb": int(peak) / _MAXRSS_PER_MB,
        "exit_code": int(code),
    }


def measured(root: pathlib.Path, line: str, exit_code: int = 0) -> dict[str, float]:
    figures = run_measured(root, [*QUORATE, *line.split()])
    if figures["exit_code"] != exit_code:
        raise subprocess.CalledProcessError(int(figures["exit_code"]), f"quorate {line}")
    return {"seconds": figures["seconds"], "mb": figures["mb"]}
