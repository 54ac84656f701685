"""Where voters are looked for, whom they believe there, and what enters the log."""

import uuid

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId, ReplicaKey
from quorate.metadata.raft.core.effects import Peer, SendRequest
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.events import PeerFailure, RequestFailed, ResponseReceived
from quorate.metadata.raft.core.messages import (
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
)
from tests.paper.rig import KEYS, Bench, endpoint

NEW = Endpoint("CONTROLLER", "new-host", 1)
VOTERS = Bench().core.voters


def asked(bench: Bench, kind: type[Request], node: int) -> SendRequest:
    return next(one for one, _ in bench.sent(kind) if one.peer.id == node)


def fail(bench: Bench, request: SendRequest, failure: PeerFailure) -> None:
    bench.step(RequestFailed(request.correlation, failure))


def leading(**options: object) -> Bench:
    bench = Bench(**options)  # type: ignore[arg-type]
    bench.become_leader()
    bench.flushed()
    bench.fetch(2)
    assert bench.core.high_watermark == bench.core.log.end.offset
    return bench


# ---- finding a voter


def test_a_voter_that_does_not_answer_is_looked_for_at_the_next_place() -> None:
    bench = Bench()
    bench.until_timeout()
    places = []
    for failure in (PeerFailure.REFUSED, PeerFailure.WRONG_REPLICA, PeerFailure.TIMED_OUT):
        request = asked(bench, VoteRequest, 2)
        places.append(request.peer.endpoint)
        fail(bench, request, failure)
        bench.until_timeout()
    assert places == [endpoint(2), endpoint(3), endpoint(2)], "the log's address, and the bootstrap servers"


@pytest.mark.parametrize("failure", [PeerFailure.RESET, PeerFailure.UNSUPPORTED])
def test_where_it_was_it_is_looked_for_again(failure: PeerFailure) -> None:
    bench = Bench()
    bench.until_timeout()
    fail(bench, asked(bench, VoteRequest, 2), failure)
    assert {one.id: one.endpoint for one in bench.core.other_voters()}[NodeId(2)] == endpoint(2)


def test_it_stays_where_it_answered() -> None:
    bench = Bench()
    bench.until_timeout()
    fail(bench, asked(bench, VoteRequest, 2), PeerFailure.REFUSED)
    bench.until_timeout()
    request = asked(bench, VoteRequest, 2)
    assert request.peer.endpoint == endpoint(3)
    bench.answer_vote((request, request.request), granted=False)  # type: ignore[arg-type]
    assert {one.id: one.endpoint for one in bench.core.other_voters()} == {2: endpoint(3), 3: endpoint(3)}


def test_what_a_voter_says_of_itself_is_tried_first() -> None:
    bench = Bench()
    bench.until_timeout()
    fail(bench, asked(bench, VoteRequest, 3), PeerFailure.REFUSED)
    announced = BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(3), voter=KEYS[1], endpoints=(NEW,))
    bench.receive(announced)
    assert asked(bench, FetchRequest, 3).peer.endpoint == NEW


def test_a_candidate_says_where_it_is_and_is_looked_for_there() -> None:
    bench = Bench()
    bench.receive(attrs.evolve(bench.vote_request(3, epoch=4), endpoint=NEW))
    assert {one.id: one.endpoint for one in bench.core.other_voters()}[NodeId(3)] == NEW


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
def test_only_who_is_looked_for_is_spoken_to(peer: Peer, found: ReplicaKey | None, meant: bool) -> None:
    assert peer.is_meant(found) is meant


def test_who_does_not_say_who_it_is_is_believed_at_the_address_in_the_log_only() -> None:
    bench = Bench()
    bench.until_timeout()
    first = asked(bench, VoteRequest, 2)
    fail(bench, first, PeerFailure.REFUSED)
    bench.until_timeout()
    assert (first.peer.must_identify, asked(bench, VoteRequest, 2).peer.must_identify) == (False, True)


# ---- what another quorum says


def test_a_leader_of_another_quorum_is_not_followed() -> None:
    """Its voters have the ids of ours, and other disks."""
    bench = Bench()
    meant = ReplicaKey(NodeId(1), KEYS[5].directory_id)
    bench.receive(BeginQuorumEpochRequest(epoch=Epoch(9), leader_id=NodeId(2), voter=meant, endpoints=(NEW,)))
    assert bench.answered(BeginQuorumEpochResponse).error is ErrorCode.invalid_voter_key
    assert (bench.epoch, bench.role) == (3, "unattached")


