"""The ZooKeeper ensemble in the simulator: seeds that hold, and what the clients of other members see of a failover."""

from collections import Counter

import pytest

from quorate.sim.options import WorldOptions, generate_ensemble
from quorate.sim.world import World
from tests.rigs.sizes import FULL, size


def calm(seed, **more):
    options = WorldOptions(
        propose_every_ms=None, zookeeper_clients=6, records_at_once=0, delay_ms=(1, 5), **more
    )
    world = World(seed, options)
    for client in world.ensemble.clients:
        client.is_erratic = False
    world.run_while(
        lambda: not all(one.is_connected for one in world.ensemble.clients), 20_000, "connections"
    )
    return world


@pytest.mark.slow
def test_seeds_hold_and_reach_every_kind_of_record():
    expected = (
        "session resumed",
        "session expires",
        "container or TTL node deleted",
        "write refused",
        "watch event",
    )
    marks = Counter()
    for seed in range(1, size(12, full=200)):
        outcome = World(seed, generate_ensemble(seed)).run()
        assert outcome.violation is None, f"seed {seed}: {outcome.violation}"
        marks += outcome.marks
        if not FULL and all(marks[mark] for mark in expected):  # .ci/run adds fresh seeds
            break

    for mark in expected:
        assert marks[mark], mark


def test_the_same_seed_gives_the_same_trace():
    hashes = []
    for _ in range(2):
        world = World(3, generate_ensemble(3))
        world.trace.hash_lines()
        hashes.append(world.run(300).trace_hash)

    assert hashes[0] == hashes[1]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", [1, 2])
def test_clients_of_other_members_keep_their_connections_when_the_leader_dies(seed):
    world = calm(seed, think_ms=200, zookeeper_timeout_ms=(4000, 4000))
    leader = world.leader()
    others = {
        one: (one.pipe, len(one.acknowledged))
        for one in world.ensemble.clients
        if one.pipe.node is not leader
    }

    leader.crash()
    world.run_while(
        lambda: any(len(one.acknowledged) < count + 3 for one, (_, count) in others.items()), 60_000, "writes"
    )

    assert others
    assert all(one.pipe is pipe for one, (pipe, _) in others.items())
    assert not world.marks["session expires"]


def test_the_lease_of_an_idle_client_never_lapses():
    world = calm(1, think_ms=10**9, zookeeper_timeout_ms=(4000, 30_000))

    for _ in range(1000):
        world.run_until(world.schedule.now_ms + 25)
        assert all(
            one.pipe.connection.lease.ends_ms > world.schedule.now_ms for one in world.ensemble.clients
        )


def test_a_paused_leader_expires_no_session_that_it_could_not_hear_from():
    """A stalled leader of etcd revoked every lease (etcd 15247). Alone, it is still the leader afterwards."""
    world = calm(1, voters=1, think_ms=500, zookeeper_timeout_ms=(2000, 2000))
    leader = world.leader()

    leader.pause()
    world.run_until(world.schedule.now_ms + 10_000)
    leader.resume()
    world.run_until(world.schedule.now_ms + 5_000)

    assert all(one.is_connected for one in world.ensemble.clients)
    assert not world.marks["session expires"]
