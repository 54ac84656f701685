"""Properties of every plan, checked on clusters that are generated from seeds.

The planner skips its exact optimization in large clusters, so most tests run both with and without it.
"""

import random
from itertools import combinations

import attrs
import pytest

from quorate.controller.handlers.placement import Candidate, Placer
from quorate.procedures.replicas.plan import plan_drain, plan_factor, plan_onto, plan_rebalance
from quorate.procedures.replicas.planner import balance
from quorate.procedures.replicas.view import View
from tests.procedures.replicas.planner.clusters import (
    applied,
    best_score,
    brokers_in,
    copies,
    counts,
    fewest_copies,
    rack_count,
    random_view,
    score,
    spread,
    topics_of,
)
from tests.rigs.sizes import size


@pytest.fixture(params=["exact", "as in a large cluster"])
def _both_ways(request, monkeypatch):
    if request.param != "exact":
        monkeypatch.setattr(balance, "EXACT_LIMIT", 0)


def test_a_rebalance_is_as_good_as_the_best_of_all_assignments():
    for seed in range(40):
        rng = random.Random(seed)
        racks = rng.choice(["----", "aabb", "abca", "aaab"])
        view = random_view(
            seed, racks=racks, sizes=rng.choice([[4], [2, 2], [3, 1]]), factors=[rng.randint(1, 3)]
        )
        assert score(view, applied(view, plan_rebalance(view)).assignments) == best_score(view), seed


@pytest.mark.slow
def test_levelling_alone_matches_the_exact_racks_and_totals_with_a_tenth_more_copies_at_most(monkeypatch):
    views = [random_view(seed, sizes=[1, 1, 2, 3, 6, 12, 50] * 3) for seed in range(25)]
    exact = [score(view, applied(view, plan_rebalance(view)).assignments) for view in views]
    monkeypatch.setattr(balance, "EXACT_LIMIT", 0)
    for seed, (view, (racks, totals, topics, copied)) in enumerate(zip(views, exact, strict=True)):
        found = score(view, applied(view, plan_rebalance(view)).assignments)
        assert found[:2] == (racks, totals), seed
        assert topics <= found[2] <= 1.02 * topics, seed
        assert found[3] <= 1.1 * copied, seed


@pytest.mark.sampled(1)
@pytest.mark.usefixtures("_both_ways")
def test_a_rebalance_uses_every_rack_that_it_can_and_a_second_one_moves_nothing():
    for seed in range(100):
        view = random_view(seed)
        after = applied(view, plan_rebalance(view))
        for place, replicas in after.assignments.items():
            assert len(replicas) == len(view.assignments[place]), seed
            assert rack_count(view, replicas) == min(len(replicas), rack_count(view, view.brokers)), seed
        assert spread(counts(after, leaders=True)) <= 1, seed
        assert plan_rebalance(after) == [], seed


@pytest.mark.sampled(2)
@pytest.mark.usefixtures("_both_ways")
@pytest.mark.parametrize("racks", ["-------", "abcabc", "aaabbb"])
def test_equal_racks_leave_replicas_and_leaders_within_one_in_total_and_in_each_topic(racks):
    for seed in range(15):
        view = random_view(seed, racks=racks, factors=[1 + seed % 3])
        after = applied(view, plan_rebalance(view))
        for topic in (None, *topics_of(view)):
            assert spread(counts(after, topic)) <= 1, seed
            assert spread(counts(after, topic, leaders=True)) <= 1, seed


@pytest.mark.slow
@pytest.mark.parametrize("sizes", [[1] * 2000, [2000], [50] * 40], ids=["single", "one topic", "medium"])
def test_a_large_rebalance_copies_at_most_a_tenth_more_than_a_lower_bound(sizes):
    for seed in range(size(1, full=3)):
        view = attrs.evolve(
            random_view(seed, racks="-" * 11, sizes=sizes, factors=[3]), brokers=brokers_in("-" * 12)
        )
        assert fewest_copies(view) <= copies(plan_rebalance(view)) <= 1.1 * fewest_copies(view), seed


@pytest.mark.usefixtures("_both_ways")
def test_a_rebalance_of_one_topic_evens_out_that_topic_and_moves_no_other():
    for seed in range(30):
        view = random_view(seed, racks="------")
        moves = plan_rebalance(view, ["t0"])
        after = applied(view, moves)
        assert {move.topic for move in moves} <= {"t0"}, seed
        assert spread(counts(after, "t0")) <= 1, seed
        assert plan_rebalance(after, ["t0"]) == [], seed


