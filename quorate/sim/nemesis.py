"""Injects the simulator's faults at random times: crashes, pauses, shutdowns, resignations, network partitions,
connection resets, and full, corrupt, lost or restored disks. It also schedules voter changes, address changes and,
in Raft-only simulations, client writes.

Faults are temporary. `heal` ends them all for the liveness phase.
"""

import random
from collections import Counter
from collections.abc import Callable
from typing import Final

from quorate.metadata.ids import NodeId
from quorate.raft.core.effects import Effects, SendResponse
from quorate.raft.core.events import (
    Fitness,
    ResignRequested,
    ShutdownRequested,
)
from quorate.raft.core.messages import VoteResponse
from quorate.sim.clients import Clients
from quorate.sim.disk import Disk, SimLog
from quorate.sim.members import Members
from quorate.sim.moves import Moves
from quorate.sim.network import Network
from quorate.sim.node import PlannedCrash, SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.schedule import Schedule
from quorate.sim.trace import Trace
from quorate.sim.voter_changes import VoterChanges


def _gives_a_vote(effects: Effects) -> bool:
    return any(
        isinstance(message, SendResponse)
        and isinstance(message.response, VoteResponse)
        and message.response.granted
        for message in effects.send
    )


CRASH_POINTS: Final[list[tuple[Callable[[Effects], bool], int]]] = [
    (lambda effects: True, 5),
    (lambda effects: effects.election is not None, 5),
    (_gives_a_vote, 2),
    (_gives_a_vote, 1),
    (lambda effects: effects.truncate_to is not None or effects.install_snapshot is not None, 3),
    (lambda effects: bool(effects.append), 5),
]
"""The steps worth crashing in, around durable writes, each with the most effects to run first."""


