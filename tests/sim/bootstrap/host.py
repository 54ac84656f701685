"""A simulated controller that has quorate.bootstrap.voters.

The state machine and the code that reads, formats and opens the directory are those that ship. They run on a file
system that can lose power in any operation. This module replaces only the loop that sends the queries. Once the
directory is open, its content is copied to the faster in-memory log of a `SimNode`.
"""

import random
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.network.addresses import Address
from quorate.raft.bootstrap.machine import ASK_AGAIN, Bootstrap, Format, Query
from quorate.raft.bootstrap.reports import Report, running_report
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.log import layout
from quorate.raft.log.directory import open_directory
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.segments import LogConfig
from quorate.sim.disk import Disk, SimLog
from quorate.sim.network import FIRST_PORT, LISTENER
from quorate.sim.node import SimNode
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds

if TYPE_CHECKING:
    from tests.sim.bootstrap.world import BootstrapWorld

PATH: Final = Path("/metadata")
_QUERY_TIMEOUT_MS: Final = 1_000
_ROUND_PAUSE_MS: Final = 250
_SMALL_LOG: Final = LogConfig(preallocate_bytes=512, reserve_bytes=512)
_FILE_OPERATIONS: Final = 40
"""A format and the first opening take about this many."""

Answers = dict[Address, Report | str]


