"""Checks that all bootstrap servers of a node belong to one quorum (shell).

A broker checks before it registers. A controller checks once it knows a leader: controllers that were each formatted as
their own quorum would otherwise never notice each other.
"""

from typing import Final, Protocol

import structlog
import trio

from quorate.metadata.errors import RequestRejected
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.cluster_client import ClusterClient, NoResponse, open_client
from quorate.metadata.network.connection import CallFailed, ClientSecurity
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.metadata.raft.core.messages import LeaderAndEpoch
from quorate.metadata.server.config.node import NodeConfig
from quorate.metadata.server.reported_quorums import (
    DESCRIBE_QUORUM,
    SEVERAL_QUORUMS_REMEDY,
    describe_conflict,
    group_by_quorum,
)

_POLL_INTERVAL_S: Final = 1.0

_log = structlog.get_logger("quorum")


class KnowsLeader(Protocol):
    @property
    def leader(self) -> LeaderAndEpoch: ...


async def warn_of_other_quorums(config: NodeConfig, login: ClientSecurity, quorum: KnowsLeader) -> None:
    """Waits for a leader, checks once, and logs a warning if there are several quorums."""
    while quorum.leader.leader_id is None:  # noqa: ASYNC110 - there is no event for a new leader
        await trio.sleep(_POLL_INTERVAL_S)
    why = await check_bootstrap_servers(config, login)
    if why is not None:
        _log.warning(
            "the bootstrap servers belong to several quorums", why=why, what_to_do=SEVERAL_QUORUMS_REMEDY
        )


async def check_bootstrap_servers(config: NodeConfig, login: ClientSecurity) -> str | None:
    """Sends DescribeQuorum to each server once. Returns the conflict as text; None if the responses show none."""
    servers = config.bootstrap_servers
    if len(servers) < 2:
        return None
    responses: dict[Address, DescribeQuorumResponse] = {}

    async def ask(client: ClusterClient, address: Address) -> None:
        try:
            responses[address] = await client.call_at(address, DESCRIBE_QUORUM, config.request_timeout_ms)
        except (NoResponse, CallFailed, RequestRejected):
            return  # a server that is down proves nothing

    async with (
        open_client(servers, client_id=f"{config.ROLE}-{config.node_id}", security=login) as client,
        trio.open_nursery() as nursery,
    ):
        for address in servers:
            nursery.start_soon(ask, client, address)
    in_order = {address: responses[address] for address in servers if address in responses}
    return describe_conflict(group_by_quorum(in_order))
