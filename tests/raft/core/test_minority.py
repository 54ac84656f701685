"""A leader that cannot dial its followers is confirmed by their Fetches, and one that is short of space hands over."""

import attrs
import pytest

from quorate.raft.core.effects import SendResponse
from quorate.raft.core.events import (
    PeerFailure,
    ReadRequested,
    RequestFailed,
    ResponseReceived,
    SpaceChanged,
    TimePassed,
)
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    FetchRequest,
    FetchResponse,
)
from quorate.raft.core.safeguards.handover import is_draining
from tests.paper.rig import KEYS, CoreRig


def fetch(rig, node, **changes):
    end = rig.core.log.end
    plain = FetchRequest(
        replica=KEYS[node],
        epoch=rig.epoch,
        offset=end.offset,
        last_fetched_epoch=end.epoch,
        max_wait_ms=500,
        max_bytes=1000,
    )
    return rig.receive(attrs.evolve(plain, **changes))


def leader(*, short=(), unfit=(), undialable=False):
    """Voter 2 waits at the end of the log, and voter 3 has not fetched."""
    rig = CoreRig()
    rig.become_leader()
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        response = BeginQuorumEpochResponse(
            leader=rig.core.leader_and_epoch,
            short_of_space=sent.peer.id in short,
            unfit=sent.peer.id in unfit,
        )
        refusal = RequestFailed(sent.correlation, PeerFailure.REFUSED)
        rig.step(refusal if undialable else ResponseReceived(sent.correlation, response))
    rig.flushed()
    fetch(rig, 2)
    return rig


def test_only_a_voters_fetch_with_the_open_rounds_number_confirms_a_read():
    rig = leader(undialable=True)
    rig.step(ReadRequested(1))
    first = rig.answered(FetchResponse).read_round
    assert [one.read_id for one in fetch(rig, 2, read_round=first).reads] == [1]
    rig.step(ReadRequested(2))
    second = rig.answered(FetchResponse).read_round

    assert not fetch(rig, 2, read_round=first).reads
    assert not fetch(rig, 2, read_round=second, epoch=rig.epoch - 1, last_fetched_epoch=0).reads
    assert not fetch(rig, 2, read_round=second, replica=attrs.evolve(KEYS[4], id=2)).reads
    assert [one.read_id for one in fetch(rig, 2, read_round=second).reads] == [2]


def test_a_round_keeps_its_number_while_it_dials_again():
    rig = leader(undialable=True)
    rig.step(ReadRequested(1))
    number = rig.answered(FetchResponse).read_round
    for sent, _ in rig.sent(BeginQuorumEpochRequest):
        rig.step(RequestFailed(sent.correlation, PeerFailure.REFUSED))
    rig.step(TimePassed(), rig.core.config.retry_backoff_ms)

    assert rig.sent(BeginQuorumEpochRequest)
    assert fetch(rig, 2, read_round=number).reads


def test_fetches_stay_parked_if_the_voter_can_be_dialled_or_is_too_old_to_repeat_the_number():
    assert not any(isinstance(one, SendResponse) for one in leader().step(ReadRequested(1)).send)
    rig = leader(undialable=True)
    rig.step(ReadRequested(1))

    assert not fetch(rig, 2).send


@pytest.mark.parametrize(("short", "role"), [((2,), "resigned"), ((2, 3), "leader")])
def test_a_leader_that_is_short_of_space_hands_over_only_to_a_voter_with_room(short, role):
    rig = leader(short=short)
    rig.step(SpaceChanged(low=False, short=True))
    assert rig.role == "leader"
    fetch(rig, 3)

    assert rig.role == role
    assert all(request.preferred[0].id == 3 for _, request in rig.sent(EndQuorumEpochRequest))


@pytest.mark.parametrize(("short", "drains"), [((), True), ((2,), False)])
def test_a_busy_leader_that_is_short_of_space_drains_briefly_for_a_voter_with_room(short, drains):
    rig = leader(short=short)
    rig.propose()
    rig.step(SpaceChanged(low=False, short=True))
    assert is_draining(rig.core, rig.now_ms) is drains
    rig.step(TimePassed(), rig.core.config.fetch_timeout_ms // 2)

    assert rig.role == "leader"
    assert not is_draining(rig.core, rig.now_ms)


@pytest.mark.parametrize("is_full", [False, True])
@pytest.mark.parametrize(("unfit", "role"), [((2,), "resigned"), ((2, 3), "leader")])
def test_a_leader_with_a_low_disk_does_not_hand_over_to_voters_that_decline(is_full, unfit, role):
    rig = leader(unfit=unfit)
    fetch(rig, 3)
    rig.step(SpaceChanged(low=is_full, short=True))

    assert rig.role == role
