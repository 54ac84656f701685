"""One real `RaftCore` with its disk. It takes the place of the shell, and executes each step's effects at once."""

import copy
import uuid
from collections.abc import Collection, Hashable
from typing import Final

import attrs

from quorate.metadata.errors import LogReverted
from quorate.metadata.ids import Endpoint, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records import KRaftVersionRecord, NoOpRecord, VotersRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core import events
from quorate.raft.core.core import RaftCore
from quorate.raft.core.effects import Effects, RejectClusterId, SendResponse
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.invariants import check_state, check_step, summarize
from quorate.raft.core.log_interface import EpochStart, LogSummary
from quorate.raft.core.messages import (
    UNKNOWN_TIME,
    BeginQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    Request,
    Response,
)
from quorate.raft.core.roles import Candidate, Follower, Leader, Prospective
from quorate.raft.core.state import QuorumConfig
from quorate.raft.core.voters import BOOTSTRAP_OFFSET, voter_entry
from tests.search.objects import FIRST_CORRELATION, NOW_MS, WALL_CLOCK_MS, Forms, clone, fields

IDS: Final = (0, 1, 2)
NAMES: Final = ("A", "B", "C", "A'", "B'", "C'")
"""The voters, and the same voters after a reformat or a revert."""
TIMEOUTS: Final = frozenset({"election_deadline_ms", "fetch_deadline_ms", "check_quorum_at_ms"})
"""The timers that end a role. They may expire at any moment."""
BACKOFFS: Final = frozenset({"candidacy_at_ms", "begin_quorum_at_ms", "retry_at_ms", "resend_at_ms"})
"""The timers that delay a request. They expire at once, because the search delays requests itself."""

_KEYS: Final = [ReplicaKey(node_id, uuid.UUID(int=1000 + node_id)) for node_id in IDS]
_ENDPOINTS: Final = [(Endpoint("CONTROLLER", f"voter{node_id}", 9093),) for node_id in IDS]
_FORMATTED: Final = ElectionState(0, origin=0)
_BOOTSTRAP_RECORDS: Final = (
    KRaftVersionRecord(k_raft_version=1),
    VotersRecord(voters=tuple(voter_entry(key, _ENDPOINTS[key.id], (0, 1)) for key in _KEYS)),
)


def author(wall_ms: int) -> str:
    """Returns the name of the process whose wall clock shows this time. Each has its own."""
    return NAMES[wall_ms - WALL_CLOCK_MS]


@attrs.frozen
class Disk:
    """What survives a restart. The default is a newly formatted directory."""

    election: ElectionState = _FORMATTED
    batches: tuple[RecordBatch, ...] = ()
    high_watermark: int = 0

    def summary(self) -> LogSummary:
        epochs, control = {}, [(BOOTSTRAP_OFFSET, record) for record in _BOOTSTRAP_RECORDS]
        for batch in self.batches:
            epochs.setdefault(batch.epoch, EpochStart(batch.epoch, batch.base_offset, batch.append_time_ms))
            if batch.is_control:
                control += enumerate(batch.records()[1:], batch.base_offset + 1)
        bootstrap = OffsetAndEpoch(0, 0)
        end = self.batches[-1].end if self.batches else bootstrap
        return LogSummary(0, end, tuple(epochs.values()), (bootstrap,), tuple(control), self.high_watermark)

    def append_time_before(self, offset: int) -> int:
        if not self.batches or not 0 < offset <= self.batches[-1].end_offset:
            return UNKNOWN_TIME
        return next((batch.append_time_ms for batch in self.batches if batch.end_offset == offset), -1)

    def after(self, effects: Effects, high_watermark: int) -> Disk:
        """Returns the disk after a step. As in the real log, the high watermark is stored only with new batches."""
        disk = self
        if effects.election is not None:
            election = effects.election
            if election.history_id is not None:
                election = attrs.evolve(election, origin=None)  # the file has only one of the two
            disk = attrs.evolve(disk, election=election)
        if effects.truncate_to is not None:
            kept = tuple(batch for batch in disk.batches if batch.end_offset <= effects.truncate_to)
            disk = Disk(disk.election, kept, min(disk.high_watermark, effects.truncate_to))
        if effects.append:
            disk = Disk(
                disk.election, (*disk.batches, *effects.append), max(disk.high_watermark, high_watermark)
            )
        return disk


@attrs.frozen
class _LongestDelay:
    """Replaces the random generator, so that no timer expires by itself."""

    def randint(self, low: int, high: int) -> int:
        return high

    def randrange(self, stop: int) -> int:
        return stop - 1


