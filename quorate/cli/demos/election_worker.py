"""A worker of `quorate zookeeper demo`: an ordinary program that takes part in a leader election.

It also writes continuously with kazoo, to show how a failover affects a client. It prints a line for each event:
the value of `time.monotonic`, the event's kind, and details. It exits when its stdin is closed.
"""

import contextlib
import os
import sys
import threading
import time
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

from quorate.library.coordination.coordinator import Coordinator

ELECTION: Final = "/election"
SESSION_S: Final = 10.0
"""The session timeout. A worker stays the leader through a failover shorter than about a third of it."""
_CONNECT_S: Final = 60.0
_WRITE_EVERY_S: Final = 0.05


def stand_for_election(hosts: str, name: str) -> None:
    with Coordinator(hosts, session_timeout=SESSION_S, timeout=_CONNECT_S) as coordinator:
        for tenure in coordinator.election(ELECTION, name=name):
            _print_event("leads", tenure.token)
            tenure.lost.wait()
            _print_event("lost", tenure.token)


def keep_writing(hosts: str, name: str) -> None:
    client: Any = KazooClient(hosts, timeout=SESSION_S, randomize_hosts=False)
    client.start(timeout=_CONNECT_S)
    client.add_listener(lambda state: _print_event("connection", state))
    client.retry(client.ensure_path, f"/{name}")
    while True:
        with contextlib.suppress(KazooException):
            _print_event("wrote", client.set(f"/{name}", b"alive").mzxid)
        time.sleep(_WRITE_EVERY_S)


def _print_event(kind: str, detail: object) -> None:
    os.write(1, f"{time.monotonic()} {kind} {detail}\n".encode())


if __name__ == "__main__":
    for task in (stand_for_election, keep_writing):
        threading.Thread(target=task, args=sys.argv[1:], daemon=True).start()
    sys.stdin.read()
    os._exit(0)
