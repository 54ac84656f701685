"""Simulates an operator who runs `quorate quorum move-leader` for random voters, in the middle of any fault."""

import random

import attrs

from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import Epoch, NodeId
from quorate.metadata.protocol.leader_move import MAX_VALID_MS, MoveLeaderRequest
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.simulation import Simulation
lazy from quorate.controller.leader_move import move_leader
lazy from quorate.sim.controllers import SimController, controller_config


def with_leader_moves(options: WorldOptions, seed: int) -> WorldOptions:
    """Enables leader moves in half of the seeds. Its own random generator keeps the other options unchanged."""
    every_ms = random.Random(f"leader moves {seed}").choice([None, None, 200, 1500])
    return attrs.evolve(options, move_leader_every_ms=every_ms)


def request_moves(world: Simulation, every_ms: int) -> None:
    """Sends MoveLeader requests until the faults end. Some overlap, and some arrive too late to be valid."""
    rng = random.Random(f"leader moves {world.seed}")

    def request() -> None:
        if not world.nemesis.active:
            return
        world.schedule.after(rng.randint(1, 2 * every_ms), request)
        leader = world.leader()
        if leader is None:
            return
        target = rng.choice([node for node in world.nodes if not node.is_broker])
        # In a bare quorum, any leader may be taken for a Kafka controller.
        follows_kafka = leader.is_kafka or (not world.options.is_whole and rng.random() < 0.5)
        receiver = target if follows_kafka else leader
        move = MoveLeaderRequest(
            leader_epoch=leader.core.election.epoch,
            target_id=target.id,
            expires_ms=world.schedule.now_ms + MAX_VALID_MS,
        )
        delay_ms = rng.randint(1, rng.choice([5, 5, 5, 2 * MAX_VALID_MS]))
        world.schedule.after(delay_ms, lambda: deliver(receiver, move, follows_kafka))

    def deliver(node: SimNode, move: MoveLeaderRequest, follows_kafka: bool) -> None:
        if world.nemesis.active and node.up and not node.is_kafka:
            what = f"is asked to move the leadership of epoch {move.leader_epoch} to n{move.target_id}"
            node.act(lambda: _serve(node, move, follows_kafka), what)

    world.schedule.after(rng.randint(1, every_ms), request)


def _serve(node: SimNode, move: MoveLeaderRequest, follows_kafka: bool) -> None:
    if not node.options.is_whole:
        valid_ms = move.expires_ms - node.replica.wall_ms()
        node.replica.move_leader(Epoch(move.leader_epoch), NodeId(move.target_id), valid_ms)
        return
    assert isinstance(node.machine, SimController)
    config = controller_config(node.id, node.options)
    try:
        move_leader(move, node.replica, node.machine.active, config, follows_kafka=follows_kafka)
    except RequestRejected as rejection:
        node.note(f"rejects the move: {rejection.message}")
