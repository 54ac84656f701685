"""The time and the peak memory of one command line."""

import pathlib
import subprocess
import sys
from typing import Final

from quorate.local.cluster import QUORATE

_MAXRSS_PER_MB: Final = 2**20 if sys.platform == "darwin" else 2**10
_LAUNCHER: Final = """
import resource, subprocess, sys, time
began = time.perf_counter()
code = subprocess.run(sys.argv[1:], stdout=subprocess.DEVNULL).returncode
print(time.perf_counter() - began, resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss, code)
"""
"""A child's peak is at least its parent's memory, so the parent is small."""


def measured(root: pathlib.Path, line: str, exit_code: int = 0) -> dict[str, float]:
    command = [sys.executable, "-S", "-c", _LAUNCHER, *QUORATE, *line.split()]
    seconds, peak, code = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, check=True).stdout.split()
    if int(code) != exit_code:
        raise subprocess.CalledProcessError(int(code), f"quorate {line}")
    return {"seconds": float(seconds), "mb": int(peak) / _MAXRSS_PER_MB}
