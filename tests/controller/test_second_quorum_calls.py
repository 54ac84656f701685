"""A controller that has bootstrapped a second quorum, and the election requests that the first one sends to it."""

import uuid
from typing import Any

import attrs
import pytest
from structlog.testing import capture_logs

from quorate.controller.engine.rejected_brokers import FORGET_AFTER_MS, MAX_REJECTIONS
from quorate.controller.second_quorum_calls import SecondQuorumCalls
from quorate.controller.server import ControllerServer
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import LOG_START, ReplicaKey
from quorate.metadata.protocol import raft as wire
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.messages import BeginQuorumEpochRequest, VoteRequest
from quorate.raft.core.voters import VoterHistory, VoterSet, voter_entry
from quorate.raft.messages_codec import request_to_wire
from quorate.server.access.authorizer import STANDARD_AUTHORIZER
from quorate.server.kafka_brokers.service import KafkaBrokerService
from tests.controller.cluster_state import config
from tests.controller.server_rig import NOW_MS, FakeBackend, Sent
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint

LOST_DISK = ReplicaKey(1, uuid.UUID(int=1000))
BEGIN = BeginQuorumEpochRequest(epoch=7, leader_id=2, voter=LOST_DISK, endpoints=(endpoint(2),))
VOTE = VoteRequest(epoch=7, candidate=KEYS[2], voter=LOST_DISK, last=LOG, pre_vote=True)
WITH_AUTHORIZER = {"authorizer_class": STANDARD_AUTHORIZER, "super_users": frozenset({"User:controller"})}


class Controller:
    """Controller 1, which leads a quorum of cluster "c" that it has bootstrapped."""

    def __init__(self, *, voters=(1,), origin=0, recovery_id=None, leads=True, settings=WITH_AUTHORIZER):
        rig = CoreRig(voters=voters, election=ElectionState(LOG.epoch), recovery_id=recovery_id)
        if leads and len(voters) > 1:
            rig.become_leader()
        while leads and not rig.core.leads:
            rig.until_timeout()
        rig.core.election = attrs.evolve(rig.core.election, origin=origin)
        self.backend: Any = FakeBackend()
        self.backend.core = rig.core
        self.calls = SecondQuorumCalls(self.backend)
        self._server = ControllerServer(
            config=config(**settings),
            machine=self.backend,
            node=self.backend,
            scheduler=self.backend,
            kafka=KafkaBrokerService(self.backend, self.backend, "c"),
            cluster_id="c",
            on_raft_request=self.calls.on_authorized,
        )

    def send(self, request, quorum_name="c", principal="User:controller") -> Sent:
        sent = Sent(request_to_wire(request, quorum_name), principal=principal)
        self._server.handle(sent.call)
        return sent

    def is_healthy(self) -> bool:
        return not any(finding.is_outage for finding in self.calls.findings())


@pytest.mark.parametrize("request_", [BEGIN, VOTE], ids=["leader", "candidate"])
@pytest.mark.parametrize("quorum_name", ["c", "c/AAAAAAAAAAAAAAAAAAAAZA"], ids=["original", "recovered"])
def test_a_call_for_the_lost_disk_is_logged_once_and_fails_health(request_, quorum_name):
    controller = Controller()

    with capture_logs() as lines:
        controller.send(request_, quorum_name)
        controller.send(request_, quorum_name)

    (finding,) = controller.calls.findings()
    assert finding.is_outage
    assert "called by controller 2 " in finding.text
    assert [(line["event"], line["principal"]) for line in lines] == [(finding.text, "User:controller")]


def test_health_fails_only_while_the_calls_continue():
    controller = Controller()
    controller.send(BEGIN)
    controller.backend.now_ms = lambda: NOW_MS + FORGET_AFTER_MS - 1
    controller.send(BEGIN)

    controller.backend.now_ms = lambda: NOW_MS + FORGET_AFTER_MS
    assert not controller.is_healthy()
    controller.backend.now_ms = lambda: NOW_MS + 2 * FORGET_AFTER_MS
    assert controller.is_healthy()


def test_a_caller_without_cluster_action_is_denied_and_not_reported():
    controller = Controller()

    sent = controller.send(BEGIN, principal="User:alice")

    assert sent.response.error_code is ErrorCode.cluster_authorization_failed
    assert controller.is_healthy()


def test_without_an_authorizer_every_caller_is_reported():
    controller = Controller(settings={})

    controller.send(BEGIN, principal="User:ANONYMOUS")

    assert not controller.is_healthy()


def test_a_new_controller_with_a_wrong_list_of_initial_voters_is_no_second_quorum():
    controller = Controller()

    controller.send(attrs.evolve(VOTE, last=LOG_START))
    assert controller.is_healthy()
    controller.send(VOTE)
    assert not controller.is_healthy()


def test_a_second_quorum_with_several_voters_reports_a_leader_but_no_candidate():
    controller = Controller(voters=(1, 4, 5))

    controller.send(VOTE)
    assert controller.is_healthy()
    controller.send(BEGIN)
    assert not controller.is_healthy()


@pytest.mark.parametrize(
    "state",
    [
        pytest.param({"voters": (2, 3), "origin": None, "leads": False}, id="a new disk is joining"),
        pytest.param({"voters": (1, 2, 3), "leads": False}, id="an old disk has returned"),
        pytest.param({"origin": None}, id="a new disk has joined and leads"),
        pytest.param({"recovery_id": uuid.UUID(int=100)}, id="the quorum was recovered"),
    ],
)
def test_a_controller_that_has_bootstrapped_no_second_quorum_stays_healthy(state):
    controller = Controller(**state)

    controller.send(BEGIN)
    controller.send(VOTE)

    assert controller.is_healthy()


def test_a_call_for_a_former_voter_of_the_same_log_is_not_reported():
    controller = Controller()
    log = controller.backend.core.log
    former = VoterSet.of([voter_entry(LOST_DISK, (endpoint(1),), (0, 1))])
    log.voters = VoterHistory.of([(1, former.record()), (5, log.voters.last.record())])

    controller.send(VOTE)

    assert controller.is_healthy()


@pytest.mark.parametrize(
    ("voter", "quorum_name"),
    [
        pytest.param(KEYS[1], "c", id="this directory"),
        pytest.param(ReplicaKey(1), "c", id="no directory"),
        pytest.param(KEYS[3], "c", id="another node"),
        pytest.param(LOST_DISK, "d", id="another cluster"),
    ],
)
def test_a_call_that_names_no_lost_disk_of_this_node_is_not_reported(voter, quorum_name):
    controller = Controller()

    controller.send(attrs.evolve(BEGIN, voter=voter), quorum_name)

    assert controller.is_healthy()


def test_a_request_without_partitions_is_left_to_the_raft_service():
    controller = Controller()

    controller.calls.on_authorized(Sent(wire.VoteRequest(cluster_id="c")).call)

    assert controller.is_healthy()


def test_many_callers_make_one_short_finding():
    controller = Controller()

    for leader_id in range(2, 2 + 2 * MAX_REJECTIONS):
        controller.send(attrs.evolve(BEGIN, leader_id=leader_id))

    (finding,) = controller.calls.findings()
    assert f"and {MAX_REJECTIONS - 10} more" in finding.text
