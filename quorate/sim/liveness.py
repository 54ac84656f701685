"""Checks that a simulated cluster of controllers, brokers and clients recovers after the last fault, and that its
final state and client history are correct.

Clients must be served and live brokers unfenced. A dead broker must be fenced, even if the leader crashes
with it, and must lose every partition that it leads. Finally all images must be equal and
contain every acknowledged write.
"""

from typing import Final

from quorate.broker.lifecycle import BrokerState
from quorate.metadata.errors import check
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.writer import digest
from quorate.metadata.records import NO_LEADER
from quorate.sim.brokers import SimBroker
from quorate.sim.controllers import SimController
from quorate.sim.node import SimNode
from quorate.sim.sessions import Sessions
from quorate.sim.simulation import Simulation

SERVED_WITHIN_MS: Final = 40_000
"""Allows for several session timeouts and a snapshot fetched in small chunks."""
LAST_RESPONSES_WITHIN_MS: Final = 40_000
_MAX_THINK_MS: Final = 500
"""A slower client may send only reads and invalid writes in the time allowed."""


class LivenessPhase:
    """Runs the cluster until each liveness condition holds."""

    def __init__(self, world: Simulation, sessions: Sessions) -> None:
        self._world, self._sessions = world, sessions

    def run(self) -> None:
        world, sessions = self._world, self._sessions
        sessions.think_ms = min(sessions.think_ms, _MAX_THINK_MS)
        before = len(sessions.acknowledged)
        world.run_while(
            lambda: len(sessions.acknowledged) == before, SERVED_WITHIN_MS, "acknowledged write of a client"
        )
        world.run_while(lambda: not self._fencing_is_correct(), SERVED_WITHIN_MS, "broker unfenced")
        sessions.active = False
        if world.options.broker_dies:
            self._lose_a_broker()
        world.run_while(lambda: not sessions.idle, LAST_RESPONSES_WITHIN_MS, "end of the last requests")
        world.run_while(
            self._has_wrong_leader, SERVED_WITHIN_MS, "active leader for each partition that can have one"
        )

    def _has_wrong_leader(self) -> bool:
        """Whether a partition has an inactive leader, or none although an in-sync or eligible replica is active."""
        image = self._world.images.image
        is_active = image.cluster.is_active
        return any(
            any(map(is_active, partition.isr or partition.eligible_leader_replicas))
            if partition.leader == NO_LEADER
            else not is_active(partition.leader)
            for topic in image.topics
            for _, partition in topic.partitions()
        )

    def _fencing_is_correct(self) -> bool:
        """Whether the committed image shows exactly the live brokers as unfenced."""
        world = self._world
        image = world.images.image
        for node in world.brokers:
            registered = image.cluster.brokers.get(node.id)
            serves = registered is not None and not registered.fenced
            if node in world.nemesis.dead:
                if serves:
                    return False
            elif not serves or not _is_running(node):
                return False
        return True

    def _lose_a_broker(self) -> None:
        world = self._world
        victim = world.rng.choice(world.brokers)
        world.nemesis.dead.add(victim)
        world.marks["broker dies for good"] += 1
        victim.crash()
        leader = world.leader()
        if leader is not None and world.options.voters >= 3:
            leader.crash()
            world.schedule.after(world.rng.randint(1, 5000), lambda: None if leader.up else leader.start())
        within_ms = 2 * world.options.session_ms + SERVED_WITHIN_MS
        world.run_while(lambda: not self._fencing_is_correct(), within_ms, "fencing of the dead broker")


def _is_running(node: SimNode) -> bool:
    machine = node.machine if node.up else None
    return isinstance(machine, SimBroker) and machine.lifecycle.state is BrokerState.RUNNING


def check_end(world: Simulation, sessions: Sessions) -> None:
    """Checks that all images are equal and that the client history is linearizable."""
    expected = digest(world.images.image)
    for node in world.nodes:
        if node in world.nemesis.dead:
            continue
        image = image_of(node)
        check(image is not None, f"{node.name} has no image")
        if image is not None:
            check(
                digest(image) == expected,
                f"{node.name}: the digest of its image differs from the log's",
            )
    world.images.check_watchers()
    sessions.check_all()


def image_of(node: SimNode) -> MetadataImage | None:
    match node.machine:
        case SimController(image=image):
            return image
        case SimBroker(image=image):
            return image
        case _:
            return None
