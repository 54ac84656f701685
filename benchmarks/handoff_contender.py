"""One process of the benchmark `handoff`: `python handoff_contender.py SIDE HOSTS PATH SECONDS`.

It prints a line when it is ready, and starts when it reads one. At the end it prints its CPU time, and when it had
the lock.
"""

import contextlib
import json
import sys
import time
from collections.abc import Callable, Iterator
from typing import Final

from kazoo.client import KazooClient

import quorate

_SESSION_S: Final = 10

NewLock = Callable[[], contextlib.AbstractContextManager[object]]


@contextlib.contextmanager
def _quorate(hosts: str, path: str) -> Iterator[NewLock]:
    with quorate.Coordinator(hosts, session_timeout=_SESSION_S) as coordinator:
        yield lambda: coordinator.lock(path)


@contextlib.contextmanager
def _kazoo(hosts: str, path: str) -> Iterator[NewLock]:
    """One `Lock` serves all turns, which is kazoo's fastest way: a new one would first look for its path."""
    with contextlib.closing(KazooClient(hosts, timeout=_SESSION_S)) as client:
        client.start()
        lock = client.Lock(path)
        try:
            yield lambda: lock
        finally:
            client.stop()


SIDES: Final = {"quorate": _quorate, "kazoo": _kazoo}


def _now() -> float:
    """Reads the clock that all processes of the machine share."""
    return time.clock_gettime(time.CLOCK_MONOTONIC)


def main(side: str, hosts: str, path: str, seconds: str) -> None:
    with SIDES[side](hosts, path) as new_lock:
        with new_lock():
            pass
        print("ready", flush=True)
        sys.stdin.readline()
        acquired = []
        cpu_before_s = time.process_time()
        ends_at = _now() + float(seconds)
        while _now() < ends_at:
            with new_lock():
                acquired.append(_now())
        print(json.dumps({"cpu_s": time.process_time() - cpu_before_s, "acquired": acquired}))


if __name__ == "__main__":
    main(*sys.argv[1:])
