"""Snapshots: section 7 of the Raft paper, and KIP-630, which pulls what InstallSnapshot pushes."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.records import KRaftVersionRecord, VotersRecord
from quorate.raft.core.effects import DropPrefix, SnapshotChunk
from quorate.raft.core.events import (
    LogFlushed,
    ResponseReceived,
    RetentionReached,
    SnapshotCreated,
    SnapshotInstalled,
    TimePassed,
)
from quorate.raft.core.log_interface import EpochStart, LogSummary
from quorate.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    LeaderAndEpoch,
    LogRead,
    SnapshotRead,
    VoteResponse,
)
from quorate.raft.core.roles import Leader
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint
from tests.paper.roles import answer_fetch, batch, following
from tests.paper.voter_changes import leading

OLD = OffsetAndEpoch(Offset(6), Epoch(3))
NEW = OffsetAndEpoch(Offset(8), Epoch(3))
FETCHED = OffsetAndEpoch(Offset(20), Epoch(4))
"""What the leader of epoch 4 offers to a follower whose log ends at 10."""


def compacted() -> CoreRig:
    """A leader whose log begins at its older snapshot."""
    rig = CoreRig(snapshots=(OLD, NEW))
    rig.become_leader()
    rig.flushed()
    return rig


def fetching() -> CoreRig:
    """A follower that was offered a snapshot, and has asked for its first part."""
    rig = following()
    answer_fetch(rig, snapshot_id=FETCHED)
    return rig


def answer_part(rig: CoreRig, data: bytes, size: int, **changes: object) -> None:
    one, request = rig.sent(FetchSnapshotRequest)[0]
    response = FetchSnapshotResponse(
        leader=LeaderAndEpoch(rig.epoch, NodeId(2), endpoint(2)),
        snapshot_id=request.snapshot_id,
        position=request.position,
        size=size,
        data=data,
    )
    rig.step(ResponseReceived(one.correlation, attrs.evolve(response, **changes)))  # type: ignore[arg-type]


def installed(rig: CoreRig, voters: tuple[int, ...] = (1, 2, 3)) -> None:
    """The disk's report: the log restarts at the snapshot's end, with the snapshot's voters."""
    members = tuple(CoreRig(voters=voters).core.voters.voters.values())
    before = Offset(FETCHED.offset - 1)
    control = ((before, KRaftVersionRecord(k_raft_version=1)), (before, VotersRecord(voters=members)))
    summary = LogSummary(FETCHED.offset, FETCHED, (), (FETCHED,), control)
    rig.step(SnapshotInstalled(summary))


def request_part(rig: CoreRig, **changes: object) -> FetchSnapshotRequest:
    request = FetchSnapshotRequest(
        replica=KEYS[2], epoch=rig.epoch, snapshot_id=NEW, position=0, max_bytes=100
    )
    return attrs.evolve(request, **changes)  # type: ignore[arg-type]


# ---- taking one


def test_a_snapshot_covers_committed_entries_only() -> None:
    """7: "covering just the committed entries in its log"; KIP-630: not beyond the high watermark."""
    rig = leading()
    end = rig.core.log.end
    rig.propose()
    with pytest.raises(InvariantViolated, match="beyond what is committed and flushed"):
        rig.step(SnapshotCreated(OffsetAndEpoch(Offset(end.offset + 1), end.epoch)))


def test_a_snapshot_covers_only_locally_flushed_entries() -> None:
    """Otherwise a crash could leave a log that ends before its snapshot."""
    rig = leading()
    rig.propose()
    for node in (2, 3):
        rig.fetch(node)
    end = rig.core.log.end
    assert rig.core.high_watermark == end.offset
    with pytest.raises(InvariantViolated, match="committed and flushed"):
        rig.step(SnapshotCreated(end))


def test_a_follower_takes_its_own_snapshots() -> None:
    """7: "Each server takes snapshots independently": a follower as well."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(9))
    rig.step(SnapshotCreated(OLD))
    assert rig.core.log.newest_snapshot == OLD


def test_the_log_may_begin_where_a_snapshot_ends() -> None:
    """7: "it may delete all log entries up through the last included index"; the operator sets the retention."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(9))
    rig.step(SnapshotCreated(OLD))
    rig.step(SnapshotCreated(NEW))
    assert (rig.last.drop_prefix, rig.core.log.start) == (None, 0)
    rig.step(RetentionReached(OLD))
    assert rig.last.drop_prefix == DropPrefix(OLD.offset, ())
    assert rig.core.log.start == OLD.offset


