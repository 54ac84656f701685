"""The response to DescribeCluster: the brokers or the controllers (pure; KIP-700, KIP-919, KIP-1073).

A client that asks a controller for brokers gets the same nodes as in that controller's Metadata response, which
lists the active controller as a broker.
"""

from typing import Final, assert_never

from quorate.metadata.acls.permissions import Permits, permit_everything
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.protocol.cluster import (
    AUTHORIZED_OPERATIONS_OMITTED,
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
)
from quorate.network.addresses import Address
from quorate.server.queries.operations import operations_on_cluster
from quorate.server.queries.viewpoint import (
    NO_NODE,
    AtBroker,
    AtController,
    Viewpoint,
    VisibleNode,
    visible_brokers,
    visible_controllers,
    visible_nodes,
)

BROKERS: Final = 1
CONTROLLERS: Final = 2
"""Kafka's endpoint types."""
_MAX_LISTENERS_TEXT: Final = 4096


def describe_cluster_response(
    image: MetadataImage,
    request: DescribeClusterRequest,
    viewpoint: Viewpoint,
    permits: Permits = permit_everything,
) -> DescribeClusterResponse:
    """The nodes of the kind that was asked for (before v1: brokers)."""
    if request.endpoint_type not in (BROKERS, CONTROLLERS):
        return _error_response(
            ErrorCode.unsupported_endpoint_type,
            f"endpoint type {request.endpoint_type} is not known: 1 is brokers, 2 is controllers",
        )
    match viewpoint:
        case AtBroker() if request.endpoint_type == CONTROLLERS:
            return _error_response(
                ErrorCode.mismatched_endpoint_type,
                "this is a broker's listener, but the request is for controllers: send it to a controller "
                "(--bootstrap-controller)",
            )
        case AtBroker():
            nodes, controller_id = visible_nodes(image, viewpoint)
        case AtController() if request.endpoint_type == CONTROLLERS:
            nodes = visible_controllers(image, viewpoint)
            controller_id = viewpoint.leader.leader_id if viewpoint.leader.leader_id is not None else NO_NODE
        case AtController():
            nodes, controller_id = visible_nodes(image, viewpoint)
        case _:
            assert_never(viewpoint)
    if request.include_fenced_brokers and request.endpoint_type == BROKERS:
        nodes = _with_fenced(image, viewpoint, nodes)
    return _described(viewpoint.cluster_id, request, nodes, controller_id, permits)


def _with_fenced(
    image: MetadataImage, viewpoint: Viewpoint, nodes: tuple[VisibleNode, ...]
) -> tuple[VisibleNode, ...]:
    """Adds all registered brokers, including fenced ones. A broker replaces an active controller with its id."""
    by_id = {node.id: node for node in (*nodes, *visible_brokers(image, viewpoint, with_fenced=True))}
    return tuple(by_id[node_id] for node_id in sorted(by_id))


def _described(
    cluster_id: str,
    request: DescribeClusterRequest,
    nodes: tuple[VisibleNode, ...],
    controller_id: NodeId,
    permits: Permits,
) -> DescribeClusterResponse:
    with_operations = request.include_cluster_authorized_operations
    return DescribeClusterResponse(
        endpoint_type=request.endpoint_type,
        cluster_id=cluster_id,
        controller_id=controller_id,
        brokers=tuple(
            DescribeClusterBroker(
                broker_id=node.id,
                host=node.host,
                port=node.port,
                rack=node.rack,
                is_fenced=node.fenced,
                kind=node.kind,
                listeners=_listeners_text(node),
            )
            for node in nodes
        ),
        cluster_authorized_operations=operations_on_cluster(permits)
        if with_operations
        else AUTHORIZED_OPERATIONS_OMITTED,
    )


def _listeners_text(node: VisibleNode) -> str:
    if len(node.listeners) < 2:
        return ""
    text = ",".join(
        f"{listener.name}://{Address(listener.host, listener.port)}" for listener in node.listeners
    )
    return text if len(text) <= _MAX_LISTENERS_TEXT else ""


def _error_response(code: ErrorCode, why: str) -> DescribeClusterResponse:
    return DescribeClusterResponse(error_code=code, error_message=why)
