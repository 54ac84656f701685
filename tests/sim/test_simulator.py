"""Whole clusters from seeds: safe whatever happens, live once healed, and the same in every process."""

import os
import pathlib
import statistics
import subprocess
import sys
from collections import Counter
from collections.abc import Callable

import attrs
import pytest

from quorate.raft.core.transitions import RoleName
from quorate.sim.history import Ending, OperationKind
from quorate.sim.kinds import KINDS
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions, without
from quorate.sim.replica import MIN_FREE_DISK_BYTES
from quorate.sim.world import World
from tests.rigs.sizes import FULL, size
from tests.sim.flapping import flap
from tests.sim.gaps import gap_ms, killed, paused, refused, reset_for_ever, stopped

EXPECTED_MARKS = (
    *(f"becomes {role.value}" for role in RoleName),
    "all crash",
    "client never learns",
    "crash",
    "crash between two effects",
    "crash that loses records",
    "disk lost",
    "one-way partition",
    "orderly stop",
    "partition",
    "pause",
    "snapshot created",
    "snapshot installed",
    "truncation",
    "write acknowledged",
    "write replaced",
)

CHANGES = (OperationKind.CREATE, OperationKind.DELETE, OperationKind.GROW, OperationKind.SET)
EXPECTED_OF_WHOLE_CLUSTERS = (
    "a broker's partitions are changed in slices",
    "response comes too late",
    "broker dies for good",
    "client gives up",
    "connection given up",
    "controller becomes active",
    "damage found at start",
    "ends: fsync failed",
    "ends: no space left on the disk",
    "fsync stalls",
    "image published: a snapshot",
    "image published: committed records",
    "request of a dead sender arrives",
    "snapshot installed",
    "snapshot part damaged",
    *(f"{kind.value}: {ending.value}" for kind in CHANGES for ending in Ending),
    "read: done",
)
KEPT = [
    (int(line.split()[0]), line.split()[1])
    for line in (pathlib.Path(__file__).parent / "seeds.txt").read_text().splitlines()
    if not line.startswith("#")
]
SEEDS = range(size(2, full=60))
"""Fixed, so that a change shows here first; `.ci/run` draws fresh ones."""


def test_every_kept_seed_has_a_kind_and_a_description() -> None:
    text = (pathlib.Path(__file__).parent / "seeds.txt").read_text()
    lines = [line.split(maxsplit=2) for line in text.splitlines() if not line.startswith("#")]

    assert len(lines) == len(KEPT) > 0
    assert all(len(words) == 3 and words[1] in KINDS for words in lines)


@pytest.mark.sampled(2)
@pytest.mark.parametrize(("seed", "kind"), [*KEPT, *((seed, "any") for seed in SEEDS)])
def test_a_simulated_cluster_stays_safe_and_recovers_after_healing(seed: int, kind: str) -> None:
    """The kept seeds were found without an operator who moves the leader, and would run differently with one."""
    outcome = World(seed, without(KINDS[kind](seed), "move-leader")).run()

    replay = f"python -m tests.sim --seed {seed} --kind {kind} --steps {outcome.steps} --without move-leader --trace"
    assert outcome.violation is None, f"{replay}: {outcome.violation}"


@pytest.mark.slow
def test_a_cluster_with_eligible_leader_replicas_stays_safe() -> None:
    marks: Counter[str] = Counter()
    for seed in range(12):
        outcome = World(seed, KINDS["eligible"](seed)).run()
        replay = f"python -m tests.sim --seed {seed} --kind eligible --steps {outcome.steps} --trace"
        assert outcome.violation is None, f"{replay}: {outcome.violation}"
        marks.update(outcome.marks)
        if not FULL and seed >= 3 and marks["an ISR is empty"]:
            break

    assert marks["an ISR is empty"]


@pytest.mark.slow
def test_a_seed_gives_the_same_trace_in_every_process() -> None:
    command = [
        sys.executable,
        "-m",
        "tests.sim",
        "--seed",
        size("14", full="13"),
        "--count",
        size("2", full="4"),
        "--hash",
    ]
    hashes = {
        subprocess.run(
            command, env={**os.environ, "PYTHONHASHSEED": seed}, capture_output=True, text=True, check=True
        ).stdout
        for seed in ("1", "2")
    }

    assert len(hashes) == 1
    assert hashes != {""}


