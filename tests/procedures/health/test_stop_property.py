"""`cluster ok-to-stop` on random clusters, from its first request to its answer.

The control is the stop itself. It harms a partition that then rejects writes, and lacks an in-sync replica that it
would otherwise have. It harms a quorum that then commits nothing, and otherwise would. `-s` prints the counts.
"""

import itertools
import random
import sys
from collections import Counter
from unittest import mock

import attrs
import pytest

from quorate.admin.client import hidden_topics
from quorate.admin.client.min_isr import MinIsr
from quorate.admin.client.node_state import BrokerProbe, NodeState
from quorate.admin.client.quorum_health import QuorumView
from quorate.admin.client.reader import ClusterReader
from quorate.metadata.acls.permissions import CLUSTER_NAME, Operation, Resource
from quorate.metadata.errors import RequestRejected
from quorate.metadata.explained import ExplainedError
from quorate.procedures.health import stop_rules, stop_survey
from quorate.procedures.health.stop_rules import Obstacle, Stop
from tests.procedures.health.fake_network import Client, FakeNetwork
from tests.procedures.health.random_clusters import OPERATOR, TOPICS, RandomBrokers, RandomQuorum
from tests.rigs.sizes import size

QUORUM = "the quorum"


class Case:
    """A cluster, the nodes to stop, and the client that asks."""

    def __init__(self, seed):
        self.seed, rng = seed, random.Random(seed)
        self.kind = rng.choice(["brokers", "brokers", "rack", "voters", "voters", "both"])
        self.brokers, self.quorum = RandomBrokers(seed), self._new_quorum()
        self.stop, self.client = self._random_stop(rng), self._random_client(rng)
        self._is_graceful = rng.random() < 0.5
        racks = self.brokers.racks
        self.stopping = self.stop.brokers | {id for id in racks if racks[id] in self.stop.racks}

    def _new_quorum(self):
        return RandomQuorum(self.seed, has_faults=self.kind in ("voters", "both"))

    def _random_stop(self, rng):
        def some(ids):
            return {*rng.sample([*ids], min(len(ids), rng.choice([1, 1, 1, 2])))}

        names = [*TOPICS, *(f"{name}*" for name in TOPICS)]
        return Stop(
            brokers=some(self.brokers.ids) if self.kind in ("brokers", "both") else set(),
            controllers=some(self.quorum.voters) if self.kind in ("voters", "both") else set(),
            racks={rng.choice([*self.brokers.racks.values()])} if self.kind == "rack" else set(),
            accepted={*rng.sample(names, rng.choice([0, 0, 2, 5]))},
        )

    def _random_client(self, rng):
        if rng.random() < 0.25:
            return Client(at_controllers=rng.random() < 0.5)
        blocked = {id for id in (*self.brokers.ids[1:], *self.quorum.voters) if rng.random() < 0.1}
        if rng.random() < 0.15:
            blocked |= self.quorum.voters.keys()
        reached = {voter.id for voter in self.quorum.working()} - blocked - self.quorum.deaf
        if not reached and self.quorum.deaf:  # the manual says that such a host cannot notice the fault
            blocked -= self.quorum.voters.keys()
        return Client(
            at_controllers=bool(reached) and rng.random() < 0.3,
            listener=rng.choice(["INTERNAL", "EXTERNAL"]),
            principal=OPERATOR if rng.random() < 0.7 else Client().principal,
            blocked=blocked,
            drops_packets=rng.random() < 0.2,
            has_old_brokers=rng.random() < 0.2,
        )

    def ask(self, client=None):
        """Returns the obstacles. An error of the command is one too."""

        async def survey(session):
            return (await stop_survey.survey_stop(ClusterReader(session), self.stop))[1]

        try:
            return FakeNetwork(self.brokers, self.quorum, client or self.client).run(survey)
        except (ExplainedError, RequestRejected) as error:
            return [Obstacle(str(error), "", is_certain=False)]

    def harmed_partitions(self):
        """Stops the brokers. Topics whose outage is accepted are left out."""
        if not self.stopping:
            return set()
        self.brokers.stop(self.stopping, gracefully=self._is_graceful)
        suspects = {key for key in self.brokers.unwritable() if not self._is_accepted(key[0])}
        if not suspects:
            return set()
        control = RandomBrokers(self.seed)
        control.expire_sessions()
        kept, left = control.isrs(), self.brokers.isrs()
        return {key for key in suspects if kept[key] - left[key]}

    def _is_accepted(self, topic):
        """`PREFIX*` waives an ACL, and so only the topics that are hidden."""
        prefixes = tuple(name[:-1] for name in self.stop.accepted if name.endswith("*"))
        return topic in self.stop.accepted or (self.is_hidden(topic) and topic.startswith(prefixes))

    def is_hidden(self, topic):
        return not self.brokers.allows(self.client.principal, Operation.DESCRIBE, topic)

    def harms_quorum(self):
        """Stops the voters."""
        if not self.stop.controllers:
            return False
        now_ms = self.quorum.world.now_ms
        self.quorum.stop(self.stop.controllers, gracefully=self._is_graceful)
        if self.quorum.commits():
            return False
        control = self._new_quorum()
        control.run_until(now_ms)
        return control.commits()

    def harms(self):
        return self.harmed_partitions() | ({QUORUM} if self.harms_quorum() else set())

    def traits(self):
        """Returns what makes this case hard, as far as the stop touches it."""
        cluster, client = self.brokers, self.client
        held = {key: part for key, part in cluster.partitions().items() if self.stopping & {*part.replicas}}
        peers = {id for part in held.values() for id in part.replicas}
        unlisted = {id for id in peers if not cluster.image.cluster.broker(id).listener(client.listener)}
        traits = {
            self.kind: True,
            "a deaf voter": self.stop.controllers and self.quorum.deaf,
            "a hidden topic": any(self.is_hidden(topic) for topic, _ in held),
            "a reassignment": any(part.adding_replicas for part in held.values()),
            "eligible replicas": any(part.eligible_leader_replicas for part in held.values()),
            "a crashed broker": peers - cluster.running,
            "a silent broker": peers & cluster.running & client.blocked,
            "an unlisted broker": unlisted and not client.at_controllers,
            "an accepted outage": any(self._is_accepted(topic) for topic, _ in held),
        }
        return [name for name in traits if traits[name]]