class Nemesis:
    """Injects one kind of fault per method, each on its own random schedule."""

    def __init__(
        self,
        options: WorldOptions,
        *,
        nodes: list[SimNode],
        clients: Clients,
        schedule: Schedule,
        network: Network,
        trace: Trace,
        marks: Counter[str],
        rng: random.Random,
        wipe: Callable[[SimNode], None],
        members: Members,
        changes: VoterChanges,
        moves: Moves,
        copy: Callable[[SimNode], SimNode],
    ) -> None:
        self._all = nodes
        if options.brokers_are_well:
            nodes = [node for node in nodes if not node.is_broker]
        self._options, self._nodes, self._clients, self._network = options, nodes, clients, network
        self._schedule, self._trace, self._marks, self._rng = schedule, trace, marks, rng
        self._wipe_disk = wipe
        self._members, self._changes, self._moves, self._copy = members, changes, moves, copy
        self._last_cut = 0
        self._copies: dict[SimNode, list[Disk]] = {}
        self.active = True
        self.dead: set[SimNode] = set()
        """Nodes that are never restarted."""
        for node in nodes:
            node.on_power_cut = node.on_exit = self._start_later
        self._every(None if options.is_whole else options.propose_every_ms, self.propose)
        self._every(options.crash_every_ms, self.crash)
        self._every(options.reset_every_ms, self.reset)
        self._every(options.partition_every_ms, self.partition)
        self._every(options.pause_every_ms, self.pause)
        self._every(options.stop_every_ms, self.stop)
        self._every(options.resign_every_ms, self.resign)
        self._every(options.space_every_ms, self.space)
        self._every(options.wipe_every_ms, self.wipe)
        self._every(options.full_disk_every_ms, self.fill_disk)
        self._every(options.rot_every_ms, self.rot)
        self._every(options.members_every_ms, self._changes.ask)
        self._every(options.restore_every_ms, self.restore)
        self._every(options.move_every_ms, self.move)
        self._every(options.clone_every_ms, self.clone)

    def _every(self, mean_ms: int | None, act: Callable[[], None]) -> None:
        if mean_ms is None:
            return

        def again() -> None:
            if self.active:
                self._trace.act("-", f"fault: {act.__name__}")
                act()
                self._every(mean_ms, act)

        self._schedule.after(self._rng.randint(1, 2 * mean_ms), again)

    def _up(self) -> list[SimNode]:
        return [node for node in self._nodes if node.up]

    def _pick(self, nodes: list[SimNode]) -> SimNode | None:
        """Picks a node at random, favouring leaders."""
        leaders = [node for node in nodes if node.up and node.core.leads]
        if leaders and self._rng.random() < 0.4:
            return self._rng.choice(leaders)
        return self._rng.choice(nodes) if nodes else None

    # ---- faults ------------------------------------------------------------------------------------------

    def propose(self) -> None:
        leaders = [node for node in self._up() if node.core.leads and not node.paused]
        if leaders:
            self._clients.propose(self._rng.choice(leaders))

    def crash(self) -> None:
        node = self._pick(self._up())
        if node is None:
            return
        if self._rng.random() < self._options.crash_all:
            self._marks["all crash"] += 1
            for victim in self._up():
                victim.crash()
                self._start_later(victim)
        elif self._rng.random() < self._options.crash_inside:
            matches_step, max_effects = self._rng.choice(CRASH_POINTS)
            node.planned_crash = PlannedCrash(matches_step, self._rng.randint(0, max_effects))
        else:
            node.crash()
            self._start_later(node)

    def _start_later(self, node: SimNode) -> None:
        def start() -> None:
            if not node.up and node not in self.dead:
                self._start(node)

        self._schedule.after(self._rng.randint(*self._options.down_ms), start)

    def _start(self, node: SimNode) -> None:
        """Starts a node. If log recovery finds corruption, the node first gets a new directory."""
        damage = node.disk.log.find_corruption() if self._options.rot_every_ms is not None else None
        if damage is not None:
            self._marks["damage found at start"] += 1
            self._trace.fault(node.name, f"refuses its damaged log, and gets a new directory: {damage}")
            self._wipe_disk(node)
        node.start()

    def reset(self) -> None:
        source, target = self._rng.sample(self._nodes, 2) if len(self._nodes) > 1 else (None, None)
        if source is not None and target is not None:
            self._trace.fault(source.name, f"loses its connection to {target.name}")
            self._network.reset(source.id, target.id)

    def partition(self) -> None:
        if len(self._nodes) < 2:
            return
        count = self._rng.randint(1, len(self._nodes) - 1)
        first = self._pick(self._nodes)
        side = {node.id for node in self._rng.sample(self._nodes, count)} | ({first.id} if first else set())
        side |= {client for client in self._network.clients if self._rng.random() < 0.5}
        inward, outward = self._rng.choice([(True, True), (True, True), (True, False), (False, True)])
        self._cut_off(frozenset(side), inward=inward, outward=outward)

    def _cut_off(self, side: frozenset[NodeId], *, inward: bool, outward: bool) -> None:
        self._marks["partition" if inward and outward else "one-way partition"] += 1
        names = ", ".join(
            f"{'c' if node_id in self._network.clients else 'n'}{node_id}" for node_id in sorted(side)
        )
        direction = (
            "cut off from the others"
            if inward and outward
            else "cannot send"
            if outward
            else "cannot receive"
        )
        self._trace.fault("", f"{names}: {direction}")
        cut = self._network.split(side, inward=inward, outward=outward)
        self._last_cut += 1
        number = self._last_cut
        self._trace.cut_begins(number, side, inward=inward, outward=outward)

        def reconnect() -> None:
            if self.active:
                self._trace.fault("", f"{names}: connected again")
            self._network.reconnect(cut)
            self._trace.cut_ends(number)

        self._schedule.after(self._rng.randint(*self._options.partition_ms), reconnect)

    def pause(self) -> None:
        node = self._pick([candidate for candidate in self._up() if not candidate.paused])
        if node is not None:
            self._marks["pause"] += 1
            node.pause()
            incarnation = node.incarnation
            self._schedule.after(
                self._rng.randint(*self._options.pause_ms),
                lambda: node.resume() if node.incarnation == incarnation else None,
            )

    def stop(self) -> None:
        node = self._pick([candidate for candidate in self._up() if not candidate.paused])
        if node is None:
            return
        self._marks["orderly stop"] += 1
        node.act(node.machine.stop, "shutdown requested")
        incarnation = node.incarnation
        if node.is_broker:
            return  # a broker exits by itself after its controlled shutdown
        node.deliver(ShutdownRequested())

        def give_up() -> None:  # a real node also exits if no successor is elected in time
            if node.up and node.incarnation == incarnation:
                node.exit()
            if not node.up:
                self._start(node)

        self._schedule.after(2000 + self._rng.randint(*self._options.down_ms), give_up)

    def resign(self) -> None:
        leaders = [node for node in self._up() if node.core.leads and not node.paused]
        if leaders:
            node = self._rng.choice(leaders)
            node.deliver(ResignRequested(node.core.election.epoch, "the simulation wants it"))

    def space(self) -> None:
        node = self._pick([candidate for candidate in self._up() if not candidate.paused])
        if node is not None:
            node.set_disk_low(is_low=not node.replica.disk_low, is_full=node.clock_ms % 2 == 0)

    def wipe(self) -> None:
        expendable = self._expendable()
        if not expendable:
            return
        self._marks["disk lost"] += 1
        node = self._rng.choice(expendable)
        node.crash()
        self._trace.fault(node.name, "loses its disk, and gets a new directory")
        self._wipe_disk(node)
        self._start_later(node)

    def _expendable(self) -> list[SimNode]:
        """Returns the voters whose disk the quorum can lose."""
        return [
            node for node in self._nodes if node.is_voter and self._members.can_lose(node.key, self._nodes)
        ]

    def move(self) -> None:
        self._moves.move(self._start_later)

    def clone(self) -> None:
        self._moves.clone(self._copy)

    def restore(self) -> None:
        """Backs up or restores the disk of a node that has never been a voter."""
        nodes = [node for node in self._nodes if node.voter_key not in self._members.ever]
        if not nodes:
            return
        node = self._rng.choice(nodes)
        copies = self._copies.setdefault(node, [])
        if not copies or self._rng.random() < 0.5:
            copies.append(node.disk.copy())
            return
        node.crash()
        self._marks["old disk restored"] += 1
        old = self._rng.choice(copies)
        self._trace.fault(node.name, f"gets an old copy of its disk, up to {old.log.end_offset}")
        node.disk = old.copy()
        node.disk.log.flush()  # a restore is flushed before the node starts
        self._start_later(node)

    def fill_disk(self) -> None:
        """Makes a node's next append fail, as if the free-space check came too late."""
        node = self._pick([candidate for candidate in self._nodes if not candidate.disk.log.full])
        if node is None:
            return
        self._marks["disk full"] += 1
        self._trace.fault(node.name, "its disk is full")
        log = node.disk.log
        log.full = True
        self._schedule.after(self._rng.randint(*self._options.down_ms), lambda: make_room(log))

    def rot(self) -> None:
        """Corrupts the log of a stopped node. The node must detect it, and no commit may be lost."""
        expendable = self._expendable()
        if not expendable:
            return
        node = self._rng.choice(expendable)
        node.crash()
        misdirected = self._rng.random() < 0.4
        if node.rot(self._rng, misdirected=misdirected):
            self._marks["misdirected write" if misdirected else "bit flipped"] += 1
            self._trace.fault(
                node.name, "has a misdirected write" if misdirected else "a bit of its log flips"
            )
        self._start_later(node)

    # ---- healing -----------------------------------------------------------------------------------------

    def heal(self) -> None:
        """Ends all faults: every node is running and connected and has a fast disk."""
        self.active = False
        self._trace.fault("", "all faults end: the cluster must serve again")
        self._trace.cut_ends()
        self._network.heal()
        for node in self._all:
            node.planned_crash = None
            node.bad_disk = node.disk.log.full = False
            node.flush_ms = (1, 5)
            node.resume()
            node.set_disk_low(is_low=False)
            node.set_fitness(Fitness.FIT)
            if not node.up:
                self._start(node)
        self._moves.correct()


def make_room(log: SimLog) -> None:
    log.full = False
