"""The wait of `replace-controller` for a controller that is starting."""

import uuid
from unittest import mock

import attrs

from quorate.admin.client.quorum_voters import VoterReport
from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey
from quorate.network.addresses import Address
from quorate.procedures.mixed_quorum import voter_check
from quorate.procedures.mixed_quorum.nodes import DescribedNode


async def test_the_wait_returns_a_new_report_if_the_successor_of_kafkas_last_voter_has_registered():
    former = ReplicaKey(NodeId(1), uuid.UUID(int=1_000))
    successor = ReplicaKey(NodeId(1), uuid.UUID(int=2_000))
    endpoints = {1: Endpoint("CONTROLLER", "controller-1", 9093)}
    before = VoterReport(leader_id=2, voters={1: former}, observers=(), endpoints=endpoints)
    after = attrs.evolve(before, observers=(successor,), fetching=frozenset({successor}))
    without_kafka = [DescribedNode(node_id=1, address=Address("controller-1", 9093))]

    with mock.patch.multiple(
        voter_check,
        ask_nodes=mock.AsyncMock(return_value=without_kafka),
        ask_voters=mock.AsyncMock(return_value=without_kafka),
        describe_voters=mock.AsyncMock(return_value=after),
    ):
        report = await voter_check.wait_for_observer(mock.Mock(timeout_ms=10_000), before, 1, None)

    assert report == after
