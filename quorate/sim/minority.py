"""Runs the simulation phase that checks that a healthy majority of voters keeps serving while one fault persists,
such as a one-way firewall, low disk space, slow DNS or a dead leader. It also generates the options for such runs.

The faults of `nemesis` all end, so a cluster that merely waits them out would pass. This phase begins after they have.
"""

import random
from collections.abc import Callable
from typing import Final

import attrs

from quorate.raft.core.events import Fitness, PeerFailure, ResignRequested
from quorate.sim import options
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation
from quorate.sim.slow_lookups import SlowLookups

SERVES_WITHIN_MS: Final = 30_000
_NOTICED_WITHIN_MS: Final = 4_000
"""A leader without a quorum resigns within this time, so later service is service despite the fault."""
_PROBE_INTERVAL_MS: Final = 250
_HAND_OVERS: Final = 3
_BEHIND_FOR_MS: Final = 1_000
FAULTS: Final = ("leader_cannot_dial", "leader_cannot_be_dialled", "low_disk", "slow_lookups")


def generate_minority(seed: int) -> options.WorldOptions:
    """Generates a short run of any kind that ends with a lasting fault. No earlier fault removes a voter."""
    rng = random.Random(f"minority {seed}")
    base_options = rng.choice(
        [options.generate_plain, options.generate_whole, options.generate_idle_ensemble]
    )(seed)
    return attrs.evolve(
        base_options,
        voters=max(base_options.voters, 3),
        think_ms=max(base_options.think_ms, 300),
        wipe_every_ms=None,
        rot_every_ms=None,
        members_every_ms=None,
        lasting_fault=rng.choice(FAULTS),
    )


