"""A worker of `quorate zookeeper demo`: an ordinary program with kazoo's Election. It ends with its stdin.

It prints a line for each event: the time of `time.monotonic`, a word, and details.
"""

import contextlib
import os
import sys
import threading
import time
from typing import Any, Final

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException

ELECTION: Final = "/election"
SESSION_S: Final = 5.0
_WRITE_EVERY_S: Final = 0.05


def work(hosts: str, name: str) -> None:
    client: Any = KazooClient(hosts, timeout=SESSION_S, randomize_hosts=False)
    client.start(timeout=60)
    client.add_listener(lambda state: _say("connection", state))
    election = client.Election(ELECTION, name)

    def lead() -> None:
        _say("leads", client.retry(client.exists, f"{ELECTION}/{election.lock.node}").czxid)
        threading.Event().wait()

    threading.Thread(target=election.run, args=(lead,), daemon=True).start()
    client.retry(client.ensure_path, f"/{name}")
    while True:
        with contextlib.suppress(KazooException):
            _say("wrote", client.set(f"/{name}", b"alive").mzxid)
        time.sleep(_WRITE_EVERY_S)


def _say(word: str, detail: object) -> None:
    os.write(1, f"{time.monotonic()} {word} {detail}\n".encode())


if __name__ == "__main__":
    threading.Thread(target=work, args=sys.argv[1:], daemon=True).start()
    sys.stdin.read()
    os._exit(0)
