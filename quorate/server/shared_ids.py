"""Detects node ids that a controller and a broker use at the same time, describes these conflicts, and encodes them
as a read-only config that admin commands read (pure).

Controllers and brokers share one range of ids: both are replicas of the metadata log, and a broker does not follow
a leader that has its own id. While that controller leads, the broker is fenced and its partitions have no leader.

A registration alone does not make a controller, because an imported log still has those of Kafka controllers. A
node counts as a controller if it is a voter, or if it is registered as one and currently fetches with a directory
that is not the broker's.

A Kafka process in combined mode is one node, whose controller and broker share an id and a log replica. The
conflict therefore concerns only Quorate controllers.
"""

import json
import re
from collections.abc import Collection, Iterable, Mapping
from typing import Final, Protocol, cast
from uuid import UUID

from quorate.metadata.ids import Endpoint, NodeId, ReplicaKey
from quorate.metadata.image.cluster import BrokerRegistration, ClusterImage
from quorate.raft.core.voters import VoterSet

OBSERVED_SHARED_IDS: Final = "quorate.observed.shared.node.ids"
"""The read-only config in which the active controller reports `shared_ids`; see `read_observed`."""
OBSERVED_DELAYED_SHUTDOWNS: Final = "quorate.observed.delayed.shutdowns"
"""The read-only config in which the active controller reports what stopping brokers wait for."""
OBSERVED_REFUSED_BROKERS: Final = "quorate.observed.refused.brokers"
"""The read-only config in which the active controller reports rejected broker registrations, with reasons."""
OBSERVED_METADATA_LAG: Final = "quorate.observed.metadata.lag"
"""The read-only config in which the active controller reports each broker's metadata offset and lag: `OFFSET MS`."""
MAX_OBSERVED_BYTES: Final = 32_767
"""The longest string that every version of DescribeConfigs can carry."""
_MAX_PROBLEM_CHARACTERS: Final = 2_000
_NODE_ID: Final = re.compile(r"-?[0-9]{1,10}")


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


def observed(problems: Mapping[int, str]) -> str:
    """Encodes the problems as a JSON config value. If not all fit, it keeps those with the lowest node ids."""
    fitting: dict[str, str] = {}
    size_bytes = 0
    for node_id in sorted(problems):
        entry = {str(node_id): problems[node_id][:_MAX_PROBLEM_CHARACTERS]}
        size_bytes += len(json.dumps(entry))
        if size_bytes > MAX_OBSERVED_BYTES:
            break
        fitting |= entry
    return json.dumps(fitting)


def read_observed(value: str | None) -> dict[int, str]:
    """The problems by node id. The value comes from another process: whatever `observed` cannot write is ignored."""
    try:
        decoded: object = json.loads(value or "{}")
    except ValueError, RecursionError:
        return {}
    if not isinstance(decoded, dict):
        return {}
    return {
        int(key): text[:_MAX_PROBLEM_CHARACTERS]
        for key, text in cast("dict[str, object]", decoded).items()
        if _NODE_ID.fullmatch(key) and isinstance(text, str)
    }
