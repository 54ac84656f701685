"""Replicas catch up over links on which one response takes longer than every timeout."""

import pytest

from quorate.sim.options import WorldOptions, generate_narrow
from quorate.sim.world import World
from tests.rigs.sizes import size

BYTES_PER_S = 50
"""A batch of `write` takes over ten seconds."""


def started(**options):
    world = World(1, WorldOptions(observers=1, propose_every_ms=None, **options))
    world.run_until(1500)
    leader = world.leader()
    assert leader is not None
    return world, leader, [node for node in world.nodes[:3] if node is not leader]


def write(world, leader):
    """Returns the log end offset."""
    world.clients.propose(leader, count=60)
    world.run_until(world.schedule.now_ms + 50)
    return leader.core.log.end.offset


def test_a_batch_that_outlasts_the_timeouts_commits_through_the_slow_voter_without_an_election():
    world, leader, (slow, dead) = started()
    observer, epoch = world.nodes[3], leader.core.election.epoch
    dead.crash()
    for node in (slow, observer):
        world.network.narrow[leader.id, node.id] = BYTES_PER_S
    end = write(world, leader)

    taken_ms = world.run_while(lambda: observer.machine.applied < end, 120_000, "commit")

    assert taken_ms > 10 * leader.config.fetch_timeout_ms
    assert (leader.core.leads, leader.core.election.epoch) == (True, epoch)


@pytest.mark.parametrize("is_voter", [True, False])
def test_a_replica_fetches_a_snapshot_and_the_log_after_it_while_newer_snapshots_replace_them(is_voter):
    world, leader, (voter, _) = started(snapshot_every_ms=500, retention_bytes=0)
    late = voter if is_voter else world.nodes[3]
    late.crash()
    for _ in range(3):
        write(world, leader)
    world.run_until(world.schedule.now_ms + 6_000)
    assert leader.core.log.start > late.core.log.end.offset
    world.network.narrow[leader.id, late.id] = BYTES_PER_S
    late.start()

    seen, most, offered = set(), 0, set()
    while late.machine.applied < leader.core.high_watermark:
        assert world.schedule.now_ms < 400_000
        world.clients.propose(leader, count=2)
        world.run_until(world.schedule.now_ms + 3_000)
        seen.update(leader.core.log.snapshots)
        most = max(most, len(leader.core.log.snapshots))
        offered.add(getattr(getattr(late.core.role, "snapshot", None), "snapshot_id", None))

    assert len(offered - {None}) == 1
    assert most <= 3 < len(seen)


def test_the_voters_elect_a_leader_while_one_still_receives_the_response_of_a_paused_one():
    world, leader, (slow, _) = started()
    world.network.narrow[leader.id, slow.id] = 10
    write(world, leader)
    world.run_until(world.schedule.now_ms + 3_000)

    leader.pause()

    world.run_while(lambda: world.leader() in (None, leader), 5_000, "election")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(size(6, full=60)))
def test_the_invariants_hold_on_narrow_links(seed):
    assert World(seed, generate_narrow(seed)).run().violation is None
