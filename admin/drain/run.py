"""A drain from its plan to its end.

    for each batch:   save it ─▶ throttle it ─▶ reassign ─▶ wait ─▶ take it out of the throttle
    then plan again, because new topics may have put replicas on the brokers; at last restore the rates

An interruption or a lost connection undoes nothing. The cluster goes on copying the present batch, so its throttle has
to stay too. The state file then lets a later command finish or cancel that batch.
"""

import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Final, TypeAlias

import attrs
import trio

from quorate.admin.client.partitions import read_partitions
from quorate.admin.client.results import ItemError, check_items
from quorate.admin.client.session import Session
from quorate.admin.drain.plan import Move, partition_names, plan_moves, rack_warnings, refill_warnings
from quorate.admin.drain.requests import read_reassignments, reassign
from quorate.admin.drain.state import DrainState, StateFile
from quorate.admin.drain.throttle import Throttle
from quorate.admin.errors import Refused
from quorate.admin.text.partition_files import Place
from quorate.admin.text.wording import plural
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import NoResponse
from quorate.metadata.protocol.cluster import DescribeClusterBroker
from quorate.metadata.protocol.topics import OngoingPartitionReassignment
from quorate.metadata.records import NO_LEADER

_FIRST_PAUSE_S: Final = 0.05
_LONGEST_PAUSE_S: Final = 2.0
_REPORT_EVERY_S: Final = 30.0
_WAIT: Final = "wait for `quorate partitions reassign list` to be empty"

Brokers: TypeAlias = Mapping[int, DescribeClusterBroker]


@attrs.frozen(kw_only=True)
class Drain:
    """The choices of the operator that the state file does not keep, and what a drain needs of its command."""

    session: Session
    batch_size: int
    is_rack_aware: bool
    allows_other_reassignments: bool
    list_brokers: Callable[[], Awaitable[Brokers]]
    check_receivers: Callable[[Collection[int]], Awaitable[None]]
    """It raises `Refused` if one of these brokers must not get replicas."""
    report: Callable[[str], None]

    async def plan(self, state: DrainState) -> list[Move]:
        """Returns the moves that are left beside the batch of the state. It changes nothing.

        Raises:
            Refused: the brokers cannot be drained now.
        """
        brokers = await self.list_brokers()
        ongoing = await read_reassignments(self.session)
        partitions = await read_partitions(self.session)
        own = {move.place for move in state.batch if _is_ongoing(move, ongoing)}
        others = {place: ongoing[place] for place in ongoing.keys() - own}
        _refuse_overlap(others, state.brokers)
        assignments = {place: partition.replica_nodes for place, partition in partitions.items()}
        assignments |= {move.place: move.after for move in state.batch if move.place in own}
        racks = {broker_id: broker.rack for broker_id, broker in brokers.items()}
        moves = plan_moves(
            assignments, state.brokers, _receivers(state, brokers), racks if self.is_rack_aware else {}
        )
        if moves and others and not self.allows_other_reassignments:
            raise Refused(
                f"{plural(len(others), 'other partition is', 'other partitions are')} being reassigned.",
                where=partition_names(sorted(others)),
                remedy=f"{_WAIT}, or add --additional",
            )
        leaderless = [move.place for move in moves if partitions[move.place].leader_id == NO_LEADER]
        if leaderless:
            raise Refused(
                f"{plural(len(leaderless), 'partition has', 'partitions have')} no leader to copy from.",
                where=partition_names(leaderless),
                remedy="start a broker that has an in-sync replica, or see `quorate partitions elect-leaders`",
            )
        await self.check_receivers({broker for move in moves for broker in move.receivers})
        self.session.reporter.warn(rack_warnings(moves, racks))
        if state.receivers is None:
            self.session.reporter.warn(refill_warnings(moves, assignments))
        return moves

    async def run(self, file: StateFile, moves: Sequence[Move] | None) -> list[Move]:
        """Moves replicas until the brokers have none, and returns the moves. Without `moves`, it plans first.

        Raises:
            Refused: a move was rejected, or became impossible. The others of its batch have ended, without a throttle.
        """
        throttle = Throttle(self.session, file)
        done: list[Move] = []
        try:
            if file.state.batch:
                self.report(f"Resuming the drain in {file.path}.")
                await self._throttle_batch(file, throttle)
                done += await self._finish_batch(file, throttle)
            if moves is None:
                moves = await self.plan(file.state)
            while moves:
                total = len(done) + len(moves)
                for first in range(0, len(moves), self.batch_size):
                    batch = await self._still_possible(moves[first : first + self.batch_size])
                    if not batch:
                        await trio.sleep(_LONGEST_PAUSE_S)  # the next plan could be as stale as this one
                        break
                    done += await self._move_batch(file, throttle, batch)
                    self.report(f"Moved {len(done):,} of {plural(total, 'partition')}.")
                moves = await self.plan(file.state)
        except Refused:
            if not await self._ongoing_moves(file.state):
                await self._release(file, throttle)
            raise
        await self._release(file, throttle)
        return done

    async def cancel(self, file: StateFile) -> list[Move]:
        """Cancels the moves that are in progress, and returns them. Partitions that have moved stay where they are."""
        moves = await self._ongoing_moves(file.state)
        errors = await reassign(self.session, {move.place: None for move in moves}) if moves else {}
        ended = (ErrorCode.no_reassignment_in_progress, ErrorCode.unknown_topic_or_partition)
        check_items("cancelled", [error for error in errors.values() if error.code not in ended], len(moves))
        await self._release(file, Throttle(self.session, file))
        return [move for move in moves if move.place not in errors]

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
        running = _running(await self.list_brokers())
        ongoing = await read_reassignments(self.session)
        partitions = await read_partitions(self.session, (move.topic for move in planned))
        return [
            move
            for move in planned
            if move.place in partitions
            and move.place not in ongoing
            and partitions[move.place].replica_nodes == move.before
            and partitions[move.place].leader_id != NO_LEADER
            and all(broker in running for broker in move.receivers)
        ]

    async def _throttle_batch(self, file: StateFile, throttle: Throttle) -> None:
        if file.state.throttle is not None:
            throttle.addresses = _running(await self.list_brokers())
            await throttle.limit(file.state.batch, file.state.throttle)

    async def _finish_batch(
        self, file: StateFile, throttle: Throttle, started: Sequence[Move] | None = None
    ) -> list[Move]:
        """Waits for the batch, and returns its completed moves. Without `started`, it is unknown which have begun."""
        if started is None:
            started = await self._ongoing_moves(file.state)
        await self._wait_while_ongoing(file.state, throttle)
        done = await self._wait_until_shown(started)
        await throttle.release_replicas()
        file.state.batch = []
        file.save()
        return done

    async def _ongoing_moves(self, state: DrainState) -> list[Move]:
        if not state.batch:
            return []
        ongoing = await read_reassignments(self.session)
        return [move for move in state.batch if _is_ongoing(move, ongoing)]

    async def _wait_while_ongoing(self, state: DrainState, throttle: Throttle) -> None:
        pause_s = _FIRST_PAUSE_S
        report_at_s = trio.current_time() + _REPORT_EVERY_S
        while True:
            moves = await self._ongoing_moves(state)
            if not moves:
                return
            if trio.current_time() >= report_at_s:
                report_at_s = trio.current_time() + _REPORT_EVERY_S
                throttle.addresses = _running(await self.list_brokers())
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
                    "The drain has stopped.",
                    where=partition_names(different),
                    why="somebody else has cancelled or replaced the reassignment",
                    remedy="repeat the command if the broker is still to be drained",
                )
            await trio.sleep(_FIRST_PAUSE_S)

    async def _release(self, file: StateFile, throttle: Throttle) -> None:
        """Removes the whole throttle. No move of the drain may be in progress."""
        await throttle.release_replicas()
        file.state.batch = []
        throttle.addresses = _running(await self.list_brokers())
        await throttle.release_rates()


