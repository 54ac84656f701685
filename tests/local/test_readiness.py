"""When a cluster counts as ready."""

import pathlib

from quorate.local.cluster_files import NodeFiles
from quorate.local.readiness import evaluate_readiness
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.cluster import MetadataResponse, MetadataResponseBroker
from quorate.network.connection import Failure, FailureKind


def _node(role, id):
    nowhere = pathlib.Path("x")
    return NodeFiles(role=role, id=NodeId(id), port=1, config=nowhere, data=nowhere, log=nowhere)


_CONTROLLERS = [_node("controller", id) for id in (1, 2, 3)]
_BROKERS = [_node("broker", id) for id in (101, 102)]


def _metadata(controller, *brokers):
    return MetadataResponse(
        controller_id=controller,
        brokers=tuple(MetadataResponseBroker(node_id=id, host="h", port=1) for id in brokers),
    )


def _responses(**changed):
    usual = {id: _metadata(2, 101, 102, 2) for id in (1, 2, 3)} | {
        id: _metadata(id, 101, 102) for id in (101, 102)
    }
    return usual | {int(name.removeprefix("n")): response for name, response in changed.items()}


def test_a_cluster_whose_nodes_agree_is_ready():
    found = evaluate_readiness(_CONTROLLERS, _BROKERS, _responses())

    assert (found.active, found.missing) == (2, None)


def test_an_unreachable_node_is_reported_with_its_error():
    silent = Failure(kind=FailureKind.REFUSED, written=False, text="nothing listens there")

    assert (
        evaluate_readiness(_CONTROLLERS, _BROKERS, _responses(n102=silent)).missing
        == "broker-102: nothing listens there"
    )


def test_a_controller_without_a_leader_is_not_ready():
    assert evaluate_readiness(_CONTROLLERS, _BROKERS, _responses(n3=_metadata(-1))).missing == (
        "controller-3 does not know the active controller yet"
    )


def test_controllers_that_report_different_leaders_are_not_ready():
    assert (
        "report different active controllers"
        in evaluate_readiness(_CONTROLLERS, _BROKERS, _responses(n1=_metadata(1))).missing
    )


def test_a_broker_that_lacks_another_broker_is_not_ready():
    found = evaluate_readiness(_CONTROLLERS, _BROKERS, _responses(n101=_metadata(101, 101)))

    assert found.missing == "broker-101 does not see [102] among the unfenced brokers"


def test_readiness_ignores_nodes_that_are_not_running():
    responses = {1: _metadata(2), 2: _metadata(2)}

    assert evaluate_readiness(_CONTROLLERS[:2], [], responses).missing is None
