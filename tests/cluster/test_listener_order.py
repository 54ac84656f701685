"""The commands reach Kafka's voters at the listener that they were given, wherever Kafka has put it in the list."""

from types import SimpleNamespace

import attrs
import pytest

from quorate.cluster.listener_order import with_used_listener_first
from quorate.cluster.node_client import RequestOptions
from quorate.metadata.protocol.raft import DescribeQuorumNode, DescribeQuorumResponse, Listener
from quorate.network.addresses import Address
from tests.controller.recorded_kafka import CLUSTER_ID, RecordedKafka


class QuoratesLeader(RecordedKafka):
    def api_versions(self, listener_name, request=None):
        return attrs.evolve(super().api_versions(listener_name), quorum_name=CLUSTER_ID)


def node(node_id, **ports):
    listeners = (Listener(name=name, host="127.0.0.1", port=port) for name, port in ports.items())
    return DescribeQuorumNode(node_id=node_id, listeners=tuple(listeners))


@pytest.mark.parametrize(("kind", "first"), [(RecordedKafka, "GIVEN"), (QuoratesLeader, "LISTED")])
async def test_the_given_listener_comes_first_only_under_kafkas_leader(kind, first):
    leader = kind()
    nodes = (node(1, LISTED=1, GIVEN=leader.port), node(2, LISTED=2, GIVEN=3), node(3, GIVEN=4, LISTED=5))
    options = RequestOptions(timeout_ms=60_000)
    session = SimpleNamespace(servers=[Address("127.0.0.1", 3)], request_options=options)

    async with leader.serving():
        ordered = await with_used_listener_first(session, DescribeQuorumResponse(nodes=nodes), leader_id=1)

    assert [voter.listeners[0].name for voter in ordered.nodes] == [first] * 3
