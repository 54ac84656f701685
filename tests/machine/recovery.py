"""Runs in the guest, and lets its kernel recover the data disk after a cut."""

import errno
import os
import subprocess
from pathlib import Path
from typing import Final

from tests.machine.inside import DATA, DATA_DISK

_LARGE_BYTES: Final = 1 << 20


def mount(file_system: str) -> None:
    subprocess.run(["mount", "-t", file_system, DATA_DISK, DATA], check=True)
    for path in DATA.rglob("*"):
        if path.lstat().st_size > _LARGE_BYTES:
            _release_preallocated_end(path)


def _release_preallocated_end(path: Path) -> None:
    """Turns it into a hole, which has the same zeros. `tar` skips only holes, and would take seconds to read it."""
    stats = path.stat()
    with path.open("r+b", buffering=0) as file:
        end = 0
        while end < stats.st_size:
            try:
                end = file.seek(file.seek(end, os.SEEK_DATA), os.SEEK_HOLE)
            except OSError as error:
                if error.errno != errno.ENXIO:  # which means that no more data follows
                    raise
                break
        file.truncate(end)
        file.truncate(stats.st_size)
    os.utime(path, ns=(stats.st_atime_ns, stats.st_mtime_ns))
