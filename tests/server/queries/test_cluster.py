"""DescribeCluster: the brokers and controllers that each kind of node lists."""

from typing import Any

import attrs
from hypothesis import given
from hypothesis import strategies as st

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.cluster import (
    AUTHORIZED_OPERATIONS_OMITTED,
    DescribeClusterRequest,
    DescribeClusterResponse,
    MetadataRequest,
)
from quorate.server.queries.cluster import describe_cluster_response
from quorate.server.queries.metadata import metadata_response
from quorate.server.queries.viewpoint import AtBroker, AtController, Viewpoint
from tests.server.queries.small_clusters import CLUSTER_ID, Broker, Cluster, clusters, leader

BROKERS, CONTROLLERS = 1, 2
AT_BROKER = AtBroker(cluster_id=CLUSTER_ID, node_id=NodeId(1), listener_name="PLAINTEXT")
CLUSTER = Cluster(
    brokers={
        1: Broker(listeners={"PLAINTEXT": 1}),
        2: Broker(listeners={"PLAINTEXT": 2}, rack="r", fenced=True),
        3: Broker(listeners={"OTHER": 3}),
    },
    topics={},
    controllers={3001: "c1", 3002: "c2"},
)


def at_controller(active: int | None = 3002) -> AtController:
    return AtController(cluster_id=CLUSTER_ID, leader=leader(active), listener_name="CONTROLLER")


def ask(at: Viewpoint, cluster: Cluster = CLUSTER, **asked: Any) -> DescribeClusterResponse:
    return describe_cluster_response(cluster.image(), DescribeClusterRequest(**asked), at)


def ids(answer: DescribeClusterResponse) -> list[int]:
    return [node.broker_id for node in answer.brokers]


def test_a_broker_lists_the_unfenced_brokers_on_the_clients_listener() -> None:
    response = ask(AT_BROKER)
    assert (response.error_code, response.cluster_id, response.endpoint_type) == (
        ErrorCode.none,
        CLUSTER_ID,
        BROKERS,
    )
    assert (ids(response), response.controller_id) == ([1], 1)


def test_fenced_brokers_are_reported_and_marked_if_asked_for() -> None:
    response = ask(AT_BROKER, include_fenced_brokers=True)
    assert [(n.broker_id, n.rack, n.is_fenced) for n in response.brokers] == [
        (1, None, False),
        (2, "r", True),
    ]


def test_controllers_are_reported_at_controllers_only() -> None:
    response = ask(at_controller(), endpoint_type=CONTROLLERS)
    told = [(n.broker_id, n.host, n.port) for n in response.brokers]
    assert told == [(3001, "c1", 9093), (3002, "quorum-side", 9093)], "the active one where Metadata says"
    assert (response.endpoint_type, response.controller_id) == (CONTROLLERS, 3002)

    refused = ask(AT_BROKER, endpoint_type=CONTROLLERS)
    assert (refused.error_code, ids(refused)) == (ErrorCode.mismatched_endpoint_type, [])
    assert "bootstrap-controller" in (refused.error_message or "")


def test_include_fenced_brokers_adds_no_broker_to_the_controllers() -> None:
    assert ids(ask(at_controller(), endpoint_type=CONTROLLERS, include_fenced_brokers=True)) == [3001, 3002]


def test_an_unknown_endpoint_type_is_rejected() -> None:
    for at in (AT_BROKER, at_controller()):
        assert ask(at, endpoint_type=3).error_code is ErrorCode.unsupported_endpoint_type


def test_without_a_leader_the_controllers_are_listed_and_none_is_active() -> None:
    response = ask(at_controller(None), endpoint_type=CONTROLLERS)
    assert (ids(response), response.controller_id) == ([3001, 3002], -1)


def test_an_unregistered_leader_is_listed() -> None:
    response = ask(at_controller(3003), endpoint_type=CONTROLLERS)
    assert [(n.broker_id, n.host) for n in response.brokers][-1] == (3003, "quorum-side")
    assert response.controller_id == 3003


def test_a_broker_with_the_active_controllers_id_is_listed_only_with_fenced_brokers() -> None:
    """By default the id names the controller, which takes writes; with fenced brokers it names the broker."""
    cluster = attrs.evolve(CLUSTER, controllers={1: "c1"})
    (active,) = ask(at_controller(1), cluster, endpoint_type=CONTROLLERS).brokers
    told, registered = (
        ask(at_controller(1), cluster),
        ask(at_controller(1), cluster, include_fenced_brokers=True),
    )

    assert [one for one in told.brokers if one.broker_id == 1] == [active]
    assert [one.port for one in registered.brokers if one.broker_id == 1] == [1]


def test_operations_are_reported_only_if_asked_for() -> None:
    assert ask(AT_BROKER).cluster_authorized_operations == AUTHORIZED_OPERATIONS_OMITTED
    assert ask(AT_BROKER, include_cluster_authorized_operations=True).cluster_authorized_operations == 8096


@given(clusters(), st.sampled_from([None, 3001, 3009]), st.booleans())
def test_describe_cluster_lists_the_same_brokers_as_metadata(
    cluster: Cluster, active: int | None, controller: bool
) -> None:
    at: Viewpoint = at_controller(active) if controller else AT_BROKER
    response = ask(at, cluster)
    metadata = metadata_response(cluster.image(), MetadataRequest(topics=()), at, api_version=12)
    assert [(n.broker_id, n.host, n.port, n.rack) for n in response.brokers] == [
        (n.node_id, n.host, n.port, n.rack) for n in metadata.brokers
    ]
    assert response.controller_id == metadata.controller_id


@given(clusters())
def test_include_fenced_brokers_only_adds_to_the_list(cluster: Cluster) -> None:
    without, also = ask(AT_BROKER, cluster), ask(AT_BROKER, cluster, include_fenced_brokers=True)
    assert [attrs.evolve(n, is_fenced=False) for n in also.brokers if not n.is_fenced] == list(
        without.brokers
    )
    assert all(cluster.brokers[n.broker_id].fenced for n in also.brokers if n.is_fenced)
