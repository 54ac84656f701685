"""Reads and changes the voters of a cluster of processes with `quorate quorum`."""

import json
from typing import Any

import trio

from quorate.local.cluster import Cluster, NodeProcess
from quorate.metadata.protocol.cluster import DescribeClusterRequest
from quorate.network.addresses import parse_servers
from quorate.network.cluster_client import CONTROLLERS, open_client
from tests.e2e import commands
from tests.e2e.conftest import WITHIN_S


async def quorum(cluster: Cluster[NodeProcess], *words: str, code: int = 0) -> dict[str, Any]:
    """A `quorate quorum` command, its document, and the exit code that it must have."""
    with trio.fail_after(WITHIN_S):
        found, document = await commands.quorum(cluster, *words)
    assert found == code, json.dumps(document)
    return document


async def registered(cluster: Cluster[NodeProcess], node_id: int) -> None:
    """A controller can have the whole log before it has registered; `add-controller` needs both."""
    servers = parse_servers(cluster.files.bootstrap_controllers.split(","))
    request = DescribeClusterRequest(endpoint_type=CONTROLLERS)
    with trio.fail_after(WITHIN_S):
        async with open_client(servers, security=cluster.files.client_security()) as client:
            while True:
                found = await client.call_controller(request, int(WITHIN_S * 1000))
                if any(one.broker_id == node_id for one in found.brokers):
                    return
                await trio.sleep(0.02)


def voters(document: dict[str, Any]) -> list[int]:
    return [one["id"] for one in document["voters"]]
