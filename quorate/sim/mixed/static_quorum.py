"""Injects the simulator's faults of a static quorum: voters change between Kafka and Quorate, and lose their disks."""

import random
from collections.abc import Callable

from quorate.metadata.ids import ReplicaKey
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import Fitness
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation


def after_swap(election: ElectionState) -> ElectionState:
    """Returns what `storage take-over` and `hand-back` keep: the fields of a static Kafka voter's quorum-state."""
    voted = None if election.voted is None else ReplicaKey(election.voted.id)
    return ElectionState(election.epoch, election.leader_id, voted, was_voter=True)


class StaticFaults:
    """Decides at each start of a voter whether it has changed its kind, or lost its disk, while it was down."""

    def __init__(self, world: Simulation, wipe: Callable[[SimNode], None]) -> None:
        self._world, self._wipe = world, wipe
        self._rng = random.Random(f"static {world.seed}")
        self._voters = [node for node in world.nodes if node.is_voter]
        for node in self._voters:
            node.before_start = self._before_start

    def _before_start(self, node: SimNode) -> None:
        world = self._world
        if not world.nemesis.active or not _has_its_log(node):
            return
        intact_others = sum(map(_has_its_log, self._voters)) - 1
        may_lose_disk = not node.is_kafka and intact_others > len(self._voters) // 2
        if may_lose_disk and self._rng.random() < world.options.static_wipes:
            world.marks["static voter wiped"] += 1
            world.trace.fault(node.name, "loses its disk, and gets a new directory")
            self._wipe(node)
            node.is_kafka = False
        elif self._rng.random() < world.options.swaps:
            swap = "taken over" if node.is_kafka else "handed back"
            world.marks[f"voter {swap}"] += 1
            world.trace.fault(node.name, f"is {swap}")
            node.is_kafka, node.fitness = not node.is_kafka, Fitness.FIT
            node.disk.election = after_swap(node.disk.election)


def _has_its_log(node: SimNode) -> bool:
    return node.disk.election.was_voter and not node.disk.election.has_lost_log
