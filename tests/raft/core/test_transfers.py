"""Responses on a slow link: the timeouts, the leader's view, and the sizes that both sides choose."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.events import ResponseArriving, ResponseReceived, SnapshotCreated, TimePassed
from quorate.raft.core.flow_control.transfers import MIN_TRANSFER_BYTES
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    LeaderAndEpoch,
    VoteResponse,
)
from quorate.raft.messages_codec import response_from_wire, response_to_wire
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

MIB = 1024 * 1024
EPOCH = Epoch(3)
LEADER = LeaderAndEpoch(EPOCH, NodeId(2), endpoint(2))
SNAPSHOT = OffsetAndEpoch(Offset(50), EPOCH)


class Follower(CoreRig):
    """Follows node 2. It always has a fetch outstanding."""

    def __init__(self, me=1):
        super().__init__(me=me)
        self.announce()

    def announce(self):
        self.receive(
            BeginQuorumEpochRequest(epoch=EPOCH, leader_id=NodeId(2), voter=self.core.config.replica)
        )
        return self.answered(BeginQuorumEpochResponse)

    @property
    def pending(self):
        (found,) = [
            (number, one.request)
            for number, one in self.core.outstanding.items()
            if isinstance(one.request, FetchRequest | FetchSnapshotRequest)
        ]
        return found

    def trickle(self, duration_ms, bytes_per_s=100_000):
        for _ in range(duration_ms // 500):
            self.step(ResponseArriving(self.pending[0], bytes_per_s), 500)

    def offer(self, snapshot_id=SNAPSHOT):
        self.step(ResponseReceived(self.pending[0], FetchResponse(leader=LEADER, snapshot_id=snapshot_id)))

    def chunk(self, size=None):
        number, request = self.pending
        response = FetchSnapshotResponse(
            leader=LEADER,
            snapshot_id=request.snapshot_id,
            position=request.position,
            size=10**9,
            data=bytes(size or request.max_bytes),
        )
        self.step(ResponseReceived(number, response))

    def batch(self, size):
        record = ConfigRecord(resource_type=2, resource_name="t", name="k", value="v" * 10_000)
        batch = RecordBatch.seal(
            [record] * (size // 10_000 + 1),
            base_offset=self.core.log.end.offset,
            epoch=EPOCH,
            append_time_ms=0,
        )
        self.step(ResponseReceived(self.pending[0], FetchResponse(leader=LEADER, batches=(batch,))))
        self.flushed()

    def grants_pre_vote(self):
        self.receive(self.vote_request(3, epoch=EPOCH, pre_vote=True))
        return self.answered(VoteResponse).granted


# ---- timeouts


@pytest.mark.parametrize("me", [1, 4], ids=["voter", "observer"])
def test_a_response_that_keeps_arriving_outlasts_all_timeouts(me):
    rig = Follower(me)
    fetch = rig.pending

    rig.trickle(90_000)

    assert (rig.role, rig.pending) == ("follower", fetch)
    rig.batch(20_000)
    assert rig.core.log.end.offset > LOG.offset


def test_a_response_that_stops_arriving_starts_an_election_after_the_fetch_timeout():
    rig = Follower()
    rig.trickle(5_000)

    rig.step(TimePassed(), rig.core.config.fetch_timeout_ms - 1)
    assert rig.role == "follower"
    rig.step(TimePassed(), 1)
    assert rig.role == "prospective"


def test_parts_of_an_abandoned_response_change_nothing():
    rig = Follower()
    number = rig.pending[0]
    rig.batch(1)

    rig.step(ResponseArriving(number, 1), 1_999)
    rig.step(TimePassed(), 1)

    assert rig.role == "prospective"


def test_a_receiving_voter_supports_its_leader_only_while_the_leader_announces_itself():
    """The rest of a response arrives from buffers long after its sender has died."""
    rig = Follower()
    for _ in range(5):
        rig.trickle(1_000)
        rig.announce()
    rig.trickle(1_500)
    assert not rig.grants_pre_vote()

    rig.trickle(500)
    assert rig.grants_pre_vote()


def test_the_rest_of_a_resigned_leaders_response_does_not_postpone_the_election():
    rig = Follower()
    rig.trickle(1_000)
    rig.receive(EndQuorumEpochRequest(epoch=EPOCH, leader_id=NodeId(2), preferred=(KEYS[3], KEYS[1])))

    rig.trickle(500)

    assert rig.role == "prospective"


def test_a_voter_resumes_its_snapshot_after_a_lost_response():
    rig = Follower()
    rig.offer()
    rig.chunk(100)
    rig.until_timeout()
    assert rig.role == "prospective"

    rig.announce()

    assert (rig.pending[1].snapshot_id, rig.pending[1].position) == (SNAPSHOT, 100)


def test_an_observer_resumes_its_snapshot_when_a_newer_one_is_offered():
    rig = Follower(4)
    rig.offer()
    rig.chunk(100)
    rig.until_timeout()
    while not rig.sent(FetchRequest):
        rig.until_timeout()

    rig.offer(OffsetAndEpoch(Offset(60), EPOCH))

    assert (rig.pending[1].snapshot_id, rig.pending[1].position) == (SNAPSHOT, 100)


# ---- the leader's view


def test_a_voter_reports_that_it_is_receiving_until_the_response_is_complete():
    rig = Follower()
    assert not rig.announce().receiving
    rig.trickle(1_000)
    assert response_from_wire(response_to_wire(rig.announce()), "CONTROLLER").receiving
    rig.batch(1)
    assert not rig.announce().receiving


@pytest.mark.parametrize(("receiving", "role"), [(True, "leader"), (False, "resigned")])
def test_a_receiving_voter_counts_for_check_quorum(receiving, role):
    rig = CoreRig()
    rig.become_leader()
    until_ms = rig.now_ms + 10_000
    while rig.role == "leader" and rig.now_ms < until_ms:
        for asked, _ in rig.sent(BeginQuorumEpochRequest)[:1]:
            response = BeginQuorumEpochResponse(leader=rig.core.leader_and_epoch, receiving=receiving)
            rig.step(ResponseReceived(asked.correlation, response))
        rig.until_timeout()

    assert rig.role == role


# ---- the size of requests


@pytest.mark.parametrize("is_snapshot", [False, True])
def test_a_replica_asks_for_what_its_link_carries_and_for_all_again_once_it_is_fast(is_snapshot):
    rig = Follower()
    if is_snapshot:
        rig.offer()
    complete, configured = rig.chunk if is_snapshot else rig.batch, rig.pending[1].max_bytes
    for _ in range(3):
        rig.trickle(500)
        complete(50_000)
        assert rig.pending[1].max_bytes == 50_000

    complete(100)
    assert rig.pending[1].max_bytes == 50_000  # a small response shows nothing
    for _ in range(4):
        complete(rig.pending[1].max_bytes)
    assert rig.pending[1].max_bytes == configured


def test_requests_on_a_fast_link_keep_their_size_however_long_a_turn_takes():
    rig = Follower()
    for _ in range(3):
        rig.step(TimePassed(), 1_500)
        rig.batch(100_000)

    assert rig.pending[1].max_bytes == 8 * MIB


def test_a_request_is_never_smaller_than_the_least_size():
    rig = Follower()
    rig.trickle(500, bytes_per_s=1)
    rig.batch(1)

    assert rig.pending[1].max_bytes == MIN_TRANSFER_BYTES


# ---- the size of responses


@pytest.fixture
def leader():
    rig = CoreRig()
    rig.become_leader()
    for _ in range(20):
        rig.propose()
    rig.flushed()
    rig.fetch(2)
    rig.step(SnapshotCreated(rig.core.log.end))
    return rig


def served(rig, kind, place, later_ms):
    """The limit of the response to observer 4."""
    rig.now_ms += later_ms
    rig.fetch(2)
    if kind == "log":
        rig.fetch(4, offset=11 + place)
        return rig.answered(FetchResponse).read.max_bytes
    request = FetchSnapshotRequest(
        replica=KEYS[4], epoch=rig.epoch, snapshot_id=rig.core.log.end, position=place, max_bytes=1_000_000
    )
    rig.receive(attrs.evolve(request, is_converted=kind == "converted"))
    response = rig.answered(FetchSnapshotResponse)
    assert response.error is ErrorCode.none
    assert (response.read is None) == (kind == "converted")
    return (response.read or response.converted_read).max_bytes


@pytest.mark.parametrize("kind", ["log", "snapshot", "converted"])
def test_the_leader_sends_less_at_each_retry_and_more_when_responses_are_quick(leader, kind):
    assert [served(leader, kind, 0, 2_000) for _ in range(4)] == [
        1_000_000,
        125_000,
        MIN_TRANSFER_BYTES,
        MIN_TRANSFER_BYTES,
    ]
    assert [served(leader, kind, place, 600) for place in (1, 2)] == [MIN_TRANSFER_BYTES] * 2

    quick = [served(leader, kind, place, 10) for place in range(3, 9)]
    assert quick == [MIN_TRANSFER_BYTES << times for times in range(1, 6)] + [1_000_000]


@pytest.mark.parametrize("kind", ["log", "snapshot"])
def test_the_leader_does_not_limit_a_replica_that_advances_slowly(leader, kind):
    assert [served(leader, kind, place, 1_900) for place in range(3)] == [1_000_000] * 3


def test_the_leader_forgets_its_limit_when_the_replica_has_caught_up(leader):
    assert [served(leader, "log", 0, 2_000) for _ in range(2)] == [1_000_000, 125_000]
    leader.now_ms += 1_000
    leader.fetch(4)

    assert served(leader, "log", 5, 1_000) == 1_000_000
