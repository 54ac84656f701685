"""Which evidence decides the kind of a voter."""

import uuid

import attrs
import pytest
from immutables import Map

from quorate.metadata.ids import NodeId, ReplicaKey
from quorate.metadata.image.cluster import ClusterImage, ControllerRegistration
from quorate.metadata.records import VersionRange
from quorate.metadata.records.features import SNAPSHOT_FORMAT, UNREGISTERED
from quorate.raft.core.voters import VoterSet, voter_entry
from quorate.server.voter_kinds import NO_FETCHERS, Fetchers, VoterKind, is_mixed, voter_kinds
from tests.controller.cluster_state import ClusterState

OWN = ReplicaKey(NodeId(1), uuid.UUID(int=1_001))
OTHER = ReplicaKey(NodeId(2), uuid.UUID(int=1_002))
FORMER_DISK = ReplicaKey(NodeId(2), uuid.UUID(int=1_003))
VOTERS = VoterSet.of(voter_entry(key, (), (0, 1)) for key in (OWN, OTHER))


def registered_with(feature: str) -> ClusterImage:
    registration = ControllerRegistration(
        id=OTHER.id,
        incarnation_id=uuid.UUID(int=7),
        zk_migration_ready=False,
        listeners=(),
        features=Map({feature: VersionRange(min_supported_version=0, max_supported_version=1)}),
    )
    return ClusterImage(Map(), Map({OTHER.id: registration}))


def as_kafka(key: ReplicaKey) -> Fetchers:
    return Fetchers(in_kafka_format=frozenset([key]), in_any_form=frozenset([key]))


@pytest.mark.parametrize(
    ("cluster", "fetchers", "kind"),
    [
        (ClusterImage.EMPTY, NO_FETCHERS, VoterKind.UNKNOWN),
        (registered_with(UNREGISTERED), NO_FETCHERS, VoterKind.UNKNOWN),
        (registered_with("group.version"), NO_FETCHERS, VoterKind.KAFKA),
        (registered_with(SNAPSHOT_FORMAT), NO_FETCHERS, VoterKind.QUORATE),
        (registered_with(SNAPSHOT_FORMAT), as_kafka(OTHER), VoterKind.KAFKA),
        (registered_with(SNAPSHOT_FORMAT), as_kafka(FORMER_DISK), VoterKind.QUORATE),
        (registered_with(SNAPSHOT_FORMAT), Fetchers(joining=frozenset([OTHER.id])), VoterKind.KAFKA),
        (registered_with("group.version"), Fetchers(in_any_form=frozenset([OTHER])), VoterKind.QUORATE),
        (registered_with("group.version"), Fetchers(in_any_form=frozenset([FORMER_DISK])), VoterKind.KAFKA),
    ],
)
def test_a_fetch_outweighs_a_registration(cluster: ClusterImage, fetchers: Fetchers, kind: VoterKind) -> None:
    kinds = voter_kinds(OWN.id, VOTERS, cluster, fetchers)

    assert kinds == {OWN.id: VoterKind.QUORATE, OTHER.id: kind}
    assert is_mixed(kinds) == (kind is not VoterKind.QUORATE)


def test_kafkas_registration_beside_lightweight_brokers_may_be_a_predecessors() -> None:
    state = ClusterState()
    state.add_broker(7, lightweight=True)
    cluster = attrs.evolve(registered_with("group.version"), brokers=state.image.cluster.brokers)

    assert voter_kinds(OWN.id, VOTERS, cluster, NO_FETCHERS)[OTHER.id] is VoterKind.UNKNOWN
