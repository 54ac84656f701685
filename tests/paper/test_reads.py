"""The read index (Ongaro's thesis, 6.4): what a leader must know before it answers a read, one test a sentence."""

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId
from quorate.raft.core.effects import ReadResult, SendRequest
from quorate.raft.core.events import (
    PeerFailure,
    ReadId,
    ReadRequested,
    RequestFailed,
    ResponseReceived,
    TimePassed,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    LeaderAndEpoch,
    RemoveVoterRequest,
)
from quorate.raft.core.roles import Leader
from tests.paper import voter_changes
from tests.paper.rig import KEYS, CoreRig, endpoint
from tests.paper.roles import following


def leading(*, committed: bool = True) -> CoreRig:
    rig = CoreRig()
    rig.become_leader()
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        agree(rig, sent)
    if committed:
        rig.flushed()
        rig.fetch(2)
    return rig


def read(rig: CoreRig, number: int = 1) -> list[SendRequest]:
    """Submits a read, and returns the requests that the leader sends to confirm it."""
    rig.step(ReadRequested(ReadId(number)))
    return [sent for sent, _ in rig.sent(BeginQuorumEpochRequest)]


def agree(rig: CoreRig, asked: SendRequest, error: ErrorCode = ErrorCode.none) -> None:
    leader = LeaderAndEpoch(rig.epoch, NodeId(1), endpoint(1))
    response = BeginQuorumEpochResponse(leader=leader, error=error)
    rig.step(ResponseReceived(asked.correlation, response))


def answers(rig: CoreRig) -> list[tuple[int, int | None]]:
    return [(one.read_id, one.index) for one in rig.last.reads]


def test_a_read_is_confirmed_when_a_majority_acknowledges_the_leader() -> None:
    rig = leading()
    first, _ = read(rig)
    assert answers(rig) == []
    agree(rig, first)
    assert answers(rig) == [(1, rig.core.high_watermark)]


def test_a_new_leaders_read_index_covers_all_earlier_epochs() -> None:
    rig = leading(committed=False)
    role = rig.core.role
    assert isinstance(role, Leader)
    assert not role.high_watermark_known
    first, _ = read(rig)
    agree(rig, first)
    assert answers(rig) == [(1, role.epoch_start + 1)]


