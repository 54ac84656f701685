"""Sums the file sizes in dataDir and dataLogDir in a thread, for ZooKeeper's `dirs` and the AdminServer (shell).

Subdirectories are not counted.
"""

import contextlib
import os
from itertools import islice
from pathlib import Path
from typing import Final

import trio

from quorate.ensemble.inspection.status import DiskUsage

_MEASURE_TIMEOUT_S: Final = 1.0
_MAX_FILES: Final = 100_000


class DirectorySizes:
    """Measures dataDir and dataLogDir in a worker thread, and keeps the last result."""

    def __init__(self, data_dir: Path, log_dir: Path) -> None:
        self.last = DiskUsage()
        self._data_dir = data_dir
        self._log_dir = log_dir
        self._one_thread = trio.CapacityLimiter(1)

    async def measure(self) -> None:
        """Updates `last`. If the disk stalls, the former sizes stay, so that a probe still gets its answer."""
        with trio.move_on_after(_MEASURE_TIMEOUT_S):
            self.last = await trio.to_thread.run_sync(
                self._usage, abandon_on_cancel=True, limiter=self._one_thread
            )

    def _usage(self) -> DiskUsage:
        return DiskUsage(data_bytes=_file_bytes(self._data_dir), log_bytes=_file_bytes(self._log_dir))


def _file_bytes(directory: Path) -> int:
    total = 0
    with contextlib.suppress(OSError), os.scandir(directory) as entries:
        for entry in islice(entries, _MAX_FILES):
            with contextlib.suppress(OSError):  # Retention may have deleted the file meanwhile.
                if entry.is_file():
                    total += entry.stat().st_size
    return total
