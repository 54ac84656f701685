"""What a benchmark reads from the machine: the facts that belong beside its figures, and the memory of a process."""

import os
import pathlib
import statistics
import time
from typing import Final

_FLUSHES: Final = 400
_BYTES: Final = 256


def describe(directory: pathlib.Path) -> dict[str, float]:
    """Returns the number of cores, their load before the run, and the time of a flush in this directory."""
    return {"cores": os.cpu_count() or 1, "load": os.getloadavg()[0], "flush_ms": _flush_ms(directory)}


def resident_mb(pid: int, field: str = "VmRSS") -> float:
    """Returns the resident memory of a process in megabytes of 10^6 bytes. The field VmHWM gives its peak."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    kib = next(int(line.split()[1]) for line in status.splitlines() if line.startswith(field))
    return kib * 1024 / 1e6


def _flush_ms(directory: pathlib.Path) -> float:
    """Returns the median time of fdatasync after an append into preallocated space, which is how the log writes."""
    path = directory / "fdatasync"
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT)
    try:
        os.posix_fallocate(descriptor, 0, _FLUSHES * _BYTES)
        os.fsync(descriptor)
        times = []
        for number in range(_FLUSHES):
            os.pwrite(descriptor, bytes([number % 256]) * _BYTES, number * _BYTES)
            began = time.perf_counter()
            os.fdatasync(descriptor)
            times.append(time.perf_counter() - began)
    finally:
        os.close(descriptor)
        path.unlink()
    return statistics.median(times) * 1000
