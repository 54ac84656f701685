"""`--kind first-start`: a playbook formats and starts controllers that have controller.quorum.voters.

The playbook runs on a host again and again, also after its disk was lost, and may be interrupted. Some hosts get it
late. An operator adds and removes voters, and a spare controller, which only its own list names, joins by itself.
"""

import random
from collections.abc import Callable
from typing import Final, override

import attrs

from quorate.metadata.errors import check
from quorate.raft.bootstrap.reports import ListedVoter
from quorate.raft.bootstrap.storage import BootstrapDirectory
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.errors import HalfFormatted, NotFormatted
from quorate.raft.log.identity import MetaProperties
from quorate.sim.disk import Disk
from quorate.sim.members import majority_of, voters_on
from quorate.sim.network import CLUSTER_ID, LISTENER
from quorate.sim.node import SimNode
from quorate.sim.options import WorldOptions
from quorate.sim.voter_changes import VoterChanges
from tests.sim.bootstrap.host import PATH, Host
from tests.sim.bootstrap.world import BootstrapWorld, draw_bootstrap

MARKS: Final = (
    "plain format",
    "format to join",
    "format repeated",
    "late voter",
    "one disk survives",
    "only a spare has the log",
)
_PLAYBOOK_EVERY_MS: Final = 1_500
_LATE_MS: Final = (1_000, 4_000)


def draw_first_start(seed: int) -> WorldOptions:
    rng = random.Random(f"first start {seed}")
    return attrs.evolve(
        draw_bootstrap(rng.getrandbits(32)),
        wipe_every_ms=rng.choice([None, 700, 2_000, 4_000, 4_000, 8_000]),
        spares=rng.choice([0, 1]),
        members_every_ms=rng.choice([None, 300, 1_000]),
    )


class PlaybookHost(Host):
    """Each start is a run of the playbook, or a reboot, after which an unformatted controller exits."""

    only_joins = False
    """Whether --no-initial-controllers has formatted its disk."""

    @property
    @override
    def _directory(self) -> BootstrapDirectory:
        voters = tuple(dict.fromkeys([*self._world.listed, ListedVoter(self.id, self.address)]))
        return attrs.evolve(super()._directory, voters=voters, new_cluster_id=None, has_static_list=True)

    def repeat_format(self) -> None:
        if self.is_up:
            self._use_disk(self._format_by_hand)

    def _format_by_hand(self) -> None:
        """An operator who knows that the cluster has run sometimes adds --no-initial-controllers."""
        world = self._world
        only_joins = bool(world.invariants.quorums) and not world.is_healed and self._rng.random() < 0.15
        if not self.is_formatted:
            self.only_joins = only_joins
        plan = FormatPlan(
            directory=PATH,
            cluster_id=CLUSTER_ID,
            node_id=self.id,
            listener=LISTENER,
            is_controller=True,
            quorum=Quorum.NONE,
            static_voters=tuple(voter.id for voter in self._directory.voters),
            may_create_quorum=not only_joins,
            ignore_formatted=True,
        )
        formatted = format_directory(plan, self._rng, self.files)
        mark = "format repeated" if formatted.already else "format to join" if only_joins else "plain format"
        self._world.marks[mark] += 1
        self._world.trace.act(self.name, mark)

    @override
    def _prepare(self) -> None:
        if self._world.is_healed or self._rng.random() < 0.8:
            self._format_by_hand()
        try:
            super()._prepare()
        except (NotFormatted, HalfFormatted) as error:
            check(not self.is_formatted, f"{self.name} does not start: {error}")
            self.is_up = False
            self._world.trace.act(self.name, "exits, because it is not formatted")
            self._world.restart_later(self)

    @override
    def _open(self) -> None:
        super()._open()
        assert self.node is not None
        check(not self._meta.static_voters, f"{self.name} runs as a static voter, and its quorum is dynamic")
        check(
            not self.only_joins or self.node.key not in self._world.invariants.quorums[-1].initial_voters,
            f"{self.name} is a voter of a new quorum, although it was formatted only to join",
        )


class FirstStartWorld(BootstrapWorld):
    """After the faults, every new disk must become a voter without an operator."""

    _host_class = PlaybookHost

    def __init__(
        self, seed: int, options: WorldOptions | None = None, show: Callable[[str], None] | None = None
    ) -> None:
        super().__init__(seed, options or draw_first_start(seed), show)

    @override
    def add_node(self, meta: MetaProperties, disk: Disk, *, auto_join: bool) -> SimNode:
        """A spare that outlasts all listed voters cannot prevent a new quorum. The operator then wipes it."""
        node = super().add_node(meta, disk, auto_join=auto_join)
        for spare in self._hosts[len(self.listed) :]:
            if spare.node is not None and spare.node.safety_checks is not node.safety_checks:
                self.marks["only a spare has the log"] += 1
                spare.replace_disk()
                self.restart_later(spare)
        return node

    @override
    def _first_start(self, host: Host) -> None:
        if self._rng.random() < 0.15:
            self.marks["late voter"] += 1
            self.schedule.after(self._rng.randint(*_LATE_MS), host.start)
        else:
            self.restart_later(host)

    @override
    def _plan(self) -> None:
        super()._plan()
        self._repeat(_PLAYBOOK_EVERY_MS, self._repeat_format)
        self._repeat(self.options.members_every_ms, self._change_voters)

    @override
    def _wipe(self) -> None:
        """Sometimes all hosts but one lose their disks, while that one is down."""
        intact = [host for host in self._hosts if host.node is not None]
        if len(intact) < 2 or self._rng.random() < 0.75:
            super()._wipe()
            return
        survivor = self._rng.choice(intact)
        self.marks["one disk survives"] += 1
        survivor.crash()
        self.schedule.after(self._rng.randint(*_LATE_MS), survivor.start)
        for host in self._hosts:
            if host is not survivor:
                host.replace_disk()
                self.restart_later(host)

    def _repeat_format(self) -> None:
        self._rng.choice(self._hosts).repeat_format()

    def _change_voters(self) -> None:
        if self.network.nodes:
            members, nodes = self.invariants.quorums[-1].members, list(self.network.nodes.values())
            VoterChanges(
                members, nodes, network=self.network, trace=self.trace, marks=self.marks, rng=self._rng
            ).ask()

    @override
    def _needs_operator(self) -> bool:
        """Tells whether a disk forbids a new quorum, and the old one may have lost a majority or its log."""
        listed = self._hosts[: len(self.listed)]
        if not any(host.node or (host.only_joins and host.is_formatted) for host in listed):
            return bool(self.invariants.set_aside or self.network.nodes)
        members, nodes = self.invariants.quorums[-1].members, self.network.nodes.values()
        logged = [voters_on(node.disk) for node in nodes]
        possible = [members.voters, *(voters for offset, voters in logged if offset > members.changed_at)]
        return not any(voters for _, voters in logged) or any(
            len(voters - self.invariants.wiped) < majority_of(voters) for voters in possible
        )

    @override
    def _has_converged(self) -> bool:
        """Only a controller that an operator has removed may stay an observer."""
        return super()._has_converged() and all(
            node.is_voter or node.disk.election.was_voter for node in self.network.nodes.values()
        )