def test_a_leader_that_steps_down_in_another_quorum_raises_no_epoch() -> None:
    bench = Bench()
    bench.receive(EndQuorumEpochRequest(epoch=Epoch(9), leader_id=NodeId(5), preferred=()))
    assert bench.answered(EndQuorumEpochResponse).error is ErrorCode.invalid_request
    assert bench.epoch == 3


# ---- new addresses


def update(bench: Bench) -> UpdateVoterRequest:
    return UpdateVoterRequest(epoch=bench.epoch, voter=KEYS[3], endpoints=(NEW,), kraft_versions=(0, 1))


def test_an_address_at_which_nobody_is_found_does_not_enter_the_log() -> None:
    bench = leading()
    questions = bench.receive(update(bench))
    bench.find(KEYS[3], endpoint(3))
    bench.last = questions
    bench.lose(NEW)
    assert bench.answered(UpdateVoterResponse).error is ErrorCode.request_timed_out
    assert bench.core.voters.endpoint(NodeId(3)) == endpoint(3)


def test_two_processes_on_copies_of_one_directory_do_not_count() -> None:
    bench = leading()
    bench.receive(update(bench))
    questions = bench.last
    for where, incarnation in ((NEW, 1), (endpoint(3), 2)):
        bench.last = questions
        bench.find(KEYS[3], where, uuid.UUID(int=incarnation))
    assert bench.answered(UpdateVoterResponse).error is ErrorCode.request_timed_out
    assert bench.core.voters.endpoint(NodeId(3)) == endpoint(3)
    bench.propose()
    bench.flushed()
    committed = bench.core.high_watermark
    bench.fetch(3)
    assert bench.core.high_watermark == committed, "what one of them has is not on the disk of the other"
    bench.fetch(2)
    assert bench.core.high_watermark == bench.core.log.end.offset


def test_the_voter_that_has_moved_counts_again_when_its_copy_is_gone() -> None:
    bench = leading()
    for left in (True, False):
        bench.receive(update(bench))
        questions = bench.last
        bench.find(KEYS[3], NEW, uuid.UUID(int=1))
        bench.last = questions
        if left:
            bench.find(KEYS[3], endpoint(3), uuid.UUID(int=2))
        else:
            bench.lose(endpoint(3))
    assert bench.core.voters.endpoint(NodeId(3)) == NEW
    assert bench.answered(UpdateVoterResponse).error is ErrorCode.none


def test_a_leader_that_is_replaced_answers_for_the_address_it_was_trying() -> None:
    bench = leading()
    bench.receive(update(bench))
    bench.receive(bench.vote_request(2, epoch=bench.epoch + 1))
    answers = [one.response for one in bench.last.send if hasattr(one, "response")]
    assert [one.error for one in answers if isinstance(one, UpdateVoterResponse)] == [
        ErrorCode.not_leader_or_follower
    ]


def test_a_leader_names_the_address_at_which_it_finds_itself() -> None:
    bench = Bench(endpoints=(NEW,))
    fail(bench, asked(bench, VersionsRequest, 1), PeerFailure.REFUSED)  # at the address in the log
    bench = Bench(endpoints=(NEW,))
    bench.find(KEYS[1], NEW)
    bench.become_leader()
    assert bench.core.leader_and_epoch.endpoint == NEW


def test_a_leader_that_is_found_at_both_addresses_names_the_one_in_the_log() -> None:
    bench = Bench(endpoints=(NEW,))
    started = bench.last
    bench.find(KEYS[1], NEW)
    bench.last = started
    bench.find(KEYS[1], endpoint(1))
    bench.become_leader()
    assert bench.core.leader_and_epoch.endpoint == endpoint(1)


