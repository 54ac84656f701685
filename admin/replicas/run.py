"""The engine that moves replicas, from a plan to its goal.

    for each batch:   check it ─▶ save it ─▶ throttle it ─▶ reassign ─▶ wait ─▶ take it out of the throttle
    then plan again, because the cluster may have changed; at last restore the rates

An interruption or a lost connection undoes nothing. The cluster goes on copying the present batch, so its throttle has
to stay too. The state file then lets a later command finish or cancel that batch.
"""

import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.client import elections
from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.partitions import read_partitions
from quorate.admin.client.results import ItemError, check_items
from quorate.admin.client.session import Session
from quorate.admin.errors import Refused
from quorate.admin.replicas.checks import (
    lag_warnings,
    partition_names,
    rack_warnings,
    require_acceptable,
    require_in_sync,
)
from quorate.admin.replicas.goals import Goal
from quorate.admin.replicas.reading import (
    Replicas,
    read_cluster,
    read_outage_warnings,
    shrinking_topics,
    with_min_isr,
)
from quorate.admin.replicas.requests import read_reassignments, reassign
from quorate.admin.replicas.state import MoveState, StateFile
from quorate.admin.replicas.throttle import Throttle
from quorate.admin.replicas.view import Move, View
from quorate.admin.text.partition_files import Place
from quorate.admin.text.wording import plural
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.cluster_client import NoResponse
from quorate.metadata.protocol.topics import OngoingPartitionReassignment
from quorate.metadata.records import NO_LEADER

_FIRST_PAUSE_S: Final = 0.05
_LONGEST_PAUSE_S: Final = 2.0
_REPORT_EVERY_S: Final = 30.0
_WAIT: Final = "wait for `quorate partitions reassign list` to be empty"
_MAX_PLANS: Final = 100


@attrs.frozen(kw_only=True)
class Plan:
    """The way to a goal. In the result of a run, the moves have been made."""

    moves: Sequence[Move]
    leaderless: Sequence[Place]
    """The partitions that have to move and cannot, because there is no leader to copy from."""