def _refuse_overlap(others: Mapping[Place, OngoingPartitionReassignment], drained: Collection[int]) -> None:
    overlapping = [place for place, other in others.items() if {*other.replicas} & {*drained}]
    if overlapping:
        raise Refused(
            "Partitions of the broker are already being reassigned.",
            where=partition_names(sorted(overlapping)),
            remedy=f"{_WAIT}. If an interrupted drain began that, name its --state-file",
        )


def _is_ongoing(move: Move, ongoing: Mapping[Place, OngoingPartitionReassignment]) -> bool:
    """Tells whether this very move is in progress, and not a reassignment that has replaced it."""
    found = ongoing.get(move.place)
    return found is not None and {*found.replicas} - {*found.removing_replicas} == {*move.after}


def _running(brokers: Brokers) -> dict[int, Address]:
    return {
        broker_id: Address(broker.host, broker.port)
        for broker_id, broker in brokers.items()
        if not broker.is_fenced
    }


def _receivers(state: DrainState, brokers: Brokers) -> set[int]:
    running = _running(brokers).keys()
    if state.receivers is None:
        return running - state.brokers
    absent = sorted({*state.receivers} - running)
    if absent:
        raise Refused(
            "Not all brokers of --to can take replicas.",
            why=f"these are fenced or not registered: {', '.join(map(str, absent))}",
            remedy="start them, or name others",
        )
    return {*state.receivers}


def _check_rejections(errors: Sequence[ItemError], total: int) -> None:
    """Accepts the rejection of a topic that was deleted meanwhile, which has no replicas left to move."""
    rejected = [error for error in errors if error.code is not ErrorCode.unknown_topic_or_partition]
    check_items(
        "moved", rejected, total, remedy="remove the cause, or choose the receiving brokers with --to"
    )


def _waiting_text(moves: Sequence[Move], running: Collection[int]) -> str:
    text = f"Still copying {partition_names([move.place for move in moves])}."
    down = sorted({broker for move in moves for broker in move.receivers if broker not in running})
    if down:
        text += f" Broker {', '.join(map(str, down))} is not running: start it, or interrupt and --cancel the drain."
    return text
