"""RaftCore: one replica of the metadata log, as a pure state machine.

`step(event, now_ms) -> Effects` is the whole interface; `next_deadline()` says when the next `TimePassed` is due. The
same events, times and `random.Random` give the same effects. The parts:

- `elections`   leader election (Vote, BeginQuorumEpoch, EndQuorumEpoch, resignation)
- `suspicion`   early detection of a leader that is down
- `replication` log replication (Fetch on both sides, divergence, flushes, the high watermark)
- `snapshots`   fetching snapshots (FetchSnapshot), deleting old log and snapshots
- `pacing`      when observers are answered
- `takeover`    voters that still replay their log do not lead
- `disk_health` voters with a full or stalled disk do not lead
- `read_index`  linearizable reads
- `addresses`   the addresses of the other voters
- `membership`  changes of the voter set (AddRaftVoter, RemoveRaftVoter, UpdateRaftVoter)
- `joining`     a controller that adds itself to the voters
- `twins`       detection of a second process with the same directory
- `recovery_ids`  detection of another log (after a recovery without a majority)
- `history_ids`   detection of another log that began from equal directories
- `transitions` allowed role changes · `invariants` what must hold after every step

This file keeps the state, dispatches events, and collects the effects of one step.
"""

import random
import uuid
from typing import Final, assert_never

import attrs

from quorate.metadata.errors import ErrorCode, RequestRejected, check
from quorate.metadata.ids import (
    FIRST_OFFSET,
    Endpoint,
    Epoch,
    NodeId,
    Offset,
    OffsetAndEpoch,
    ReplicaKey,
    quorum_name,
)
from quorate.metadata.raft.core import (
    addresses,
    disk_health,
    elections,
    joining,
    membership,
    pacing,
    read_index,
    recovery_ids,
    replication,
    snapshots,
    takeover,
    twins,
)
from quorate.metadata.raft.core.counters import Tally
from quorate.metadata.raft.core.effects import Effects, Peer, SendRequest, SendResponse
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import (
    CommitAwaited,
    Correlation,
    Event,
    LogFlushed,
    PeerFailure,
    Proposed,
    ReadRequested,
    ReplayChanged,
    RequestFailed,
    RequestReceived,
    ResignRequested,
    ResponseReceived,
    RetentionReached,
    ShutdownRequested,
    SnapshotCreated,
    SnapshotInstalled,
    SpaceChanged,
    Started,
    TimePassed,
    Token,
)
from quorate.metadata.raft.core.log_interface import LogSummary
from quorate.metadata.raft.core.log_state import LogState
from quorate.metadata.raft.core.messages import (
    AddVoterRequest,
    BeginQuorumEpochRequest,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchSnapshotRequest,
    LeaderAndEpoch,
    RemoveVoterRequest,
    Request,
    Response,
    UpdateVoterRequest,
    VersionsRequest,
    VersionsResponse,
    VoteRequest,
)
from quorate.metadata.raft.core.roles import (
    Candidate,
    Follower,
    Leader,
    Prospective,
    Resigned,
    Role,
    Unattached,
)
from quorate.metadata.raft.core.transitions import Why, next_role
from quorate.metadata.raft.core.voters import VoterSet
from quorate.metadata.values import value_class

_TEXTS_KEPT: Final = 64