def test_retention_deletes_older_snapshots_with_the_log_prefix() -> None:
    """7: "as well as any prior snapshot"."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(9))
    third = OffsetAndEpoch(Offset(9), Epoch(3))
    for one in (OLD, NEW, third):
        rig.step(SnapshotCreated(one))
    rig.step(RetentionReached(NEW))
    assert rig.last.drop_prefix == DropPrefix(NEW.offset, (OLD,))
    assert rig.core.log.snapshots == (NEW, third)


def test_a_known_snapshot_or_one_before_the_log_start_is_not_added() -> None:
    """KIP-630: one of an offset below the log's start is of no use."""
    rig = CoreRig(snapshots=(OLD, NEW))
    useless = OffsetAndEpoch(Offset(3), Epoch(3))
    for one, dropped in ((NEW, None), (useless, DropPrefix(OLD.offset, (useless,)))):
        rig.step(SnapshotCreated(one))
        assert rig.core.log.snapshots == (OLD, NEW)
        assert rig.last.drop_prefix == dropped


# ---- when the leader sends one


@pytest.mark.parametrize(
    ("offset", "epoch", "sent"),
    [
        (0, 0, True),  # from nothing: cheaper than a replay
        (3, 3, True),  # the leader has discarded what follows
        (6, 2, True),  # at the start, with another history below it
        (9, 2, True),  # its last epoch is older than what lies before the start: they diverge below it
        (6, 3, False),
        (8, 3, False),
    ],
)
def test_a_fetch_before_the_log_start_gets_the_newest_snapshot(offset: int, epoch: int, sent: bool) -> None:
    """7: "when the leader has already discarded the next log entry"; KIP-630, Fetch: SnapshotId."""
    rig = compacted()
    rig.fetch(2, offset=offset, last_epoch=epoch)
    response = rig.answered(FetchResponse)
    assert response.snapshot_id == (NEW if sent else None)
    end = rig.core.log.end.offset
    assert response.read == (None if sent else LogRead(Offset(offset), end, 1_000_000))
    assert response.diverging is None


@pytest.mark.parametrize(("last_epoch", "gets_snapshot"), [(2, True), (3, False)])
def test_a_log_that_starts_before_its_snapshots_asks_for_no_truncation_at_its_start(
    last_epoch: int, gets_snapshot: bool
) -> None:
    """KIP-630, Fetch: SnapshotId. After a restart the log starts at its oldest segment, where no snapshot ends. That
    offset may lie inside a batch of a replica whose last epoch is older."""
    snapshot_id = OffsetAndEpoch(Offset(6), Epoch(3))
    rig = CoreRig(snapshots=(snapshot_id,), epochs=(EpochStart(Epoch(3), Offset(2)),))
    rig.core.log.start = Offset(2)
    rig.become_leader()
    rig.fetch(2, offset=4, last_epoch=last_epoch)

    response = rig.answered(FetchResponse)
    assert (response.snapshot_id, response.diverging) == (snapshot_id if gets_snapshot else None, None)


def test_a_log_that_diverges_after_the_log_start_is_truncated_without_a_snapshot() -> None:
    """KIP-630, Fetch: DivergingEpoch where the common point is in the log."""
    rig = CoreRig(
        snapshots=(OffsetAndEpoch(Offset(2), Epoch(1)),),
        epochs=(EpochStart(Epoch(1), Offset(2)), EpochStart(Epoch(3), Offset(6))),
    )
    rig.become_leader()
    rig.fetch(2, offset=9, last_epoch=2)
    response = rig.answered(FetchResponse)
    assert (response.snapshot_id, response.diverging) == (None, OffsetAndEpoch(Offset(6), Epoch(1)))


def test_a_fetch_that_gets_a_snapshot_acknowledges_nothing() -> None:
    """KIP-630: only a valid Fetch moves the high watermark."""
    rig = compacted()
    rig.fetch(2, offset=9, last_epoch=2)
    role = rig.core.role
    assert isinstance(role, Leader)
    assert role.progress[KEYS[2]].end_offset is None


def test_the_formatted_snapshot_is_never_sent() -> None:
    """KIP-853: 0-0 is for its own node; its voters are in the log."""
    rig = CoreRig(snapshots=(LOG_START,))
    rig.become_leader()
    rig.fetch(2, offset=0, last_epoch=0)
    response = rig.answered(FetchResponse)
    assert response.snapshot_id is None
    assert response.read is not None
    rig.receive(request_part(rig, snapshot_id=LOG_START))
    assert rig.answered(FetchSnapshotResponse).error is ErrorCode.snapshot_not_found


