"""The plan by size: its promises on drawn clusters, and single cases."""

import random
from collections import Counter

import attrs
import pytest

from benchmarks.drawn_disks import BAND, SHAPES, DrawnCluster, draw
from quorate.procedures.replicas.plan import plan_by_size
from quorate.procedures.replicas.size_balance import judge, size_warnings
from quorate.procedures.replicas.view import View
from quorate.procedures.replicas.volumes import LogDir, Space, Storage


def cluster_of(racks: str, *partitions: tuple[int, tuple[int, ...]], **other) -> DrawnCluster:
    """Brokers from 0 with 1,000 bytes each. Each partition is a size and its replicas, and has its own topic."""
    return DrawnCluster(
        racks={id: rack.strip("-") or None for id, rack in enumerate(racks)},
        assignments={(f"t{index}", 0): replicas for index, (_, replicas) in enumerate(partitions)},
        sizes={(f"t{index}", 0): size for index, (size, _) in enumerate(partitions)},
        capacity=dict.fromkeys(range(len(racks)), 1000),
        **other,
    )


def with_broker(view: View, id: int, **fields) -> View:
    return attrs.evolve(view, brokers={**view.brokers, id: attrs.evolve(view.brokers[id], **fields)})


def with_directories(view: View, id: int, *usable: int, cordoned: int | None = None) -> View:
    directories = [
        LogDir(path=f"/d{index}", space=Space(total=1000, usable=free), is_cordoned=index == cordoned)
        for index, free in enumerate(usable)
    ]
    return attrs.evolve(
        view, storage={**view.storage, id: attrs.evolve(view.storage[id], directories=directories)}
    )


def used_after(cluster: DrawnCluster, view: View | None = None) -> list[int]:
    return [*cluster.after(plan_by_size(view or cluster.view())).used().values()]


def irregular(rng: random.Random) -> tuple[DrawnCluster, View]:
    """A small cluster with any racks, factors and disks, and with brokers and partitions that have restrictions."""
    ids = range(rng.randint(2, 9))
    racks = rng.choice(("-", "ab", "abc", "aaabc", "abcdef"))
    assignments = {
        (f"t{index % 5}", index): tuple(rng.sample(ids, rng.randint(1, min(3, len(ids)))))
        for index in range(rng.randint(3, 60))
    }
    cluster = DrawnCluster(
        racks={id: rng.choice(racks).strip("-") or None for id in ids},
        assignments=assignments,
        sizes={partition: int(rng.lognormvariate(10, 1.2)) for partition in assignments},
        capacity=dict.fromkeys(ids, 1),
        other_bytes={id: rng.choice((1000, 1000, 200_000)) for id in ids},
        directories=rng.choice((1, 1, 2)),
    )
    lowest = rng.choice((0.1, 0.7))
    capacity = {id: int(used / rng.uniform(lowest, 0.99)) for id, used in cluster.used().items()}
    cluster = attrs.evolve(cluster, capacity=capacity)
    view = attrs.evolve(
        cluster.view(),
        no_replicas=frozenset(id for id in ids if rng.random() < 0.1),
        leaders={partition: -1 for partition in assignments if rng.random() < 0.1},
    )
    for id in ids:
        if rng.random() < 0.1:
            view = with_broker(view, id, cordoned=True)
        if id and rng.random() < 0.1:
            view = attrs.evolve(view, storage={**view.storage, id: Storage(why_unknown="it is silent")})
    return cluster, view


@pytest.mark.parametrize("seeds", [range(300), pytest.param(range(300, 3000), marks=pytest.mark.full)])
def test_any_part_of_a_plan_keeps_the_racks_the_room_and_the_restrictions(seeds):
    moved = 0
    for seed in seeds:
        rng = random.Random(seed)
        cluster, view = irregular(rng)
        to = {id for id in view.receivers if rng.random() < 0.8}
        moves = plan_by_size(view, ["t0", "t1", "t2", "t3"], to=to)
        moved += bool(moves)
        arriving = Counter()
        for move in moves:
            assert move.topic != "t4", seed
            assert view.leader(move.topic_partition) >= 0, seed
            assert len({*move.after}) == len(move.before), seed
            assert view.cordoned.isdisjoint(move.after), seed
            before, after = (Counter(map(cluster.racks.get, ids)) for ids in (move.before, move.after))
            assert len(after) >= len(before), seed
            assert max(after.values()) <= max(before.values()), seed
            arriving.update(dict.fromkeys(move.receivers, cluster.sizes[move.topic_partition]))
        givers = {id for move in moves for id in move.before if id not in move.after}
        assert givers.isdisjoint(arriving), seed
        assert to.issuperset(arriving), seed
        assert not any(view.storage[id].why_unknown for id in (*givers, *arriving)), seed
        for id, size in arriving.items():  # all of it may land in one directory, before anything is deleted
            for space in (log_dir.space for log_dir in view.storage[id].directories):
                assert space.fill <= 0.85, seed
                assert space.usable - size >= space.total // 20, seed
        part = cluster.after([move for move in moves if rng.random() < 0.5]).fills()
        first, last = cluster.fills(), cluster.after(moves).fills()
        assert all(part[id] <= max(first[id], last[id]) for id in part), seed
        assert max(last.values()) <= max(first.values()), seed
    assert moved > len(seeds) / 2