def test_the_new_address_of_a_leader_enters_the_log_when_another_voter_has_found_it_there() -> None:
    bench = leading(endpoints=(NEW,))
    assert bench.core.voters.endpoint(NodeId(1)) == endpoint(1)
    bench.until_timeout()
    while not bench.sent(BeginQuorumEpochRequest):
        bench.until_timeout()
    request, told = bench.sent(BeginQuorumEpochRequest)[0]
    assert (told.endpoints, told.new_endpoint) == ((endpoint(1),), NEW)
    answer = BeginQuorumEpochResponse(
        leader=LeaderAndEpoch(bench.epoch, NodeId(1), endpoint(1)), new_endpoint_works=True
    )
    bench.step(ResponseReceived(request.correlation, answer))
    assert bench.core.voters.endpoint(NodeId(1)) == NEW
    assert bench.core.leader_and_epoch.endpoint == endpoint(1), "one address for a whole epoch"


def test_a_sole_voter_moves_at_once() -> None:
    bench = Bench(voters=(1,), endpoints=(NEW,))
    bench.until_timeout()
    bench.flushed()
    assert bench.core.leader_and_epoch.endpoint == NEW
    assert bench.core.voters.endpoint(NodeId(1)) == NEW


def test_a_follower_tries_the_new_address_of_its_leader() -> None:
    bench = Bench()
    announced = BeginQuorumEpochRequest(
        epoch=Epoch(4),
        leader_id=NodeId(2),
        leader_directory_id=KEYS[2].directory_id,
        voter=KEYS[1],
        endpoints=(endpoint(2),),
        new_endpoint=NEW,
    )
    bench.receive(announced)
    assert not bench.answered(BeginQuorumEpochResponse).new_endpoint_works
    bench.find(KEYS[2], NEW)
    bench.receive(announced)
    assert bench.answered(BeginQuorumEpochResponse).new_endpoint_works


def test_a_follower_fetches_at_the_new_address_if_the_named_one_leads_nowhere() -> None:
    bench = Bench()
    announced = BeginQuorumEpochRequest(
        epoch=Epoch(4),
        leader_id=NodeId(2),
        leader_directory_id=KEYS[2].directory_id,
        voter=KEYS[1],
        endpoints=(endpoint(2),),
        new_endpoint=NEW,
    )
    bench.receive(announced)
    assert asked(bench, FetchRequest, 2).peer.endpoint == endpoint(2), "and nothing comes back from there"
    bench.find(KEYS[2], NEW)
    assert asked(bench, FetchRequest, 2).peer.endpoint == NEW


def test_a_voter_that_is_found_elsewhere_is_asked_for_its_vote_there() -> None:
    """A machine that is gone does not refuse: its request would be open for two seconds."""
    bench = Bench()
    bench.until_timeout()
    assert asked(bench, VoteRequest, 2).peer.endpoint == endpoint(2)
    bench.find(KEYS[2], endpoint(3))
    assert asked(bench, VoteRequest, 2).peer.endpoint == endpoint(3)


def test_a_follower_fetches_where_its_leader_answers_and_tells_others_what_the_leader_names() -> None:
    bench = Bench()
    bench.receive(
        BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1], endpoints=(NEW,))
    )
    request = asked(bench, FetchRequest, 2)
    assert request.peer.endpoint == NEW
    fail(bench, request, PeerFailure.REFUSED)
    bench.until_timeout()
    assert asked(bench, FetchRequest, 2).peer.endpoint == endpoint(2)
    assert bench.core.leader_and_epoch.endpoint == NEW


def test_an_observer_asks_voters_of_its_log_alone_and_goes_where_it_was_served() -> None:
    """Another quorum of the same cluster id may be at a bootstrap server."""
    bench = Bench(me=4)
    ((one, _),) = bench.sent(FetchRequest)
    while one.peer.id > 0:  # it draws whom it asks
        fail(bench, one, PeerFailure.REFUSED)
        bench.until_timeout()
        ((one, _),) = bench.sent(FetchRequest)
    assert one.peer.voters is bench.core.voters

    leader = LeaderAndEpoch(Epoch(4), NodeId(3), NEW, KEYS[3].directory_id)
    bench.step(ResponseReceived(one.correlation, FetchResponse(leader=leader)))
    assert asked(bench, FetchRequest, 3).peer.endpoint == NEW


def test_an_observer_without_voters_asks_any_reachable_node() -> None:
    bench = Bench(me=4, voters=())
    ((one, _),) = bench.sent(FetchRequest)
    assert one.peer.voters is None


def next_fetch(bench: Bench) -> SendRequest:
    while not bench.sent(FetchRequest):
        bench.until_timeout()
    return bench.sent(FetchRequest)[0][0]