def test_a_response_to_an_earlier_announcement_confirms_no_read() -> None:
    rig = leading()
    rig.step(TimePassed(), later_ms=rig.core.config.fetch_timeout_ms // 2)
    announced = [sent for sent, _ in rig.sent(BeginQuorumEpochRequest)]
    assert announced
    read(rig)
    for sent in announced:
        agree(rig, sent)
        assert answers(rig) == []


def test_a_fetch_confirms_no_read() -> None:
    """Its sender may have sent it, and then have voted for somebody else."""
    rig = leading()
    read(rig)
    for node in (2, 3):
        rig.fetch(node)
        assert answers(rig) == []


def test_a_running_confirmation_round_does_not_serve_later_reads() -> None:
    rig = leading()
    first, _ = read(rig, 1)
    assert read(rig, 2) == [], "it waits for the next round"
    agree(rig, first)
    assert answers(rig) == [(1, rig.core.high_watermark)]
    second, _ = [sent for sent, _ in rig.sent(BeginQuorumEpochRequest)]
    agree(rig, second)
    assert answers(rig) == [(2, rig.core.high_watermark)]


def test_one_confirmation_round_serves_all_waiting_reads() -> None:
    rig = leading()
    first, _ = read(rig, 1)
    for number in (2, 3, 4):
        read(rig, number)
    agree(rig, first)
    second, _ = [sent for sent, _ in rig.sent(BeginQuorumEpochRequest)]
    agree(rig, second)
    assert [number for number, _ in answers(rig)] == [2, 3, 4]


def test_a_deposed_leader_rejects_waiting_reads() -> None:
    rig = leading()
    first, _ = read(rig, 1)
    read(rig, 2)
    newer = LeaderAndEpoch(Epoch(rig.epoch + 1), NodeId(2), endpoint(2))
    rig.step(ResponseReceived(first.correlation, BeginQuorumEpochResponse(leader=newer)))
    assert sorted(answers(rig)) == [(1, None), (2, None)]


def test_a_non_leader_rejects_a_read_at_once() -> None:
    rig = following(leader=2, epoch=4)
    read(rig)
    assert rig.last.reads == [ReadResult(ReadId(1), None)]


def test_a_replica_with_another_directory_id_confirms_no_read() -> None:
    """INVALID_VOTER_KEY: it has the voter's id, and another disk."""
    rig = leading()
    asked = read(rig)
    for sent in asked:
        agree(rig, sent, ErrorCode.invalid_voter_key)
        assert answers(rig) == []


def test_a_voter_that_knows_no_leader_confirms_no_read() -> None:
    rig = leading()
    for sent in read(rig):
        rig.step(
            ResponseReceived(sent.correlation, BeginQuorumEpochResponse(leader=LeaderAndEpoch(rig.epoch)))
        )
        assert answers(rig) == []


def test_a_removed_voter_confirms_no_read() -> None:
    rig = voter_changes.leading()
    voter_changes.ask(rig, voter_changes.ADD_4)
    voter_changes.say_versions(rig)
    rig.flushed()
    rig.fetch(2)
    rig.fetch(4)
    asked = {sent.peer.id: sent for sent in read(rig)}
    agree(rig, asked[NodeId(3)])
    assert answers(rig) == [], "two of four"
    rig.receive(RemoveVoterRequest(voter=KEYS[3]))
    rig.step(RequestFailed(asked[NodeId(2)].correlation, PeerFailure.RESET))
    assert answers(rig) == [], "one of three"
    agree(rig, asked[NodeId(4)])
    assert [number for number, _ in answers(rig)] == [1]


def test_a_confirmation_without_a_response_is_retried() -> None:
    rig = leading()
    for sent in read(rig):
        rig.step(RequestFailed(sent.correlation, PeerFailure.RESET))
    assert answers(rig) == []
    rig.step(TimePassed(), later_ms=rig.core.config.retry_backoff_ms)
    first, *_ = [sent for sent, _ in rig.sent(BeginQuorumEpochRequest)]
    agree(rig, first)
    assert answers(rig) == [(1, rig.core.high_watermark)]


def test_the_next_deadline_is_the_retry_of_a_confirmation() -> None:
    rig = leading()
    for sent in read(rig):
        rig.step(RequestFailed(sent.correlation, PeerFailure.RESET))
    again_ms = rig.now_ms + rig.core.config.retry_backoff_ms
    rig.step(TimePassed(), later_ms=15)  # by then a parked Fetch has got its response
    assert rig.core.next_deadline() == again_ms


def test_a_sole_voter_confirms_reads_without_messages() -> None:
    rig = CoreRig(voters=(1,))
    rig.until_timeout()
    rig.flushed()
    assert read(rig) == []
    assert answers(rig) == [(1, rig.core.high_watermark)]


@pytest.mark.parametrize("nodes", [(2,), (2, 3)])
def test_a_leader_that_removed_itself_does_not_count_itself_for_reads(nodes: tuple[int, ...]) -> None:
    rig = leading()
    rig.receive(RemoveVoterRequest(voter=KEYS[1]))
    asked = {sent.peer.id: sent for sent in read(rig)}
    found = []
    for node in nodes:
        agree(rig, asked[NodeId(node)])
        found += answers(rig)
    assert [number for number, _ in found] == ([1] if len(nodes) == 2 else [])


def test_a_read_of_a_former_leadership_is_never_confirmed_later() -> None:
    rig = leading()
    first, _ = read(rig, 1)
    rig.receive(rig.vote_request(2, epoch=rig.epoch + 1))
    assert answers(rig) == [(1, None)]
    rig.step(ResponseReceived(first.correlation, BeginQuorumEpochResponse(leader=_me(rig))))
    assert answers(rig) == []


def _me(rig: CoreRig) -> LeaderAndEpoch:
    return LeaderAndEpoch(rig.epoch, NodeId(1), endpoint(1))
