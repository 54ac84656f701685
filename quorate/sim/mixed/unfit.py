"""Injects a simulator fault in which random Quorate controllers start and stop declining the quorum's leadership,
as they do when their configuration conflicts with the other voters'.
"""

import random

from quorate.raft.core.events import Fitness
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation


def change_fitness(world: Simulation, every_ms: int) -> None:
    """Changes the `Fitness` of random voters until the faults end. Any number may decline leadership at once."""
    rng = random.Random(f"fitness {world.seed}")

    def change() -> None:
        quorate_controllers = [node for node in world.nodes if _is_quorate_controller(node)]
        if not world.nemesis.active or not quorate_controllers:
            return
        node = rng.choice(quorate_controllers)
        node.set_fitness(
            rng.choice([Fitness.FIT, Fitness.FIT, Fitness.UNFIT, Fitness.UNFIT, Fitness.UNDECIDED])
        )
        world.schedule.after(rng.randint(1, 2 * every_ms), change)

    world.schedule.after(rng.randint(1, every_ms), change)


def _is_quorate_controller(node: SimNode) -> bool:
    return not node.is_kafka and not node.is_broker
