"""Detects node ids that a controller and a broker use at the same time, and describes these conflicts (pure).

Controllers and brokers share one range of ids: both are replicas of the metadata log, and a broker does not follow
a leader that has its own id. While that controller leads, the broker is fenced and its partitions have no leader.

A registration alone does not make a controller, because an imported log still has those of Kafka controllers. A
node counts as a controller if it is a voter, or if it is registered as one and currently fetches with a directory
that is not the broker's.

A Kafka process in combined mode is one node, whose controller and broker share an id and a log replica. The
conflict therefore concerns only Quorate controllers.
"""

from collections.abc import Collection, Iterable
from typing import Protocol
from uuid import UUID

from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.raft.core.voters import VoterSet


def controller_sharing_id(
    node_id: int,
    log_dirs: Iterable[UUID],
    cluster: ClusterImage,
    voters: VoterSet,
    observers: Collection[ReplicaKey],
    kafka_voter_ids: Collection[int],
) -> str | None:
    """Describes the Quorate controller that shares this broker's id, or returns None if there is none."""
    if node_id in kafka_voter_ids:
        return None
    if node_id in voters.voters:
        return f"voter {node_id} at {voters.endpoint(NodeId(node_id))}"
    if node_id not in cluster.controllers:
        return None
    registered = cluster.registered_controllers.get(NodeId(node_id))
    broker_dirs = frozenset(log_dirs)
    if registered is None or not any(
        observer.id == node_id and observer.directory_id not in broker_dirs for observer in observers
    ):
        return None
    return f"controller {node_id} at {first_address(registered.listeners)}"


def shared_ids(
    cluster: ClusterImage,
    voters: VoterSet,
    observers: Collection[ReplicaKey],
    kafka_voter_ids: Collection[int],
) -> dict[int, str]:
    """The problem and its remedy for each shared node id."""
    problems: dict[int, str] = {}
    for broker_id, broker in sorted(cluster.brokers.items()):
        controller = controller_sharing_id(
            broker_id, broker.log_dirs, cluster, voters, observers, kafka_voter_ids
        )
        if controller is not None:
            problems[broker_id] = describe_shared_id(broker, controller)
    return problems


def ids_taken_by_brokers(
    cluster: ClusterImage, applicants: Collection[int], observers: Collection[ReplicaKey]
) -> dict[int, str]:
    """The problem of each controller that cannot register, because a running broker has its id.

    `applicants` have tried to register. That request has no cluster id, so only those count that also fetch.
    """
    problems: dict[int, str] = {}
    for observer in observers:
        broker = cluster.broker(observer.id) if observer.id in applicants else None
        if broker is not None and not broker.fenced and observer.directory_id not in broker.log_dirs:
            problems[broker.id] = describe_id_taken_by_broker(observer.id, broker)
    return dict(sorted(problems.items()))


def describe_shared_id(broker: BrokerRegistration, controller: str) -> str:
    """Describes an id conflict and its remedy, for logs, `quorum status` and `brokers describe`."""
    remedy = (
        "Give the broker another node.id and a new directory, and unregister this one."
        if broker.is_lightweight
        else "The broker has data and keeps its id: give the controller another one."
    )
    return (
        f"Broker {broker.id} at {first_address(broker.listeners)} has the node.id of {controller}: while that one "
        f"leads, the broker's partitions have no leader. {remedy}"
    )


def describe_id_taken_by_broker(controller_id: int, broker: BrokerRegistration) -> str:
    """The reason for rejecting a controller's registration, or its addition as a voter."""
    return (
        f"Controller {controller_id} has the node.id of broker {broker.id} at {first_address(broker.listeners)}. "
        "Controllers and brokers share one space of ids: give the controller another node.id and a new directory."
    )


class HasAddress(Protocol):
    """A listener in a record or in a request."""

    @property
    def name(self) -> str: ...
    @property
    def host(self) -> str: ...
    @property
    def port(self) -> int: ...


def first_address(listeners: Iterable[HasAddress]) -> str:
    """The address of a node's first listener, for messages."""
    return next(
        (str(Endpoint(listener.name, listener.host, listener.port)) for listener in listeners),
        "an unknown address",
    )