def refer_to_leader(bench: Bench, at: Endpoint) -> None:
    leader = LeaderAndEpoch(Epoch(4), NodeId(3), at, KEYS[3].directory_id)
    response = FetchResponse(leader=leader, error=ErrorCode.not_leader_or_follower)
    bench.step(ResponseReceived(next_fetch(bench).correlation, response))


def test_an_observer_returns_to_an_address_after_the_bootstrap_servers_failed() -> None:
    bench = Bench(me=4)
    refer_to_leader(bench, NEW)
    tried = []
    for _ in range(40):
        request = next_fetch(bench)
        tried.append(request.peer.endpoint)
        fail(bench, request, PeerFailure.REFUSED)
    assert NEW in tried[1:]


def test_an_observer_tries_another_address_that_is_reported_of_the_same_leader() -> None:
    bench = Bench(me=4)
    refer_to_leader(bench, endpoint(3))
    fail(bench, next_fetch(bench), PeerFailure.REFUSED)
    refer_to_leader(bench, NEW)
    assert next_fetch(bench).peer.endpoint == NEW


def test_after_a_timeout_an_observer_searches_all_addresses_at_once() -> None:
    bench = Bench(me=4)
    refer_to_leader(bench, NEW)
    fail(bench, next_fetch(bench), PeerFailure.TIMED_OUT)
    assert {one.peer.endpoint for one, _ in bench.sent(VersionsRequest)} == {*map(endpoint, (2, 3))}
    bench.find(KEYS[2], endpoint(3))
    assert next_fetch(bench).peer == Peer(NodeId(2), endpoint(3), KEYS[2])


def test_a_restarted_follower_passes_on_the_address_that_its_leader_announces() -> None:
    bench = Bench(election=ElectionState(Epoch(3), NodeId(2)))
    assert bench.core.leader_and_epoch.endpoint == endpoint(2)
    bench.receive(
        BeginQuorumEpochRequest(epoch=Epoch(3), leader_id=NodeId(2), voter=KEYS[1], endpoints=(NEW,))
    )
    assert bench.core.leader_and_epoch.endpoint == NEW


@pytest.mark.parametrize(("old_address_works", "role"), [(True, "leader"), (False, "resigned")])
def test_a_leader_that_reports_a_dead_address_resigns_once_its_new_one_is_committed(
    old_address_works: bool, role: str
) -> None:
    bench = Bench(endpoints=(NEW,))
    if old_address_works:
        bench.find(KEYS[1], endpoint(1))
    bench.become_leader()
    answer = BeginQuorumEpochResponse(leader=bench.core.leader_and_epoch, new_endpoint_works=True)
    bench.step(ResponseReceived(asked(bench, BeginQuorumEpochRequest, 2).correlation, answer))
    for _ in ("the first record of the epoch", "the new address"):
        assert bench.role == "leader"
        bench.flushed()
        bench.fetch(2)
    assert bench.role == role


@pytest.mark.parametrize("failure", [PeerFailure.REFUSED, PeerFailure.WRONG_REPLICA])
def test_a_pre_vote_has_its_full_time_after_the_leader_was_not_found(failure: PeerFailure) -> None:
    bench = Bench(election=ElectionState(Epoch(3), NodeId(2)))
    while bench.role != "prospective":
        bench.until_timeout()
    began = bench.now_ms
    fail(bench, asked(bench, VoteRequest, 2), failure)
    while bench.role == "prospective":
        bench.until_timeout()
    assert bench.now_ms - began >= bench.core.config.election_timeout_ms


@pytest.mark.parametrize("frozen", [(3,), (1, 3)])
def test_an_observer_leaves_frozen_voters_that_open_connections_still_identify(
    frozen: tuple[int, ...],
) -> None:
    bench = Bench(me=4)
    refer_to_leader(bench, endpoint(3))
    tried = []
    for _ in range(100):
        request = next_fetch(bench)
        tried.append(request.peer.endpoint)
        fail(bench, request, PeerFailure.TIMED_OUT)
        for probe, _ in bench.sent(VersionsRequest):
            if probe.peer.id in frozen and probe.peer.endpoint == endpoint(probe.peer.id):
                identity = VersionsResponse(kraft_versions=(0, 1), replica=probe.peer.replica)
                bench.step(ResponseReceived(probe.correlation, identity))
    assert endpoint(2) in tried
