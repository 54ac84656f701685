"""Unregisters controllers that were removed permanently (KIP-1312).

A feature upgrade needs the support of every registered controller, even if it never runs again. A running controller
would register again at once, and a voter is needed: the command refuses both. Kafka's controllers reject only the
active one, and newer releases also voters.
"""

from typing import Final

import attrs

from quorate.admin.cli.command import Session
from quorate.admin.cli.errors import Refused
from quorate.admin.cli.node_client import API_VERSIONS, call_node
from quorate.admin.cli.quorum_voters import describe_voters
from quorate.metadata.errors import ErrorCode
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import Failure
from quorate.metadata.protocol.cluster import DescribeClusterRequest

_CONTROLLERS: Final = 2
"""DescribeCluster's endpoint type (KIP-919)."""
_PROBE_TIMEOUT_MS: Final = 2_000
_UNKNOWN_ID: Final = -1
"""Kafka's controllers do not report their node id."""


async def check_stopped(session: Session, node_id: int) -> bool:
    """Returns whether the controller is registered; True also if that is unknown.

    Raises:
        Refused: the controller is a voter, or responds at its registered address.
    """
    report = await describe_voters(session)
    if node_id in report.voters:
        raise Refused(
            f"Controller {node_id} is a voter.",
            why="voters must stay registered, even while stopped",
            remedy=f"remove it from the voters first: `quorate quorum remove-controller {node_id}`; or, if "
            "controller.quorum.voters lists the voters, remove it there",
        )
    leader = report.endpoints.get(report.leader_id)
    if leader is None:
        return True
    request_options = attrs.evolve(
        session.request_options, timeout_ms=min(session.timeout_ms, _PROBE_TIMEOUT_MS)
    )
    registered = await call_node(
        Address(leader.host, leader.port), DescribeClusterRequest(endpoint_type=_CONTROLLERS), request_options
    )
    if isinstance(registered, Failure) or registered.error_code is not ErrorCode.none:
        return True
    for one in registered.brokers:
        if one.broker_id != node_id:
            continue
        address = Address(one.host, one.port)
        response = await call_node(address, API_VERSIONS, request_options)
        if not isinstance(response, Failure) and response.replica_id in (node_id, _UNKNOWN_ID):
            raise Refused(
                f"Controller {node_id} is running.",
                where=str(address),
                why="it would register again at once",
                remedy="stop it first",
            )
        return True
    return False
