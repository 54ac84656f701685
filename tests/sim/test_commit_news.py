"""How soon a follower of an ensemble learns of a commit, and how many Fetches that costs."""

import pytest
from kazoo.protocol.serialization import Exists

from quorate.ensemble.in_memory import MemoryLink
from quorate.raft.core.flow_control.pacing import PROMPT_FOR_MS
from quorate.raft.core.messages import FetchRequest
from quorate.sim.ensemble.safety_checks import EnsembleInvariants
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from quorate.zookeeper.messages import Connect
from tests.rigs.zookeeper_requests import create, encoded

HOP_MS = 1
FLUSH_MS = 1
WRITES = 20


class Client:
    def __init__(self, world, node):
        self._world = world
        self._member = node.machine
        self._link = MemoryLink("127.0.0.1:1")
        self._member.connect(self._link.connection, Connect(0, 30_000, 0, b"", False))
        self.await_message()

    def send(self, request):
        self._member.receive(self._link.connection, [encoded(1, request)])

    def await_message(self):
        """Returns the milliseconds that it has waited."""
        began_ms = self._world.schedule.now_ms
        self._world.run_while(lambda: not self._link.take_messages(), 1000, "a message")
        return self._world.schedule.now_ms - began_ms

    def call(self, request):
        self.send(request)
        return self.await_message()


class Ensemble:
    """It has a client at its leader and one at a follower. Their handshakes are long past."""

    def __init__(self, monkeypatch):
        # These laws compare the log with what the simulator's own clients have sent.
        for law in ("on_entry", "on_state"):
            monkeypatch.setattr(EnsembleInvariants, law, lambda *_: None)
        options = WorldOptions(
            propose_every_ms=None,
            zookeeper_clients=1,
            zookeeper_timeout_ms=(30_000, 30_000),
            think_ms=10**9,
            records_at_once=0,
            delay_ms=(HOP_MS, HOP_MS),
            flush_ms=(FLUSH_MS, FLUSH_MS),
        )
        self.world = world = World(1, options)
        (bystander,) = world.ensemble.clients
        bystander.is_erratic = False
        world.run_while(lambda: not bystander.is_connected, 20_000, "a connection")
        leader = world.leader()
        self.at_leader = Client(world, leader)
        self.at_follower = Client(world, next(node for node in world.nodes if node is not leader))
        self.idle(PROMPT_FOR_MS)
        self.fetches = 0
        receive = leader.replica.receive

        def count(request, *others):
            self.fetches += isinstance(request, FetchRequest)
            receive(request, *others)

        monkeypatch.setattr(leader.replica, "receive", count)

    def idle(self, duration_ms):
        self.world.run_until(self.world.schedule.now_ms + duration_ms)


@pytest.fixture
def ensemble(monkeypatch):
    return Ensemble(monkeypatch)


def test_a_write_at_a_follower_waits_only_for_its_messages_and_one_flush(ensemble):
    waits_ms = [ensemble.at_follower.call(create(f"/{number}")) for number in range(WRITES)]

    # The hops are the Forward, the records, their acknowledgement and the high watermark.
    assert max(waits_ms) <= 4 * HOP_MS + FLUSH_MS


def test_a_watcher_at_a_follower_hears_of_a_commit_one_hop_later(ensemble):
    ensemble.at_follower.call(Exists("/watched", watcher=True))
    ensemble.idle(10 * PROMPT_FOR_MS)

    ensemble.at_leader.call(create("/watched"))

    assert ensemble.at_follower.await_message() <= HOP_MS


@pytest.mark.parametrize(("writer", "fetches_per_write"), [("at_leader", 2), ("at_follower", 3)])
def test_only_a_follower_with_a_waiting_client_fetches_the_high_watermark_alone(
    ensemble, writer, fetches_per_write
):
    for number in range(WRITES):
        getattr(ensemble, writer).call(create(f"/{number}"))

    assert ensemble.fetches == pytest.approx(fetches_per_write * WRITES, abs=2)


def test_an_idle_follower_with_a_watch_fetches_no_more_often_than_one_without(ensemble):
    ensemble.idle(5000)
    without_watch, ensemble.fetches = ensemble.fetches, 0

    ensemble.at_follower.call(Exists("/watched", watcher=True))
    ensemble.idle(5000)

    assert ensemble.fetches == pytest.approx(without_watch, abs=2)
