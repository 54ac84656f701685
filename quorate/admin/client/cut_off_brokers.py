"""Tells a quorum without a leader from a broker that cannot reach the controllers, for commands that ask a broker.

A broker forwards DescribeQuorum to the leader. If that fails, it responds with a bare error code, with its own view
without a leader, or not at all. So this host asks the controllers that the broker knows. If it reaches none of them
either, both causes remain possible, and the status says so.
"""

from collections.abc import Collection, Sequence
from typing import Final

import attrs

from quorate.admin.client.partitions import NO_TOPICS
from quorate.admin.client.quorum_health import CutOffBrokers, QuorumView, Replica
from quorate.admin.client.quorum_view import is_from_ensemble, kind_of, knows_no_leader, quorum_view
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.node_client import API_VERSIONS
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.protocol.cluster import MetadataResponse
from quorate.metadata.protocol.raft import DescribeQuorumResponse
from quorate.network.addresses import Address, parse_server
from quorate.network.failures import Failure
from quorate.network.sides import Side
from quorate.server.reported_quorums import DESCRIBE_QUORUM
lazy from quorate.admin.client.controller_lists import controller_list, controller_list_request

_NOT_FORWARDED: Final = (ErrorCode.unknown_server_error, ErrorCode.request_timed_out)
"""A broker's responses after the controller has rejected its certificate or credentials, and after a timeout."""
_MAX_CONTROLLERS: Final = 20
_MAX_BROKER_IDS: Final = 1_000


async def diagnosed_view(session: Session) -> QuorumView:
    """Like `quorum_view`, but a status without a leader says whether the given brokers may be cut off."""
    try:
        view = await quorum_view(session)
    except RequestRejected as rejection:
        if rejection.code not in _NOT_FORWARDED or not (brokers := await _brokers(session, session.servers)):
            raise
        view = QuorumView(
            cluster_id=next(iter(brokers.values())).cluster_id,
            leader_id=None,
            leader_epoch=None,
            high_watermark=None,
            replicas=tuple(
                Replica(id=None, role="asked", address=str(at), leaderless=True) for at in brokers
            ),
        )
    else:
        if view.leader_id is not None or view.is_ensemble:
            return view
        asked = {
            node.address
            for node in view.replicas
            if node.role == "asked" and node.error is None and not node.is_waiting
        }
        brokers = await _brokers(session, [server for server in session.servers if str(server) in asked])
    return attrs.evolve(view, cut_off=await _diagnose(session, view, brokers)) if brokers else view


async def _brokers(session: Session, servers: Sequence[Address]) -> dict[Address, MetadataResponse]:
    """Returns those of these servers that are brokers, each with its view of the cluster."""
    versions = await call_nodes({at: (at, API_VERSIONS) for at in servers}, session.request_options)
    requests = {
        at: (at, NO_TOPICS)
        for at, response in versions.items()
        if not isinstance(response, Failure)
        and kind_of(response) is None
        and not is_from_ensemble([response])
    }
    responses = await call_nodes(requests, session.request_options)
    return {at: response for at, response in responses.items() if not isinstance(response, Failure)}


async def _diagnose(
    session: Session, view: QuorumView, brokers: dict[Address, MetadataResponse]
) -> CutOffBrokers | None:
    """Returns None if the controllers confirm that there is no leader."""
    requests = {at: (at, controller_list_request(_possible_ids(at, brokers[at]))) for at in brokers}
    lists = map(controller_list, (await call_nodes(requests, session.request_options)).values())
    listed = sorted({server for known in lists if known for server in known.servers}, key=str)
    voters = [parse_server(voter.address) for voter in view.voters if voter.address]
    controllers = [*dict.fromkeys([*voters, *listed])][:_MAX_CONTROLLERS]
    session.note_side(Side.CONTROLLERS, controllers)
    others = [server for server in session.servers if server not in brokers]
    responses = await _describe_quorum_at(session, [*controllers, *others])
    leader_id = next((id for id in map(_leader_id, responses.values()) if id is not None), None)
    if leader_id is not None:
        # The brokers are asked after the leader, so that an election which has just ended is not blamed on them.
        again = await _describe_quorum_at(session, brokers)
        failing = tuple(at for at in brokers if _leader_id(again[at]) is None)
        return CutOffBrokers(failing, tuple(listed), leader_id) if failing else None
    # A follower that names a leader, or a controller that denies this principal, does not confirm it.
    is_confirmed = any(map(knows_no_leader, responses.values()))
    return None if is_confirmed else CutOffBrokers(tuple(brokers), tuple(listed))


def _possible_ids(address: Address, metadata: MetadataResponse) -> list[int]:
    """A broker does not tell its id, and the client may spell its address differently."""
    ids = [broker.node_id for broker in metadata.brokers if Address(broker.host, broker.port) == address]
    return ids or [broker.node_id for broker in metadata.brokers[:_MAX_BROKER_IDS]]


async def _describe_quorum_at(session: Session, servers: Collection[Address]) -> dict[Address, object]:
    return await call_nodes({at: (at, DESCRIBE_QUORUM) for at in servers}, session.request_options)


def _leader_id(response: object) -> int | None:
    """Returns the leader's id if the response comes from the leader itself."""
    if isinstance(response, DescribeQuorumResponse) and response.error_code is ErrorCode.none:
        for partition in (partition for topic in response.topics for partition in topic.partitions):
            if partition.error_code is ErrorCode.none and partition.leader_id >= 0:
                return partition.leader_id
    return None
