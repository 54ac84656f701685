"""A kazoo client that reports the changes of its state."""

import contextlib
import queue

from kazoo.client import KazooClient

WITHIN_S = 60


@contextlib.contextmanager
def client_of(hosts, timeout=10):
    """A client, and the queue of its later states."""
    client, states = KazooClient(hosts, timeout=timeout), queue.SimpleQueue()
    client.start(WITHIN_S)
    client.add_listener(states.put)
    try:
        yield client, states
    finally:
        client.stop()
        client.close()
