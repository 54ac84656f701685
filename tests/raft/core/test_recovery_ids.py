"""Two logs of one cluster: what comes from the other one changes nothing here, but may end an observer's copy."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.ids import Epoch, NodeId, OffsetAndEpoch, ReplicaKey, quorum_name
from quorate.metadata.records import VersionRange, Voter
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.effects import Effects, RejectClusterId
from quorate.raft.core.events import RequestReceived, ResponseReceived, Token
from quorate.raft.core.messages import (
    AddVoterRequest,
    BeginQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    Request,
)
from quorate.raft.core.replication import is_unelected
from quorate.raft.core.safeguards.recovery_ids import first_epoch
from quorate.raft.messages_codec import request_to_wire, response_from_wire, response_to_wire
from tests.metadata.records.building import recovery, recovery_batches
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint
from tests.raft.core.steps import REQUESTS, fetch_of

OURS, THEIRS = uuid.UUID(int=1001), uuid.UUID(int=1002)
OLD, MINE, OTHER = (quorum_name("c", one) for one in (None, OURS, THEIRS))


def receive(rig: CoreRig, request: Request, said: str | None) -> Effects:
    return rig.step(RequestReceived(Token(99), request, said))


@pytest.mark.parametrize("kind", REQUESTS)
@pytest.mark.parametrize(("own", "said"), [(None, OTHER), (OURS, OTHER), (OURS, OLD)])
def test_a_request_with_another_recovery_id_is_rejected_and_changes_nothing(
    kind: str, own: uuid.UUID | None, said: str
) -> None:
    rig = CoreRig(recovery_id=own)
    before = rig.core.election, rig.core.role
    effects = receive(rig, REQUESTS[kind](rig), said)

    assert (rig.core.election, rig.core.role) == before
    assert effects.send == [RejectClusterId(Token(99))]


@pytest.mark.parametrize("kind", REQUESTS)
def test_a_request_with_the_same_recovery_id_is_accepted(kind: str) -> None:
    rig = CoreRig(recovery_id=OURS)
    receive(rig, REQUESTS[kind](rig), MINE)

    assert rig.epoch == 5000


def test_operators_and_readers_need_only_the_cluster_id() -> None:
    rig = CoreRig(recovery_id=OURS)
    reader = fetch_of(ReplicaKey(NodeId(-1)))
    receive(rig, reader, OLD)
    assert rig.answered(FetchResponse).recovery_id == OURS
    assert rig.answered(FetchResponse).error is not ErrorCode.inconsistent_topic_id
    effects = receive(rig, AddVoterRequest(voter=KEYS[4], endpoints=(endpoint(4),)), OLD)
    assert RejectClusterId(Token(99)) not in effects.send
    effects = receive(rig, AddVoterRequest(voter=KEYS[4], endpoints=(endpoint(4),)), "another cluster")
    assert effects.send == [RejectClusterId(Token(99))]


def test_a_fetch_with_another_recovery_id_is_told_the_current_one() -> None:
    rig = CoreRig(recovery_id=OURS)
    receive(rig, fetch_of(KEYS[4]), OLD)

    answer = rig.answered(FetchResponse)
    assert (answer.error, answer.recovery_id, answer.read) == (ErrorCode.inconsistent_topic_id, OURS, None)
    assert receive(rig, fetch_of(KEYS[4]), "another cluster").send == [RejectClusterId(Token(99))]


def answer_fetch(rig: CoreRig, recovery_id: uuid.UUID | None, epoch: int) -> Effects:
    """The Fetch that is under way is answered by a replica of that log."""
    while not rig.sent(FetchRequest):
        rig.until_timeout()
    ((asked, _),) = rig.sent(FetchRequest)
    answer = FetchResponse(
        leader=LeaderAndEpoch(Epoch(epoch), NodeId(3), endpoint(3)),
        error=ErrorCode.inconsistent_topic_id,
        recovery_id=recovery_id,
    )
    return rig.step(ResponseReceived(asked.correlation, answer))


def test_an_observer_discards_a_log_that_a_recovery_replaced() -> None:
    rig = CoreRig(me=4)
    effects = answer_fetch(rig, THEIRS, 1003)

    assert effects.superseded_by == THEIRS
    assert rig.epoch == LOG.epoch, "what is on the disk of the new epoch is the next life's business"


@pytest.mark.parametrize(
    ("own", "theirs", "epoch"), [(None, THEIRS, 3), (OURS, THEIRS, 2), (OURS, None, 5000)]
)
def test_an_observer_ignores_a_quorum_from_before_the_recovery(
    own: uuid.UUID | None, theirs: uuid.UUID | None, epoch: int
) -> None:
    """An old quorum of the same cluster may still run, or run again."""
    rig = CoreRig(me=4, recovery_id=own)
    effects = answer_fetch(rig, theirs, epoch)

    assert effects.superseded_by is None
    assert rig.epoch == LOG.epoch
    assert any("left behind" in note for note in effects.warnings)


def test_a_voter_ignores_a_recovered_quorum_and_logs_the_remedy() -> None:
    rig = CoreRig(me=1)
    receive(
        rig,
        BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(3), voter=KEYS[1], endpoints=(endpoint(3),)),
        OLD,
    )
    effects = answer_fetch(rig, THEIRS, 1003)

    assert effects.superseded_by is None
    assert rig.epoch == 4
    assert any("storage join" in note for note in effects.warnings)


VOTER = Voter(
    voter_id=NodeId(3),
    voter_directory_id=uuid.UUID(int=77),
    endpoints=(endpoint(3),),
    kraft_version_feature=VersionRange(min_supported_version=0, max_supported_version=1),
)


def beginning(by_hand: bool) -> RecordBatch:
    control, _ = recovery_batches(
        OffsetAndEpoch(LOG.offset, LOG.epoch), VOTER, recovery(7, epoch=1003), append_time_ms=0
    )
    if by_hand:
        return control
    leader, *rest = control.records()
    elected = attrs.evolve(leader, granting_voters=leader.voters)  # type: ignore[union-attr, arg-type]
    return RecordBatch.seal(
        [elected, *rest],
        base_offset=control.base_offset,
        epoch=control.epoch,
        append_time_ms=0,
        is_control=True,
    )


@pytest.mark.parametrize("by_hand", [True, False])
def test_a_disjoint_voter_set_is_accepted_only_from_a_recovery(by_hand: bool) -> None:
    rig = CoreRig(me=4)
    while not rig.sent(FetchRequest):
        rig.until_timeout()
    ((asked, _),) = rig.sent(FetchRequest)
    leader = LeaderAndEpoch(Epoch(1004), NodeId(3), endpoint(3))
    rig.step(ResponseReceived(asked.correlation, FetchResponse(leader=leader)))
    ((asked, _),) = rig.sent(FetchRequest)
    batch = beginning(by_hand)
    answer = FetchResponse(leader=leader, high_watermark=batch.end_offset, batches=(batch,))
    assert is_unelected(batch.records()) is by_hand
    if by_hand:
        rig.step(ResponseReceived(asked.correlation, answer))
        assert rig.core.voters.ids == (3,)
    else:
        with pytest.raises(InvariantViolated, match="voters changed"):
            rig.step(ResponseReceived(asked.correlation, answer))


def test_a_recovery_starts_1000_epochs_above_the_highest_known() -> None:
    assert first_epoch([3, 17, 5]) == 1017
    assert first_epoch([]) == 1000


@pytest.mark.parametrize("recovery_id", [None, OURS])
def test_the_recovery_id_of_a_fetch_response_survives_the_wire(recovery_id: uuid.UUID | None) -> None:
    answer = FetchResponse(leader=LeaderAndEpoch(Epoch(3)), recovery_id=recovery_id)
    assert response_from_wire(response_to_wire(answer), "CONTROLLER") == answer


def test_a_request_carries_the_recovery_id_in_its_cluster_id() -> None:
    assert request_to_wire(fetch_of(KEYS[4]), MINE).cluster_id == "c/AAAAAAAAAAAAAAAAAAAD6Q"  # type: ignore[union-attr]
    assert OLD == "c"
