"""Reads a running cluster and plans the reassignments for a drain, a replication factor change or a rebalance.
Before each batch, it waits for the target brokers and rechecks the moves against the plan that the operator
confirmed.
"""

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client.guardrails import require_replication_floor
from quorate.admin.client.session import Session
from quorate.admin.text.broker_state import FENCED
from quorate.admin.text.partition_files import TopicPartition
from quorate.admin.text.wording import plural
from quorate.metadata.command_errors import Refused
from quorate.metadata.records import NO_LEADER
from quorate.procedures.replicas import checks, racks
from quorate.procedures.replicas.checks import broker_names, partition_names
from quorate.procedures.replicas.fit_reading import read_storage
from quorate.procedures.replicas.goals import Goal
from quorate.procedures.replicas.limits import PlanLimits, outside_plan
from quorate.procedures.replicas.progress import duration_text
from quorate.procedures.replicas.reading import (
    Reading,
    Replicas,
    read_cluster,
    read_outage_warnings,
    shrinking_topics,
    with_min_isr,
)
from quorate.procedures.replicas.requests import is_ongoing
from quorate.procedures.replicas.size_balance import Balance, judge
from quorate.procedures.replicas.state import MoveState
from quorate.procedures.replicas.unlisted import BrokerStatus
from quorate.procedures.replicas.view import Move, View

_TARGET_WAIT_S: Final = 600.0
_TARGET_POLL_S: Final = 5.0
_WAIT_REMEDY: Final = "wait for `quorate partitions reassign list` to be empty"


@attrs.frozen(kw_only=True)
class Plan:
    """The moves that lead to a goal. As the result of a run, it lists the moves that were made."""

    moves: Sequence[Move]
    leaderless: Sequence[TopicPartition]
    """The partitions that have to move and cannot, because there is no leader to copy from."""
    limits: PlanLimits = attrs.Factory(lambda: PlanLimits(targets=[], pending={}))
    """What later plans have to respect."""
    balance: Balance | None = None
    """How even the disks are after a plan by size."""


