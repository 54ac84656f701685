"""Planted bugs that show only beside controllers of Apache Kafka."""

from unittest.mock import patch

import attrs

from quorate.controller.fitness.preference import LeaderPreference
from quorate.controller.state_machine import ControllerMachine
from quorate.raft.core import elections
from quorate.raft.core.events import Fitness, FitnessChanged, PeerFailure
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.safeguards import handover, static_quorum
from quorate.raft.core.state import CoreState
from quorate.server.voter_kinds import Fetchers
from quorate.sim import options
from quorate.sim.mixed import static_quorum as static_faults
from quorate.sim.mixed.worlds import generate_drift
from tests.sim.planted_bugs import planted

_MIXED = options.WorldOptions(is_mixed=True, propose_every_ms=None, brokers=2, clients=1, think_ms=200)


def restarting_beside_kafka(seed):
    return attrs.evolve(
        _MIXED,
        kafka_voters=1,
        heartbeat_ms=300,
        session_ms=2000,
        crash_every_ms=1000,
        down_ms=(100, 3000),
        small_batches=True,
        partitions_per_slice=1,
    )


@planted(
    "A leader fences a broker before it moves the partitions, although Kafka's leader would not finish that.",
    within=5,
    worlds=restarting_beside_kafka,
)
def mixed_quorum_works_in_slices():
    def all_are_ours(machine):
        return Fetchers(in_any_form=frozenset(machine.node.voters.last.keys.values()))

    with patch.object(ControllerMachine, "fetchers", all_are_ours):
        yield


def kafkas_leader_restarts(seed):
    """It is back so soon that its followers still name it as their leader."""
    return attrs.evolve(_MIXED, kafka_voters=2, think_ms=1000, crash_every_ms=500, down_ms=(1, 5))


@planted(
    "A node of Kafka is told that it is the leader itself, or of a leader without an endpoint.",
    within=3,
    worlds=kafkas_leader_restarts,
)
def kafka_is_told_of_any_leader():
    with patch.object(LeaderAndEpoch, "for_kafka", lambda leader, receiver_id: leader):
        yield


def kafka_3_9_loses_its_leader(seed):
    return attrs.evolve(_MIXED, kafka_voters=2, kafka_has_pre_vote=False, lasting_fault="leader_dies")


@planted(
    "A voter that has no pre-vote does not count as granting it, so the one with the last commit never stands.",
    within=2,
    worlds=kafka_3_9_loses_its_leader,
)
def missing_pre_vote_blocks_the_election():
    real = elections.on_vote_failure

    def on_failure(core, peer, request, failure, now_ms):
        if failure is not PeerFailure.UNSUPPORTED:
            real(core, peer, request, failure, now_ms)

    with patch.object(elections, "on_vote_failure", on_failure):
        yield


def one_fit_voter_is_left(seed):
    return attrs.evolve(_MIXED, kafka_voters=2, lasting_fault="one_fit_voter")


@planted(
    "An unfit voter never stands, although it alone has the last commit.",
    within=3,
    worlds=one_fit_voter_is_left,
)
def unfit_voter_never_stands():
    with patch.dict(handover._HEAD_START_ELECTION_TIMEOUTS, {Fitness.UNFIT: 10**6}):
        yield


@planted("An unfit leader keeps the leadership.", within=3, worlds=one_fit_voter_is_left)
def unfit_leader_stays():
    with patch.object(handover, "_hand_over", lambda *arguments: None):
        yield


def _refusing_if(is_unfit):
    decide = LeaderPreference._decide

    def decide_or_refuse(self):
        return FitnessChanged(Fitness.UNFIT, self._other_voters()) if is_unfit(self) else decide(self)

    return patch.object(LeaderPreference, "_decide", decide_or_refuse)


@planted("A voter with configuration drift also yields to a dead voter.", within=20, worlds=generate_drift)
def drifted_voter_yields_to_dead_voter():
    with _refusing_if(lambda preference: preference.drift.preferred_voters):
        yield


@planted("A denied Vote request makes a voter refuse to lead.", within=20, worlds=generate_drift)
def denied_vote_makes_voter_unfit():
    with _refusing_if(lambda preference: preference._mixed.denied._last):
        yield


@planted(
    "A voter with configuration drift leads beside a healthy Kafka voter.", within=20, worlds=generate_drift
)
def drifted_voter_never_yields():
    with patch.object(LeaderPreference, "_decide", lambda self: FitnessChanged(Fitness.FIT)):
        yield


_STATIC = options.WorldOptions(is_mixed=True, is_static=True, crash_every_ms=200, down_ms=(1, 5))


def swaps_during_elections(seed):
    return attrs.evolve(
        _STATIC,
        swaps=1.0,
        kafka_has_pre_vote=False,
        propose_every_ms=None,
        delay_ms=(1, 150),
        ordered=False,
        crash_all=0.3,
    )


@planted("A take-over or a hand-back drops the vote.", within=10, worlds=swaps_during_elections)
def swap_drops_the_vote():
    keep = static_faults.after_swap
    with patch.object(static_faults, "after_swap", lambda election: attrs.evolve(keep(election), voted=None)):
        yield


def wipes_beside_paused_voters(seed):
    return attrs.evolve(
        _STATIC, static_wipes=0.5, crash_every_ms=1000, pause_every_ms=1000, propose_every_ms=200
    )


@planted("A static voter votes on an empty disk.", within=10, worlds=wipes_beside_paused_voters)
def empty_static_voter_votes():
    may_vote = property(lambda core: not core.duplicate.is_passive)
    with (
        patch.object(CoreState, "may_vote", may_vote),
        patch.object(static_quorum, "lacks_epoch", lambda core: False),
    ):
        yield
