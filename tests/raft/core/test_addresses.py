"""Where voters are looked for, whom they believe there, and what enters the log."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, ReplicaKey
from quorate.raft.core.effects import Peer, SendRequest
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import PeerFailure, ResponseReceived
from quorate.raft.core.messages import (
    BeginQuorumEpochRequest,
    BeginQuorumEpochResponse,
    EndQuorumEpochRequest,
    EndQuorumEpochResponse,
    FetchRequest,
    FetchResponse,
    LeaderAndEpoch,
    Request,
    UpdateVoterRequest,
    UpdateVoterResponse,
    VersionsRequest,
    VersionsResponse,
    VoteRequest,
    VoteResponse,
)
from quorate.raft.core.safeguards import addresses
from tests.paper.rig import KEYS, CoreRig, endpoint
from tests.raft.core.steps import fail, leading, next_fetch

NEW = Endpoint("CONTROLLER", "new-host", 1)
VOTERS = CoreRig().core.voters


def asked(rig: CoreRig, kind: type[Request], node: int) -> SendRequest:
    return next(one for one, _ in rig.sent(kind) if one.peer.id == node)


# ---- finding a voter


def test_an_unresponsive_voter_is_tried_at_the_next_address() -> None:
    rig = CoreRig()
    rig.until_timeout()
    places = []
    for failure in (PeerFailure.REFUSED, PeerFailure.WRONG_REPLICA, PeerFailure.TIMED_OUT):
        request = asked(rig, VoteRequest, 2)
        places.append(request.peer.endpoint)
        fail(rig, request, failure)
        rig.until_timeout()
    assert places == [endpoint(2), endpoint(3), endpoint(2)], "the log's address, and the bootstrap servers"


@pytest.mark.parametrize("failure", [PeerFailure.RESET, PeerFailure.UNSUPPORTED])
def test_a_voter_is_retried_at_its_logged_address(failure: PeerFailure) -> None:
    rig = CoreRig()
    rig.until_timeout()
    fail(rig, asked(rig, VoteRequest, 2), failure)
    assert {one.id: one.endpoint for one in addresses.other_voters(rig.core)}[NodeId(2)] == endpoint(2)


def test_a_voter_keeps_the_address_at_which_it_responded() -> None:
    rig = CoreRig()
    rig.until_timeout()
    fail(rig, asked(rig, VoteRequest, 2), PeerFailure.REFUSED)
    rig.until_timeout()
    request = asked(rig, VoteRequest, 2)
    assert request.peer.endpoint == endpoint(3)
    rig.answer_vote((request, request.request), granted=False)  # type: ignore[arg-type]
    assert {one.id: one.endpoint for one in addresses.other_voters(rig.core)} == {
        2: endpoint(3),
        3: endpoint(3),
    }


def test_a_voters_self_reported_address_is_tried_first() -> None:
    rig = CoreRig()
    rig.until_timeout()
    fail(rig, asked(rig, VoteRequest, 3), PeerFailure.REFUSED)
    announced = BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(3), voter=KEYS[1], endpoints=(NEW,))
    rig.receive(announced)
    assert asked(rig, FetchRequest, 3).peer.endpoint == NEW


def test_a_vote_request_updates_the_candidates_address() -> None:
    rig = CoreRig()
    rig.receive(attrs.evolve(rig.vote_request(3, epoch=4), endpoint=NEW))
    assert {one.id: one.endpoint for one in addresses.other_voters(rig.core)}[NodeId(3)] == NEW


@pytest.mark.parametrize(
    ("peer", "found", "meant"),
    [
        (Peer(NodeId(-2), NEW), KEYS[3], True),
        (Peer(NodeId(-2), NEW, voters=VOTERS), KEYS[3], True),
        (Peer(NodeId(-2), NEW, voters=VOTERS), None, True),
        (Peer(NodeId(-2), NEW, voters=VOTERS), KEYS[4], False),
        (Peer(NodeId(-2), NEW, voters=VOTERS), ReplicaKey(NodeId(2), KEYS[3].directory_id), False),
        (Peer(NodeId(2), NEW, KEYS[2]), KEYS[2], True),
        (Peer(NodeId(2), NEW, KEYS[2]), ReplicaKey(NodeId(2), KEYS[3].directory_id), False),
        (Peer(NodeId(2), NEW, KEYS[2]), KEYS[3], False),
        (Peer(NodeId(2), NEW, KEYS[2]), None, True),
        (Peer(NodeId(2), NEW, KEYS[2], must_identify=True), None, False),
    ],
)
def test_a_peer_matches_only_the_expected_replica(peer: Peer, found: ReplicaKey | None, meant: bool) -> None:
    assert peer.accepts(found) is meant


def test_an_unidentified_peer_is_trusted_only_at_its_logged_address() -> None:
    rig = CoreRig()
    rig.until_timeout()
    first = asked(rig, VoteRequest, 2)
    fail(rig, first, PeerFailure.REFUSED)
    rig.until_timeout()
    assert (first.peer.must_identify, asked(rig, VoteRequest, 2).peer.must_identify) == (False, True)


# ---- what another quorum says


def test_a_leader_of_another_quorum_is_not_followed() -> None:
    """Its voters have the ids of ours, and other disks."""
    rig = CoreRig()
    meant = ReplicaKey(NodeId(1), KEYS[5].directory_id)
    rig.receive(BeginQuorumEpochRequest(epoch=Epoch(9), leader_id=NodeId(2), voter=meant, endpoints=(NEW,)))
    assert rig.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_voter_key
    assert (rig.epoch, rig.role) == (3, "unattached")


def test_a_leader_that_steps_down_in_another_quorum_raises_no_epoch() -> None:
    rig = CoreRig()
    rig.receive(EndQuorumEpochRequest(epoch=Epoch(9), leader_id=NodeId(5), preferred=()))
    assert rig.answered(EndQuorumEpochResponse).error is ErrorCode.invalid_request
    assert rig.epoch == 3


# ---- new addresses


def update(rig: CoreRig) -> UpdateVoterRequest:
    return UpdateVoterRequest(epoch=rig.epoch, voter=KEYS[3], endpoints=(NEW,), kraft_versions=(0, 1))


def test_an_unreachable_address_is_not_written_to_the_log() -> None:
    rig = leading()
    questions = rig.receive(update(rig))
    rig.find(KEYS[3], endpoint(3))
    rig.last = questions
    rig.lose(NEW)
    assert rig.answered(UpdateVoterResponse).error is ErrorCode.request_timed_out
    assert rig.core.voters.endpoint(NodeId(3)) == endpoint(3)


def test_a_duplicated_voter_does_not_count_toward_the_majority() -> None:
    rig = leading()
    rig.receive(update(rig))
    questions = rig.last
    for where, incarnation in ((NEW, 1), (endpoint(3), 2)):
        rig.last = questions
        rig.find(KEYS[3], where, uuid.UUID(int=incarnation))
    assert rig.answered(UpdateVoterResponse).error is ErrorCode.request_timed_out
    assert rig.core.voters.endpoint(NodeId(3)) == endpoint(3)
    rig.propose()
    rig.flushed()
    committed = rig.core.high_watermark
    rig.fetch(3)
    assert rig.core.high_watermark == committed, "what one of them has is not on the disk of the other"
    rig.fetch(2)
    assert rig.core.high_watermark == rig.core.log.end.offset


def test_a_moved_voter_counts_again_when_its_copy_is_gone() -> None:
    rig = leading()
    for left in (True, False):
        rig.receive(update(rig))
        questions = rig.last
        rig.find(KEYS[3], NEW, uuid.UUID(int=1))
        rig.last = questions
        if left:
            rig.find(KEYS[3], endpoint(3), uuid.UUID(int=2))
        else:
            rig.lose(endpoint(3))
    assert rig.core.voters.endpoint(NodeId(3)) == NEW
    assert rig.answered(UpdateVoterResponse).error is ErrorCode.none


def test_a_deposed_leader_rejects_a_pending_address_update() -> None:
    rig = leading()
    rig.receive(update(rig))
    rig.receive(rig.vote_request(2, epoch=rig.epoch + 1))
    answers = [one.response for one in rig.last.send if hasattr(one, "response")]
    assert [one.error for one in answers if isinstance(one, UpdateVoterResponse)] == [
        ErrorCode.not_leader_or_follower
    ]


def test_a_leader_advertises_the_address_at_which_it_reaches_itself() -> None:
    rig = CoreRig(endpoints=(NEW,))
    fail(rig, asked(rig, VersionsRequest, 1), PeerFailure.REFUSED)  # at the address in the log
    rig = CoreRig(endpoints=(NEW,))
    rig.find(KEYS[1], NEW)
    rig.become_leader()
    assert rig.core.leader_and_epoch.endpoint == NEW


def test_a_leader_reachable_at_both_addresses_advertises_the_logged_one() -> None:
    rig = CoreRig(endpoints=(NEW,))
    started = rig.last
    rig.find(KEYS[1], NEW)
    rig.last = started
    rig.find(KEYS[1], endpoint(1))
    rig.become_leader()
    assert rig.core.leader_and_epoch.endpoint == endpoint(1)


def test_a_leaders_new_address_is_logged_after_another_voter_confirms_it() -> None:
    rig = leading(endpoints=(NEW,))
    assert rig.core.voters.endpoint(NodeId(1)) == endpoint(1)
    rig.until_timeout()
    while not rig.sent(BeginQuorumEpochRequest):
        rig.until_timeout()
    request, told = rig.sent(BeginQuorumEpochRequest)[0]
    assert (told.endpoints, told.new_endpoint) == ((endpoint(1),), NEW)
    answer = BeginQuorumEpochResponse(
        leader=LeaderAndEpoch(rig.epoch, NodeId(1), endpoint(1)), new_endpoint_works=True
    )
    rig.step(ResponseReceived(request.correlation, answer))
    assert rig.core.voters.endpoint(NodeId(1)) == NEW
    assert rig.core.leader_and_epoch.endpoint == endpoint(1), "one address for a whole epoch"


def test_a_sole_voter_logs_its_new_address_at_once() -> None:
    rig = CoreRig(voters=(1,), endpoints=(NEW,))
    rig.until_timeout()
    rig.flushed()
    assert rig.core.leader_and_epoch.endpoint == NEW
    assert rig.core.voters.endpoint(NodeId(1)) == NEW


def test_a_follower_tries_the_new_address_of_its_leader() -> None:
    rig = CoreRig()
    announced = BeginQuorumEpochRequest(
        epoch=Epoch(4),
        leader_id=NodeId(2),
        leader_directory_id=KEYS[2].directory_id,
        voter=KEYS[1],
        endpoints=(endpoint(2),),
        new_endpoint=NEW,
    )
    rig.receive(announced)
    assert not rig.answered(BeginQuorumEpochResponse).new_endpoint_works
    rig.find(KEYS[2], NEW)
    rig.receive(announced)
    assert rig.answered(BeginQuorumEpochResponse).new_endpoint_works


def test_a_follower_fetches_at_the_new_address_if_the_advertised_one_fails() -> None:
    rig = CoreRig()
    announced = BeginQuorumEpochRequest(
        epoch=Epoch(4),
        leader_id=NodeId(2),
        leader_directory_id=KEYS[2].directory_id,
        voter=KEYS[1],
        endpoints=(endpoint(2),),
        new_endpoint=NEW,
    )
    rig.receive(announced)
    assert asked(rig, FetchRequest, 2).peer.endpoint == endpoint(2), "and nothing comes back from there"
    rig.find(KEYS[2], NEW)
    assert asked(rig, FetchRequest, 2).peer.endpoint == NEW


def test_a_vote_request_is_sent_again_to_a_voters_new_address() -> None:
    """A machine that is gone does not refuse: its request would be open for two seconds."""
    rig = CoreRig()
    rig.until_timeout()
    assert asked(rig, VoteRequest, 2).peer.endpoint == endpoint(2)
    rig.find(KEYS[2], endpoint(3))
    assert asked(rig, VoteRequest, 2).peer.endpoint == endpoint(3)


def test_a_follower_fetches_at_the_working_address_and_reports_the_advertised_one() -> None:
    rig = CoreRig()
    rig.receive(BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1], endpoints=(NEW,)))
    request = asked(rig, FetchRequest, 2)
    assert request.peer.endpoint == NEW
    fail(rig, request, PeerFailure.REFUSED)
    rig.until_timeout()
    assert asked(rig, FetchRequest, 2).peer.endpoint == endpoint(2)
    assert rig.core.leader_and_epoch.endpoint == NEW


def test_an_observer_accepts_only_its_own_voters_and_keeps_the_working_address() -> None:
    """Another quorum of the same cluster id may be at a bootstrap server."""
    rig = CoreRig(me=4)
    ((one, _),) = rig.sent(FetchRequest)
    while one.peer.id > 0:  # it draws whom it asks
        fail(rig, one, PeerFailure.REFUSED)
        rig.until_timeout()
        ((one, _),) = rig.sent(FetchRequest)
    assert one.peer.voters is rig.core.voters

    leader = LeaderAndEpoch(Epoch(4), NodeId(3), NEW, KEYS[3].directory_id)
    rig.step(ResponseReceived(one.correlation, FetchResponse(leader=leader)))
    assert asked(rig, FetchRequest, 3).peer.endpoint == NEW


def test_an_observer_without_voters_asks_any_reachable_node() -> None:
    rig = CoreRig(me=4, voters=())
    ((one, _),) = rig.sent(FetchRequest)
    assert one.peer.voters is None


def refer_to_leader(rig: CoreRig, at: Endpoint) -> None:
    leader = LeaderAndEpoch(Epoch(4), NodeId(3), at, KEYS[3].directory_id)
    response = FetchResponse(leader=leader, error=ErrorCode.not_leader_or_follower)
    rig.step(ResponseReceived(next_fetch(rig).correlation, response))


def test_an_observer_returns_to_an_address_after_the_bootstrap_servers_failed() -> None:
    rig = CoreRig(me=4)
    refer_to_leader(rig, NEW)
    tried = []
    for _ in range(40):
        request = next_fetch(rig)
        tried.append(request.peer.endpoint)
        fail(rig, request, PeerFailure.REFUSED)
    assert NEW in tried[1:]


def test_an_observer_tries_another_address_that_is_reported_of_the_same_leader() -> None:
    rig = CoreRig(me=4)
    refer_to_leader(rig, endpoint(3))
    fail(rig, next_fetch(rig), PeerFailure.REFUSED)
    refer_to_leader(rig, NEW)
    assert next_fetch(rig).peer.endpoint == NEW


def test_after_a_timeout_an_observer_searches_all_addresses_at_once() -> None:
    rig = CoreRig(me=4)
    refer_to_leader(rig, NEW)
    fail(rig, next_fetch(rig), PeerFailure.TIMED_OUT)
    assert {one.peer.endpoint for one, _ in rig.sent(VersionsRequest)} == {*map(endpoint, (2, 3))}
    rig.find(KEYS[2], endpoint(3))
    assert next_fetch(rig).peer == Peer(NodeId(2), endpoint(3), KEYS[2])


def test_an_observer_learns_the_leaders_new_directory_id_after_a_kafka_node_has_reported_none() -> None:
    rig, new_disk = CoreRig(me=4), uuid.UUID(int=333)

    def refer(directory_id: uuid.UUID | None) -> None:
        leader = LeaderAndEpoch(Epoch(4), NodeId(3), endpoint(3), directory_id)
        response = FetchResponse(leader=leader, error=ErrorCode.not_leader_or_follower)
        rig.step(ResponseReceived(next_fetch(rig).correlation, response))

    refer(None)
    assert rig.core.leader_and_epoch.directory_id == KEYS[3].directory_id
    for reported, expected in ((new_disk, KEYS[3].directory_id), (None, new_disk)):
        request = next_fetch(rig)
        assert request.peer.replica.directory_id == expected
        fail(rig, request, PeerFailure.WRONG_REPLICA)
        refer(reported)
    assert next_fetch(rig).peer.replica.directory_id == new_disk
    assert rig.core.leader_and_epoch.directory_id == new_disk


def test_a_restarted_voter_follows_a_leader_that_its_log_lacks_once_a_peer_reports_the_address() -> None:
    rig = CoreRig(election=ElectionState(Epoch(3), NodeId(9)))
    rig.until_timeout()
    assert rig.role == "prospective"

    response = VoteResponse(leader=LeaderAndEpoch(Epoch(3), NodeId(9), NEW), granted=False)
    rig.step(ResponseReceived(rig.sent(VoteRequest)[0][0].correlation, response))

    assert rig.role == "follower"
    assert [one.peer.endpoint for one, _ in rig.sent(FetchRequest)] == [NEW]


def test_a_restarted_follower_passes_on_the_address_that_its_leader_announces() -> None:
    rig = CoreRig(election=ElectionState(Epoch(3), NodeId(2)))
    assert rig.core.leader_and_epoch.endpoint == endpoint(2)
    rig.receive(BeginQuorumEpochRequest(epoch=Epoch(3), leader_id=NodeId(2), voter=KEYS[1], endpoints=(NEW,)))
    assert rig.core.leader_and_epoch.endpoint == NEW


def test_a_restarted_observer_passes_on_the_address_that_its_leader_reports_in_a_fetch() -> None:
    rig = CoreRig(me=4, election=ElectionState(Epoch(3), NodeId(2)))
    assert rig.core.leader_and_epoch.endpoint == endpoint(2)
    leader = LeaderAndEpoch(Epoch(3), NodeId(2), NEW, KEYS[2].directory_id)

    rig.step(ResponseReceived(next_fetch(rig).correlation, FetchResponse(leader=leader)))

    assert rig.core.leader_and_epoch.endpoint == NEW


@pytest.mark.parametrize(("old_address_works", "role"), [(True, "leader"), (False, "resigned")])
def test_a_leader_that_reports_a_dead_address_resigns_once_its_new_one_is_committed(
    old_address_works: bool, role: str
) -> None:
    rig = CoreRig(endpoints=(NEW,))
    if old_address_works:
        rig.find(KEYS[1], endpoint(1))
    rig.become_leader()
    answer = BeginQuorumEpochResponse(leader=rig.core.leader_and_epoch, new_endpoint_works=True)
    rig.step(ResponseReceived(asked(rig, BeginQuorumEpochRequest, 2).correlation, answer))
    for _ in ("the first record of the epoch", "the new address"):
        assert rig.role == "leader"
        rig.flushed()
        rig.fetch(2)
    assert rig.role == role


@pytest.mark.parametrize("failure", [PeerFailure.REFUSED, PeerFailure.WRONG_REPLICA])
def test_a_pre_vote_has_its_full_time_after_the_leader_was_not_found(failure: PeerFailure) -> None:
    rig = CoreRig(election=ElectionState(Epoch(3), NodeId(2)))
    while rig.role != "prospective":
        rig.until_timeout()
    began = rig.now_ms
    fail(rig, asked(rig, VoteRequest, 2), failure)
    while rig.role == "prospective":
        rig.until_timeout()
    assert rig.now_ms - began >= rig.core.config.election_timeout_ms


@pytest.mark.parametrize("frozen", [(3,), (1, 3)])
def test_an_observer_leaves_frozen_voters_that_open_connections_still_identify(
    frozen: tuple[int, ...],
) -> None:
    rig = CoreRig(me=4)
    refer_to_leader(rig, endpoint(3))
    tried = []
    for _ in range(100):
        request = next_fetch(rig)
        tried.append(request.peer.endpoint)
        fail(rig, request, PeerFailure.TIMED_OUT)
        for probe, _ in rig.sent(VersionsRequest):
            if probe.peer.id in frozen and probe.peer.endpoint == endpoint(probe.peer.id):
                identity = VersionsResponse(kraft_versions=(0, 1), replica=probe.peer.replica)
                rig.step(ResponseReceived(probe.correlation, identity))
    assert endpoint(2) in tried
