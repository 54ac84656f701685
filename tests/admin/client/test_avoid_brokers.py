"""Which node gets the requests of a command that avoids a slow broker."""

from types import SimpleNamespace

import pytest

from quorate.admin.client.brokers import avoid_brokers
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterView, Node

ADDRESSES = {id: Address("node", id) for id in (1, 2, 3)}


@pytest.mark.parametrize(
    ("brokers", "avoided", "chosen"),
    [((1, 2, 3), [1], [3]), ((1, 2, 3), [1, 3], [2]), ((1, 2, 3), [1, 2, 3], []), ((2, 3), [2], [])],
    ids=["bootstrap server", "other broker", "no other broker", "real controller"],
)
async def test_requests_are_forwarded_by_a_broker_that_is_not_avoided(brokers, avoided, chosen):
    async def describe(_timeout_ms):
        nodes = tuple(Node(id=id, address=address) for id, address in ADDRESSES.items())
        return ClusterView(cluster_id="cluster", controller_id=1, nodes=nodes)

    forwarders = []
    client = SimpleNamespace(describe=describe, forward_through=forwarders.append)
    session = SimpleNamespace(client=client, timeout_ms=1000, servers=[ADDRESSES[3]])
    await avoid_brokers(session, SimpleNamespace(running={id: ADDRESSES[id] for id in brokers}), avoided)
    assert [node.id for node in forwarders] == chosen
