"""A leader that the brokers do not reach hands over, but is blamed only if its predecessor has left."""

import pytest

from quorate.controller.fitness.lockouts import Lockouts
from quorate.controller.mixed.compared_settings import AUTHORIZER
from quorate.raft.core.events import Fitness, ResignRequested
from quorate.sim.drift import Configurations
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.rigs.sizes import size
from tests.sim.recurring_faults import active_controller

pytestmark = [pytest.mark.slow, pytest.mark.parametrize("seed", range(size(2, full=20)))]


class Quorum:
    """Voters with equal settings, whose first leader has served a broker. The first `denying` followers reject it."""

    def __init__(self, seed, *, voters=3, denying=0):
        options = WorldOptions(voters=voters, brokers=1, clients=0, idle_ms=2_000, propose_every_ms=None)
        self.world = World(seed, options)
        self.configurations = Configurations(self.world)
        self.configurations.has_acls = False
        self.voters = self.configurations.voters
        self.configurations.settings = {voter.id: {AUTHORIZER: ""} for voter in self.voters}
        (self.broker,) = self.world.brokers
        self.now_ms = 0
        self.leaders, self.was_fenced = [], False
        self.run(10_000)
        self.first = active_controller(self.world)
        self.followers = [voter for voter in self.voters if voter is not self.first]
        for voter in self.followers[:denying]:
            self.configurations.denying.add(voter.id)
            voter.crash()
            voter.start()
        self.run(20_000)
        assert active_controller(self.world) is self.first
        self.leaders, self.was_fenced = [], False

    def run(self, duration_ms):
        """Records the active controllers, and whether one has fenced the broker."""
        for _ in range(duration_ms // 100):
            self.now_ms += 100
            self.world.run_until(self.now_ms)
            if (leader := active_controller(self.world)) is None:
                continue
            if (leadership := (leader.id, leader.replica.active_epoch)) not in self.leaders:
                self.leaders.append(leadership)
            self.was_fenced |= not leader.machine.image.cluster.is_active(self.broker.id)

    def delay_broker(self, duration_ms):
        """Keeps the broker from all controllers, as while a Kafka broker waits for a hung leader."""
        cut = self.world.network.split(frozenset({self.broker.id}), inward=True, outward=True)
        self.world.schedule.after(duration_ms, lambda: self.world.network.reconnect(cut))

    def hang(self, node, duration_ms):
        node.pause()
        self.world.schedule.after(duration_ms, node.resume)

    @property
    def blamed(self):
        processes = self.configurations.processes
        return {id for id, process in processes.items() if process.preference.lockouts.locked_out}


def after_hang(seed):
    quorum = Quorum(seed, voters=5)
    quorum.hang(quorum.first, 30_000)
    quorum.delay_broker(18_000)
    quorum.run(60_000)
    assert len({id for id, _ in quorum.leaders}) >= 3  # the second one's predecessor has only handed over
    assert not quorum.was_fenced
    return quorum


def test_a_hung_leader_leaves_no_lockout_and_no_yielding_voter(seed):
    quorum = after_hang(seed)

    assert quorum.blamed == set()
    assert {voter.core.fitness for voter in quorum.voters} == {Fitness.FIT}


def test_without_the_rule_a_hung_leader_gets_correct_voters_blamed(seed, monkeypatch):
    on_active = Lockouts.on_active
    monkeypatch.setattr(
        Lockouts, "on_active", lambda *args, predecessor_has_left: on_active(*args, predecessor_has_left=True)
    )

    assert len(after_hang(seed).blamed) >= 2


@pytest.mark.parametrize("departure", ["resigns", "crashes"])
def test_voters_that_deny_the_broker_are_blamed_after_a_leader_that_has_left(seed, departure):
    quorum = Quorum(seed, denying=2)
    if departure == "resigns":
        quorum.first.deliver(ResignRequested(quorum.first.core.election.epoch, "the test wants it"))
    else:
        quorum.first.crash()
        quorum.world.schedule.after(3_000, quorum.first.start)
    quorum.run(60_000)

    assert quorum.blamed == {id for id, _ in quorum.leaders} - {quorum.first.id} != set()
    assert not quorum.was_fenced


def test_a_voter_that_denies_the_broker_hands_over_after_each_hang(seed):
    quorum = Quorum(seed, denying=1)
    denying = quorum.followers[0]
    while sum(id == denying.id for id, _ in quorum.leaders) < 2:
        assert quorum.now_ms < 1_000_000
        quorum.hang(active_controller(quorum.world), 10_000)
        quorum.run(35_000)

    assert not quorum.was_fenced
    assert quorum.blamed == set()


def test_the_handovers_end_if_the_broker_reaches_no_voter(seed):
    quorum = Quorum(seed, voters=5)
    quorum.hang(quorum.first, 5_000)
    quorum.delay_broker(120_000)
    quorum.run(100_000)

    assert 2 <= len(quorum.leaders) <= len(quorum.voters) + 1
    assert quorum.was_fenced
