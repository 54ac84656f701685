"""What a benchmark reads from the machine: the facts that belong beside its figures, and what a process uses."""

import ctypes
import os
import pathlib
import resource
import statistics
import time
from typing import Final

_FLUSHES: Final = 400
_BYTES: Final = 256
_LIBC: Final = ctypes.CDLL(None)


def describe(directory: pathlib.Path) -> dict[str, float]:
    """Returns the number of cores, their load before the run, and the time of a flush in this directory."""
    return {"cores": os.cpu_count() or 1, "load": os.getloadavg()[0], "flush_ms": _flush_ms(directory)}


def allow_sockets(sockets: int) -> None:
    """Raises the limit of open files as far as possible. The servers inherit it."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    if most < sockets + 100:
        raise SystemExit(f"{sockets} sockets need more than {most} open files: raise `ulimit -Hn`")
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def cpu_seconds(pid: int, thread: int | None = None) -> float:
    """Returns the CPU time of a process, or of one of its threads, with a resolution of nanoseconds.

    /proc/PID/stat counts ticks of 10 ms, of which an idle controller uses only a few in a second.
    """
    if thread is not None:
        return int(pathlib.Path(f"/proc/{pid}/task/{thread}/schedstat").read_text().split()[0]) / 1e9
    clock = ctypes.c_int()
    if error := _LIBC.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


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
