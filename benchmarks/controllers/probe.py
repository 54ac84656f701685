"""The machine's speed during a phase.

A virtual core can lose half of its speed to its neighbours, from one second to the next. That is no stolen time, and it
lengthens CPU times too. So a process times one small loop on each core in turn, for about a fiftieth of the time.
The loop fits into a core's own cache, so it does not show contention for memory or for the disk.
"""

import itertools
import os
import pathlib
import statistics
import struct
import sys
import time
from typing import Final

import trio

_REST_S: Final = 0.025
_SAMPLE: Final = struct.Struct("d")
_LOOPS: Final = 8
_ITEMS: Final = [{"name": str(number), "rack": "a"} for number in range(60)]


class Probe:
    """The samples of one process, which appends them to a file."""

    def __init__(self, path: pathlib.Path) -> None:
        self._path = path

    async def run(self, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Until cancelled. It has started when there is a sample."""
        self._path.write_bytes(b"")
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_process)
            while not self.position():  # noqa: ASYNC110  another process writes the file
                await trio.sleep(_REST_S)
            task_status.started()

    async def _run_process(self) -> None:
        command = [sys.executable, "-P", __file__, str(self._path), str(os.getpid())]
        await trio.run_process(command, process_group=0)  # Ctrl-C is for the driver

    def position(self) -> int:
        """The number of samples so far."""
        return self._path.stat().st_size // _SAMPLE.size

    def speed(self, position: int) -> float:
        """Loops a second since that position. The sample before it counts too, because a phase may have none."""
        first = position - 1
        with self._path.open("rb") as file:
            file.seek(first * _SAMPLE.size)
            data = file.read((self.position() - first) * _SAMPLE.size)
        return statistics.fmean(speed for (speed,) in _SAMPLE.iter_unpack(data))


def _loop() -> object:
    return sorted((one["name"] + one["rack"], 3 * len(one), tuple(one)) for one in _ITEMS)


def _sample(path: pathlib.Path, parent: int) -> None:
    cores = itertools.cycle(os.sched_getaffinity(0))
    with path.open("ab", buffering=0) as file:
        while os.getppid() == parent:
            os.sched_setaffinity(0, {next(cores)})
            time.sleep(_REST_S)
            _loop()  # fills the cache, which the controllers have used
            began = time.thread_time()
            for _ in range(_LOOPS):
                _loop()
            if spent := time.thread_time() - began:
                file.write(_SAMPLE.pack(_LOOPS / spent))


if __name__ == "__main__":
    _sample(pathlib.Path(sys.argv[1]), int(sys.argv[2]))
