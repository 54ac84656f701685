"""Two logs that began from equal directories: the first commit tells them apart."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.raft.core.effects import RejectClusterId
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import RequestReceived, ResponseReceived, Token
from quorate.metadata.raft.core.log_interface import EpochStart
from quorate.metadata.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    UpdateVoterRequest,
)
from quorate.metadata.raft.log.files import RealFiles
from quorate.metadata.raft.log.quorum_state_file import QuorumStateFile
from quorate.metadata.raft.messages_codec import (
    request_from_wire,
    request_to_wire,
    response_from_wire,
    response_to_wire,
)
from tests.metadata.raft.core.test_recovery_ids import REQUESTS, fetch_of
from tests.metadata.raft.log.building import batch
from tests.paper.rig import KEYS, LOG, Bench, endpoint

RESTORED = uuid.UUID(int=1001)
LEADER = LeaderAndEpoch(Epoch(3), NodeId(2), endpoint(2))
ALL_REQUESTS = REQUESTS | {
    "fetch": lambda bench: fetch_of(KEYS[2], epoch=5000),
    "update": lambda bench: UpdateVoterRequest(
        epoch=Epoch(3), voter=KEYS[2], endpoints=(endpoint(2),), kraft_versions=(0, 1)
    ),
}


def following(history_id: int | None, **options) -> Bench:
    return Bench(election=ElectionState(Epoch(3), NodeId(2), history_id=history_id), **options)


def answer_fetch(bench: Bench, **fields):
    ((sent, _),) = bench.sent(FetchRequest)
    response = FetchResponse(leader=LEADER, recovery_id=bench.core.config.recovery_id, **fields)
    return bench.step(
        ResponseReceived(sent.correlation, response_from_wire(response_to_wire(response), "CONTROLLER"))
    )


def test_the_first_leader_stores_the_time_of_its_first_batch_once_that_is_committed() -> None:
    bench = Bench(election=ElectionState(LOG.epoch, origin=LOG.offset))
    bench.become_leader()
    (first,) = bench.last.append
    bench.flushed()
    assert bench.core.election.history_id is None

    assert bench.fetch(2).election.history_id == first.append_time_ms
    bench.fetch(3, offset=10, last_epoch=3)
    assert bench.answered(FetchResponse).history_id == first.append_time_ms


def test_a_later_leader_derives_the_id_from_the_first_leaders_batch() -> None:
    bench = Bench(
        election=ElectionState(LOG.epoch, origin=Offset(0)), epochs=(EpochStart(LOG.epoch, Offset(0), 77),)
    )
    bench.become_leader()
    bench.flushed()
    bench.receive(
        attrs.evolve(
            fetch_of(KEYS[2], bench.epoch), offset=Offset(11), last_fetched_epoch=bench.epoch, history_id=77
        )
    )

    assert bench.core.election.history_id == 77


def test_a_log_of_an_earlier_release_gets_no_id() -> None:
    bench = Bench()
    bench.become_leader()
    bench.flushed()

    assert bench.fetch(2).election is None


def test_a_follower_stores_the_id_with_its_first_records_and_keeps_it_in_later_epochs() -> None:
    bench = following(None)
    effects = answer_fetch(bench, history_id=77, batches=(batch(10, 3),))
    assert (effects.election.history_id, len(effects.append)) == (77, 1)

    assert bench.receive(bench.vote_request(3, epoch=9)).election.history_id == 77


@pytest.mark.parametrize("kind", ALL_REQUESTS)
def test_a_request_of_another_history_is_rejected_unread(kind: str) -> None:
    bench = following(77)
    before = bench.core.election, bench.core.role
    request = request_from_wire(request_to_wire(attrs.evolve(ALL_REQUESTS[kind](bench), history_id=78), "c"))
    effects = bench.step(RequestReceived(Token(9), request, "c"))

    assert (bench.core.election, bench.core.role) == before
    assert effects.warnings == ["refuses requests for history 78 of this cluster: this is history 77"]
    if kind == "fetch":
        assert (bench.answered(FetchResponse).error, bench.answered(FetchResponse).history_id) == (
            ErrorCode.inconsistent_topic_id,
            77,
        )
    else:
        assert effects.send == [RejectClusterId(Token(9))]


@pytest.mark.parametrize(("own", "theirs"), [(77, 77), (77, None), (None, 77)])
def test_a_replica_without_an_id_votes_and_is_voted_for(own: int | None, theirs: int | None) -> None:
    bench = following(own)
    bench.receive(attrs.evolve(bench.vote_request(3, epoch=9), history_id=theirs))

    assert bench.core.election.voted == KEYS[3]


def test_a_voter_without_the_first_batch_names_no_leader_to_a_replica_with_an_id() -> None:
    """The replica may know another leader of the same epoch."""
    bench = Bench(election=ElectionState(LOG.epoch, NodeId(2), origin=LOG.offset))
    bench.receive(attrs.evolve(fetch_of(KEYS[4]), history_id=77))

    assert bench.answered(FetchResponse).leader == LeaderAndEpoch(Epoch(0))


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
    bench = following(77, me=me, recovery_id=recovery_id)
    effects = answer_fetch(bench, history_id=theirs, batches=(batch(10, 3),))

    assert (effects.append, bench.core.election.history_id) == ([], 77)
    assert effects.superseded_by == (RESTORED if warning is None else None)
    assert [warning in text for text in effects.warnings] == ([] if warning is None else [True])


@pytest.mark.parametrize(("origin", "history_id"), [(None, None), (0, None), (None, 1_766_000_000_000)])
def test_the_quorum_state_file_keeps_origin_and_id(tmp_path, origin, history_id) -> None:
    file = QuorumStateFile(RealFiles(), tmp_path)
    file.write(ElectionState(Epoch(3), origin=origin, history_id=history_id))

    assert (file.read().origin, file.read().history_id) == (origin, history_id)
