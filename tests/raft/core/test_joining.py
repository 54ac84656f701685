"""What a disk remembers of having voted: written before it acts as a voter, taken back if it never was one."""

from pathlib import Path

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Endpoint, Epoch, NodeId, OffsetAndEpoch, ReplicaKey, random_uuid
from quorate.metadata.records import VersionRange, Voter
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import (
    AddVoterRequest,
    AddVoterResponse,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    RemoveVoterRequest,
    RemoveVoterResponse,
)
from quorate.raft.core.voters import VoterSet
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

LEADER = LeaderAndEpoch(LOG.epoch, NodeId(2), endpoint(2))


def observer(me: int = 4, **settings: object) -> CoreRig:
    """An observer with an address, that may join and has found the leader; its Fetch is under way."""
    rig = CoreRig(me=me)
    changes = {"auto_join": True, "endpoints": (endpoint(me),), **settings}
    rig.core.config = attrs.evolve(rig.core.config, **changes)
    answer_fetch(rig, error=ErrorCode.not_leader_or_follower)
    rig.until_timeout()
    assert rig.role == "follower"
    return rig


def answer_fetch(rig: CoreRig, **fields: object) -> None:
    ((asked, _),) = rig.sent(FetchRequest)
    rig.step(ResponseReceived(asked.correlation, FetchResponse(leader=LEADER, **fields)))  # type: ignore[arg-type]


def batch_of(voters: VoterSet) -> RecordBatch:
    return RecordBatch.seal(
        [voters.record()], base_offset=LOG.offset, epoch=LOG.epoch, append_time_ms=0, is_control=True
    )


@pytest.mark.parametrize("was_voter", [False, True])
def test_the_quorum_state_file_keeps_was_voter(tmp_path: Path, was_voter: bool) -> None:
    file = QuorumStateFile(RealFiles(), tmp_path)
    file.write(ElectionState(Epoch(7), NodeId(2), KEYS[1], was_voter=was_voter))
    assert file.read() == ElectionState(Epoch(7), NodeId(2), KEYS[1])
    assert file.read().was_voter is was_voter


def test_a_voter_stores_was_voter_at_its_first_step_and_in_later_elections() -> None:
    rig = CoreRig()
    assert rig.last.election is not None
    assert rig.last.election.was_voter
    rig.become_leader()
    assert rig.core.election.was_voter


def test_an_observer_does_not_store_was_voter() -> None:
    rig = CoreRig(me=4)
    assert rig.last.election is None
    assert not rig.core.election.was_voter


def test_auto_join_sends_add_voter_after_a_fetch_without_awaiting_the_commit() -> None:
    rig = observer()
    assert not rig.sent(AddVoterRequest)
    answer_fetch(rig)
    ((asked, request),) = rig.sent(AddVoterRequest)
    assert (asked.peer.id, request.voter, request.endpoints) == (2, KEYS[4], (endpoint(4),))
    assert not request.ack_when_committed


@pytest.mark.parametrize(
    "settings",
    [{"auto_join": False}, {"endpoints": ()}, {"endpoints": (Endpoint("OTHER", "host-4", 9004),)}],
    ids=["not wanted", "no address", "no address on that listener"],
)
def test_auto_join_sends_nothing_if_disabled_or_without_an_address(settings: dict[str, object]) -> None:
    rig = observer(**settings)
    answer_fetch(rig)
    assert not rig.sent(AddVoterRequest)


def test_auto_join_retries_after_a_backoff_and_logs_the_error_once() -> None:
    rig = observer()
    answer_fetch(rig)
    said = []
    for wait_ms in (200, 400, 800, 1600, 3200, 6000, 6000):
        ((asked, _),) = rig.sent(AddVoterRequest)
        asked_ms = rig.now_ms
        refusal = AddVoterResponse(leader=LEADER, error=ErrorCode.request_timed_out, message="is catching up")
        rig.step(ResponseReceived(asked.correlation, refusal))
        said += rig.last.notes
        while not rig.sent(AddVoterRequest):
            if rig.sent(FetchRequest):
                rig.now_ms += rig.core.config.fetch_max_wait_ms
                answer_fetch(rig)
            else:
                rig.until_timeout()
        assert wait_ms <= rig.now_ms - asked_ms <= wait_ms + rig.core.config.fetch_max_wait_ms
    assert [one for one in said if "catching up" in one] == [
        f"asked to add voter {KEYS[4]}, and will again: REQUEST_TIMED_OUT: is catching up"
    ]


def test_auto_join_first_removes_the_old_directory_at_its_own_address() -> None:
    rig = CoreRig(me=4)
    me = ReplicaKey(NodeId(3), random_uuid(rig.core.rng))
    rig.core.config = attrs.evolve(rig.core.config, replica=me, auto_join=True, endpoints=(endpoint(3),))
    rig.core.id = me.id
    answer_fetch(rig, error=ErrorCode.not_leader_or_follower)
    rig.until_timeout()
    answer_fetch(rig)
    ((asked, request),) = rig.sent(RemoveVoterRequest)
    assert request.voter == KEYS[3]
    assert not rig.sent(AddVoterRequest)

    rig.step(ResponseReceived(asked.correlation, RemoveVoterResponse(leader=LEADER)))
    left = VoterSet.of(one for one in rig.core.voters.voters.values() if one.voter_id != 3)
    while not rig.sent(FetchRequest):
        rig.until_timeout()
    answer_fetch(rig, batches=(batch_of(left),))
    while not rig.sent(AddVoterRequest):
        rig.until_timeout()
    assert rig.sent(AddVoterRequest)[0][1].voter == me


def test_truncating_a_voters_addition_clears_was_voter() -> None:
    rig = observer()
    mine = Voter(
        voter_id=NodeId(4),
        voter_directory_id=KEYS[4].directory_id,  # type: ignore[arg-type]
        endpoints=(endpoint(4),),
        kraft_version_feature=VersionRange(min_supported_version=0, max_supported_version=1),
    )
    answer_fetch(rig, batches=(batch_of(VoterSet.of([*rig.core.voters.voters.values(), mine])),))
    assert rig.core.is_voter
    assert rig.last.election is not None
    assert rig.last.election.was_voter

    rig.flushed()
    answer_fetch(rig, diverging=OffsetAndEpoch(LOG.offset, LOG.epoch))
    assert rig.core.log.end == LOG
    assert not rig.core.is_voter
    assert rig.last.election is not None
    assert not rig.last.election.was_voter