class Process:
    """A running voter. The token of a request is its sender's id, together with the request itself."""

    def __init__(
        self, node_id: int, disk: Disk, *, is_intact: bool = True, parks_fetches: bool = False
    ) -> None:
        wall_ms = WALL_CLOCK_MS + node_id + (0 if is_intact else len(IDS))
        config = QuorumConfig(
            replica=_KEYS[node_id],
            cluster_id="search",
            endpoints=_ENDPOINTS[node_id],
            fetch_max_wait_ms=500 if parks_fetches else 0,
            wall_offset_ms=wall_ms - NOW_MS,
        )
        self.name, self.disk, self.is_intact = author(wall_ms), disk, is_intact
        self.error: Exception | None = None
        self.unanswered: frozenset[tuple[int, Request]] = frozenset()
        self.responses: list[tuple[int, Request, Response | None]] = []
        """The responses to the last event, with their receivers and requests. None rejects the cluster id."""
        self.core = RaftCore(config, disk.election, disk.summary(), _LongestDelay())
        self.core._last_correlation = FIRST_CORRELATION
        self._handle(events.Started())

    def fork(self) -> Process:
        fork = copy.copy(self)
        fork.core, fork.responses = clone(self.core, {}), []
        return fork

    def form(self, forms: Forms) -> Hashable:
        """Returns the canonical form of all but the open requests."""
        if self.error is not None:
            return self.name, forms.of(self.disk, {}), repr(self.error)
        requests = {key: (sent.peer.id, sent.request) for key, sent in self.core.outstanding.items()}
        return forms.of((self.disk, self.core), requests), self.unanswered

    @property
    def has_crashed(self) -> bool:
        """Whether a bug has ended the process. `LogReverted` is a deliberate exit."""
        return self.error is not None and not isinstance(self.error, LogReverted)

    def open_requests(self) -> list[tuple[int, Request, int]]:
        """Returns the receiver, the request and the correlation id of each request that awaits its response."""
        requests = []
        for correlation, sent in self.core.outstanding.items():
            request = sent.request
            if isinstance(request, FetchRequest) and request.accepted_by is None:
                request = attrs.evolve(request, last_append_ms=self.disk.append_time_before(request.offset))
            requests.append((sent.peer.id, request, correlation))
        return requests

    # ---- events --------------------------------------------------------------------------------------

    def serve(self, sender: int, request: Request) -> None:
        own_append_ms = None
        if isinstance(request, FetchRequest) and request.last_append_ms and self.core.leads:
            own_append_ms = self.disk.append_time_before(request.offset)
        token = sender, request
        self.unanswered |= {token}
        self._handle(events.RequestReceived(token, request, self.core.quorum_name, own_append_ms))

    def receive(self, correlation: int, response: Response | None) -> None:
        if response is None:
            self._handle(events.RequestFailed(correlation, events.PeerFailure.TIMED_OUT))
        else:
            self._handle(events.ResponseReceived(correlation, response))

    def write(self) -> None:
        core, epoch = self.core, self.core.election.epoch
        batch = RecordBatch.seal(
            [NoOpRecord(version=0)],
            base_offset=core.log.end.offset,
            epoch=epoch,
            append_time_ms=core.wall_ms(NOW_MS),
        )
        self._handle(events.Proposed(epoch, (batch,)))

    def move_leader(self, target: int) -> None:
        """Takes an operator's request. A leader's health reports are ignored fields, so they are set to allow it."""
        role = self.core.role
        if isinstance(role, Leader):
            for progress in role.progress.values():
                progress.last_fetch_ms = progress.last_caught_up_ms = NOW_MS
            role.handover.reports[target] = BeginQuorumEpochResponse(leader=self.core.leader_and_epoch)
        self._handle(events.MoveRequested(self.core.election.epoch, target, NOW_MS + 1_000))

    def end_waits(self) -> None:
        role = self.core.role
        for progress in role.progress.values() if isinstance(role, Leader) else ():
            if progress.parked is not None:
                progress.parked.deadline_ms = NOW_MS
        self._handle(events.TimePassed())

    def time_out(self) -> None:
        self._expire(TIMEOUTS)
        self._handle(events.TimePassed())

    # ---- steps ---------------------------------------------------------------------------------------

    def _handle(self, event: events.Event) -> None:
        try:
            self._step(event)
            self._end_backoffs()
            self._step(events.TimePassed())
            self._forget_details()
        except Exception as error:  # noqa: BLE001 - an invariant reports it, with its history
            self.error = error

    def _step(self, event: events.Event) -> None:
        before = summarize(self.core)
        effects = self.core.step(event, NOW_MS)
        check_state(self.core)
        check_step(before, summarize(self.core))
        self.disk = self.disk.after(effects, self.core.high_watermark or 0)
        for message in effects.send:
            if isinstance(message, SendResponse | RejectClusterId):
                response = self._with_batch(message.response) if isinstance(message, SendResponse) else None
                self.responses.append((*message.token, response))
                self.unanswered -= {message.token}
        if effects.flush is not None:
            self._step(events.LogFlushed(effects.flush.end_offset, effects.flush.generation))

    def _with_batch(self, response: Response) -> Response:
        """Reads a single batch for a Fetch, so that a follower's log passes through every length."""
        if not isinstance(response, FetchResponse) or response.read is None:
            return response
        batch = next(batch for batch in self.disk.batches if batch.end_offset > response.read.start)
        return attrs.evolve(response, read=None, batches=(batch,))

    def _expire(self, timers: Collection[str]) -> None:
        for owner, name, value in fields(self.core.role):
            if name in timers and value is not None:
                setattr(owner, name, dict.fromkeys(value, NOW_MS) if isinstance(value, dict) else NOW_MS)

    def _end_backoffs(self) -> None:
        """Makes every delayed request due. A leader's new announcements replace those that its role does not await."""
        core = self.core
        core.fetch_at_ms = NOW_MS
        self._expire(BACKOFFS)
        if isinstance(core.role, Prospective) and core.role.awaits_leader:
            self._expire(TIMEOUTS)
        if core.leads:
            awaited = {key for _, _, value in fields(core.role) if isinstance(value, dict) for key in value}
            core.outstanding = {key: sent for key, sent in core.outstanding.items() if key in awaited}

    def _forget_details(self) -> None:
        """Resets fields that matter only at times, so that fewer states differ."""
        core, role = self.core, self.core.role
        if isinstance(role, Prospective | Candidate):
            role.rejected.clear()  # a majority of rejections has the same effect as the timeout
        if not core.election.has_lost_log:
            core.leader_high_watermark = 0
        if isinstance(role, Prospective) and role.leader is not None:
            role.leader = Follower(role.leader.leader, role.leader.endpoint, NOW_MS)  # as on its return