class Host:
    """Its process is down, waiting for its peers, or running Raft."""

    def __init__(self, node_id: NodeId, world: BootstrapWorld, rng: random.Random) -> None:
        self.id = node_id
        self.name = f"n{node_id}"
        self.address = Address("host", FIRST_PORT + node_id)
        self.files = FaultyFiles()
        self.node: SimNode | None = None
        """It exists from the first opening of the directory until the disk is wiped."""
        self.is_up = False
        self.waiting_for = ""
        self._world = world
        self._rng = rng
        self._own: Report | None = None
        self._machine: Bootstrap | None = None
        self._answers: Answers | None = None
        """Those of the current round. As on a real connection, an answer cannot reach a later round."""

    @property
    def is_formatted(self) -> bool:
        return layout.META_PROPERTIES in self.files.names(PATH)

    @property
    def _directory(self) -> BootstrapDirectory:
        return BootstrapDirectory(
            files=self.files,
            path=PATH,
            node_id=self.id,
            listener=LISTENER,
            voters=self._world.listed,
            new_cluster_id=self._world.configured_id,
        )

    # ---- the process -------------------------------------------------------------------------------------

    def start(self) -> None:
        if not self.is_up:
            self.is_up = True
            self._world.trace.act(self.name, "starts")
            self._use_disk(self._prepare)

    def crash(self) -> None:
        """Half of the crashes only kill the process, so its successor sees files that are not durable yet."""
        if self.node is not None and self.node.up:
            self.node.crash()
            QuorumStateFile(self.files, PATH).write(self.node.disk.election)
        elif self.is_up:
            self._world.marks["crash before Raft"] += 1
            self._world.trace.fault(self.name, "crashes")
        self.is_up = False
        self._machine = self._answers = None
        if self._rng.random() < 0.5:
            self.files.crash(self._rng)

    def _use_disk(self, action: Callable[[], None]) -> None:
        world = self._world
        if not world.is_healed and self._rng.random() < world.options.crash_inside:
            self.files.stop_at = self.files.operations + self._rng.randint(1, _FILE_OPERATIONS)
        try:
            action()
        except ProcessEnds:
            self.files.stop_at = None
            for inode in self.files.names_now.values():
                inode.locked = False
            world.marks["crash in a file operation"] += 1
            self.crash()
            world.restart_later(self)
        self.files.stop_at = None

    def _prepare(self) -> None:
        own = self._directory.prepare(self._rng)
        if own is None:
            self._open()
            return
        self._own = own
        self._world.invariants.check_identity(ReplicaKey(self.id, own.directory_id))
        if (
            not self._directory.has_static_list
        ):  # with that list, a directory that has run Raft stays a member
            self._drop_node()
        self._machine = Bootstrap(own, self._rng, has_static_list=self._directory.has_static_list)
        self._begin_round(self._machine)

    def _format(self, decision: Format) -> None:
        assert self._own is not None
        self._directory.format(self._own, decision, (), self._rng)
        self._machine = None
        self._open()

    def _open(self) -> None:
        if self.node is None:
            opened = open_directory(
                PATH, node_id=self.id, is_controller=True, files=self.files, log_config=_SMALL_LOG
            )
            log = SimLog()
            with closing(opened):
                if control := opened.log.summary().control:
                    log.format(*(record for _, record in control))
            self._meta = opened.meta
            joins = layout.JOINS in self.files.names(PATH)
            self.node = self._world.add_node(opened.meta, Disk(opened.election, log), auto_join=joins)
        self.node.start()

    # ---- rounds ------------------------------------------------------------------------------------------

    def _begin_round(self, machine: Bootstrap) -> None:
        if machine is not self._machine:
            return
        answers: Answers = {}
        self._answers, query = answers, machine.begin_round()
        for address in machine.addresses:
            peer = self._world.hosts[address]
            self._world.send(self, peer, partial(peer._on_query, self, query, answers))
        self._world.schedule.after(_QUERY_TIMEOUT_MS, partial(self._end_round, answers))

    def _on_query(self, sender: Host, query: Query, answers: Answers) -> None:
        answer: Report | str = "the connection was refused"
        if self._machine is not None:
            answer = self._machine.on_query(query)
        elif self.node is not None and self.node.up:
            answer = running_report(self._meta, self.node.replica.voters, LISTENER)
        shown = answer if isinstance(answer, str) else answer.state.name
        self._world.trace.line(self.name, f"answers {query}: {shown}")
        self._world.send(self, sender, partial(sender._on_answer, answers, self.address, answer))

    def _on_answer(self, answers: Answers, address: Address, answer: Report | str) -> None:
        answers.setdefault(address, answer)
        if self._machine is not None and len(answers) == len(self._machine.addresses):
            self._end_round(answers)

    def _end_round(self, answers: Answers) -> None:
        if answers is not self._answers or self._machine is None:
            return
        self._answers = None
        machine, world = self._machine, self._world
        world.schedule.after(world.pause_ms(self), partial(self._decide, machine, dict(answers)))

    def _decide(self, machine: Bootstrap, answers: Answers) -> None:
        if machine is not self._machine:
            return
        decision = machine.end_round(answers)
        self._world.trace.act(self.name, str(decision))
        if isinstance(decision, Format):
            self._use_disk(partial(self._format, decision))
        else:
            self.waiting_for = decision.why
            pause_ms = 0 if decision is ASK_AGAIN else _ROUND_PAUSE_MS
            self._world.schedule.after(pause_ms, partial(self._begin_round, machine))

    # ---- losing the disk ---------------------------------------------------------------------------------

    def replace_disk(self) -> None:
        self._lose_log("gets a new disk")
        self._world.invariants.set_aside.discard(self.id)
        self.files = FaultyFiles()

    def delete_files(self) -> None:
        """Like `rm -r DIRECTORY/*`, which leaves hidden files."""
        self._lose_log("loses all but its hidden files")
        for name in layout.occupants(self.files.names(PATH)):
            self.files.remove(PATH / name)
        self.files.sync_directory(PATH)

    def set_aside(self) -> None:
        """Leaves the names that `storage set-aside` leaves."""
        self.delete_files()
        self.files.open(PATH / f"{layout.SET_ASIDE_PREFIX}1", "replace").close()
        self.files.sync_directory(PATH)
        self._world.invariants.set_aside.add(self.id)
        self._world.marks["log set aside"] += 1

    def _lose_log(self, how: str) -> None:
        self.crash()
        self._world.trace.fault(self.name, how)
        self._world.marks["disk wiped"] += 1
        if self._own is not None:
            self._world.invariants.wiped.add(ReplicaKey(self.id, self._own.directory_id))
        if self.node is not None:
            self.node.safety_checks.on_disk_lost(self.node.key, self.node.disk)
        self._drop_node()

    def _drop_node(self) -> None:
        self.node = None
        self._world.network.nodes.pop(self.address.port, None)