@pytest.mark.parametrize("seeds", [range(1), pytest.param(range(1000, 1040), marks=pytest.mark.full)])
def test_uneven_clusters_end_in_the_band_and_stay_there(seeds):
    ended_in_band = []
    for shape, brokers, seed in ((s, b, seed) for s in SHAPES for b in (6, 12, 30) for seed in seeds):
        cluster = draw(shape, brokers=brokers, partitions=40 * brokers, seed=seed)
        moves = plan_by_size(cluster.view())
        if not cluster.lower_bound():
            assert not moves
            continue
        after = cluster.after(moves)
        mean = sum(after.used().values()) / sum(after.capacity.values())
        outside = [id for id, fill in after.fills().items() if abs(fill - mean) > BAND]
        assert [outlier.broker for outlier in judge(cluster.view(), moves, None).outliers] == outside
        if cluster.is_hopeless():
            assert outside
        else:
            ended_in_band.append(not outside and not plan_by_size(after.view()))
    assert sum(ended_in_band) >= 0.95 * len(ended_in_band) > 0


def test_the_replica_that_is_nearest_to_the_missing_bytes_moves():
    cluster = cluster_of("--", (400, (0,)), (190, (0,)), (160, (0,)), (50, (0,)), (400, (1,)))
    assert used_after(cluster) == [640, 560]


def test_a_small_rack_is_levelled_around_its_own_mean_even_if_one_partition_could_leave_it():
    spread = [(50, (index // 18, 2 + index % 4)) for index in range(28)]
    cluster = cluster_of("aabbbb", *spread, (10, (1,)))
    assert used_after(cluster)[:2] == [pytest.approx(705, abs=50)] * 2
    balance = judge(cluster.view(), plan_by_size(cluster.view()), None)
    assert "its rack 'a' is 70.5 % full" in balance.outliers[0].why


def test_a_giant_replica_stays_and_is_named():
    view = cluster_of("---", (900, (0,)), (100, (1,)), (100, (2,))).view()
    assert plan_by_size(view) == []
    assert judge(view, [], None).outliers[0].why == "its largest replica is t0-0, with 900 B"


def test_other_files_count_and_are_named():
    cluster = cluster_of("--", *[(100, (index % 2,)) for index in range(8)], other_bytes={0: 400})
    assert used_after(cluster) == [600, 600]
    (warning,) = size_warnings(cluster.view(), plan_by_size(cluster.view()))
    assert warning.startswith("400 B on broker 0 are not replicas")


def test_a_cordoned_or_marked_broker_gives_but_is_not_filled():
    cluster = cluster_of("----", *[(100, (0,))] * 9, *[(100, (1,))] * 3, *[(100, (2,))] * 3)
    marked = attrs.evolve(cluster.view(), no_replicas=frozenset({0, 3}))
    cordoned = with_broker(with_broker(cluster.view(), 0, cordoned=True), 3, cordoned=True)
    for view in (marked, cordoned):
        assert used_after(cluster, view) == [500, 500, 500, 0]
        balance = judge(view, plan_by_size(view), None)
        assert balance.is_reached
        assert 3 in balance.left_out


def test_a_full_directory_stops_its_broker_from_taking_until_it_is_cordoned():
    view = cluster_of("--", *[(50, (0,))] * 18).view()
    blocked = with_directories(view, 1, 140, 1000)
    assert plan_by_size(blocked) == []
    assert "/d0 is above 85 %" in judge(blocked, [], None).outliers[1].why
    assert plan_by_size(with_directories(view, 1, 140, 1000, cordoned=0))


def test_a_replica_that_is_catching_up_counts_in_full():
    view = cluster_of("--", (500, (0, 1)), (100, (0,)), (100, (1,))).view()
    storage = Storage(directories=[LogDir(path="/d", space=Space(total=1000, usable=900))], sizes={})
    view = attrs.evolve(view, isr={("t0", 0): (0,)}, storage={**view.storage, 1: storage})
    assert plan_by_size(view) == []


def test_a_replica_of_an_unknown_size_stays():
    view = cluster_of("--", (300, (0,)), (300, (0,))).view()
    assert plan_by_size(view)
    view = attrs.evolve(view, storage={**view.storage, 0: attrs.evolve(view.storage[0], sizes={})})
    assert plan_by_size(view) == []
    assert "unknown size" in size_warnings(view, [])[0]


def test_a_partition_that_would_keep_an_unregistered_broker_stays():
    cluster = cluster_of("---", (300, (0, 2)), (300, (0,)))
    view = cluster.view()
    view = attrs.evolve(
        view, brokers={id: view.brokers[id] for id in (0, 1)}, storage={id: view.storage[id] for id in (0, 1)}
    )
    assert [move.topic for move in plan_by_size(view)] == ["t1"]
