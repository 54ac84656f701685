"""Two logs that began from equal directories: the first commit tells them apart."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.raft.core.effects import RejectClusterId
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import RequestReceived, ResponseReceived, Token
from quorate.raft.core.log_interface import EpochStart
from quorate.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    UpdateVoterRequest,
)
from quorate.raft.core.safeguards.remedies import FOR_MEMBERS
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.messages_codec import (
    request_from_wire,
    request_to_wire,
    response_from_wire,
    response_to_wire,
)
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint
from tests.raft.core.steps import REQUESTS, fetch_of
from tests.raft.log.building import batch

RESTORED = uuid.UUID(int=1001)
LEADER = LeaderAndEpoch(Epoch(3), NodeId(2), endpoint(2))
ALL_REQUESTS = REQUESTS | {
    "fetch": lambda rig: fetch_of(KEYS[2], epoch=5000),
    "update": lambda rig: UpdateVoterRequest(
        epoch=Epoch(3), voter=KEYS[2], endpoints=(endpoint(2),), kraft_versions=(0, 1)
    ),
}


def following(history_id: int | None, **options) -> CoreRig:
    return CoreRig(election=ElectionState(Epoch(3), NodeId(2), history_id=history_id), **options)


def answer_fetch(rig: CoreRig, **fields):
    ((sent, _),) = rig.sent(FetchRequest)
    response = FetchResponse(leader=LEADER, recovery_id=rig.core.config.recovery_id, **fields)
    return rig.step(
        ResponseReceived(sent.correlation, response_from_wire(response_to_wire(response), "CONTROLLER"))
    )


def test_the_first_leader_stores_the_time_of_its_first_batch_once_that_is_committed() -> None:
    rig = CoreRig(election=ElectionState(LOG.epoch, origin=LOG.offset))
    rig.become_leader()
    (first,) = rig.last.append
    rig.flushed()
    assert rig.core.election.history_id is None

    assert rig.fetch(2).election.history_id == first.append_time_ms
    rig.fetch(3, offset=10, last_epoch=3)
    assert rig.answered(FetchResponse).history_id == first.append_time_ms


def test_a_later_leader_derives_the_id_from_the_first_leaders_batch() -> None:
    rig = CoreRig(
        election=ElectionState(LOG.epoch, origin=Offset(0)), epochs=(EpochStart(LOG.epoch, Offset(0), 77),)
    )
    rig.become_leader()
    rig.flushed()
    rig.receive(
        attrs.evolve(
            fetch_of(KEYS[2], rig.epoch), offset=Offset(11), last_fetched_epoch=rig.epoch, history_id=77
        )
    )

    assert rig.core.election.history_id == 77


def test_a_log_of_an_earlier_release_gets_no_id() -> None:
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()

    assert rig.fetch(2).election is None


def test_a_follower_stores_the_id_with_its_first_records_and_keeps_it_in_later_epochs() -> None:
    rig = following(None)
    effects = answer_fetch(rig, history_id=77, batches=(batch(10, 3),))
    assert (effects.election.history_id, len(effects.append)) == (77, 1)

    assert rig.receive(rig.vote_request(3, epoch=9)).election.history_id == 77


@pytest.mark.parametrize("kind", ALL_REQUESTS)
def test_a_request_of_another_history_is_rejected_unread(kind: str) -> None:
    rig = following(77)
    before = rig.core.election, rig.core.role
    request = request_from_wire(request_to_wire(attrs.evolve(ALL_REQUESTS[kind](rig), history_id=78), "c"))
    effects = rig.step(RequestReceived(Token(9), request, "c"))

    assert (rig.core.election, rig.core.role) == before
    assert effects.warnings == ["rejects requests for history 78 of this cluster: this is history 77"]
    if kind == "fetch":
        assert (rig.answered(FetchResponse).error, rig.answered(FetchResponse).history_id) == (
            ErrorCode.inconsistent_topic_id,
            77,
        )
    else:
        assert effects.send == [RejectClusterId(Token(9))]


@pytest.mark.parametrize(("own", "theirs"), [(77, 77), (77, None), (None, 77)])
def test_a_replica_without_a_history_id_takes_part_in_elections(own: int | None, theirs: int | None) -> None:
    rig = following(own)
    rig.receive(attrs.evolve(rig.vote_request(3, epoch=9), history_id=theirs))

    assert rig.core.election.voted == KEYS[3]


def test_a_voter_without_the_first_batch_names_no_leader_to_a_replica_with_an_id() -> None:
    """The replica may know another leader of the same epoch."""
    rig = CoreRig(election=ElectionState(LOG.epoch, NodeId(2), origin=LOG.offset))
    rig.receive(attrs.evolve(fetch_of(KEYS[4]), history_id=77))

    assert rig.answered(FetchResponse).leader == LeaderAndEpoch(Epoch(0))


@pytest.mark.parametrize(
    ("me", "recovery_id", "theirs", "warning"),
    [
        (4, RESTORED, 78, None),
        (4, RESTORED, 76, "left behind"),
        (4, None, 78, "formatted"),
        (1, RESTORED, 78, "takes no part"),
    ],
    ids=["observer, later restore", "observer, earlier restore", "observer, second format", "voter"],
)
def test_only_an_observer_discards_its_log_and_only_for_a_later_restore(
    me, recovery_id, theirs, warning
) -> None:
    rig = following(77, me=me, recovery_id=recovery_id)
    effects = answer_fetch(rig, history_id=theirs, batches=(batch(10, 3),))

    assert (effects.append, rig.core.election.history_id) == ([], 77)
    assert effects.superseded_by == (RESTORED if warning is None else None)
    assert [warning in text for text in effects.warnings] == ([] if warning is None else [True])


def test_a_member_with_an_older_history_is_not_told_to_format() -> None:
    rig = following(77)
    rig.core.config = attrs.evolve(rig.core.config, remedies=FOR_MEMBERS)
    (warning,) = answer_fetch(rig, history_id=78).warnings

    assert "this member, run `quorate storage set-aside`" in warning
    assert "format" not in warning


@pytest.mark.parametrize(("origin", "history_id"), [(None, None), (0, None), (None, 1_766_000_000_000)])
def test_the_quorum_state_file_keeps_origin_and_id(tmp_path, origin, history_id) -> None:
    file = QuorumStateFile(RealFiles(), tmp_path)
    file.write(ElectionState(Epoch(3), origin=origin, history_id=history_id))

    assert (file.read().origin, file.read().history_id) == (origin, history_id)