class LastingFault:
    """Applies `WorldOptions.lasting_fault` to a healed world with at least three voters."""

    def __init__(self, world: Simulation) -> None:
        self._world = world
        self._rng = random.Random(f"lasting fault {world.seed}")
        self._faults: dict[str, Callable[[SimNode], None]] = {
            "leader_cannot_dial": self._leader_cannot_connect,
            "leader_cannot_be_dialled": self._leader_accepts_no_connections,
            "low_disk": self._low_disk,
            "slow_lookups": self._slow_lookups,
            "leader_dies": self._leader_dies,
            "one_fit_voter": self._one_fit_voter,
        }

    def run(self, fault: str) -> None:
        world = self._world
        # Healing does not end a flush that has stalled already. With it, a majority could have faults.
        stall_ends_ms = max(node.replica.stall_ends_ms for node in world.nodes if node.up)
        if stall_ends_ms > world.schedule.now_ms:
            world.run_until(stall_ends_ms)
        leader = self._await_service("before the lasting fault")
        world.marks[f"lasting fault: {fault}"] += 1
        world.trace.fault(leader.name, f"lasting fault: {fault}")
        self._faults[fault](leader)
        world.nemesis.heal()

    # ---- the faults --------------------------------------------------------------------------------------

    def _leader_cannot_connect(self, leader: SimNode) -> None:
        """Blocks the leader's outgoing connections, and sometimes crashes a follower.

        With a follower down, no other leader could commit, because this node could not fetch from it.
        """
        others = self._other_voters(leader)
        self._block([(leader, node) for node in others])
        if self._rng.random() < 0.5:
            self._rng.choice(others).crash()
        self._check_service("while the leader cannot connect to its followers")

    def _leader_accepts_no_connections(self, leader: SimNode) -> None:
        self._block([(node, leader) for node in self._other_voters(leader)])
        self._check_service("while a voter accepts no connections")

    def _low_disk(self, leader: SimNode) -> None:
        """Makes the leader's disk low, then forces handovers. Each is a new chance for that voter to be elected."""
        leader.set_disk_low(is_low=True)
        for _ in range(_HAND_OVERS):
            successor = self._check_service("while one disk is low")
            successor.deliver(ResignRequested(successor.core.election.epoch, "the simulation wants it"))
        self._check_service("while one disk is low")

    def _slow_lookups(self, leader: SimNode) -> None:
        """Slows name lookups and crashes the leader, so the others must connect to names that they never resolved."""
        self._world.network.connect = SlowLookups(self._world.schedule).connect
        leader.crash()
        self._check_service("while name lookups are slow")

    def _leader_dies(self, leader: SimNode) -> None:
        """Crashes the leader while one follower, a Kafka voter if there is one, lacks the last commits."""
        world = self._world
        others = self._other_voters(leader)
        behind = self._rng.choice([voter for voter in others if voter.is_kafka] or others)
        cut = world.network.split(frozenset([behind.id]), inward=True, outward=True)
        world.run_until(world.schedule.now_ms + _BEHIND_FOR_MS)
        leader.crash()
        world.network.reconnect(cut)
        self._check_service("after the leader has died")

    def _one_fit_voter(self, leader: SimNode) -> None:
        """Leaves a bare majority, in which one voter is eligible to lead and lacks the last commits.

        The other survivors have configuration drift, or are Kafka voters.
        """
        world = self._world
        followers = self._other_voters(leader)
        eligible = self._rng.choice([voter for voter in followers if voter.is_kafka] or followers)
        others = sorted(
            [*(node for node in followers if node is not eligible), leader], key=lambda node: node.is_kafka
        )
        survivors = others[: leader.core.voters.majority - 1]
        cut = world.network.split(frozenset([eligible.id]), inward=True, outward=True)
        world.run_until(world.schedule.now_ms + _BEHIND_FOR_MS)
        for voter in others:
            if voter not in survivors:
                voter.crash()
            elif not voter.is_kafka:
                voter.set_fitness(Fitness.UNFIT)
        world.network.reconnect(cut)
        self._check_service("while only one voter is eligible to lead")

    def _other_voters(self, leader: SimNode) -> list[SimNode]:
        return [
            node for node in self._world.nodes if node is not leader and leader.core.voters.contains(node.key)
        ]

    def _block(self, links: list[tuple[SimNode, SimNode]]) -> None:
        """Blocks new connections in one direction, as a dropping or rejecting firewall does. Responses still pass."""
        network = self._world.network
        is_rejected = self._rng.random() < 0.5
        for source, target in links:
            if is_rejected:
                network.broken[source.id, target.id] = PeerFailure.REFUSED
            else:
                network.undialable.add((source.id, target.id))

    # ---- the invariant -----------------------------------------------------------------------------------

    def _check_service(self, when: str) -> SimNode:
        self._world.run_until(self._world.schedule.now_ms + _NOTICED_WITHIN_MS)
        return self._await_service(when)

    def _await_service(self, when: str) -> SimNode:
        """Returns a leader with room on its disk, once it has confirmed a read and a write was acknowledged."""
        world = self._world
        writes = len(world.acknowledged)
        confirmed: set[SimNode] = set()
        next_probe_ms = 0

        def is_waiting() -> bool:
            nonlocal next_probe_ms
            leader = world.leader()
            if leader is None or leader.replica.disk_low:
                return True
            if world.schedule.now_ms >= next_probe_ms:
                next_probe_ms = world.schedule.now_ms + _PROBE_INTERVAL_MS
                self._probe_service(leader, confirmed)
            return leader not in confirmed or len(world.acknowledged) == writes

        within_ms = SERVES_WITHIN_MS
        if any(node.up and node.replica.disk_low for node in world.nodes):
            within_ms += max(node.handover_delay_ms for node in world.nodes)
        world.run_while(is_waiting, within_ms, f"service by the healthy majority {when}")
        leader = world.leader()
        assert leader is not None
        return leader

    def _probe_service(self, leader: SimNode, confirmed: set[SimNode]) -> None:
        def on_read(leads: bool) -> None:
            if leads:
                confirmed.add(leader)

        leader.confirm_read(on_read)
        if self._world.writers is self._world.clients:  # other clients write by themselves
            self._world.clients.propose(leader)
