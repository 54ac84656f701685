"""Determines whether each voter is an Apache Kafka controller or a Quorate controller, and so whether the quorum
may be *mixed*, with voters of both kinds (pure).

The record format in which a replica last fetched is the best evidence, because it comes from the running process. A
registration describes a replaced voter until the new one has registered.
"""

import enum
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.image.cluster import ClusterImage
from quorate.metadata.records.features import RETURNING_TO_KAFKA
from quorate.raft.core.voters import VoterSet


class VoterKind(enum.Enum):
    QUORATE = enum.auto()
    KAFKA = enum.auto()
    UNKNOWN = enum.auto()
    """The voter has not fetched from this leader, and no registration shows its kind."""


@attrs.frozen(kw_only=True)
class Fetchers:
    """What a leader has seen of the replicas that fetch from it."""

    in_kafka_format: frozenset[ReplicaKey] = frozenset()
    in_any_form: frozenset[ReplicaKey] = frozenset()
    joining: frozenset[NodeId] = frozenset()
    """The Kafka controllers that may become voters at any moment, because a request to add them is in progress."""


NO_FETCHERS: Final = Fetchers()


def voter_kinds(
    own_id: NodeId, voters: VoterSet, cluster: ClusterImage, fetchers: Fetchers
) -> dict[NodeId, VoterKind]:
    """Returns the kind of each voter, and of each controller that is joining them."""
    registered = cluster.registered_controllers
    kafka_ids = {key.id for key in fetchers.in_kafka_format if voters.contains(key)}
    fetching = {key.id for key in fetchers.in_any_form if voters.contains(key)}

    def kind_of(voter_id: NodeId) -> VoterKind:
        if voter_id == own_id:
            return VoterKind.QUORATE
        if voter_id in kafka_ids or is_returning_to_kafka(cluster, voter_id):
            return VoterKind.KAFKA
        if voter_id in fetching:
            return VoterKind.QUORATE
        if voter_id not in registered:
            return VoterKind.UNKNOWN
        if registered[voter_id].is_quorate:
            return VoterKind.QUORATE
        # Only a quorum without Kafka voters accepts a lightweight broker, so the registration may be a predecessor's.
        has_lightweight = any(broker.is_lightweight for broker in cluster.brokers.values())
        return VoterKind.UNKNOWN if has_lightweight else VoterKind.KAFKA

    kinds = {voter_id: kind_of(voter_id) for voter_id in voters.ids}
    return kinds | dict.fromkeys(fetchers.joining, VoterKind.KAFKA)


def is_returning_to_kafka(cluster: ClusterImage, voter_id: NodeId) -> bool:
    """Tells whether `storage hand-back` has announced a Kafka controller, and no process has registered since."""
    registration = cluster.registered_controllers.get(voter_id)
    return registration is not None and RETURNING_TO_KAFKA in registration.features


def registered_as_kafka(cluster: ClusterImage, voters: VoterSet) -> list[NodeId]:
    """Returns the voters that are registered as Kafka controllers. A follower or a log has no other evidence.

    A static quorum's log names no voters, so there every such controller counts.
    """
    kafka_ids = [node.id for node in cluster.registered_controllers.values() if not node.is_quorate]
    if len(voters) == 0:
        return sorted(kafka_ids)
    return sorted(node_id for node_id in kafka_ids if node_id in voters.ids)


def of_kafka(kinds: Mapping[NodeId, VoterKind]) -> list[NodeId]:
    """Returns the voters that are known to be Kafka controllers."""
    return sorted(voter_id for voter_id, kind in kinds.items() if kind is VoterKind.KAFKA)


def is_mixed(kinds: Mapping[NodeId, VoterKind]) -> bool:
    """Whether the next leader may be a Kafka controller. An unknown voter counts, because that only costs speed."""
    return any(kind is not VoterKind.QUORATE for kind in kinds.values())
