"""A voter of a static quorum: on an empty disk, as the leader of such a voter, and in an upgrade of kraft.version."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOG_START, ReplicaKey
from quorate.metadata.records import KRaftVersionRecord, NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core import fetching
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import ResponseReceived, SnapshotInstalled, TimePassed
from quorate.raft.core.log_interface import LogSummary
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    LeaderAndEpoch,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VoteResponse,
)
from quorate.raft.core.safeguards import addresses, static_quorum
from quorate.raft.core.voters import VoterSet, voter_entry
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

FENCED = ErrorCode.fenced_leader_epoch


def taken_over(voters=(1, 2, 3)):
    election = ElectionState(LOG.epoch, was_voter=True)
    return CoreRig(voters=voters, is_static=True, election=election, endpoints=(endpoint(1),))


def wiped(voters=(1, 2, 3)):
    return CoreRig(voters=voters, is_static=True, log=LOG_START)


def open_request(rig, kind=FetchRequest):
    for _ in range(20):
        for correlation, pending in rig.core.outstanding.items():
            if isinstance(pending.request, kind):
                return correlation, pending
        rig.until_timeout()
    pytest.fail(f"no {kind.__name__} is sent")


def announce(rig, leader_id, epoch):
    rig.receive(
        BeginQuorumEpochRequest(
            epoch=epoch,
            leader_id=leader_id,
            leader_directory_id=KEYS[leader_id].directory_id,
            voter=ReplicaKey(1),
            endpoints=(endpoint(leader_id),),
        )
    )


def report_epochs(rig, epochs):
    """Answers the anonymous Fetches; a voter that is not in `epochs` is empty too. Returns whether they have ended."""
    for _ in range(50):
        if rig.role == "unattached" and not static_quorum.lacks_epoch(rig.core):
            return True
        correlation, pending = open_request(rig)
        if pending.request.replica.id >= 0:
            return True
        if pending.peer.id in epochs:
            response = FetchResponse(
                leader=LeaderAndEpoch(epochs[pending.peer.id], 2, endpoint(2)), error=FENCED
            )
        else:
            peer = wiped()
            announce(peer, 2, 5)
            peer.receive(pending.request)
            response = peer.answered(FetchResponse)
        rig.step(ResponseReceived(correlation, response))
    return False


def serve(rig, *records, is_control=False, **fields):
    correlation, _ = open_request(rig)
    position = {"base_offset": rig.core.log.end.offset, "epoch": rig.epoch, "append_time_ms": 1}
    batches = (RecordBatch.seal(records, **position, is_control=is_control),) if records else ()
    rig.step(
        ResponseReceived(
            correlation, FetchResponse(leader=rig.core.leader_and_epoch, batches=batches, **fields)
        )
    )


def grants(rig):
    rig.receive(rig.vote_request(3, epoch=rig.epoch + 1, last=rig.core.log.end, voter=ReplicaKey(1)))
    return rig.answered(VoteResponse).granted


def following_on_an_empty_disk():
    rig = wiped()
    assert report_epochs(rig, {2: 5, 3: 5})
    announce(rig, 2, 5)
    return rig


def test_only_a_directory_with_a_history_votes():
    assert grants(taken_over())
    assert not grants(wiped())


def test_a_restart_does_not_give_an_empty_voter_its_vote():
    assert not grants(CoreRig(is_static=True, log=LOG_START, election=wiped().last.election))


@pytest.mark.parametrize(
    ("high_watermark", "is_flushed", "votes"), [(1, True, True), (1, False, False), (2, True, False)]
)
def test_an_empty_voter_votes_once_all_commits_are_on_its_disk(high_watermark, is_flushed, votes):
    rig = following_on_an_empty_disk()
    serve(rig, NoOpRecord(version=0), high_watermark=high_watermark)
    if is_flushed:
        rig.flushed()

    assert grants(rig) is votes


def test_a_snapshot_alone_does_not_restore_the_vote():
    rig = following_on_an_empty_disk()
    serve(rig, snapshot_id=LOG, high_watermark=LOG.offset)
    chunk = FetchSnapshotResponse(
        leader=rig.core.leader_and_epoch, snapshot_id=LOG, size=1, position=0, data=b"x"
    )
    rig.step(ResponseReceived(open_request(rig, FetchSnapshotRequest)[0], chunk))
    rig.step(SnapshotInstalled(LogSummary(LOG.offset, LOG, (), (LOG,), ())))
    assert rig.core.is_voter
    assert not rig.core.may_vote

    announce(rig, 3, 6)
    serve(rig)  # this leader has no high watermark yet, and may have later commits than the snapshot
    assert not rig.core.may_vote

    serve(rig, NoOpRecord(version=0))
    assert not rig.core.may_vote
    rig.flushed()
    assert grants(rig)


@pytest.mark.parametrize(("size", "needed"), [(3, 2), (4, 2), (5, 3)])
def test_an_empty_voter_fetches_only_after_a_voter_of_every_majority_has_responded(size, needed):
    rig = wiped(range(1, size + 1))
    announce(rig, 2, 5)

    assert not report_epochs(rig, dict.fromkeys(range(2, 1 + needed), 5))
    assert report_epochs(rig, dict.fromkeys(range(2, 2 + needed), 5))
    assert open_request(rig)[1].request.replica == KEYS[1]


def test_an_empty_voter_leaves_a_deposed_leader_and_waits_for_an_announcement():
    rig = wiped()
    announce(rig, 3, 5)
    assert report_epochs(rig, {2: 6, 3: 5})
    announce(rig, 3, 5)

    assert (rig.role, rig.epoch, rig.sent(FetchRequest)) == ("unattached", 6, [])
    assert not fetching.may_fetch(rig.core)


def test_a_leader_forgets_what_a_lost_disk_has_acknowledged():
    rig = taken_over()
    rig.become_leader()
    rig.fetch(2)
    rig.fetch(2, offset=0, last_epoch=0)
    rig.flushed()
    assert rig.core.high_watermark is None

    rig.fetch(2)
    assert rig.core.high_watermark == LOG.offset + 1  # the epoch began without a record of the voters


def test_a_former_leader_is_still_reached_on_a_new_disk():
    rig = taken_over()
    announce(rig, 2, 5)

    assert addresses.other_voters(rig.core)[0].accepts(attrs.evolve(KEYS[2], directory_id=uuid.UUID(int=99)))


@pytest.mark.parametrize(
    ("error", "requests"),
    [
        (ErrorCode.none, 1),
        (ErrorCode.unsupported_version, 1),
        (ErrorCode.invalid_request, 2),
        (ErrorCode.request_timed_out, 10),
    ],
)
def test_each_leader_learns_the_directory_id(error, requests):
    rig = taken_over()
    for epoch, leader_id in [(5, 2), (6, 3)]:
        announce(rig, leader_id, epoch)
        updates = []
        for _ in range(10):
            rig.now_ms += 1000
            serve(rig)
            for sent, request in rig.sent(UpdateVoterRequest):
                updates.append((sent.peer.id, request.voter, request.kraft_versions))
                response = UpdateVoterResponse(leader=rig.core.leader_and_epoch, error=error)
                rig.step(ResponseReceived(sent.correlation, response))
            rig.step(TimePassed())

        assert updates == [(leader_id, KEYS[1], (0, 1))] * requests


def test_the_configured_voters_apply_again_if_an_upgrade_is_truncated():
    rig = taken_over()
    announce(rig, 2, 5)
    voters = VoterSet.of(voter_entry(KEYS[node_id], (endpoint(node_id),), (0, 1)) for node_id in (1, 2, 3))
    serve(rig, KRaftVersionRecord(k_raft_version=1), voters.record(), is_control=True)
    rig.flushed()
    assert rig.core.voters == voters

    announce(rig, 3, 6)
    serve(rig, diverging=LOG)
    assert rig.core.log.voters.is_static
    assert grants(rig)
