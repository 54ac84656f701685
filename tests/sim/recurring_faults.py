"""Measures what leader preferences cost while the preferred voter has a recurring fault.

The other voters have each drifted in their own way, so that they can take turns. The control is the same seed with
equal settings. The sick voter leads at the start of both runs, because no leader is deposed by pauses below the fetch
timeout, with preferences or without.
"""

import random
from unittest.mock import patch

import attrs

from quorate.controller.mixed.compared_settings import AUTHORIZER, SUPER_USERS
from quorate.raft.core.events import ResignRequested
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.sim import replica
from quorate.sim.drift import Configurations
from quorate.sim.options import WorldOptions
from quorate.sim.world import World

DURATION_MS = 600_000
SAMPLE_MS = 100
MAX_COST = 5
"""In percentage points."""


def slow_fsyncs(world, node, duration_ms):
    """Storing a vote is slow from now on, and a pause ends the voter's current leadership."""
    if not node.options.disk_call_stalls:
        node.options = attrs.evolve(node.options, disk_call_stalls=1.0)
        pauses(world, node, 5_000)


def pauses(world, node, duration_ms):
    node.pause()
    world.schedule.after(duration_ms, node.resume)


def crash_loop(world, node, duration_ms):
    node.crash()
    node.replay_ms = duration_ms // 2 if world.seed % 2 else 0
    world.schedule.after(duration_ms - node.replay_ms, node.start)


def flush_stalls(world, node, duration_ms):
    node.flush_ms = (duration_ms, duration_ms)
    world.schedule.after(1_000, lambda: setattr(node, "flush_ms", node.options.flush_ms))


def low_disk(world, node, duration_ms):
    node.set_disk_low(is_low=True)
    world.schedule.after(duration_ms, lambda: node.set_disk_low(is_low=False))


FAULTS = (slow_fsyncs, pauses, crash_loop, flush_stalls, low_disk)


def active_controller(world):
    """Returns the node that could commit a write now, if there is one."""
    epochs = sorted(node.disk.election.epoch for node in world.nodes if not node.is_broker)
    for node in world.nodes:
        is_working = node.up and not (node.paused or node.replica.is_suspended or node.replica.is_draining)
        if is_working and not node.replica.disk_low and node.replica.active_epoch == epochs[len(epochs) // 2]:
            return node
    return None


def active_percent(fault, seed, *, has_drift):
    rng = random.Random(f"recurring fault {seed}")
    voters, period_ms = rng.choice([3, 3, 5]), rng.choice([10_000, 10_000, 20_000, 70_000])
    duration_ms = rng.randint(1_000, 6_000)
    options = WorldOptions(voters=voters, brokers=1, clients=0, idle_ms=900, propose_every_ms=None)
    world = World(seed, options)
    configurations = Configurations(world)
    for index, node in enumerate(configurations.voters):
        users = [f"User:{number}" for number in range(index + 1 if has_drift else 1)]
        configurations.settings[node.id] = {AUTHORIZER: STANDARD_AUTHORIZER, SUPER_USERS: ";".join(users)}
    for now_ms in range(10_000, 19_000, 1_000):
        world.run_until(now_ms)
        if not has_drift and (leader := active_controller(world)) not in (None, world.nodes[0]):
            leader.deliver(ResignRequested(leader.core.election.epoch, "both runs start with one leader"))
    world.run_until(20_000)
    world.brokers[0].crash()  # it would only cost time
    sick, active_ms = world.nodes[0], 0
    assert active_controller(world) is sick

    with patch.object(replica, "DISK_CALL_STALL_MS", (duration_ms, duration_ms)):
        for elapsed_ms in range(0, DURATION_MS, SAMPLE_MS):
            if elapsed_ms % period_ms == 0:
                fault(world, sick, duration_ms)
            world.run_until(20_000 + elapsed_ms + SAMPLE_MS)
            active_ms += SAMPLE_MS * (active_controller(world) is not None)
    return 100 * active_ms / DURATION_MS


def shares(fault, seed):
    """Returns the percentage of time with an active controller, without preferences and with them."""
    return active_percent(fault, seed, has_drift=False), active_percent(fault, seed, has_drift=True)
