"""Single cases of each plan, and what the planner refuses."""

import random
from collections import Counter

import attrs
import pytest

from quorate.metadata.command_errors import Refused
from quorate.procedures.replicas.checks import rack_warnings, require_in_sync
from quorate.procedures.replicas.plan import plan_drain, plan_factor, plan_onto, plan_rebalance
from quorate.procedures.replicas.view import Broker, View
from tests.procedures.replicas.planner.clusters import applied, brokers_in, copies, counts, spread, topics_of


def one_topic(racks, *partitions, special=None, **state):
    assignments = {("t", index): replicas for index, replicas in enumerate(partitions)}
    return View(brokers=brokers_in(racks) | (special or {}), assignments=assignments, **state)


def targets(moves):
    return [move.after for move in moves]


def test_a_drained_replica_stays_in_its_rack_although_another_broker_is_emptier():
    view = one_topic("aabbcc", (1, 3, 5), (2,), (2,))
    moves = plan_drain(view, [1])
    assert targets(moves) == [(2, 3, 5)]
    assert rack_warnings(moves, view.racks) == []
    assert targets(plan_drain(attrs.evolve(view, brokers=brokers_in("------")), [1])) == [(4, 3, 5)]


def test_draining_a_whole_rack_spreads_over_the_others_and_warns():
    view = one_topic("aabbcc", (1, 2, 3, 5))
    moves = plan_drain(view, [1, 2])
    assert targets(moves) == [(4, 6, 3, 5)]
    assert rack_warnings(moves, view.racks) == ["the replicas of t-0 will be in fewer racks than now"]


def test_a_drain_spreads_preferred_leaders_although_they_alternate_with_followers():
    moves = plan_drain(one_topic("----", *[(4, 1), (1, 4)] * 4), [1], to=[2, 3])
    assert Counter(move.after[0] for move in moves) == {4: 4, 2: 2, 3: 2}


@pytest.mark.parametrize("seed", range(5))
def test_a_drain_leaves_the_other_brokers_even(seed):
    rng = random.Random(seed)
    view = one_topic("-" * 8, *[tuple(rng.sample(range(1, 9), 3)) for _ in range(400)])
    assert counts(applied(view, plan_drain(view, [1, 2]))) == [0, 0, *[200] * 6]


def test_a_plan_is_refused_if_there_are_too_few_brokers():
    view = one_topic("---", (1, 2), (1, 2, 3))
    with pytest.raises(Refused, match=r"factor of 1 partition cannot be kept.\n  where: t-1\n"):
        plan_drain(view, [1])
    with pytest.raises(Refused, match="factor of 2 partitions cannot be 4"):
        plan_factor(view, ["t"], 4)
    with pytest.raises(Refused, match="topic t has 3 replicas, but --broker-list has 2 brokers"):
        plan_onto(view, ["t"], [1, 2])


@pytest.mark.parametrize("state", ["fenced", "cordoned"])
def test_an_empty_broker_that_cannot_take_replicas_gets_none(state):
    view = one_topic("--", (1,), (2,), special={3: Broker(**{state: True})})
    assert targets(plan_drain(view, [1])) == [(2,)]
    assert targets(plan_factor(view, ["t"], 2)) == [(1, 2), (2, 1)]
    with pytest.raises(Refused, match=f"these are {state}.*: 3"):
        plan_drain(view, [1], to=[3])


@pytest.mark.parametrize(
    ("special", "why"), [({}, "not registered: 9"), ({9: Broker(cordoned=True)}, "cordoned: 9")]
)
def test_a_broker_that_the_controller_rejects_is_in_no_target(special, why):
    view = one_topic("---", (1, 9), special=special)
    with pytest.raises(Refused, match=f"{why}\n.*add them to --id"):
        plan_drain(view, [1])
    assert targets(plan_drain(view, [1, 9])) == [(2, 3)]
    with pytest.raises(Refused, match=why):
        plan_onto(view, ["t"], [1, 9])
    assert targets(plan_factor(one_topic("aa", (1, 9, 2), special=special), ["t"], 2)) == [(1, 2)]


def test_a_rebalance_replaces_an_unregistered_broker_unless_there_is_no_leader_to_copy_from():
    assert targets(plan_rebalance(one_topic("--", (1, 9), (9,), leaders={("t", 1): -1}))) == [(1, 2)]


def test_replicas_in_sync_outrank_racks():
    view = one_topic("aab", (1, 2, 3), isr={("t", 0): (1, 2)})
    assert targets(plan_factor(view, ["t"], 2)) == [(1, 3)]
    assert targets(plan_factor(attrs.evolve(view, min_isr={"t": 2}), ["t"], 2)) == [(1, 2)]


@pytest.mark.parametrize(
    "change", [{"isr": {("t", 0): (1,)}}, {"leaders": {("t", 0): -1}}, {"min_isr": {"t": 3}}]
)
def test_an_unsafe_lower_factor_is_refused_in_the_plan_and_before_a_batch(change):
    view = one_topic("---", (1, 2, 3), min_isr={"t": 2})
    moves = plan_factor(view, ["t"], 2)
    require_in_sync(view, moves)
    with pytest.raises(Refused, match="cannot be lowered"):
        require_in_sync(attrs.evolve(view, **change), moves)
    with pytest.raises(Refused, match="cannot be lowered"):
        plan_factor(attrs.evolve(view, **change), ["t"], 2)


def test_uneven_leaders_are_reordered_without_a_copy():
    view = one_topic("---", *[(1, 2, 3)] * 6)
    moves = plan_rebalance(view)
    assert (len(moves), copies(moves)) == (4, 0)
    assert counts(applied(view, moves), leaders=True) == [2, 2, 2]


def test_a_broker_that_has_all_the_single_replicas_trades_some():
    assignments = {(f"t{index}", 0): (1,) if index < 6 else (2, 3) for index in range(12)}
    view = View(brokers=brokers_in("---"), assignments=assignments)
    after = applied(view, plan_rebalance(view))
    assert (counts(after), counts(after, leaders=True)) == ([6, 6, 6], [4, 4, 4])


@pytest.mark.parametrize("per_topic", [1, 3, 12])
def test_generate_fills_a_new_broker_with_the_fewest_copies(per_topic):
    assignments = {(f"t{n // per_topic}", n % per_topic): (1 + n % 3, 1 + (n + 1) % 3) for n in range(12)}
    view = View(brokers=brokers_in("----"), assignments=assignments)
    moves = plan_onto(view, topics_of(view), view.brokers)
    assert (copies(moves), spread(counts(applied(view, moves)))) == (6, 0)


def test_generate_can_ignore_the_racks():
    view = one_topic("aabb", (1, 2), (3, 4))
    assert copies(plan_onto(view, ["t"], view.brokers)) == 2
    assert plan_onto(view, ["t"], view.brokers, rack_aware=False) == []


@pytest.mark.parametrize(
    "view", [one_topic("ab"), one_topic(""), one_topic("", (1,), special={1: Broker(fenced=True)})]
)
def test_a_cluster_without_partitions_or_running_brokers_needs_no_move(view):
    assert plan_rebalance(view) == plan_drain(view, [2]) == plan_factor(view, ["t"], 1) == []


@pytest.mark.parametrize("factor", [2, 3])
def test_a_higher_factor_spreads_the_successors_of_each_leader(factor):
    moves = plan_factor(one_topic("---", *[(1,), (2,), (3,)] * 20), ["t"], factor)
    assert [*Counter(move.after[:2] for move in moves).values()] == [10] * 6
