"""A majority elects a leader although storing a vote takes longer than the election timeout."""

import attrs
import pytest

from quorate.sim import replica
from quorate.sim.options import WorldOptions
from quorate.sim.world import World


def run_for(world, duration_ms):
    world.run_until(world.schedule.now_ms + duration_ms)


def time_to_active_leader_ms(world):
    for elapsed_ms in range(0, 120_000, 250):
        if any(node.up and node.replica.active_epoch is not None for node in world.nodes):
            return elapsed_ms
        run_for(world, 250)
    raise AssertionError("no leader was elected")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("slow_voters", [1, 2])
def test_a_bare_majority_elects_a_stable_leader_while_each_fsync_takes_a_second(
    monkeypatch, slow_voters, seed
):
    monkeypatch.setattr(replica, "DISK_CALL_STALL_MS", (2_000, 2_050))  # the file, and its directory
    world = World(seed, WorldOptions(propose_every_ms=None))
    run_for(world, 3_000)
    old_leader = world.leader()
    for node in [node for node in world.nodes if node is not old_leader][:slow_voters]:
        node.options = attrs.evolve(node.options, disk_call_stalls=1.0)
        node.flush_ms = (1_000, 1_000)

    old_leader.crash()

    assert time_to_active_leader_ms(world) <= 20_000 * slow_voters
    epoch = world.leader().replica.active_epoch
    run_for(world, 20_000)
    assert world.leader().replica.active_epoch == epoch
    assert [node.core.election_timeout_factor for node in world.nodes if node.up] == [1, 1]