@pytest.mark.slow
def test_a_simulated_kafka_cluster_loads_no_optional_product():
    program = (
        "import sys; from quorate.sim.kinds import KINDS; from quorate.sim.world import World; "
        "World(1, KINDS['whole'](1)).run_until(100); print(*sys.modules)"
    )
    optional = ("quorate.lab", "quorate.library", "quorate.ensemble", "quorate.zookeeper", "kazoo")

    loaded = subprocess.check_output([sys.executable, "-P", "-c", program], text=True).split()

    assert "quorate.sim.controllers" in loaded
    assert [name for name in loaded if name.startswith(optional)] == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seed", "voters", "restarts", "pauses"),
    [
        (1, 3, 0.3, 0.0),
        (5, 5, 0.1, 0.1),
        *size([], full=[(2, 5, 0.3, 0.0), (3, 3, 0.0, 0.0), (4, 3, 1.0, 0.0)]),
    ],
)
def test_many_resets_and_restarts_of_followers_never_unseat_a_healthy_leader(
    seed: int, voters: int, restarts: float, pauses: float
) -> None:
    world = flap(seed, voters=voters, mean_ms=40, propose_every_ms=50, restarts=restarts, pauses=pauses)

    assert {node.core.election.epoch for node in world.nodes if node.up} == {1}


def test_connection_resets_never_unseat_an_idle_leader() -> None:
    """Nothing is answered before its time is over, so with a reset every now and then no Fetch ever succeeds."""
    world = flap(6, voters=3, mean_ms=60, propose_every_ms=None, restarts=0.0)

    assert {node.core.election.epoch for node in world.nodes if node.up} == {1}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("way", "median_ms", "at_most_ms"),
    [
        (killed, 200, 500),
        (refused, 200, 500),
        (reset_for_ever, 2_200, 2_500),
        (paused, 2_400, 3_500),
        (stopped, 50, 300),
    ],
)
def test_the_gap_without_a_leader_is_short(
    way: Callable[[SimNode], None], median_ms: int, at_most_ms: int
) -> None:
    """Simulated milliseconds: the same on every machine."""
    gaps = sorted(gap_ms(seed, way) for seed in range(size(5, full=15)))

    assert statistics.median(gaps) <= median_ms
    assert gaps[-1] <= at_most_ms


@pytest.mark.slow
def test_whole_cluster_seeds_cover_client_broker_and_disk_events() -> None:
    marks: Counter[str] = Counter()
    for seed in (173, 108, 113, 131, 135, 160, *range(100, 130)):  # the first ones show what is seldom seen
        options = KINDS["whole"](seed)
        worse = attrs.evolve(
            options,
            fsync_fails=0.003,
            fsync_stalls=0.01,
            full_disk_every_ms=3000,
            rot_every_ms=3000,
            damage=0.2,
        )
        outcome = World(seed, worse).run(800)
        assert outcome.violation is None, seed
        marks.update(outcome.marks)
        if not FULL and set(EXPECTED_OF_WHOLE_CLUSTERS) <= set(marks):
            break

    assert set(EXPECTED_OF_WHOLE_CLUSTERS) <= set(marks)


@pytest.mark.slow
def test_the_seeds_cover_every_kind_of_fault() -> None:
    """A simulator that never cuts a log proves nothing about cutting logs."""
    marks: Counter[str] = Counter()
    for seed in range(60):
        marks.update(World(seed, KINDS["plain"](seed)).run(400).marks)
        if set(EXPECTED_MARKS) <= set(marks):
            break

    assert set(EXPECTED_MARKS) <= set(marks)


@pytest.mark.full
def test_default_seeds_meet_the_edges_of_slices_workers_and_disk_calls() -> None:
    edges = {
        "turn leaves work for the next",
        "request runs in a worker",
        "suspended by its disk",
    }
    for seed in range(1, 61):
        edges -= set(World(seed).run().marks)
        if not edges:
            break

    assert edges == set()


def test_a_snapshot_that_fails_on_a_full_disk_is_written_later() -> None:
    world = World(1, WorldOptions(snapshot_bytes=300, propose_every_ms=None))
    world.run_until(1_000)
    node = world.leader()
    node.disk.log.room = MIN_FREE_DISK_BYTES + 10
    for _ in range(10):
        world.clients.propose(node)
    world.run_until(2_000)
    assert node.replica.snapshots.failures > 0
    before = node.replica.snapshot_end

    node.set_disk_low(is_low=False)
    world.run_until(8_000)

    assert node.replica.snapshot_end == node.replica.applied > before
