"""Checks that all bootstrap servers of a node belong to one quorum (shell).

A broker checks before it registers. A controller checks once it knows a leader: controllers that were each formatted as
their own quorum would otherwise never notice each other. A server of another cluster only causes a warning: it rejects
this node's fetches, so the node cannot join it by mistake.
"""

from collections.abc import Sequence
from typing import Final, Protocol

import structlog
import trio

from quorate.metadata.errors import RequestRejected
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import is_quorum_of
from quorate.metadata.protocol.cluster import ApiVersionsRequest, ApiVersionsResponse, DescribeClusterRequest
from quorate.metadata.protocol.own_tags import SOFTWARE_NAME
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.network.addresses import Address
from quorate.network.cluster_client import CONTROLLERS, ClusterClient, NoResponse, open_client
from quorate.network.connection import CallFailed, ClientSecurity
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import read_meta
from quorate.server.config.node import NodeConfig
from quorate.server.reported_quorums import (
    DESCRIBE_QUORUM,
    SEVERAL_QUORUMS_REMEDY,
    describe_conflict,
    group_by_quorum,
)

_POLL_INTERVAL_S: Final = 1.0
API_VERSIONS: Final = ApiVersionsRequest(client_software_name=SOFTWARE_NAME, client_software_version="1")
DESCRIBE_CLUSTER: Final = DescribeClusterRequest(endpoint_type=CONTROLLERS)
"""The request for the cluster id of a Kafka controller, which does not report it in ApiVersions."""

_log = structlog.get_logger("quorum")


class KnowsLeader(Protocol):
    @property
    def leader(self) -> LeaderAndEpoch: ...


async def warn_of_other_quorums(config: NodeConfig, security: ClientSecurity, quorum: KnowsLeader) -> None:
    """Waits for a leader, checks once, and logs a warning if there are several quorums."""
    while quorum.leader.leader_id is None:  # noqa: ASYNC110 - there is no event for a new leader
        await trio.sleep(_POLL_INTERVAL_S)
    conflict = await check_bootstrap_servers(config, security)
    if conflict is not None:
        _log.warning(
            "the bootstrap servers belong to several quorums", why=conflict, what_to_do=SEVERAL_QUORUMS_REMEDY
        )


async def check_bootstrap_servers(config: NodeConfig, security: ClientSecurity) -> str | None:
    """Sends DescribeQuorum to each server once. Returns the conflict as text; None if the responses show none."""
    servers = config.bootstrap_servers
    if len(servers) < 2:
        return None
    return describe_conflict(group_by_quorum(await describe_quorums(config, security, servers)))


async def describe_quorums(
    config: NodeConfig, security: ClientSecurity, servers: Sequence[Address]
) -> dict[Address, DescribeQuorumResponse]:
    """Returns the DescribeQuorum responses of those servers that are up and belong to this node's cluster."""
    try:
        cluster_id = read_meta(RealFiles(), config.metadata_log_dir).cluster_id
    except StorageRefused:
        return {}  # opening the directory reports this, with the remedy for the node's role
    responses: dict[Address, DescribeQuorumResponse] = {}

    async def ask(client: ClusterClient, address: Address) -> None:
        try:
            _, name = await identify(client, address, config.request_timeout_ms)
            if is_quorum_of(name, cluster_id):
                responses[address] = await client.call_at(address, DESCRIBE_QUORUM, config.request_timeout_ms)
            elif name:
                _log.warning(
                    "a bootstrap server belongs to another cluster",
                    why=f"{address} has the cluster id {name:.100}, and this node has {cluster_id}",
                    what_to_do="remove it from controller.quorum.bootstrap.servers",
                )
        except NoResponse, CallFailed, RequestRejected:
            return  # a server that is down proves nothing

    async with (
        open_client(servers, client_id=f"{config.ROLE}-{config.node_id}", security=security) as client,
        trio.open_nursery() as nursery,
    ):
        for address in servers:
            nursery.start_soon(ask, client, address)
    return {address: responses[address] for address in servers if address in responses}


async def identify(
    client: ClusterClient, address: Address, timeout_ms: int
) -> tuple[ApiVersionsResponse, str]:
    """Returns a controller's ApiVersions response, and the name of its quorum, which is empty if it does not tell.

    Raises:
        NoResponse, CallFailed, RequestRejected: see `ClusterClient.call_at`.
    """
    identity: ApiVersionsResponse = await client.call_at(address, API_VERSIONS, timeout_ms)
    name = identity.quorum_name or (await client.call_at(address, DESCRIBE_CLUSTER, timeout_ms)).cluster_id
    return identity, name
