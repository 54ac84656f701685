"""What a controller says to a voter of Apache Kafka, which exits after some responses and has no pre-vote in 3.9."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId
from quorate.metadata.records import VotersRecord
from quorate.raft.core import messages
from quorate.raft.core.events import PeerFailure, RequestFailed, ResponseReceived, Started
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.voters import voter_entry
from quorate.raft.messages_codec import request_to_wire
from quorate.server.kafka_controllers.dialect import KafkaDialect
from tests.controller.server_rig import CLUSTER, FakeBackend, Sent, serving
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

VOTE = messages.VoteRequest(epoch=Epoch(4), candidate=KEYS[2], voter=KEYS[1], last=LOG, pre_vote=False)
BEGIN = messages.BeginQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), voter=KEYS[1], endpoints=())
END = messages.EndQuorumEpochRequest(epoch=Epoch(4), leader_id=NodeId(2), preferred=())
UPDATE = messages.UpdateVoterRequest(
    epoch=Epoch(4), voter=KEYS[2], endpoints=(Endpoint("CONTROLLER", "moved", 1),), kraft_versions=(0, 1)
)
FETCH = messages.FetchRequest(
    replica=KEYS[2],
    epoch=Epoch(4),
    offset=LOG.offset,
    last_fetched_epoch=LOG.epoch,
    max_wait_ms=0,
    max_bytes=1,
)
CHUNK = messages.FetchSnapshotRequest(
    replica=KEYS[2], epoch=Epoch(4), snapshot_id=LOG, position=0, max_bytes=1
)


def sent_by(kind, request, backend, **call):
    if kind == "kafka" and request in (FETCH, CHUNK):
        sent = Sent(KafkaDialect(lambda: True).fetch_to_wire(request, CLUSTER), **call)
    else:
        sent = Sent(request_to_wire(request, CLUSTER), **call)
    sent.call.own_tags = kind == "quorate"
    serving(backend).handle(sent.call)
    return sent


@pytest.mark.parametrize(
    "request_", [VOTE, BEGIN, END, UPDATE, FETCH, CHUNK], ids=lambda one: type(one).__name__
)
@pytest.mark.parametrize(
    ("kind", "code"),
    [("kafka", ErrorCode.unknown_server_error), ("quorate", ErrorCode.cluster_authorization_failed)],
)
def test_only_quorates_nodes_are_told_of_a_denial(request_, kind, code):
    sent = sent_by(kind, request_, FakeBackend(), principal="User:not-in-super-users")

    assert sent.response.error_code is code


@pytest.mark.parametrize(
    ("request_", "response"),
    [
        (VOTE, messages.VoteResponse),
        (BEGIN, messages.BeginQuorumEpochResponse),
        (END, messages.EndQuorumEpochResponse),
    ],
)
@pytest.mark.parametrize(
    ("kind", "code"), [("kafka", ErrorCode.unknown_server_error), ("quorate", ErrorCode.invalid_request)]
)
def test_only_quorates_nodes_get_invalid_request(request_, response, kind, code):
    backend = FakeBackend()
    sent = sent_by(kind, request_, backend)
    ((_, _, respond),) = backend.received
    respond(response(leader=LeaderAndEpoch(Epoch(4)), error=ErrorCode.invalid_request))

    assert sent.response.topics[0].partitions[0].error_code is code


@pytest.mark.parametrize(
    ("leader", "named"),
    [
        (LeaderAndEpoch(Epoch(4), NodeId(3), endpoint(3)), 3),
        (LeaderAndEpoch(Epoch(4), NodeId(3)), -1),
        (LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2)), -1),
    ],
    ids=["another", "without an endpoint", "the candidate itself"],
)
def test_kafkas_candidate_is_told_only_of_a_leader_that_it_can_follow(leader, named):
    backend = FakeBackend()
    sent = sent_by("kafka", VOTE, backend)
    backend.received[0][2](messages.VoteResponse(leader=leader))

    assert sent.response.topics[0].partitions[0].leader_id == named


@pytest.mark.parametrize(("kind", "must_identify"), [("kafka", False), ("quorate", True)])
def test_the_new_address_of_kafkas_voter_is_tested_without_an_identity(kind, must_identify):
    backend = FakeBackend()
    sent_by(kind, UPDATE, backend)
    rig = CoreRig()
    rig.become_leader()
    rig.flushed()
    rig.fetch(2)
    rig.receive(backend.received[0][0])

    assert [sent.peer.must_identify for sent, _ in rig.sent(messages.VersionsRequest)] == [must_identify] * 2


def test_a_leader_with_a_wrong_listener_name_still_announces_the_address_that_kafkas_voters_use():
    rig = CoreRig()
    rig.become_leader()
    rig.core.config = attrs.evolve(rig.core.config, listener="MISTAKE")
    rig.core.role.endpoint = Endpoint("MISTAKE", "host-1", 9001)
    rig.until_timeout()

    assert [endpoint(1) in begin.endpoints for _, begin in rig.sent(messages.BeginQuorumEpochRequest)] == [
        True
    ] * 2


def test_a_voter_without_pre_votes_does_not_block_an_election():
    rig = CoreRig()
    while rig.role != "prospective":
        rig.until_timeout()
    asked, _ = rig.sent(messages.VoteRequest)[0]
    rig.step(RequestFailed(asked.correlation, PeerFailure.UNSUPPORTED))

    assert rig.role == "candidate"


def test_a_voter_with_a_wrong_listener_name_says_so():
    core = CoreRig().core
    core.config = attrs.evolve(core.config, listener="MISTAKE")
    (warning,) = core.step(Started(), 2000).warnings

    assert "begins with MISTAKE, and in the log this voter has the listeners CONTROLLER" in warning


def test_a_voter_asks_a_leader_only_once_to_reorder_its_listeners():
    own = (endpoint(1), Endpoint("OTHER", "host-1", 9101))
    rig = CoreRig(endpoints=own)
    reordered = {**rig.core.voters.voters, 1: voter_entry(KEYS[1], own[::-1], (0, 1))}
    rig.core.log.voters = rig.core.log.voters.with_record(2, VotersRecord(voters=tuple(reordered.values())))
    leader = LeaderAndEpoch(Epoch(4), NodeId(2), endpoint(2))
    rig.receive(BEGIN)
    updates = 0
    for _ in range(60):
        ((fetch, _),) = rig.sent(messages.FetchRequest)
        for update, _ in rig.sent(messages.UpdateVoterRequest):
            updates += 1
            rig.step(ResponseReceived(update.correlation, messages.UpdateVoterResponse(leader=leader)))
        rig.step(ResponseReceived(fetch.correlation, messages.FetchResponse(leader=leader)), later_ms=500)

    assert updates == 1


@pytest.mark.parametrize("error", [ErrorCode.none, ErrorCode.unknown_server_error])
def test_a_standby_with_the_leaders_id_says_so_and_does_not_flood_that_leader(error):
    rig = CoreRig(me=4)
    ((fetch, _),) = rig.sent(messages.FetchRequest)
    response = messages.FetchResponse(leader=LeaderAndEpoch(rig.epoch, NodeId(4), endpoint(2)), error=error)
    (warning,) = rig.step(ResponseReceived(fetch.correlation, response)).warnings

    assert "has the same node.id 4" in warning
    assert not rig.sent(messages.FetchRequest)
    assert rig.core.next_deadline() == rig.now_ms + 1_000
