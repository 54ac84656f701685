"""The library's `Holder` on the embedded ZooKeeper, in trio's simulated time."""

import contextlib
import math

import trio
import trio.testing

from quorate.library.coordination.attempts import Attempt
from quorate.library.coordination.holding import Holder
from quorate.library.coordination.session import Session
from quorate.zookeeper.client.queue_client import QueueClient
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError
from tests.zookeeper.faulty import FaultyServer, FaultyZooKeeper

PATH = "/locks/job"
TIMEOUT_S = 12
PATIENCE_S = 10

quiet = trio.testing.wait_all_tasks_blocked


class SlowZooKeeper(FaultyZooKeeper):
    """Its link takes `delay_s` in each direction. Like Apache's server, it does not know the probe."""

    granted_timeout_ms = TIMEOUT_S * 1000
    has_failed_auth = False
    revert_evidence = None
    connection_problems = ()
    silence_ended_s = -math.inf
    delay_s = 0.0

    def reconnect(self):
        """The library calls it to drop the connection, and tests to end a disconnection."""
        if not self.is_disconnected:
            self.disconnect()
        self.silence_ended_s = -math.inf
        super().reconnect()

    def keep_session(self):
        pass

    @contextlib.contextmanager
    def failover_if_unresponsive(self, patience_s):
        with trio.move_on_after(patience_s) as waiting:
            yield
        if waiting.cancelled_caught:
            raise ZooKeeperError(ErrorCode.OPERATION_TIMEOUT)

    async def confirm_session(self):
        return None

    async def ensure_chroot(self):
        pass

    async def _pause(self):
        await trio.sleep(self.delay_s)


assert all(hasattr(QueueClient, name) for name in vars(SlowZooKeeper).keys() - {"delay_s", "_pause"})


class Client:
    def __init__(self, rig):
        self._nursery = rig.nursery
        self.zookeeper = SlowZooKeeper(rig.server, TIMEOUT_S * 1000)
        self.suspended_s = 0.0
        """How long its machine was suspended, which trio's clock does not show."""
        self.holder = Holder(
            Session(self.zookeeper, PATIENCE_S, lambda: trio.current_time() + self.suspended_s), rig.nursery
        )

    def begin(self, timeout_s=math.inf, path=PATH):
        attempt = Attempt(path, "name", timeout_s)
        self._nursery.start_soon(self.holder.contend, attempt)
        return attempt

    async def contend(self, timeout_s=math.inf):
        attempt = self.begin(timeout_s)
        await quiet()
        return attempt


class Rig:
    def __init__(self, nursery):
        self.nursery = nursery
        self.server = FaultyServer()

    def client(self):
        return Client(self)

    def queue(self):
        tree = self.server.state.tree
        return tree.children(PATH) if PATH in tree.nodes else []

    def record_calls(self):
        """Returns the list that gets the name of each further call."""
        names = []
        self.server.fault = lambda call: names.append(call.name)
        return names


def holds(attempt):
    return attempt.acquired.done() and attempt.acquired.result().deadline.why_ended() is None


def end_of(attempt):
    """Returns the list that gets the time at which the holder is told of the end."""
    times = []
    attempt.acquired.result().deadline.on_end(lambda: times.append(trio.current_time()))
    return times
