"""Reorders the listeners in a DescribeQuorum response, so that the one which the voters use comes first.

Commands use the first listener. A Quorate leader lists them in the order of controller.listener.names. A Kafka
leader lists them in hash order and does not say which it uses, so the one at which this client reaches it is
chosen.
"""

from collections.abc import Sequence

import attrs

from quorate.cluster.access import Access
from quorate.cluster.broker_listeners import MAX_LISTENERS
from quorate.cluster.node_client import API_VERSIONS, call_node
from quorate.metadata.protocol.raft import DescribeQuorumNode, DescribeQuorumResponse, Listener
from quorate.network.addresses import Address
from quorate.network.connection import Failure
from quorate.network.sides import Side
from quorate.server.reported_quorums import DESCRIBE_QUORUM


async def with_used_listener_first(
    session: Access, response: DescribeQuorumResponse, leader_id: int
) -> DescribeQuorumResponse:
    """Returns the leader's response, in which each node's listeners begin with the same one."""
    leader = next((node for node in response.nodes if node.node_id == leader_id), None)
    if leader is None or not leader.listeners:
        return response
    used = leader.listeners[0]
    bootstrap_listener = _bootstrap_listener(session, response, leader)
    if bootstrap_listener is not None:
        if bootstrap_listener != used and await _is_kafka_controller(session, bootstrap_listener):
            used = bootstrap_listener
    elif len(leader.listeners) > 1 and session.has_own_settings(Side.CONTROLLERS):
        used = await _fitting_kafka_listener(session, leader.listeners[:MAX_LISTENERS]) or used
    return attrs.evolve(response, nodes=tuple(_beginning_with(node, used.name) for node in response.nodes))


def _bootstrap_listener(
    session: Access, response: DescribeQuorumResponse, leader: DescribeQuorumNode
) -> Listener | None:
    """Returns the leader's listener that has the same name as a bootstrap server's listener, if any."""
    names = {
        listener.name
        for node in response.nodes
        for listener in node.listeners
        if Address(listener.host, listener.port) in session.servers
    }
    return next((listener for listener in leader.listeners if listener.name in names), None)


async def _is_kafka_controller(session: Access, listener: Listener) -> bool:
    versions = await call_node(Address(listener.host, listener.port), API_VERSIONS, session.request_options)
    return not isinstance(versions, Failure) and versions.is_from_kafka_controller


async def _fitting_kafka_listener(session: Access, listeners: Sequence[Listener]) -> Listener | None:
    """Returns the first listener of a Kafka leader that accepts the controllers' settings.

    ApiVersions does not show that, because a listener with SASL serves it before authentication.
    """
    for listener in listeners:
        address = Address(listener.host, listener.port)
        if not isinstance(await call_node(address, DESCRIBE_QUORUM, session.probe_options), Failure):
            return listener if await _is_kafka_controller(session, listener) else None
    return None


def _beginning_with(node: DescribeQuorumNode, name: str) -> DescribeQuorumNode:
    listeners = sorted(node.listeners, key=lambda listener: listener.name != name)
    return attrs.evolve(node, listeners=tuple(listeners))