def _answer(obstacles):
    if any(obstacle.is_certain for obstacle in obstacles):
        return "no"
    return "cannot tell" if obstacles else "yes"


def _is_exact(case, obstacles):
    """A client that sees everything is refused for exactly the partitions whose ISR the stop harms."""
    before, running = case.brokers.partitions(), {*case.brokers.running}
    harmed = case.harmed_partitions()
    shrunk = {key for key in harmed if running & case.stopping & {*before[key].isr}}
    refused = {key for obstacle in obstacles if obstacle.is_certain for key in obstacle.partitions}
    doubted = {key for obstacle in obstacles if not obstacle.is_certain for key in obstacle.partitions}
    awaiting_election = {key for key in before if running.isdisjoint(before[key].isr)}
    return refused == shrunk and harmed - shrunk <= doubted <= awaiting_election


@pytest.mark.parametrize(
    "seeds", [range(15), pytest.param(range(15, size(150, full=3_000)), marks=pytest.mark.slow)]
)
def test_no_yes_is_wrong_and_yes_is_common(seeds):
    answers, drawn, allowed = Counter(), Counter(), Counter()
    is_right = {}
    for seed in seeds:
        case = Case(seed)
        traits, obstacles = case.traits(), case.ask()
        answers[_answer(obstacles)] += 1
        drawn.update(traits)
        if not obstacles:
            allowed.update(traits)
            is_right[seed] = not case.harms()
        elif case.kind in ("brokers", "rack") and attrs.evolve(case.client, at_controllers=False) == Client():
            is_right[seed] = _is_exact(case, obstacles)
    sys.stdout.write(f"\n{len(seeds)} seeds: {dict(answers)}\n")
    sys.stdout.writelines(f"{name}: {allowed[name]} times yes in {drawn[name]}\n" for name in sorted(drawn))

    assert [seed for seed in is_right if not is_right[seed]] == []
    assert answers["yes"] >= len(seeds) / 4
    if len(seeds) >= 100:
        assert len(drawn) == 12
        assert drawn.keys() - allowed.keys() <= {"a hidden topic"}


def _with_irrelevant_gaps(case):
    """Returns a client that lacks only what the stop does not depend on."""
    cluster, stopping = case.brokers, case.stopping
    parts = cluster.partitions().values()
    peers = {id for part in parts if stopping & {*part.replicas} for id in part.replicas}
    blocked = {*cluster.ids[1:]} - peers - stopping
    if not case.stop.controllers:
        blocked |= case.quorum.voters.keys()
    names = ["".join(name) for length in range(1, 5) for name in itertools.product("abz", repeat=length)]
    hides_nothing = all(cluster.allows(OPERATOR, Operation.DESCRIBE, name) for name in names) and all(
        cluster.allows(OPERATOR, Operation.DESCRIBE_CONFIGS, topic.name) for topic in cluster.image.topics
    )
    assert cluster.allows(OPERATOR, Operation.DESCRIBE, CLUSTER_NAME, Resource.CLUSTER)
    needs_no_topics = not stopping & cluster.running and not case.stop.racks
    return Client(
        principal=OPERATOR if hides_nothing or needs_no_topics else Client().principal,
        listener="INTERNAL" if stopping else "EXTERNAL",
        blocked=blocked,
    )


