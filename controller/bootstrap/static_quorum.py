"""Lets an empty controller rejoin a static quorum (kraft.version 0) that lists it as a voter (shell).

A container has the same variables for a new dynamic quorum and for an existing static one, so only the leader can
tell which it is in. Waiting for a leader costs nothing, because an empty static voter votes only once it has caught up.
"""

import contextlib
from typing import Final

import attrs

from quorate.controller.config import ControllerConfig
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.ids import ZERO_UUID, ReplicaKey
from quorate.metadata.protocol.cluster import DescribeClusterRequest
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.connection import CallFailed, ClientSecurity, ConnectFailed
from quorate.raft.bootstrap.machine import Answers, Format, Wait
from quorate.raft.bootstrap.reports import Report, State
from quorate.raft.log.initial_voters import normalized
from quorate.server.reported_quorums import DESCRIBE_QUORUM, ReportedQuorum

_DESCRIBE_CONTROLLERS: Final = DescribeClusterRequest(endpoint_type=2)


def as_static_voter(config: ControllerConfig) -> ControllerConfig:
    """Returns the configuration with its bootstrap voters as controller.quorum.voters."""
    voters = config.static_voters or config.bootstrap_voters
    return attrs.evolve(config, static_voters=voters, bootstrap_voters=(), auto_join=False)


async def join_static_quorum(
    config: ControllerConfig, security: ClientSecurity, own: Report, answers: Answers
) -> Format | Wait | None:
    """Decides whether to join. Returns None if no peer leads a static quorum that has this controller's id."""
    timeout_ms, client_id = config.request_timeout_ms, f"controller-{config.node_id}"
    for address in (address for address, answer in answers.items() if _may_be_static_voter(answer)):
        async with open_client([address], client_id=client_id, security=security) as client:
            with contextlib.suppress(NoResponse, ConnectFailed, CallFailed, RequestRejected):
                response = await client.call_at(address, DESCRIBE_QUORUM, timeout_ms)
                quorum = ReportedQuorum.from_response(response)
                if quorum is None or not quorum.leads or ReplicaKey(config.node_id) not in quorum.voters:
                    continue
                cluster = await client.call_at(address, _DESCRIBE_CONTROLLERS, timeout_ms)
                ids = tuple(sorted(voter.id for voter in quorum.voters))
                if cluster.error_code is not ErrorCode.none:
                    why = f"DescribeCluster returned {cluster.error_code.name.upper()}: check its super.users"
                elif own.quorum_name not in ("", cluster.cluster_id):
                    why = (
                        f"its cluster is {cluster.cluster_id}, and this controller requires {own.quorum_name}"
                    )
                elif ids != tuple(voter.id for voter in own.listed_voters):
                    why = f"its voters are {list(ids)}: give this controller the same list"
                elif not _is_at_voter_address(own, response, answers):
                    why = f"this process is not at the address that it has for voter {own.node_id}"
                else:
                    return Format(quorum_name=cluster.cluster_id, static_voters=ids)
                return Wait(f"the controller at {address} leads a static quorum, but {why}")
    return None


def _may_be_static_voter(answer: Report | str) -> bool:
    """Tells whether a peer runs Kafka, or has opened a log that names no voters."""
    if isinstance(answer, str) or answer.listed_voters:
        return False
    return answer.state is State.KAFKA or (answer.state is State.VETO and answer.directory_id != ZERO_UUID)


def _is_at_voter_address(own: Report, response: DescribeQuorumResponse, answers: Answers) -> bool:
    """Tells whether this process responded at the voter's address. Otherwise that voter may still be running."""
    reached = {normalized(address) for address, answer in answers.items() if answer == own}
    listeners = (
        listener for node in response.nodes if node.node_id == own.node_id for listener in node.listeners
    )
    return any(normalized(Address(listener.host, listener.port)) in reached for listener in listeners)