@attrs.frozen(kw_only=True)
class QuorumConfig:
    """The identity of this replica and its timers (Kafka's `controller.quorum.*`, in milliseconds)."""

    replica: ReplicaKey
    cluster_id: str
    recovery_id: uuid.UUID | None = None
    """The recovery that created this replica's log; None if the quorum was never recovered (`recovery_ids`)."""
    incarnation_id: uuid.UUID | None = None
    """Drawn at each process start: two live incarnations are two processes on copies of one directory (`twins`).
    None: no check for a second process."""
    listener: str = "CONTROLLER"
    """The listener that this replica connects to."""
    endpoints: tuple[Endpoint, ...] = ()
    """The advertised endpoints of this controller, for its entry in the voter set. Empty: the entry is not updated."""
    kraft_versions: tuple[int, int] = (0, 1)
    """The lowest and the highest supported version."""
    bootstrap: tuple[Endpoint, ...] = ()
    auto_join: bool = False
    """Whether it adds itself to the voters (controller.quorum.auto.join.enable)."""
    durable: bool = True
    """False for brokers: their log is a cache, so a Fetch need not wait for a flush."""
    wall_offset_ms: int = 0
    """Wall clock minus the clock of `step`: for the append times in batches, which affect no decision."""
    election_timeout_ms: int = 1000
    fetch_timeout_ms: int = 2000
    election_backoff_max_ms: int = 1000
    request_timeout_ms: int = 2000
    retry_backoff_ms: int = 20
    fetch_max_wait_ms: int = 500
    fetch_max_bytes: int = 8 * 1024 * 1024
    snapshot_max_bytes: int = 1024 * 1024
    answer_max_bytes: int = 8 * 1024 * 1024
    """The limit of one Fetch or FetchSnapshot response, whatever the request asks for: it is read into memory."""
    observer_answer_max_bytes: int = 1024 * 1024
    """The same for observers, of which hundreds may catch up at once."""
    replicas_max: int = 10_000
    """How many replicas a leader tracks: clients that invent replica ids must not fill its memory."""
    suspicion_interval_ms: int = 250
    suspects_in_order: bool = False
    """Nodes set it (`suspicion`). The simulator draws from the whole range of delays, which includes theirs."""
    suspicion_delay_ms: tuple[int, int] = (10, 150)


@value_class
class Outstanding:
    """A request without a response yet."""

    peer: Peer
    request: Request
    sent_ms: int
    deadline_ms: int


@attrs.frozen
class _VoterStatus:
    """This replica's status in the current voter set."""

    voters: VoterSet
    is_voter: bool
    entry_is_old: bool