# ---- FetchSnapshot at the leader


def test_fetch_snapshot_reads_at_the_requested_position() -> None:
    """KIP-630, FetchSnapshot: by position, with a limit in bytes."""
    rig = compacted()
    rig.receive(request_part(rig, position=50))
    response = rig.answered(FetchSnapshotResponse)
    assert (response.error, response.read) == (ErrorCode.none, SnapshotRead(NEW, 50, 100))


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        ({"epoch": Epoch(3)}, ErrorCode.fenced_leader_epoch),
        ({"epoch": Epoch(9)}, ErrorCode.unknown_leader_epoch),
        ({"snapshot_id": OffsetAndEpoch(Offset(7), Epoch(3))}, ErrorCode.snapshot_not_found),
        ({"snapshot_id": OffsetAndEpoch(Offset(8), Epoch(2))}, ErrorCode.snapshot_not_found),
        ({"position": -1}, ErrorCode.position_out_of_range),
    ],
)
def test_fetch_snapshot_rejects_invalid_requests_and_names_the_leader(
    change: dict[str, object], expected: ErrorCode
) -> None:
    """KIP-630, FetchSnapshot errors. A position beyond the end is detected when the bytes are read."""
    rig = compacted()
    rig.receive(request_part(rig, **change))
    response = rig.answered(FetchSnapshotResponse)
    assert (response.error, response.read) == (expected, None)
    assert response.leader == LeaderAndEpoch(Epoch(4), NodeId(1), endpoint(1))


def test_a_follower_rejects_fetch_snapshot_and_names_the_leader() -> None:
    """KIP-630, FetchSnapshot: NOT_LEADER_OR_FOLLOWER, and who leads."""
    rig = following()
    rig.receive(request_part(rig))
    response = rig.answered(FetchSnapshotResponse)
    assert response.error is ErrorCode.not_leader_or_follower
    assert response.leader.leader_id == 2


def test_fetch_snapshot_counts_for_check_quorum() -> None:
    """KIP-630 with check quorum: a follower that takes long over a snapshot must not cost its leader the epoch."""
    rig = compacted()
    for _ in range(4):
        rig.step(TimePassed(), 2_000)
        rig.receive(request_part(rig))
    assert rig.role == "leader"


# ---- FetchSnapshot at the follower


def test_an_offered_snapshot_is_fetched_from_position_zero() -> None:
    """7, InstallSnapshot 2: a new snapshot begins at offset 0. KIP-630: no Fetch is sent meanwhile."""
    rig = fetching()
    ((one, request),) = rig.sent(FetchSnapshotRequest)
    assert (one.peer.id, request.snapshot_id, request.position) == (2, FETCHED, 0)
    assert not rig.sent(FetchRequest)


def test_each_snapshot_chunk_is_written_at_its_position_and_the_next_is_requested() -> None:
    """7, InstallSnapshot 3 and 4: "Write data into snapshot file at given offset", "wait for more data chunks"."""
    rig = fetching()
    answer_part(rig, b"abc", size=5)
    assert rig.last.snapshot_chunk == SnapshotChunk(FETCHED, 0, b"abc")
    assert rig.last.install_snapshot is None
    assert rig.sent(FetchSnapshotRequest)[0][1].position == 3
    answer_part(rig, b"de", size=5)
    assert rig.last.snapshot_chunk == SnapshotChunk(FETCHED, 3, b"de")
    assert rig.last.install_snapshot == FETCHED


def test_each_snapshot_chunk_resets_the_fetch_timeout() -> None:
    """KIP-630: a chunk resets the fetch timer."""
    rig = fetching()
    for _ in range(4):
        asked = rig.last
        rig.step(TimePassed(), 1_500)
        rig.last = asked
        answer_part(rig, b"a", size=9)
    assert rig.role == "follower"


@pytest.mark.parametrize(
    "changes",
    [
        {"error": ErrorCode.snapshot_not_found, "data": b""},
        {"error": ErrorCode.position_out_of_range, "data": b""},
        {"snapshot_id": OffsetAndEpoch(Offset(21), Epoch(4))},
        {"position": 1},
    ],
)
def test_a_missing_or_unexpected_chunk_ends_the_snapshot_fetch(changes: dict[str, object]) -> None:
    """KIP-630: on SNAPSHOT_NOT_FOUND the follower fetches from its log again; what was not asked for is not taken."""
    rig = fetching()
    answer_part(rig, **{"data": b"abc", "size": 5, **changes})  # type: ignore[arg-type]
    assert rig.last.snapshot_chunk is None
    rig.step(TimePassed(), rig.core.config.retry_backoff_ms)
    assert [request.offset for _, request in rig.sent(FetchRequest)] == [10]