@pytest.mark.parametrize(
    "seeds", [range(5), pytest.param(range(5, size(40, full=500)), marks=pytest.mark.slow)]
)
def test_gaps_that_cannot_matter_change_nothing(seeds):
    compared = 0
    for seed in seeds:
        case = Case(seed)
        case.quorum.world.run(10_000 if case.stop.controllers else 0)  # until its faults have taken effect
        epochs = case.quorum.epochs()
        answers = [
            (_answer(obstacles), {key for obstacle in obstacles for key in obstacle.partitions})
            for obstacles in map(case.ask, (Client(), _with_irrelevant_gaps(case)))
        ]
        if case.quorum.epochs() == epochs:  # a voter that accepts no connections can keep winning elections
            assert answers[0] == answers[1], seed
            compared += 1
    assert compared >= 0.8 * len(seeds)


# ---- planted bugs


def counts_a_voter_that_accepts_no_connections(monkeypatch):
    monkeypatch.setattr(QuorumView, "unreachable_voters", frozenset())


def trusts_the_leaders_report_on_a_voter(monkeypatch):
    async def heard_by_leader(session, ids, *, only_voters):
        return dict.fromkeys(ids, True)

    monkeypatch.setattr(stop_survey, "heard_by_leader", heard_by_leader)


def overlooks_prefixed_acls(monkeypatch):
    finish = hidden_topics.HiddenTopicSearch.finish
    monkeypatch.setattr(
        hidden_topics.HiddenTopicSearch, "finish", lambda search: finish(attrs.evolve(search, prefixes=set()))
    )


def counts_a_crashed_broker_until_it_is_fenced(monkeypatch):
    probe = ClusterReader.probe

    async def trusting_probe(reader):
        return {
            id: broker if broker.is_fenced else BrokerProbe(False, NodeState.RESPONDS, broker.address)
            for id, broker in (await probe(reader)).items()
        }

    monkeypatch.setattr(ClusterReader, "probe", trusting_probe)


def overlooks_eligible_replicas(monkeypatch):
    monkeypatch.setattr(stop_rules, "_needed_brokers", lambda part, states: part.isr)


def takes_an_unlisted_broker_for_one_of_another_rack(monkeypatch):
    obstacles = stop_rules.broker_obstacles
    monkeypatch.setattr(
        stop_survey, "broker_obstacles", lambda stop, facts: obstacles(attrs.evolve(stop, racks=set()), facts)
    )


def assumes_the_default_of_a_silent_leader(monkeypatch):
    monkeypatch.setattr(MinIsr, "reported_under", MinIsr.under)


def mixes_the_reports_of_two_leaders(monkeypatch):
    ask_leader = stop_survey.ask_leader

    async def ask_any_leader(session, timeout_ms):
        response, report = await ask_leader(session, timeout_ms)
        return response, attrs.evolve(report, leader_epoch=mock.ANY)

    monkeypatch.setattr(stop_survey, "ask_leader", ask_any_leader)


_FIRST_SEEDS = {
    counts_a_voter_that_accepts_no_connections: 241,
    trusts_the_leaders_report_on_a_voter: 134,
    overlooks_prefixed_acls: 807,
    counts_a_crashed_broker_until_it_is_fenced: 273,
    overlooks_eligible_replicas: 273,
    takes_an_unlisted_broker_for_one_of_another_rack: 1770,
    assumes_the_default_of_a_silent_leader: 2632,
    mixes_the_reports_of_two_leaders: 720,
}
"""The first seed that finds each bug. If the clusters change, the test searches again, and names the new seed."""


def _has_wrong_yes(seed):
    case = Case(seed)
    return not case.ask() and bool(case.harms())


@pytest.mark.parametrize("plant", _FIRST_SEEDS)
def test_a_planted_bug_gives_a_wrong_yes(plant, monkeypatch):
    with monkeypatch.context() as patches:
        plant(patches)
        seed = next(filter(_has_wrong_yes, [_FIRST_SEEDS[plant], *range(3_000)]), None)

    assert seed == _FIRST_SEEDS[plant]
    assert not _has_wrong_yes(seed)