class RaftCore:
    """One replica. See the module's docstring."""

    def __init__(
        self, config: QuorumConfig, election: ElectionState, log: LogSummary, rng: random.Random
    ) -> None:
        """Takes the recovered state; `Started` must be the first event."""
        self.config = config
        self.id: NodeId = config.replica.id
        self.quorum_name: Final = quorum_name(config.cluster_id, config.recovery_id)
        self.flush_timeout_ms: Final = max(disk_health.MIN_FLUSH_TIMEOUT_MS, config.fetch_timeout_ms)
        self.warned: set[str] = set()
        """The texts that `warn_once` has logged."""
        self.rng = rng
        self.election = election
        self.log = LogState.of(log)
        self.role: Role = Unattached(None)
        self.high_watermark: Offset | None = None
        """Everything below is committed. None until known; never decreases, not even when the role changes."""
        self.leader_high_watermark = FIRST_OFFSET
        """As a leader last reported it; it may lie beyond this replica's log."""
        self.outstanding: dict[Correlation, Outstanding] = {}
        self.fetch_at_ms = 0
        """The earliest time of the next Fetch: the backoff after a failure."""
        self.elections_lost = 0
        self.tally = Tally()
        self.installing: OffsetAndEpoch | None = None
        self.disk_low = False
        """Below the free-space floor: it neither fetches nor stands for election, but still votes."""
        self.flush_overdue = False
        """The running flush has taken too long: the replica does not stand for election."""
        self.replaying = False
        """The state machine is far behind the log."""
        self.prompt_until_ms = 0
        """Until then this observer's Fetches are not paced."""
        self.last_joining_note = ""
        """The last note about joining the voters."""
        self.shutting_down = False
        self.handed_over = False
        """While shutting down: the successors were notified, or the timeout has passed."""
        self._last_correlation = 0
        self._cached_status: _VoterStatus | None = None
        self.places: dict[NodeId, addresses.Places] = {}
        """The known addresses of the other replicas."""
        self.found_at: set[Endpoint] = set()
        """The addresses at which this replica has reached itself."""
        self.twin = twins.Search()
        self._named = LeaderAndEpoch(Epoch(0))
        """The last result of `leader_and_epoch`: reusing the object makes comparisons fast."""
        self._effects = Effects()

    # ---- the interface -------------------------------------------------------------------------------

    def step(self, event: Event, now_ms: int) -> Effects:
        """Handles one event.

        Raises:
            RequestRejected: a proposal by a controller that does not lead this epoch; nothing has changed.
            InvariantViolated: the process must end.
        """
        check(
            self.installing is None or isinstance(event, SnapshotInstalled),
            "a snapshot is being installed: nothing else may happen before its end",
        )
        effects = self._effects = Effects()
        self._handle(event, now_ms)
        if self.installing is None:
            self._after_event(now_ms)
        # Without flushes no data is known to be durable, so a torn tail is not corruption.
        effects.flushed_to = self.log.flushed_end if self.config.durable else FIRST_OFFSET
        return effects

    def next_deadline(self) -> int | None:
        """When `TimePassed` is due next; None: only another event changes anything."""
        role = self.role
        deadlines: list[int | None] = [pending.deadline_ms for pending in self.outstanding.values()]
        if self.log.flush_running and not self.flush_overdue:
            deadlines.append(self.log.flush_began_ms + self.flush_timeout_ms)
        if self.twin.is_passive:
            deadlines.append(self.twin.until_ms)
        if self._may_change_voters():
            deadlines += [membership.deadline(self), joining.deadline(self)]
        if not isinstance(role, Leader):
            deadlines.append(self.fetch_at_ms if replication.may_fetch(self) else None)
        match role:
            case Unattached():
                deadlines.append(role.election_deadline_ms if self.may_stand else None)
            case Prospective():
                deadlines += [role.election_deadline_ms, role.stand_at_ms, *role.resend_at_ms.values()]
            case Candidate():
                deadlines += [role.election_deadline_ms, role.retry_at_ms, *role.resend_at_ms.values()]
            case Leader():
                deadlines += [role.begin_quorum_at_ms, role.check_quorum_at_ms, role.pace.due_ms]
                if role.read_round is not None:
                    deadlines.append(role.read_round.retry_at_ms)
                deadlines += [
                    one.parked.deadline_ms for one in role.prompt.values() if one.parked is not None
                ]
            case Follower():
                if self.may_stand:
                    deadlines += [role.fetch_deadline_ms, role.suspect_at_ms]
            case Resigned():
                waits = (
                    self.may_stand or not self.is_electable or (self.shutting_down and not self.handed_over)
                )
                deadlines += [role.election_deadline_ms if waits else None, *role.resend_at_ms.values()]
            case _:
                assert_never(role)
        earliest: int | None = None
        for deadline in deadlines:
            if deadline is not None and (earliest is None or deadline < earliest):
                earliest = deadline
        return earliest

    @property
    def leader_and_epoch(self) -> LeaderAndEpoch:
        """The leader and epoch that this replica reports. A resigned leader reports no leader."""
        epoch, leader_id, endpoint = self.election.epoch, None, None
        role = self.role
        if isinstance(role, Prospective) and role.leader is not None:
            role = role.leader
        if isinstance(role, Leader):
            leader_id, endpoint = self.id, role.endpoint
        elif isinstance(role, Follower):
            leader_id, endpoint = role.leader_id, role.endpoint
        named = self._named
        if named.endpoint is not endpoint or named.epoch != epoch or named.leader_id != leader_id:
            directory_id = None
            if isinstance(role, Leader):
                directory_id = self.config.replica.directory_id
            elif isinstance(role, Follower):
                directory_id = addresses.leader_key(self, role).directory_id
            named = self._named = LeaderAndEpoch(epoch, leader_id, endpoint, directory_id)
        return named

    @property
    def voters(self) -> VoterSet:
        """The current voter set: the last one appended here, committed or not (KIP-853)."""
        return self.log.voters.last

    @property
    def is_voter(self) -> bool:
        return self._voter_status().is_voter

    @property
    def entry_is_old(self) -> bool:
        """Whether this voter's entry in the log is out of date."""
        return self._voter_status().entry_is_old

    def _voter_status(self) -> _VoterStatus:
        """Cached: each step asks many times, and the voters rarely change."""
        voters, known = self.log.voters.last, self._cached_status
        if known is None or known.voters is not voters:
            config = self.config
            is_voter = voters.contains(config.replica)
            known = self._cached_status = _VoterStatus(
                voters,
                is_voter=is_voter,
                entry_is_old=is_voter and membership.own_entry_is_old(self),
            )
        return known

    @property
    def is_electable(self) -> bool:
        """A voter, or one whose removal is appended but not known to be committed (Ongaro's thesis, 4.2.2).

        Voters without that record may need its vote, but it must reject them: its log is longer. So it stands for
        election itself, without counting itself, and resigns once the record is committed.
        """
        if self.is_voter:
            return True
        sets = self.log.voters.sets
        if len(sets) < 2 or self.log.voters.last_offset < (self.high_watermark or 0):
            return False
        return sets[-2][1].contains(self.config.replica)

    @property
    def own_votes(self) -> set[NodeId]:
        """The votes of a new candidate: its own, if it is a voter."""
        return {self.id} if self.is_voter else set()

    @property
    def may_stand(self) -> bool:
        """Whether it may start an election: not with a bad disk, during shutdown, or as a possible copy."""
        unfit = self.disk_low or self.flush_overdue or self.shutting_down or self.twin.is_passive
        return self.is_electable and not unfit

    @property
    def leads(self) -> bool:
        return isinstance(self.role, Leader)

    @property
    def shutdown_complete(self) -> bool:
        """After ShutdownRequested: whether the process may end without disrupting the quorum."""
        if not self.shutting_down or isinstance(self.role, Leader):
            return False
        return self.handed_over or not isinstance(self.role, Resigned)

    # ---- events --------------------------------------------------------------------------------------

    def _handle(self, event: Event, now_ms: int) -> None:
        match event:
            case Started():
                elections.start(self, now_ms)
            case TimePassed():
                pass
            case RequestReceived():
                self._on_request(event, now_ms)
            case ResponseReceived():
                self._on_response(event.correlation, event.response, now_ms)
            case RequestFailed():
                self._on_failure(event.correlation, event.failure, now_ms)
            case Proposed():
                self._on_proposed(event, now_ms)
            case ReadRequested():
                read_index.on_requested(self, event.read_id, now_ms)
            case LogFlushed():
                replication.on_flushed(self, event, now_ms)
            case SnapshotInstalled():
                snapshots.on_installed(self, event.summary, now_ms)
            case SnapshotCreated():
                snapshots.on_created(self, event.snapshot_id)
            case RetentionReached():
                snapshots.delete_before(self, event.oldest_kept, now_ms)
            case ResignRequested():
                if self.leads and self.election.epoch == event.epoch:
                    elections.resign(self, now_ms, event.reason)
            case SpaceChanged(low=low):
                self.disk_low = low
                disk_health.on_space_changed(self, now_ms)
            case ReplayChanged():
                self.replaying = event.behind
            case CommitAwaited():
                self.prompt_until_ms = now_ms + pacing.PROMPT_FOR_MS
            case ShutdownRequested():
                self.shutting_down = True
                if self.leads:
                    elections.resign(self, now_ms, "it is shutting down")
            case _:
                assert_never(event)

    def _after_event(self, now_ms: int) -> None:
        """Timers run after the event: after a long pause, queued events are handled before a timer fires."""
        for correlation, pending in list(self.outstanding.items()):
            if pending.deadline_ms <= now_ms:
                self._on_failure(correlation, PeerFailure.TIMED_OUT, now_ms)
        if self.twin.held or self.twin.is_passive:
            for event in twins.released(self, now_ms):
                self._on_request(event, now_ms)
            twins.poll(self, now_ms)
        if self.log.flush_running:
            disk_health.poll_flush(self, now_ms)
        elections.poll(self, now_ms)
        if self._may_change_voters():
            membership.poll(self, now_ms)
            joining.remember(self)
            joining.poll(self, now_ms)
        if isinstance(self.role, Leader):
            read_index.poll(self, self.role, now_ms)
        replication.poll(self, now_ms)

    def _may_change_voters(self) -> bool:
        """Whether `membership` and `joining` may have work: rarely, but each step asks."""
        known, role = self._voter_status(), self.role
        if not known.is_voter or known.entry_is_old or not self.election.was_voter:
            return True
        return isinstance(role, Leader) and (role.change is not None or bool(role.twins))

    def _on_request(self, event: RequestReceived, now_ms: int) -> None:
        if not recovery_ids.is_meant(self, event):
            recovery_ids.refuse(self, event)
            return
        request, token = event.request, event.token
        match request:
            case VoteRequest() if self.twin.asked is not None:
                self.twin.held.append(event)
            case VoteRequest():
                elections.on_vote_request(self, token, request, now_ms)
            case BeginQuorumEpochRequest():
                elections.on_begin_quorum_epoch(self, token, request, now_ms)
            case EndQuorumEpochRequest():
                elections.on_end_quorum_epoch(self, token, request, now_ms)
            case FetchRequest():
                replication.on_fetch(self, token, request, now_ms)
            case FetchSnapshotRequest():
                snapshots.on_fetch_snapshot(self, token, request, now_ms)
            case AddVoterRequest():
                membership.on_add_voter(self, token, request, now_ms)
            case RemoveVoterRequest():
                membership.on_remove_voter(self, token, request, now_ms)
            case UpdateVoterRequest() if request.voter == self.config.replica:
                twins.on_copy_reported(self, token, request, now_ms)
            case UpdateVoterRequest():
                membership.on_update_voter(self, token, request, now_ms)
            case VersionsRequest():
                config = self.config
                answer = VersionsResponse(
                    kraft_versions=config.kraft_versions,
                    replica=config.replica,
                    incarnation_id=config.incarnation_id,
                )
                self.reply(token, answer)
            case _:
                assert_never(request)

    def _on_response(self, correlation: Correlation, response: Response, now_ms: int) -> None:
        pending = self.outstanding.pop(correlation, None)
        if pending is None:
            return  # abandoned earlier: handling it now could append the same offset twice
        if not isinstance(pending.request, VersionsRequest) and not recovery_ids.is_from_another_log(
            self, response
        ):
            addresses.on_answer(self, pending.peer)
        match pending.request:
            case VoteRequest() as request:
                elections.on_vote_response(self, pending.peer, request, response, now_ms)
            case BeginQuorumEpochRequest():
                elections.observe(self, response.leader, now_ms)
                membership.on_begin_response(self, response, now_ms)
                takeover.on_begin_response(self, pending.peer.id, response)
                read_index.on_response(self, correlation, response, now_ms)
            case EndQuorumEpochRequest():
                elections.on_end_quorum_response(self, pending.peer, response, now_ms)
            case FetchRequest() as request:
                replication.on_fetch_response(self, pending.peer, request, response, now_ms)
            case FetchSnapshotRequest() as request:
                snapshots.on_fetch_snapshot_response(self, request, response, now_ms)
            case VersionsRequest():
                if isinstance(response, VersionsResponse):
                    twins.on_found(self, pending.peer, response, correlation, now_ms)
                    addresses.on_found(self, pending.peer, response, now_ms)
                membership.on_versions(self, correlation, response, now_ms)
            case UpdateVoterRequest() if not self.twin.is_passive:
                elections.observe(self, response.leader, now_ms)
            case UpdateVoterRequest():
                pass  # the original acknowledges the report of its copy
            case (AddVoterRequest() | RemoveVoterRequest()) as request:
                joining.on_response(self, request, response, now_ms)
            case _:
                assert_never(pending.request)

    def _on_failure(self, correlation: Correlation, failure: PeerFailure, now_ms: int) -> None:
        pending = self.outstanding.pop(correlation, None)
        if pending is None:
            return
        if failure not in (
            PeerFailure.RESET,
            PeerFailure.UNSUPPORTED,
        ):  # in these cases the replica was reachable
            addresses.on_failure(self, pending.peer)
        match pending.request:
            case VoteRequest() as request:
                elections.on_vote_failure(self, pending.peer, request, failure, now_ms)
            case BeginQuorumEpochRequest():
                read_index.on_failure(self, correlation, now_ms)  # BeginQuorumEpoch is repeated anyway
            case EndQuorumEpochRequest():
                elections.on_end_quorum_failure(self, pending.peer, failure, now_ms)
            case FetchRequest() | FetchSnapshotRequest():
                replication.on_fetch_failure(self, pending.peer, failure, now_ms)
            case VersionsRequest():
                twins.end_search(self, correlation)
                membership.on_versions_failure(self, correlation, pending.peer, failure, now_ms)
            case UpdateVoterRequest() | AddVoterRequest() | RemoveVoterRequest():
                pass  # repeated later if still needed
            case _:
                assert_never(pending.request)

    def _on_proposed(self, event: Proposed, now_ms: int) -> None:
        if not self.leads or event.epoch != self.election.epoch:
            raise RequestRejected(
                ErrorCode.not_controller,
                f"node {self.id} does not lead epoch {event.epoch} (it is {self.role.name.value} in epoch "
                f"{self.election.epoch}); ask the active controller",
            )
        replication.append(self, event.batches)
        replication.after_proposed(self, now_ms)

    # ---- what the parts use --------------------------------------------------------------------------

    def become(self, why: Why, role: Role, election: ElectionState, now_ms: int) -> None:
        """The only place that changes the role: checks the transition, persists, fails the old role's requests."""
        old = self.role
        election = attrs.evolve(
            self.election, epoch=election.epoch, leader_id=election.leader_id, voted=election.voted
        )
        check(next_role(old.name, why) is role.name, f"{why.name} does not make a {role.name.value} replica")
        check(
            election.epoch >= self.election.epoch, f"epoch {election.epoch} is behind {self.election.epoch}"
        )
        for pending in self.outstanding.values():
            if now_ms - pending.sent_ms >= self.config.election_timeout_ms:
                addresses.on_failure(self, pending.peer)  # the role ends before the request times out
        # Identities of addresses hold in every role.
        self.outstanding = {
            number: one
            for number, one in self.outstanding.items()
            if isinstance(one.request, VersionsRequest)
        }
        self.fetch_at_ms = now_ms
        self.role = role
        self.tally.role_changes[old.name, why] += 1
        if election != self.election:
            self.election = election
            self._effects.election = election
        self.note(f"{old.name.value} -> {role.name.value} in epoch {election.epoch}: {why.value}")
        if isinstance(old, Leader):
            replication.fail_parked(self, old)
            membership.fail_change(self, old)
            read_index.fail(self, old)

    def note(self, text: str) -> None:
        self._effects.notes.append(text)

    def warn_once(self, text: str) -> None:
        """Warns once per text. The number of texts is limited, because they quote other nodes."""
        if text not in self.warned and len(self.warned) < _TEXTS_KEPT:
            self.warned.add(text)
            self._effects.warnings.append(text)

    def send(self, peer: Peer, request: Request, now_ms: int) -> Correlation:
        self._last_correlation += 1
        correlation = Correlation(self._last_correlation)
        deadline_ms = now_ms + self.config.request_timeout_ms
        self.outstanding[correlation] = Outstanding(peer, request, now_ms, deadline_ms)
        self._effects.send.append(SendRequest(peer, correlation, request))
        return correlation

    def reply(self, token: Token, response: Response) -> None:
        self._effects.send.append(SendResponse(token, response))

    @property
    def effects(self) -> Effects:
        """The effects of the current step."""
        return self._effects

    def other_voters(self) -> list[Peer]:
        """The other voters by id, except those without a known address."""
        found = []
        for node_id, replica in self.voters.keys.items():
            peer = None if node_id == self.id else addresses.peer_of(self, replica)
            if peer is not None:
                found.append(peer)
        return found

    def wall_ms(self, now_ms: int) -> int:
        return now_ms + self.config.wall_offset_ms

    def next_epoch(self) -> Epoch:
        return Epoch(self.election.epoch + 1)

    def election_timeout(self) -> int:
        """Uniform in [base, 2 × base), as Kafka draws it."""
        base = self.config.election_timeout_ms
        return base + self.rng.randrange(base)
