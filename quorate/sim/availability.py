"""Runs the simulation phase that checks a liveness invariant: a connected majority of voters with intact logs has
an active controller within a bounded time.

It is checked after each of several lasting changes: drifted configurations, rolling restarts, dead or silent voters,
low disks and denied requests. docs/concepts.md lists the exceptions.
"""

import random
from collections.abc import Callable
from typing import Final

from quorate.controller.fitness.drift import conflicts
from quorate.controller.mixed.compared_settings import AUTHORIZER
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.sim.drift import Configurations, Settings
from quorate.sim.node import SimNode
from quorate.sim.simulation import Simulation

ACTIVE_WITHIN_MS: Final = 20_000
ACTIVE_DESPITE_CUT_LINKS_WITHIN_MS: Final = 60_000
"""A preferred voter that reaches only a part of the quorum gets its chance first."""
_STAYS_ACTIVE_MS: Final = 5_000
"""Leaders that keep handing over to each other do not count as service."""
_CHANGES: Final = 5


class AvailabilityPhase:
    """Applies random lasting changes to a healed world, and checks the invariant after each."""

    def __init__(self, world: Simulation) -> None:
        self._world = world
        self._configurations = Configurations(world)
        self._voters = self._configurations.voters
        self._majority = len(self._voters) // 2 + 1
        self._rng = random.Random(f"availability {world.seed}")
        self._impaired: list[SimNode] = []
        """The minority of voters that are dead, silent or partly cut off."""
        self._has_cut_links = False

    def run(self) -> None:
        changes: list[Callable[[], None]] = [
            *(self._drift, self._lose_voter) * 2,
            *(self._rolling_change, self._return_voters, self._fill_disks, self._deny_requests),
        ]
        self._check("all faults have ended")
        for change in self._rng.choices(changes, k=_CHANGES):
            name = change.__name__.strip("_").replace("_", " ")
            self._world.marks[f"lasting change: {name}"] += 1
            self._world.trace.fault("", f"lasting change: {name}")
            change()
            self._check(name)
        self._world.nemesis.heal()

    # ---- the changes -------------------------------------------------------------------------------------

    def _drift(self) -> None:
        for voter in self._rng.sample(self._healthy(), self._rng.randint(1, 2)):
            self._restart(voter, self._configurations.random_change())

    def _rolling_change(self) -> None:
        change = self._configurations.random_change()
        for voter in self._healthy():
            self._restart(voter, change)
            self._check("a step of a rolling change", stays_ms=0)

    def _lose_voter(self) -> None:
        """Crashes, pauses or partitions a voter. It is usually the leader, because the others may prefer it."""
        if len(self._healthy()) == self._majority:
            self._return_voters()
            self._check("the voters have returned")
        victim = self._active() if self._rng.random() < 0.7 else None
        if victim is None or victim in self._impaired:
            victim = self._rng.choice(self._healthy())
        self._impaired.append(victim)
        self._rng.choice([SimNode.crash, SimNode.pause, self._cut_most_links])(victim)

    def _cut_most_links(self, victim: SimNode) -> None:
        """Disconnects the victim from all voters but one. Among five, it stays reachable but cannot be elected."""
        self._has_cut_links = True
        reached = self._rng.choice(self._healthy())
        for voter in self._voters:
            if voter not in (victim, reached):
                self._world.network.cut |= {(victim.id, voter.id), (voter.id, victim.id)}

    def _return_voters(self) -> None:
        self._world.network.heal()
        for voter in self._impaired:
            voter.resume()
            voter.start_unless_up()
        self._impaired.clear()

    def _fill_disks(self) -> None:
        share = self._rng.choice([0.4, 1.0])
        for voter in self._voters:
            voter.set_disk_low(is_low=not voter.is_kafka and self._rng.random() < share)

    def _deny_requests(self) -> None:
        for voter in self._healthy():
            for candidate in self._voters:
                self._configurations.processes[voter.id].deny_vote(candidate)

    def _restart(self, voter: SimNode, change: Settings) -> None:
        settings = self._configurations.settings
        settings[voter.id] = {**settings[voter.id], **change}
        self._world.trace.fault(voter.name, f"restarts with {change}")
        voter.crash()
        self._world.run_until(self._world.schedule.now_ms + self._rng.choice([10, 1_000]))
        voter.start_unless_up()

    # ---- the invariant -----------------------------------------------------------------------------------

    def _healthy(self) -> list[SimNode]:
        return [voter for voter in self._voters if voter not in self._impaired]

    def _active(self) -> SimNode | None:
        running = [voter for voter in self._voters if voter.up and not voter.paused]
        active = [voter for voter in running if voter.replica.active_epoch is not None]
        return max(active, key=lambda voter: voter.core.election.epoch, default=None)

    def _check(self, change: str, stays_ms: int = _STAYS_ACTIVE_MS) -> None:
        """Waits until one controller has been active for a while, and has committed a record in that time.

        A voter that must yield counts only while a backoff delays its handover.
        """
        world = self._world
        if all(map(self._may_decline_leadership, self._healthy())):
            world.marks["no healthy voter enforces the ACLs"] += 1
            self._restart(self._healthy()[0], {AUTHORIZER: STANDARD_AUTHORIZER})
        began: dict[int, tuple[int, int]] = {}
        is_cut = bool(world.network.cut)
        suitable = [voter for voter in self._voters if not self._must_yield(voter)]

        def is_waiting() -> bool:
            active = self._active()
            if active is None or (active not in suitable and not active.handover_delay_ms):
                return True
            core, now_ms = active.core, world.schedule.now_ms
            since_ms, end = began.setdefault(core.election.epoch, (now_ms, core.log.end.offset))
            return now_ms < since_ms + stays_ms or (core.high_watermark or 0) <= end

        within_ms = ACTIVE_DESPITE_CUT_LINKS_WITHIN_MS if is_cut else ACTIVE_WITHIN_MS
        world.run_while(is_waiting, within_ms + stays_ms, f"suitable active controller after: {change}")

    def _may_decline_leadership(self, voter: SimNode) -> bool:
        """Whether the voter may decline the leadership indefinitely, because it would not enforce the ACLs."""
        config = self._configurations.processes[voter.id].config
        return self._configurations.has_acls and not (
            voter.is_kafka or config.has_authorizer or config.leads_when_unfit
        )

    def _must_yield(self, voter: SimNode) -> bool:
        """Whether the voter's settings conflict with a healthy Kafka voter's, or with those shared by a healthy
        majority.

        That is not required after links were cut, because a failed handover is retried only much later.
        """
        processes, settings = self._configurations.processes, self._configurations.settings
        own = processes[voter.id]
        if voter.is_kafka or own.config.leads_when_unfit or self._has_cut_links:
            return False
        if self._world.options.kafka_voters:
            preferred = [other for other in self._healthy() if other.is_kafka]
        else:
            healthy_settings = [settings[other.id] for other in self._healthy()]
            preferred = [
                other
                for other in self._healthy()
                if healthy_settings.count(settings[other.id]) >= self._majority
                and processes[other.id].config.has_authorizer
                and not other.replica.disk_low
            ]
        return bool(conflicts(own.settings, *(processes[other.id].settings for other in preferred)))