@attrs.frozen(kw_only=True)
class Planner:
    """Makes the plans of one command. It changes nothing in the cluster."""

    session: Session
    goal: Goal
    allows_other_reassignments: bool
    check_receivers: Callable[[Collection[int]], Awaitable[None]]
    """A check that raises `Refused` if one of the given brokers must not get replicas."""
    report: Callable[[str], None]
    _warned: set[str] = attrs.field(factory=set, init=False)

    async def plan(self, state: MoveState, *, may_wait: bool = True) -> Plan:
        """Plans the moves that remain besides the state's current batch, within the limits of any confirmed plan.

        Raises:
            Refused: the goal cannot be reached now.
        """
        limits = state.limits
        reading = await read_cluster(self.session)
        if limits is not None:
            limits.forget_finished(reading.view)
        if limits is not None and self._candidates(reading.view, limits):
            if not reading.view.receivers.issuperset(limits.targets):
                await self._wait_for_targets(limits.targets, _TARGET_WAIT_S if may_wait else 0)
                reading = await read_cluster(self.session)
            limits.resample(reading.view, limits.targets)
        self.warn_once(reading.doubts)
        view = await with_min_isr(self.session, reading, self.goal.shrinking_topics(reading.view))
        if self.goal.evens_out_sizes and limits is None:
            view = attrs.evolve(view, storage=await read_storage(self.session, reading, with_replicas=True))
        ongoing = reading.replicas.ongoing
        others = ongoing.keys() - {move.topic_partition for move in state.batch if is_ongoing(move, ongoing)}
        self._refuse_overlap(others, reading.replicas)
        offline = {partition for partition in view.assignments if view.leader(partition) == NO_LEADER}
        candidates = self._candidates(view, limits)
        if candidates:
            self._require_broker_details(reading, state, candidates)
        moves = self._moves(view, state, offline | others) if candidates or limits is None else []
        if moves and others and not self.allows_other_reassignments:
            raise Refused(
                f"{plural(len(others), 'other partition is', 'other partitions are')} being reassigned.",
                where=partition_names(sorted(others)),
                remedy=f"{_WAIT_REMEDY}, or add --additional",
            )
        checks.require_acceptable(view, moves)
        await require_replication_floor(
            self.session, ((move.topic, len(move.after), len(move.before)) for move in moves)
        )
        await self.check_receivers({broker for move in moves for broker in move.receivers})
        self.warn_once(await read_outage_warnings(self.session, reading, moves))
        self._warn_of_plan(view, state, moves, others)
        limits = limits or PlanLimits.of(view, moves)
        leaderless = [
            partition
            for partition in sorted(offline)
            if partition in limits.pending
            or self.goal.demands_change(partition[0], view.assignments[partition])
        ]
        balance = None
        if view.storage:
            balance = judge(view if state.is_rack_aware else view.without_racks(), moves, state.receivers)
        return Plan(moves=moves, leaderless=leaderless, limits=limits, balance=balance)

    async def check_batch(
        self, planned: Sequence[Move], limits: PlanLimits, *, is_rack_aware: bool
    ) -> list[Move]:
        """Waits for the targets, and returns the moves that are still valid. The next plan takes up the others.

        Raises:
            Refused: a target stays down, or has been drained, cordoned, marked or unregistered.
        """
        targets = {broker for move in planned for broker in move.receivers}
        topics = {move.topic for move in planned} | limits.sampled_topics(targets)
        reading = await read_cluster(self.session, topics)
        needed = {
            id
            for move in planned
            if move.topic_partition in reading.view.assignments
            for id in move.receivers
        }
        if not needed <= reading.view.receivers:
            await self._wait_for_targets(needed, _TARGET_WAIT_S)
            reading = await read_cluster(self.session, topics)
        if not limits.are_samples_current(reading.view, needed):
            reading = await read_cluster(self.session)
            limits.resample(reading.view, needed)
        view = await with_min_isr(self.session, reading, shrinking_topics(planned))
        possible = _valid_moves(
            view, [move for move in planned if move.topic_partition not in reading.replicas.ongoing]
        )
        if is_rack_aware:
            # A broker can restart in another rack. One that is unlisted now was checked when the move was planned.
            limits.require_rack_diversity(
                view, [move for move in possible if view.unlisted.isdisjoint(move.after)]
            )
        return possible

    async def _wait_for_targets(self, targets: Collection[int], timeout_s: float) -> None:
        deadline_s = trio.current_time() + timeout_s
        announced: set[int] = set()
        while True:
            view = (await read_cluster(self.session, (), expected_brokers=targets)).view
            down = set(targets) - view.receivers
            if not down:
                return
            if unregistered := down - view.brokers.keys():
                raise outside_plan(f"target broker {broker_names(unregistered)} is no longer registered")
            if cordoned := down & view.cordoned:
                raise outside_plan(f"target broker {broker_names(cordoned)} has been cordoned")
            if marked := down & view.no_replicas:
                raise outside_plan(f"target broker {broker_names(marked)} has been marked no.replicas")
            status = f"{FENCED}, or lacks the listener of --bootstrap" if down & view.unlisted else FENCED
            if trio.current_time() >= deadline_s:
                raise outside_plan(f"target broker {broker_names(down)} is {status}")
            if down != announced:
                announced = down
                remaining_time = duration_text(deadline_s - trio.current_time())
                self.report(
                    f"Waiting up to {remaining_time} for target broker {broker_names(down)}, which is {status}."
                )
            await trio.sleep(_TARGET_POLL_S)

    def _candidates(self, view: View, limits: PlanLimits | None) -> list[TopicPartition]:
        """Returns the partitions that the next plan might move."""
        if limits is not None and not self.goal.follows_new_partitions and not limits.moves:
            return []
        return [
            partition
            for partition, replicas in view.assignments.items()
            if self.goal.may_move(partition[0], replicas)
        ]

    def _require_broker_details(
        self, reading: Reading, state: MoveState, candidates: Sequence[TopicPartition]
    ) -> None:
        view = reading.view
        holders = {broker for partition in candidates for broker in view.assignments[partition]}
        if hidden := [id for id in holders if reading.unlisted.get(id) is BrokerStatus.RUNNING]:
            raise Refused(
                f"Broker {broker_names(hidden)} is {BrokerStatus.RUNNING.value}.",
                why="it holds affected partitions, but this command cannot read its rack or throttle it",
                remedy="connect to a listener that all brokers have",
            )
        if state.is_rack_aware:
            targets = state.receivers if state.limits is None else state.limits.targets
            involved = holders.union(view.receivers if targets is None else targets)
            racks.require_racks(view, involved.difference(state.brokers))

    def _moves(self, view: View, state: MoveState, immovable: Collection[TopicPartition]) -> list[Move]:
        movable = self._planning_view(view, immovable, is_rack_aware=state.is_rack_aware)
        limits = state.limits
        if limits is None:
            return self.goal.plan(movable, state.receivers)
        if down := set(limits.targets) - view.receivers:
            raise outside_plan(f"target broker {broker_names(down)} is unavailable again")
        remaining = [move for partition, move in limits.moves.items() if partition not in immovable]
        needs_new_moves = not remaining and self.goal.follows_new_partitions
        if not needs_new_moves and _valid_moves(view, remaining) == remaining:
            return remaining
        if self.goal.evens_out_sizes:
            return [move for move in remaining if _valid_moves(view, [move])]
        try:
            moves = self.goal.plan(movable, limits.targets)
        except Refused as refusal:
            why = f"the cluster has changed, and only confirmed targets may get replicas. {refusal.what}"
            raise outside_plan(f"{why} Cause: {refusal.why}", where=refusal.where) from refusal
        if state.is_rack_aware:
            dropped = limits.pending.keys() - {move.topic_partition for move in moves} - {*immovable}
            staying = [
                Move(topic=topic, partition=index, before=replicas, after=replicas)
                for (topic, index), replicas in view.assignments.items()
                if (topic, index) in dropped
            ]
            limits.require_rack_diversity(view, [*moves, *staying])
        postponed = [move for partition, move in limits.moves.items() if partition in immovable]
        limits.moves = {move.topic_partition: move for move in (*moves, *postponed)}
        return moves

    def _warn_of_plan(
        self, view: View, state: MoveState, moves: Sequence[Move], others: Collection[TopicPartition]
    ) -> None:
        self.warn_once(checks.lag_warnings(view, moves))
        if others and not moves:
            self.warn_once([f"another command is still moving {partition_names(sorted(others))}"])
        self.warn_once(checks.rack_warnings(moves, view.racks))
        if state.is_rack_aware:
            self.warn_once(racks.unused_rack_warnings(view, moves) + racks.overload_warnings(view, moves))
        self.warn_once(self.goal.warnings(view, moves, state.receivers))

    def _planning_view(
        self, view: View, immovable: Collection[TopicPartition], *, is_rack_aware: bool
    ) -> View:
        """Returns the view to plan on.

        An immovable partition still counts, but is shown without a leader, so that a rebalance skips it.
        """
        if not is_rack_aware:
            view = view.without_racks()
        counted = {
            partition: replicas
            for partition, replicas in view.assignments.items()
            if partition not in immovable or not self.goal.demands_change(partition[0], replicas)
        }
        leaders = {**view.leaders, **dict.fromkeys(immovable, NO_LEADER)}
        return attrs.evolve(view, assignments=counted, leaders=leaders)

    def _refuse_overlap(self, others: Collection[TopicPartition], replicas: Replicas) -> None:
        overlapping = [
            (topic, index)
            for topic, index in sorted(others)
            if self.goal.demands_change(topic, replicas.origin((topic, index)))
            or self.goal.demands_change(topic, replicas.target((topic, index)))
        ]
        if overlapping:
            raise Refused(
                "Partitions that have to move are already being reassigned.",
                where=partition_names(overlapping),
                remedy=f"{_WAIT_REMEDY}. If an interrupted {self.goal.noun} began that, name its --state-file",
            )

    def warn_once(self, warnings: Sequence[str]) -> None:
        self.session.reporter.warn([warning for warning in warnings if warning not in self._warned])
        self._warned.update(warnings)


def _valid_moves(view: View, planned: Sequence[Move]) -> list[Move]:
    """Returns the moves that can still be made as they were planned."""
    possible = [
        move
        for move in planned
        if view.assignments.get(move.topic_partition) == move.before
        and view.leader(move.topic_partition) != NO_LEADER
        and view.receivers.issuperset(move.receivers)
    ]
    try:
        checks.require_acceptable(view, possible)
        checks.require_in_sync(view, possible)
    except Refused:
        return []  # the next plan keeps other replicas, or refuses with the reason
    return possible
