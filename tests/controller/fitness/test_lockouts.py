"""When a leader hands over instead of fencing a silent broker."""

import attrs
import pytest

from quorate.controller.engine.sessions import BrokerSessions
from quorate.controller.fitness.lockouts import ISOLATION_EXPIRES_MS, Lockouts
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.raft.core.messages import LeaderAndEpoch

SESSION_MS = 9_000


class Voter:
    """Voter 1 of three, in a cluster with the brokers 7 and 8."""

    def __init__(self):
        self.lockouts = Lockouts(SESSION_MS)
        self.now_ms = 0
        self.cluster = ClusterImage.EMPTY
        self.register(7, 8)

    def register(self, *ids, epoch=5, fenced=False):
        for id in ids:
            broker = BrokerRegistration(
                id=id, epoch=epoch, incarnation_id=ZERO_UUID, listeners=(), fenced=fenced
            )
            self.cluster = attrs.evolve(self.cluster, brokers=self.cluster.brokers.set(id, broker))

    def hands_over(self, *, hears=(), probe=True, successors=(2, 3), after_ms=6_000, after_hang=False):
        sessions = BrokerSessions(SESSION_MS)
        sessions.restart(self.cluster.brokers.values(), self.now_ms)
        self.lockouts.on_active(self.cluster, self.now_ms, predecessor_has_left=not after_hang)
        self.now_ms += after_ms
        for id in hears:
            sessions.touch(id, self.cluster.broker(id).epoch, 0, self.now_ms)
            self.lockouts.on_heartbeat(id, self.cluster)
        state = (self.cluster, sessions, successors, self.now_ms)
        results = {broker.id: probe for broker in self.lockouts.suspects(*state) if probe is not None}
        return self.lockouts.on_probed(results, *state)

    def follow(self, leader_id, for_ms=2 * SESSION_MS):
        leader = LeaderAndEpoch(self.now_ms, leader_id)
        self.lockouts.on_following(leader, self.cluster, self.now_ms)
        self.now_ms += for_ms
        self.lockouts.on_following(leader, self.cluster, self.now_ms)
        return self

    @property
    def is_yielding(self):
        return self.lockouts.is_yielding(self.now_ms)


def test_it_hands_over_once_per_broker_epoch():
    voter = Voter()
    assert voter.hands_over(hears=[8])
    assert voter.is_yielding
    assert not voter.follow(2).is_yielding
    assert voter.lockouts.locked_out == {7}
    assert not voter.hands_over(hears=[8])

    voter.register(7, epoch=6)
    assert voter.hands_over(hears=[8])


@pytest.mark.parametrize(
    "change", [{"probe": False}, {"probe": None}, {"successors": ()}, {"after_ms": 5_999}]
)
def test_a_handover_needs_a_running_broker_a_successor_and_two_thirds_of_a_session(change):
    assert not Voter().follow(2).hands_over(hears=[8], **change)


def test_a_fenced_broker_causes_no_handover():
    voter = Voter().follow(2)
    voter.register(7, 8, fenced=True)

    assert not voter.hands_over()


def test_a_broker_that_it_has_served_causes_no_handover():
    voter = Voter().follow(2)
    voter.hands_over(hears=[7, 8])

    assert not voter.hands_over()
    assert not voter.follow(2).hands_over(hears=[8])


def test_a_leader_without_any_broker_yields_each_time_to_a_voter_that_has_served_them():
    voter = Voter()
    assert voter.hands_over()
    assert not voter.follow(2, SESSION_MS).hands_over()
    assert voter.follow(2).is_yielding

    assert [voter.hands_over(), voter.hands_over(probe=None)] == [True, True]
    assert not voter.hands_over(successors=[3])
    assert not voter.hands_over(probe=False)
    assert not voter.follow(2, ISOLATION_EXPIRES_MS).is_yielding


def test_it_stops_yielding_when_the_next_leader_fences_the_brokers_too():
    voter = Voter()
    voter.hands_over()
    voter.register(7, 8, fenced=True)

    assert not voter.follow(2).is_yielding
    assert not voter.lockouts.locked_out


def test_it_stops_yielding_when_the_brokers_reach_it():
    voter = Voter()
    voter.hands_over()
    voter.hands_over(hears=[7, 8])

    assert not voter.is_yielding