@pytest.mark.sampled(2)
@pytest.mark.usefixtures("_both_ways")
@pytest.mark.parametrize("state", ["fenced", "cordoned"])
def test_a_rebalance_neither_fills_nor_empties_a_broker_that_cannot_take_replicas(state):
    for seed in range(30):
        view = random_view(seed)
        view = attrs.evolve(view, brokers=view.brokers | {1: attrs.evolve(view.brokers[1], **{state: True})})
        moves = plan_rebalance(view)
        for move in moves:
            assert (1 in move.before) == (1 in move.after), seed
            assert state == "fenced" or 1 not in move.after, seed
            assert move.after[0] != 1 or move.before[0] == 1, seed
            assert rack_count(view, move.after) >= rack_count(view, move.before), seed
        assert plan_rebalance(applied(view, moves)) == [], seed


def test_a_drain_moves_only_the_drained_replicas_and_into_a_new_rack_if_there_is_one():
    for seed in range(100):
        view = random_view(seed)
        moves = plan_drain(view, [1])
        assert counts(applied(view, moves))[0] == 0, seed
        for move in moves:
            assert all(old in (1, new) for old, new in zip(move.before, move.after, strict=True)), seed
            most = min(
                rack_count(view, {*move.before} - {1}) + 1, rack_count(view, view.brokers.keys() - {1})
            )
            assert rack_count(view, move.after) == most, seed


@pytest.mark.usefixtures("_both_ways")
def test_a_higher_factor_only_appends_replicas_and_uses_new_racks():
    for seed in range(40):
        view = random_view(seed)
        after = applied(view, plan_factor(view, topics_of(view), 3))
        for place, old in view.assignments.items():
            new = after.assignments[place]
            assert (len(new), new[: len(old)]) == (3, old), seed
            assert rack_count(view, new) == min(
                rack_count(view, old) + 3 - len(old), rack_count(view, view.brokers)
            ), seed


@pytest.mark.usefixtures("_both_ways")
def test_a_lower_factor_copies_nothing_and_keeps_the_leader_and_enough_replicas_in_sync():
    for seed in range(40):
        rng = random.Random(seed)
        view = random_view(seed, racks="aabbcab", factors=[4, 5])
        factor = rng.randint(1, 3)
        min_isr = rng.randint(1, factor)
        isr = {
            place: tuple(rng.sample(old, rng.randint(min_isr, 4))) for place, old in view.assignments.items()
        }
        leaders = {place: in_sync[0] for place, in_sync in isr.items()}
        view = attrs.evolve(view, isr=isr, leaders=leaders, min_isr=dict.fromkeys(topics_of(view), min_isr))
        after = applied(view, plan_factor(view, topics_of(view), factor))
        for place, old in view.assignments.items():
            safe = [
                kept
                for kept in combinations(old, factor)
                if leaders[place] in kept and len({*kept} & {*isr[place]}) >= min_isr
            ]
            assert after.assignments[place] in safe, seed
            assert rack_count(view, after.assignments[place]) == max(
                rack_count(view, kept) for kept in safe
            ), seed


def test_generate_moves_nothing_of_a_topic_that_was_just_placed():
    for seed in range(500):
        rng = random.Random(seed)
        brokers = brokers_in(rng.choices(rng.choice(["-", "ab", "abc", "abcd-"]), k=rng.randint(4, 10)))
        placer = Placer(Candidate(id=id, rack=broker.rack, fenced=False) for id, broker in brokers.items())
        placed = placer.place(rng.randint(1, 60), rng.randint(1, 4), rng)
        view = View(brokers=brokers, assignments={("t", index): one for index, one in enumerate(placed)})
        assert plan_onto(view, ["t"], brokers) == [], seed


@pytest.mark.usefixtures("_both_ways")
def test_generate_uses_only_the_listed_brokers_and_all_their_racks():
    for seed in range(40):
        view = random_view(seed)
        listed = view.brokers.keys() - {2}
        after = applied(view, plan_onto(view, topics_of(view), listed))
        for place, replicas in after.assignments.items():
            assert len(listed.intersection(replicas)) == len(view.assignments[place]), seed
            assert rack_count(view, replicas) == min(len(replicas), rack_count(view, listed)), seed


@pytest.mark.usefixtures("_both_ways")
def test_a_rebalance_to_some_brokers_fills_only_those_from_all_others():
    for seed in range(40):
        view = random_view(seed)
        targets = random.Random(seed).sample([*view.brokers], seed % 3)
        for move in plan_rebalance(view, to=targets):
            assert {*move.receivers} <= {*targets}, seed
            assert rack_count(view, move.after) >= rack_count(view, move.before), seed
    striped = {("t", index): (1 + index % 3, 1 + (index + 1) % 3) for index in range(12)}
    view = View(brokers=brokers_in("-----"), assignments=striped)
    assert counts(applied(view, plan_rebalance(view, to=[4]))) == [6, 6, 6, 6, 0]
