"""The comparison of logs in a replica's first Fetch. `tests/sim/test_set_back.py` has whole clusters."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode, LogReverted
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.raft.core.effects import SendResponse
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import RequestReceived, ResponseReceived, Token
from quorate.raft.core.log_interface import EpochStart
from quorate.raft.core.messages import (
    UNKNOWN_TIME,
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
)
from quorate.raft.messages_codec import (
    request_from_wire,
    request_to_wire,
    response_from_wire,
    response_to_wire,
)
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

OTHER_RECORDS = ErrorCode.offset_out_of_range
LEADER = LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2))


def leading(**options) -> CoreRig:
    """In epoch 4, whose first record is at offset 10 and not committed."""
    rig = CoreRig(**options)
    rig.become_leader()
    rig.flushed()
    return rig


def fetch(rig: CoreRig, node: int, own_ms: int | None = None, **fields) -> None:
    usual = {"epoch": 4, "offset": 11, "last_fetched_epoch": 4, "max_wait_ms": 0, "max_bytes": 1000}
    request = FetchRequest(replica=KEYS[node], **usual | fields)
    rig.step(RequestReceived(Token(99), request_from_wire(request_to_wire(request, "c")), "c", own_ms))


def answer(rig: CoreRig, **fields) -> None:
    ((sent, _),) = rig.sent(FetchRequest)
    response = response_to_wire(FetchResponse(**{"leader": LEADER} | fields))
    rig.step(ResponseReceived(sent.correlation, response_from_wire(response, "CONTROLLER")))


def following(**options) -> CoreRig:
    return CoreRig(election=ElectionState(Epoch(4), NodeId(2)), **options)


@pytest.mark.parametrize(
    ("own_ms", "fields", "error"),
    [
        (50, {"last_append_ms": 50}, ErrorCode.none),
        (50, {"last_append_ms": UNKNOWN_TIME}, ErrorCode.none),
        (UNKNOWN_TIME, {"last_append_ms": 50}, ErrorCode.none),
        (None, {}, ErrorCode.none),
        (50, {"last_append_ms": 51}, OTHER_RECORDS),
        (50, {"last_append_ms": 50, "objects": True}, OTHER_RECORDS),
        (None, {"last_append_ms": UNKNOWN_TIME, "offset": 12}, OTHER_RECORDS),
        (None, {"last_append_ms": UNKNOWN_TIME, "offset": 10}, OTHER_RECORDS),
        (None, {"accepted_by": 1}, ErrorCode.invalid_fetch_session_epoch),
    ],
)
def test_only_a_fetch_of_a_matching_log_acknowledges_records(own_ms, fields, error):
    rig = leading()

    fetch(rig, 2, own_ms, **fields)

    assert rig.answered(FetchResponse).error is error
    assert rig.core.high_watermark == (11 if error is ErrorCode.none else None)


def test_only_the_first_response_names_the_leadership():
    rig = leading()
    fetch(rig, 2, 50, last_append_ms=50)

    fetch(rig, 2, accepted_by=rig.answered(FetchResponse).began_ms)

    assert (rig.answered(FetchResponse).error, rig.answered(FetchResponse).began_ms) == (ErrorCode.none, None)


def test_a_follower_repeats_that_name_until_another_leadership_answers():
    rig = following()
    answer(rig, began_ms=77)
    answer(rig)
    assert rig.sent(FetchRequest)[0][1].accepted_by == 77

    answer(rig, error=ErrorCode.invalid_fetch_session_epoch)
    rig.until_timeout()

    assert rig.sent(FetchRequest)[0][1].accepted_by is None


def test_a_leader_of_an_earlier_release_gets_the_usual_fetch_after_the_first():
    rig = following()
    answer(rig)

    ((_, request),) = rig.sent(FetchRequest)
    assert request.accepted_by is not None
    assert request_to_wire(request, "c") == request_to_wire(attrs.evolve(request, accepted_by=None), "c")


@pytest.mark.parametrize(("epoch", "error"), [(4, OTHER_RECORDS), (6, ErrorCode.not_leader_or_follower)])
def test_records_of_a_later_epoch_are_rejected_only_by_a_leader_that_is_not_deposed(epoch, error):
    rig = leading()
    fetch(rig, 2)

    fetch(rig, 4, last_append_ms=50, epoch=6, last_fetched_epoch=6, offset=30)
    assert not any(isinstance(one, SendResponse) for one in rig.last.send)
    known = LeaderAndEpoch(Epoch(epoch), NodeId(1) if epoch == 4 else None)
    rig.step(
        ResponseReceived(
            rig.sent(BeginQuorumEpochRequest)[0][0].correlation, BeginQuorumEpochResponse(leader=known)
        )
    )

    assert rig.answered(FetchResponse).error is error


def test_a_leader_stops_when_no_majority_can_follow_it_but_not_for_an_observer():
    rig = leading()
    for node in (4, 5, 2, 2):
        fetch(rig, node, 50, last_append_ms=51)

    with pytest.raises(LogReverted, match=r"no majority can follow it: .*: 2, 3"):
        fetch(rig, 3, 50, last_append_ms=51)


@pytest.mark.parametrize(
    "loss",
    [
        {"diverging": OffsetAndEpoch(Offset(8), Epoch(3))},
        {"diverging": OffsetAndEpoch(Offset(12), Epoch(2))},
        {"snapshot_id": OffsetAndEpoch(Offset(9), Epoch(4))},
        {"snapshot_id": OffsetAndEpoch(Offset(10), Epoch(4))},
    ],
)
def test_a_follower_objects_to_the_loss_of_committed_records_and_stops_once_the_leader_has_a_majority(loss):
    rig = following(snapshots=(LOG,), epochs=(EpochStart(LOG.epoch, Offset(9)),))

    answer(rig, began_ms=77, **loss)
    assert "Disks that were set back" in rig.last.warnings[0]
    rig.until_timeout()
    assert (rig.core.log.end, rig.sent(FetchRequest)[0][1].objects) == (LOG, True)

    with pytest.raises(LogReverted, match="leader 2 of epoch 4 has other records"):
        answer(rig, began_ms=77, error=OTHER_RECORDS, high_watermark=Offset(20))