def test_it_keeps_yielding_while_the_brokers_restart_under_the_next_leader():
    voter = Voter()
    voter.hands_over()
    voter.follow(2).register(7, 8, epoch=6, fenced=True)

    assert voter.follow(2).is_yielding


def test_a_restarted_voter_behind_a_firewall_hands_over_but_the_first_leader_of_a_quorum_does_not():
    assert Voter().follow(2, 1_000).hands_over(probe=None)
    assert not Voter().hands_over(probe=None)


@pytest.mark.parametrize("next_leader", [2, 3])
def test_each_new_leader_gets_a_whole_session_before_it_confirms_a_lockout(next_leader):
    voter = Voter()
    voter.hands_over()
    voter.follow(2, SESSION_MS).follow(next_leader, SESSION_MS)
    voter.register(7, 8, fenced=True)

    assert not voter.follow(next_leader).lockouts.locked_out


def test_a_leader_that_was_replaced_within_a_session_does_not_count_as_serving_the_brokers():
    voter = Voter()
    voter.hands_over()
    voter.follow(2).follow(3, SESSION_MS)

    assert not voter.hands_over(successors=[3])
    assert voter.hands_over(successors=[2])


def test_a_lockout_is_a_failure_only_while_the_broker_is_unfenced():
    voter = Voter()
    assert not voter.lockouts.is_served_elsewhere(voter.cluster)
    voter.hands_over(hears=[8])
    assert voter.lockouts.is_served_elsewhere(voter.cluster)
    assert voter.follow(2, 2 * ISOLATION_EXPIRES_MS).lockouts.is_served_elsewhere(voter.cluster)

    voter.register(7, fenced=True)
    assert not voter.lockouts.is_served_elsewhere(voter.cluster)


def test_a_broker_that_restarts_before_the_next_leader_confirms_it_was_not_locked_out():
    voter = Voter()
    voter.hands_over()
    voter.register(7, epoch=6)

    assert voter.follow(2).lockouts.locked_out == {8}


def test_a_broker_that_is_unregistered_and_returns_before_the_confirmation_was_not_locked_out():
    voter = Voter()
    voter.hands_over()
    voter.lockouts.on_active(ClusterImage.EMPTY, voter.now_ms, predecessor_has_left=True)
    voter.register(7, 8, epoch=6)

    assert not voter.follow(2).lockouts.locked_out


@pytest.mark.parametrize("hears", [(), (8,)], ids=["no broker", "one broker"])
def test_after_a_hung_leader_it_hands_over_and_yields_briefly_but_records_no_lockout(hears):
    voter = Voter().follow(2)
    assert voter.hands_over(hears=hears, after_hang=True)
    assert voter.follow(3, SESSION_MS).is_yielding
    assert not voter.lockouts.locked_out

    voter.now_ms += SESSION_MS
    assert not voter.is_yielding


@pytest.mark.parametrize("hears", [(), (8,)], ids=["no broker", "one broker"])
def test_an_inconclusive_handover_is_repeated_only_after_another_leader_has_lasted(hears):
    voter = Voter().follow(2)
    assert voter.hands_over(hears=hears, after_hang=True)
    assert not voter.follow(2, SESSION_MS).hands_over(hears=hears, after_hang=True)
    assert voter.follow(2).hands_over(hears=hears, after_hang=True)


def test_an_inconclusive_handover_leaves_room_for_the_one_that_records_the_lockout():
    voter = Voter().follow(2)
    voter.hands_over(hears=[8], after_hang=True)

    assert voter.hands_over(hears=[8])
    assert voter.follow(2).lockouts.locked_out == {7}


def test_an_inconclusive_handover_keeps_an_earlier_lockout_and_its_hour():
    voter = Voter().follow(2)
    voter.hands_over()

    assert voter.follow(2).hands_over(after_hang=True)
    assert voter.follow(2, 10 * SESSION_MS).is_yielding
    assert voter.lockouts.locked_out == {7, 8}


def test_it_stops_yielding_after_an_inconclusive_handover_when_the_brokers_reach_it():
    voter = Voter().follow(2)
    voter.hands_over(after_hang=True)
    voter.hands_over(hears=[7, 8], after_hang=True, after_ms=1_000)

    assert not voter.is_yielding
