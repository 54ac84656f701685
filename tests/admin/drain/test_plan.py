"""Where a drain puts the replicas."""

import random
from collections import Counter

import pytest

from quorate.admin.drain.plan import plan_moves, rack_warnings
from quorate.admin.errors import Refused

RACKS = {1: "a", 2: "a", 3: "b", 4: "b", 5: "c", 6: "c"}


def test_a_replica_stays_in_its_rack_although_another_broker_is_emptier():
    assignments = {("t", 0): (1, 3, 5), ("busy", 0): (2,), ("busy", 1): (2,)}
    (move,) = plan_moves(assignments, [1], [2, 3, 4, 5, 6], RACKS)
    assert move.after == (2, 3, 5)
    assert rack_warnings([move], RACKS) == []
    (without_racks,) = plan_moves(assignments, [1], [2, 3, 4, 5, 6], {})
    assert without_racks.after == (4, 3, 5)


def test_draining_a_whole_rack_spreads_over_the_others_and_warns():
    (move,) = plan_moves({("t", 0): (1, 2, 3, 5)}, [1, 2], [3, 4, 5, 6], RACKS)
    assert move.after == (4, 6, 3, 5)
    assert rack_warnings([move], RACKS) == ["the replicas of t-0 will be in fewer racks than now"]


def test_preferred_leaders_are_spread_although_they_alternate_with_followers():
    assignments = {("t", index): (1, 9) if index % 2 else (9, 1) for index in range(8)}
    moves = plan_moves(assignments, [1], [2, 3], {})
    assert Counter(move.after[0] for move in moves) == {9: 4, 2: 2, 3: 2}


@pytest.mark.parametrize("seed", range(5))
def test_only_the_drained_replicas_move_and_the_brokers_end_up_even(seed):
    rng = random.Random(seed)
    assignments = {(f"t{index % 7}", index): tuple(rng.sample(range(1, 9), 3)) for index in range(400)}
    moves = plan_moves(assignments, [1, 2], range(3, 9), {})
    for move in moves:
        assert len({*move.after} - {1, 2}) == 3
        assert all(old in (1, 2, new) for old, new in zip(move.before, move.after, strict=True))
    after = assignments | {move.place: move.after for move in moves}
    loads = Counter(broker for replicas in after.values() for broker in replicas)
    assert loads.keys() == {*range(3, 9)}
    assert max(loads.values()) - min(loads.values()) <= 3


def test_a_plan_is_refused_if_a_partition_would_lose_a_replica():
    assignments = {("narrow", 0): (1, 2), ("wide", 0): (1, 2, 3)}
    with pytest.raises(Refused, match=r"factor of 1 partition cannot be kept.\n  where: wide-0\n"):
        plan_moves(assignments, [1], [2, 3], {})
