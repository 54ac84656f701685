"""Input from an unauthorized client, or from another cluster, triggers none of a controller's safeguards."""

from unittest import mock

import attrs
import pytest

from quorate.controller.server import ControllerServer
from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.ids import Endpoint, quorum_name
from quorate.metadata.protocol import raft
from quorate.raft.core import messages
from quorate.raft.core.safeguards.recovery_ids import Generation, is_successor
from quorate.raft.messages_codec import request_to_wire, response_from_wire, response_to_wire
from quorate.server.kafka_brokers.service import KafkaBrokerService
from tests.controller.server_rig import CLUSTER, STANDARD_AUTHORIZER, FakeBackend, Sent, config
from tests.paper.rig import KEYS
from tests.server.kafka_brokers.fetch_rig import asking

ENDPOINT = Endpoint("CONTROLLER", "host", 9093)
KAFKA_FETCH = attrs.evolve(asking(), cluster_id=CLUSTER)
ADD_VOTER = request_to_wire(
    messages.AddVoterRequest(voter=KEYS[4], endpoints=(ENDPOINT,), timeout_ms=1_000), CLUSTER
)
SUCCESSOR = raft.EndQuorumEpochRequest(
    cluster_id=quorum_name(CLUSTER, KEYS[5].directory_id), successor_epoch=5_000
)


def reaches_a_safeguard(request, principal="User:alice"):
    backend, safeguard = FakeBackend(), mock.Mock(return_value=None)
    backend.on_add_voter = safeguard
    kafka = KafkaBrokerService(backend, backend, CLUSTER, refusal=safeguard)
    server = ControllerServer(
        config=config(authorizer_class=STANDARD_AUTHORIZER, super_users=frozenset({"User:alice"})),
        machine=backend,
        node=backend,
        scheduler=backend,
        kafka=kafka,
        cluster_id=CLUSTER,
        on_successor=safeguard,
    )
    call = Sent(request, principal=principal).call
    call.request = request  # keeps Quorate's own tagged fields
    server.handle(call)
    return safeguard.called or bool(kafka.replicas)


@pytest.mark.parametrize("message", [KAFKA_FETCH, ADD_VOTER, SUCCESSOR], ids=["fetch", "add", "successor"])
def test_a_denied_request_reaches_no_safeguard(message):
    assert reaches_a_safeguard(message)
    assert not reaches_a_safeguard(message, "User:app")


@pytest.mark.parametrize("message", [KAFKA_FETCH, ADD_VOTER], ids=["fetch", "add"])
def test_a_request_of_another_cluster_does_not_make_the_quorum_mixed(message):
    """A quorum with a Kafka voter, or with one that is joining, rejects lightweight brokers."""
    assert not reaches_a_safeguard(attrs.evolve(message, cluster_id="other"))


@pytest.mark.parametrize("cluster_id", [CLUSTER, "other"])
def test_only_a_recovery_of_this_cluster_is_a_successor(cluster_id):
    recovered = Generation(quorum_name(cluster_id, KEYS[5].directory_id), 5_000)

    assert is_successor(recovered, Generation(CLUSTER, 1), CLUSTER) is (cluster_id == CLUSTER)


def test_the_epoch_in_another_clusters_response_does_not_reach_raft():
    leader = messages.LeaderAndEpoch(900, 2, ENDPOINT)
    response = messages.UpdateVoterResponse(leader=leader, error=ErrorCode.inconsistent_cluster_id)

    with pytest.raises(RemoteProtocolError, match="inconsistent_cluster_id"):
        response_from_wire(response_to_wire(response), "CONTROLLER")
