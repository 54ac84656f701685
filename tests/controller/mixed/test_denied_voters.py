"""Which denied election requests make commands count a controller as a failed voter."""

from types import SimpleNamespace

import pytest

from quorate.controller.mixed.denied_voters import DeniedVoters
from quorate.raft.core.messages import BeginQuorumEpochRequest, VoteRequest
from quorate.raft.messages_codec import request_to_wire
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from tests.controller.cluster_state import config
from tests.controller.server_rig import CLUSTER, NOW_MS, FakeBackend
from tests.paper.rig import KEYS, LOG

VOTER_HOST = "10.0.0.2"
OTHER_HOST = "10.0.0.99"
NO_LEADER = -1
VOTE = request_to_wire(
    VoteRequest(epoch=4, candidate=KEYS[2], voter=KEYS[1], last=LOG, pre_vote=True), CLUSTER
)
BEGIN = request_to_wire(BeginQuorumEpochRequest(epoch=4, leader_id=2, voter=KEYS[1], endpoints=()), CLUSTER)


def follower_of(leader_id, backend):
    backend.quorum_status = lambda: SimpleNamespace(leader_id=leader_id)
    settings = config(node_id=1, authorizer_class=STANDARD_AUTHORIZER)
    return DeniedVoters(settings, backend, lambda: (2, 3), {2: VOTER_HOST}.get)


@pytest.mark.parametrize(
    ("message", "host", "leader_id", "is_failed"),
    [
        (VOTE, VOTER_HOST, NO_LEADER, True),
        (VOTE, OTHER_HOST, NO_LEADER, False),
        (VOTE, VOTER_HOST, 2, False),
        (BEGIN, VOTER_HOST, 2, True),
        (BEGIN, OTHER_HOST, 2, False),
        (BEGIN, VOTER_HOST, 3, False),
    ],
)
def test_a_denial_only_warns_unless_its_host_and_the_leader_confirm_it(message, host, leader_id, is_failed):
    denied = follower_of(leader_id, FakeBackend())

    denied.on_denied(message, "User:somebody", host)

    assert denied.is_blocking_votes() is is_failed
    assert [finding.code for finding in denied.findings()] == ["denies-voters"]


def test_another_client_neither_hides_nor_prolongs_the_denial_of_a_voter():
    backend = FakeBackend()
    denied = follower_of(2, backend)
    denied.on_denied(BEGIN, "User:kafka", VOTER_HOST)

    backend.now_ms = lambda: NOW_MS + 59_000
    denied.on_denied(VOTE, "User:somebody", OTHER_HOST)
    assert denied.is_blocking_votes()

    backend.now_ms = lambda: NOW_MS + 60_000
    assert not denied.is_blocking_votes()