@attrs.frozen(kw_only=True)
class Mover:
    """The choices of the operator that the state file does not keep, and what the engine needs of its command."""

    session: Session
    goal: Goal
    batch_size: int
    is_rack_aware: bool
    allows_other_reassignments: bool
    check_receivers: Callable[[Collection[int]], Awaitable[None]]
    """It raises `Refused` if one of these brokers must not get replicas."""
    report: Callable[[str], None]
    _warned: set[str] = attrs.field(factory=set, init=False)

    async def plan(self, state: MoveState) -> Plan:
        """Returns the moves that are left beside the batch of the state. It changes nothing.

        Raises:
            Refused: the goal cannot be reached now.
        """
        reading = await read_cluster(self.session)
        view = await with_min_isr(self.session, reading, self.goal.shrinking_topics(reading.view))
        ongoing = reading.replicas.ongoing
        others = ongoing.keys() - {move.place for move in state.batch if _is_ongoing(move, ongoing)}
        self._refuse_overlap(others, reading.replicas)
        offline = {place for place in view.assignments if view.leader(place) == NO_LEADER}
        moves = self.goal.plan(self._for_planner(view, offline | others), state.receivers)
        if moves and others and not self.allows_other_reassignments:
            raise Refused(
                f"{plural(len(others), 'other partition is', 'other partitions are')} being reassigned.",
                where=partition_names(sorted(others)),
                remedy=f"{_WAIT}, or add --additional",
            )
        require_acceptable(view, moves)
        await self.check_receivers({broker for move in moves for broker in move.receivers})
        self._warn_once(reading.doubts)
        self._warn_once(await read_outage_warnings(self.session, reading, moves))
        self._warn_once(lag_warnings(view, moves))
        if others and not moves:
            self._warn_once([f"another command is still moving {partition_names(sorted(others))}"])
        self._warn_once(rack_warnings(moves, view.racks))
        self._warn_once(self.goal.warnings(view, moves, state.receivers))
        leaderless = [
            (topic, index)
            for topic, index in sorted(offline)
            if self.goal.demands_change(topic, view.assignments[topic, index])
        ]
        return Plan(moves=moves, leaderless=leaderless)

    async def run(self, file: StateFile, plan: Plan | None) -> Plan:
        """Moves replicas until no move is left, and returns what it has done. Without `plan`, it plans first.

        Raises:
            Refused: a move was rejected, or became impossible. The others of its batch have ended, without a throttle.
        """
        throttle = Throttle(self.session, file)
        done: list[Move] = []
        try:
            if file.state.batch:
                self.report(f"Resuming the {self.goal.noun} in {file.path}.")
                await self._throttle_batch(file, throttle)
                done += await self._finish_batch(file, throttle)
            plan = plan or await self.plan(file.state)
            for _ in range(_MAX_PLANS):
                if not plan.moves:
                    break
                await self._follow(file, throttle, plan.moves, done)
                plan = await self.plan(file.state)
            if plan.moves:
                raise Refused(
                    f"The {self.goal.noun} has stopped after {_MAX_PLANS} plans.",
                    where=partition_names([move.place for move in plan.moves]),
                    why="topics or brokers change faster than the replicas move",
                    remedy="repeat the command when the cluster is calmer",
                )
        except Refused:
            if not await self._ongoing_moves(file.state):
                await self._release(file, throttle)
            raise
        await self._release(file, throttle)
        return Plan(moves=done, leaderless=plan.leaderless)

    async def cancel(self, file: StateFile) -> list[Move]:
        """Cancels the moves that are in progress, and returns them. Partitions that have moved stay where they are."""
        moves = await self._ongoing_moves(file.state)
        errors = await reassign(self.session, {move.place: None for move in moves}) if moves else {}
        ended = (ErrorCode.no_reassignment_in_progress, ErrorCode.unknown_topic_or_partition)
        check_items("cancelled", [error for error in errors.values() if error.code not in ended], len(moves))
        await self._release(file, Throttle(self.session, file))
        return [move for move in moves if move.place not in errors]

    def _for_planner(self, view: View, immovable: Collection[Place]) -> View:
        """An immovable partition still counts for its brokers. It gets no leader, so that a rebalance leaves it."""
        brokers = view.brokers
        if not self.is_rack_aware:
            brokers = {id: attrs.evolve(broker, rack=None) for id, broker in brokers.items()}
        counted = {
            place: replicas
            for place, replicas in view.assignments.items()
            if place not in immovable or not self.goal.demands_change(place[0], replicas)
        }
        leaders = {**view.leaders, **dict.fromkeys(immovable, NO_LEADER)}
        return attrs.evolve(view, brokers=brokers, assignments=counted, leaders=leaders)

    def _refuse_overlap(self, others: Collection[Place], replicas: Replicas) -> None:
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
                remedy=f"{_WAIT}. If an interrupted {self.goal.noun} began that, name its --state-file",
            )

    def _warn_once(self, warnings: Sequence[str]) -> None:
        self.session.reporter.warn([warning for warning in warnings if warning not in self._warned])
        self._warned.update(warnings)

    async def _follow(
        self, file: StateFile, throttle: Throttle, moves: Sequence[Move], done: list[Move]
    ) -> None:
        """Carries out one plan until it is outdated, and adds the completed moves to `done`."""
        total = len(done) + len(moves)
        for first in range(0, len(moves), self.batch_size):
            batch = await self._still_possible(moves[first : first + self.batch_size])
            if not batch:
                await trio.sleep(_LONGEST_PAUSE_S)  # the next plan could be as stale as this one
                return
            done += await self._move_batch(file, throttle, batch)
            self.report(f"Moved {len(done):,} of {plural(total, 'partition')}.")

    async def _move_batch(self, file: StateFile, throttle: Throttle, batch: list[Move]) -> list[Move]:
        file.state.batch = batch
        file.save()
        await self._throttle_batch(file, throttle)
        errors = await reassign(self.session, {move.place: move.after for move in batch})
        done = await self._finish_batch(
            file, throttle, started=[move for move in batch if move.place not in errors]
        )
        _check_rejections([*errors.values()], len(batch))
        return done

    async def _still_possible(self, planned: Sequence[Move]) -> list[Move]:
        """Leaves out the moves that the cluster has overtaken since the plan. The next plan takes them up."""
        reading = await read_cluster(self.session, (move.topic for move in planned))
        view = await with_min_isr(self.session, reading, shrinking_topics(planned))
        possible = [
            move
            for move in planned
            if view.assignments.get(move.place) == move.before
            and move.place not in reading.replicas.ongoing
            and view.leader(move.place) != NO_LEADER
            and view.receivers.issuperset(move.receivers)
        ]
        try:
            require_acceptable(view, possible)
            require_in_sync(view, possible)
        except Refused:
            return []  # the next plan keeps other replicas, or refuses with the reason
        return possible

    async def _throttle_batch(self, file: StateFile, throttle: Throttle) -> None:
        if file.state.throttle is not None:
            throttle.addresses = (await read_brokers(self.session)).running
            await throttle.limit([move for move in file.state.batch if move.receivers], file.state.throttle)

    async def _elect_leaders(self, batch: Sequence[Move]) -> None:
        """A reassignment keeps a leader that stays a replica, even if another one is now preferred."""
        places = [move.place for move in batch if move.after[0] != move.before[0]]
        failed = partition_names([*await elections.elect_preferred(self.session, places)])
        if failed:
            self._warn_once(
                [
                    f"the preferred replica of {failed} does not lead yet: see `quorate partitions elect-leaders`"
                ]
            )

    async def _finish_batch(
        self, file: StateFile, throttle: Throttle, started: Sequence[Move] | None = None
    ) -> list[Move]:
        """Waits for the batch, and returns its completed moves. Without `started`, it is unknown which have begun."""
        if started is None:
            started = await self._ongoing_moves(file.state)
        await self._wait_while_ongoing(file.state, throttle)
        done = await self._wait_until_shown(started)
        if self.goal.elects_leaders:
            await self._elect_leaders(file.state.batch)
        await throttle.release_replicas()
        file.state.batch = []
        file.save()
        return done

    async def _ongoing_moves(self, state: MoveState) -> list[Move]:
        if not state.batch:
            return []
        ongoing = await read_reassignments(self.session)
        return [move for move in state.batch if _is_ongoing(move, ongoing)]

    async def _wait_while_ongoing(self, state: MoveState, throttle: Throttle) -> None:
        pause_s = _FIRST_PAUSE_S
        report_at_s = trio.current_time() + _REPORT_EVERY_S
        while True:
            moves = await self._ongoing_moves(state)
            if not moves:
                return
            if trio.current_time() >= report_at_s:
                report_at_s = trio.current_time() + _REPORT_EVERY_S
                throttle.addresses = (await read_brokers(self.session)).running
                self.report(_waiting_text(moves, throttle.addresses))
                if state.throttle is not None:
                    # A broker that has died is listed as running until it is fenced.
                    with contextlib.suppress(NoResponse):
                        await throttle.limit_rates(moves, state.throttle)
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, _LONGEST_PAUSE_S)

    async def _wait_until_shown(self, ended: Sequence[Move]) -> list[Move]:
        """Waits until Metadata shows the new replicas, and returns the moves whose topics still exist.

        Raises:
            Refused: a partition has other replicas. To move it again would undo what somebody has decided.
        """
        deadline_s = trio.current_time() + self.session.timeout_ms / 1000
        while True:
            partitions = await read_partitions(self.session, (move.topic for move in ended))
            existing = [move for move in ended if move.place in partitions]
            different = [
                move.place for move in existing if partitions[move.place].replica_nodes != move.after
            ]
            if not different:
                return existing
            if trio.current_time() >= deadline_s:
                raise Refused(
                    f"The {self.goal.noun} has stopped.",
                    where=partition_names(different),
                    why="somebody else has cancelled or replaced the reassignment",
                    remedy="repeat the command if it is still wanted",
                )
            await trio.sleep(_FIRST_PAUSE_S)

    async def _release(self, file: StateFile, throttle: Throttle) -> None:
        """Removes the whole throttle. None of its moves may be in progress."""
        await throttle.release_replicas()
        file.state.batch = []
        throttle.addresses = (await read_brokers(self.session)).running
        await throttle.release_rates()


def _is_ongoing(move: Move, ongoing: Mapping[Place, OngoingPartitionReassignment]) -> bool:
    """Tells whether this very move is in progress, and not a reassignment that has replaced it."""
    found = ongoing.get(move.place)
    return found is not None and {*found.replicas} - {*found.removing_replicas} == {*move.after}


def _check_rejections(errors: Sequence[ItemError], total: int) -> None:
    """Accepts the rejection of a topic that was deleted meanwhile, which has no replicas left to move."""
    rejected = [error for error in errors if error.code is not ErrorCode.unknown_topic_or_partition]
    check_items(
        "moved", rejected, total, remedy="remove the cause, or choose the receiving brokers with --to"
    )


def _waiting_text(moves: Sequence[Move], running: Collection[int]) -> str:
    text = f"Still copying {partition_names([move.place for move in moves])}."
    down = sorted({broker for move in moves for broker in move.after if broker not in running})
    if down:
        text += (
            f" Broker {', '.join(map(str, down))} is not running: start it, or interrupt and add --cancel."
        )
    return text
