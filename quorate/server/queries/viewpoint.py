"""Chooses the brokers, controllers and endpoints that Metadata, DescribeCluster and similar responses show to a
client. They depend on its viewpoint: the node and the listener that it is connected to (pure).

A client has connected to one listener and must be able to reach every returned node through the listener of the same
name. At a broker it sees the unfenced brokers with that listener (Kafka's rule), and the responding broker as the
controller, since every broker forwards writes. Quorate's controllers serve the same requests, which Kafka's do not:
there a client sees the unfenced brokers, with their first listener if they have none of that name, and the active
controller, which takes writes.
"""

from typing import assert_never

import attrs

from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.image.cluster import BrokerRegistration
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.records import BrokerEndpoint
from quorate.raft.core.messages import LeaderAndEpoch

NO_NODE = NodeId(-1)


@attrs.frozen(kw_only=True)
class AtBroker:
    """The viewpoint of a client that is connected to this broker."""

    cluster_id: str
    node_id: NodeId
    listener_name: str


@attrs.frozen(kw_only=True)
class AtController:
    """The viewpoint of a client that is connected to a controller. `leader` is the active one, as known there."""

    cluster_id: str
    leader: LeaderAndEpoch
    listener_name: str


type Viewpoint = AtBroker | AtController


@attrs.frozen(kw_only=True)
class VisibleNode:
    """A node as a client sees it."""

    id: NodeId
    host: str
    port: int
    rack: str | None = None
    fenced: bool = False
    kind: str = ""
    """The kind of a broker, as DescribeCluster names it."""
    listeners: tuple[BrokerEndpoint, ...] = ()
    """A broker's listeners, at a controller. The client's own listener does not show which of them it can use."""


def visible_endpoint(broker: BrokerRegistration, viewpoint: Viewpoint) -> BrokerEndpoint | None:
    """The endpoint at which the client reaches the broker; None if it cannot."""
    endpoint = broker.listener(viewpoint.listener_name)
    if endpoint is None and isinstance(viewpoint, AtController) and broker.listeners:
        return broker.listeners[0]
    return endpoint


def visible_brokers(
    image: MetadataImage, viewpoint: Viewpoint, *, with_fenced: bool = False
) -> tuple[VisibleNode, ...]:
    """The brokers that the client can reach, by id; fenced ones only if asked for."""
    nodes: list[VisibleNode] = []
    for broker_id in sorted(image.cluster.brokers):
        broker = image.cluster.brokers[broker_id]
        endpoint = visible_endpoint(broker, viewpoint)
        if endpoint is not None and (with_fenced or not broker.fenced):
            nodes.append(
                VisibleNode(
                    id=broker_id,
                    host=endpoint.host,
                    port=endpoint.port,
                    rack=broker.rack,
                    fenced=broker.fenced,
                    kind="lightweight" if broker.is_lightweight else "kafka",
                    listeners=tuple(broker.listeners) if isinstance(viewpoint, AtController) else (),
                )
            )
    return tuple(nodes)


def visible_active_controller(image: MetadataImage, viewpoint: AtController) -> VisibleNode | None:
    """The active controller's endpoint on the client's listener; before it has registered, its voter endpoint.

    On the quorum's own listener the voter endpoint always wins: it is known to work, and the registered one is not.
    """
    active = viewpoint.leader.leader_id
    leader_endpoint: Endpoint | BrokerEndpoint | None = viewpoint.leader.endpoint
    if active is None:
        return None
    if leader_endpoint is None or leader_endpoint.name != viewpoint.listener_name:
        registration = image.cluster.controllers.get(active)
        endpoint = None if registration is None else registration.listener(viewpoint.listener_name)
        leader_endpoint = endpoint or leader_endpoint
    return (
        None
        if leader_endpoint is None
        else VisibleNode(id=active, host=leader_endpoint.host, port=leader_endpoint.port)
    )


def visible_controllers(image: MetadataImage, viewpoint: AtController) -> tuple[VisibleNode, ...]:
    """All controllers that have the client's listener, by id."""
    nodes: dict[NodeId, VisibleNode] = {}
    for controller_id, controller in image.cluster.controllers.items():
        endpoint = controller.listener(viewpoint.listener_name)
        if endpoint is not None:
            nodes[controller_id] = VisibleNode(id=controller_id, host=endpoint.host, port=endpoint.port)
    active = visible_active_controller(image, viewpoint)
    if active is not None:
        nodes[active.id] = active
    return tuple(nodes[controller_id] for controller_id in sorted(nodes))


def visible_nodes(image: MetadataImage, viewpoint: Viewpoint) -> tuple[tuple[VisibleNode, ...], NodeId]:
    """The nodes that Metadata and DescribeCluster list as brokers, and the id of the one that takes writes, or -1."""
    brokers = visible_brokers(image, viewpoint)
    match viewpoint:
        case AtBroker():
            return brokers, _forwarding_broker(brokers, viewpoint.node_id)
        case AtController():
            active = visible_active_controller(image, viewpoint)
            if active is None:
                return brokers, NO_NODE
            others = [broker for broker in brokers if broker.id != active.id]  # an id has one address
            return tuple(sorted((*others, active), key=lambda node: node.id)), active.id
        case _:
            assert_never(viewpoint)


def _forwarding_broker(brokers: tuple[VisibleNode, ...], responding: NodeId) -> NodeId:
    """The responding broker; while it is fenced, another one that the client can reach: all of them forward."""
    ids = [broker.id for broker in brokers]
    if responding in ids:
        return responding
    return ids[0] if ids else NO_NODE