def test_a_newer_leader_ends_the_snapshot_fetch() -> None:
    """7, InstallSnapshot 1: a smaller term is rejected: an older leader's snapshot may be obsolete."""
    rig = fetching()
    one, _ = rig.sent(FetchSnapshotRequest)[0]
    newer = LeaderAndEpoch(Epoch(6), NodeId(3), endpoint(3))
    response = FetchSnapshotResponse(leader=newer, snapshot_id=FETCHED, position=0, size=3, data=b"abc")
    rig.step(ResponseReceived(one.correlation, response))
    assert rig.last.snapshot_chunk is None
    assert rig.last.install_snapshot is None
    assert [(one.peer.id, request.epoch) for one, request in rig.sent(FetchRequest)] == [(3, 6)]


def test_the_log_restarts_at_the_end_of_the_snapshot() -> None:
    """7, InstallSnapshot 7: "Discard the entire log"; KIP-630: start, end and high watermark are its end."""
    rig = fetching()
    answer_part(rig, b"abc", size=3)
    installed(rig)
    log = rig.core.log
    assert (log.start, log.end, log.flushed_end) == (20, FETCHED, 20)
    assert rig.last.committed == rig.core.high_watermark == 20
    (_, request) = rig.sent(FetchRequest)[0]
    assert (request.offset, request.last_fetched_epoch) == (20, 4)


def test_an_installed_snapshot_replaces_the_voters() -> None:
    """7, InstallSnapshot 8: "load snapshot's cluster configuration"."""
    rig = fetching()
    answer_part(rig, b"abc", size=3)
    installed(rig, voters=(2, 3, 4))
    assert rig.core.voters.ids == (2, 3, 4)
    assert not rig.core.is_voter


def test_an_event_during_a_snapshot_install_violates_an_invariant() -> None:
    """A response or vote during the install would refer to a log that is being replaced."""
    rig = fetching()
    answer_part(rig, b"abc", size=3)
    with pytest.raises(InvariantViolated, match="a snapshot is being installed"):
        rig.receive(rig.vote_request(3, epoch=9))


def test_a_flush_from_before_a_snapshot_install_is_ignored() -> None:
    rig = following()
    answer_fetch(rig, batches=(batch(10, 3),))
    old = LogFlushed(Offset(11), rig.core.log.generation)
    rig.flushed()
    answer_fetch(rig, snapshot_id=FETCHED)
    answer_part(rig, b"abc", size=3)
    installed(rig)
    rig.step(old)
    assert any("ignores a flush" in one for one in rig.last.notes)


def test_a_snapshot_that_turned_out_damaged_is_fetched_again() -> None:
    """KIP-630: validated before it is used: the log stays what it was, and Fetch asks again."""
    rig = fetching()
    answer_part(rig, b"abc", size=3)
    before = LogSummary(Offset(0), LOG, (EpochStart(Epoch(3), Offset(0)),), (), ())
    rig.step(SnapshotInstalled(before))
    assert rig.core.log.end == LOG
    assert rig.core.high_watermark is None
    rig.step(TimePassed(), rig.core.config.retry_backoff_ms)
    assert rig.sent(FetchRequest)[0][1].offset == 10


def test_a_fetched_snapshot_below_the_high_watermark_violates_an_invariant() -> None:
    """Figure 3, State Machine Safety: it would undo what was applied."""
    rig = following()
    answer_fetch(rig, high_watermark=Offset(9))
    with pytest.raises(InvariantViolated, match="below the high watermark 9"):
        answer_fetch(rig, snapshot_id=NEW)


def test_a_vote_compares_the_candidates_log_with_the_end_of_the_snapshot() -> None:
    """7 with 5.4.1: "last included index and term" stand for the log that they replaced."""
    rig = fetching()
    answer_part(rig, b"abc", size=3)
    installed(rig)
    rig.receive(rig.vote_request(3, epoch=9, last=OffsetAndEpoch(Offset(19), Epoch(4))))
    assert not rig.answered(VoteResponse).granted
    rig.receive(rig.vote_request(2, epoch=9, last=FETCHED))
    assert rig.answered(VoteResponse).granted
