"""Node ids shared by controllers and brokers: new voters, and the report for `quorum status`."""

from types import SimpleNamespace
from typing import Any

import attrs
import pytest

from quorate.controller.handlers.registration import register_controller
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import brokers, configs, raft
from quorate.raft.core.voters import VoterSet
from quorate.raft.disk.disk_speed import DiskSpeed
from quorate.server.observations import DELAYED_SHUTDOWNS, METADATA_LAGS, REFUSED_BROKERS, SHARED_NODE_IDS
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.controller.cluster_state import ClusterState, directory, incarnation
from tests.controller.server_rig import CLUSTER, FakeBackend, Sent, leads, serving
from tests.paper.rig import KEYS
from tests.server.kafka_brokers.fetch_rig import BROKER, asking

CANDIDATE = 7
ADD = raft.AddRaftVoterRequest(
    cluster_id=CLUSTER,
    timeout_ms=1_000,
    voter_id=CANDIDATE,
    voter_directory_id=directory(CANDIDATE, 50),
    listeners=(raft.Listener(name="CONTROLLER", host="c", port=9093),),
)
REGISTER = brokers.BrokerRegistrationRequest(broker_id=1, cluster_id=CLUSTER, incarnation_id=incarnation(1))


@pytest.mark.parametrize(
    ("leading", "fenced", "added"), [(True, False, False), (True, True, True), (False, False, True)]
)
def test_add_voter_rejects_the_id_of_a_live_broker(leading: bool, fenced: bool, added: bool) -> None:
    """A node that is not the leader passes the request to Raft, which names the leader."""
    backend, cluster = FakeBackend(), ClusterState()
    cluster.add_broker(CANDIDATE, fenced=fenced)
    backend.image = cluster.image
    if leading:
        leads(backend)
    sent = Sent(ADD)

    serving(backend).handle(sent.call)

    assert len(backend.received) == added
    if not added:
        assert sent.response.error_code is ErrorCode.invalid_request
        assert "has the node.id of broker 7 at PLAINTEXT://h:9092" in sent.response.error_message


def test_former_voter_is_added_again_although_a_broker_has_its_id() -> None:
    """`replace-controller` removes it first."""
    backend, cluster = FakeBackend(), ClusterState()
    cluster.add_broker(2)
    backend.image = cluster.image
    log = leads(backend).core.log
    left = VoterSet.of(one for one in log.voters.last.voters.values() if one.voter_id != 2)
    log.voters = attrs.evolve(log.voters, sets=(*log.voters.sets, (log.end.offset, left)))

    serving(backend).handle(Sent(attrs.evolve(ADD, voter_id=2)).call)

    assert len(backend.received) == 1


def with_combined_node(node_id: int) -> FakeBackend:
    backend, cluster = FakeBackend(), ClusterState()
    cluster.add_broker(node_id)
    request = brokers.ControllerRegistrationRequest(
        controller_id=node_id, incarnation_id=incarnation(node_id)
    )
    cluster.run(register_controller, request)
    backend.image = cluster.image
    return backend


def test_a_node_in_combined_mode_gets_a_vote_once_it_has_fetched() -> None:
    backend = with_combined_node(BROKER.id)
    leads(backend)
    server = serving(backend)
    request = attrs.evolve(ADD, voter_id=BROKER.id, voter_directory_id=BROKER.directory_id)
    early = Sent(request)

    server.handle(early.call)
    server.handle(Sent(attrs.evolve(asking(), cluster_id=CLUSTER)).call)
    backend.received.clear()
    server.handle(Sent(request).call)

    assert early.response.error_code is ErrorCode.request_timed_out
    assert len(backend.received) == 1


def test_a_controller_of_quorate_gets_no_vote_under_the_id_of_a_node_in_combined_mode() -> None:
    backend = with_combined_node(4)
    rig = leads(backend)
    backend.now_ms = lambda: rig.now_ms  # type: ignore[method-assign]
    rig.fetch(4)
    sent = Sent(attrs.evolve(ADD, voter_id=4, voter_directory_id=KEYS[4].directory_id))

    serving(backend).handle(sent.call)

    assert "has the node.id of broker 4" in sent.response.error_message


def test_a_voter_in_combined_mode_is_not_reported_as_a_shared_id() -> None:
    backend, asked = with_combined_node(2), Sent(DESCRIBE_QUORUM)
    leads(backend)

    serving(backend).handle(asked.call)
    for tell in backend.reads:
        tell(True)

    assert asked.response.remarks == ""


def test_observers_exclude_voters_kafka_brokers_and_silent_replicas() -> None:
    """Kafka's brokers fetch in Kafka's form. A replica that is silent for a fetch timeout is dropped."""
    backend, registration = FakeBackend(), Sent(REGISTER)
    rig = leads(backend)
    backend.now_ms = lambda: rig.now_ms  # type: ignore[method-assign]
    server = serving(backend)
    server.handle(registration.call)
    (pending,) = backend.submitted
    assert pending.observers() == set()

    rig.fetch(2)
    rig.fetch(4)
    rig.fetch(5)
    assert pending.observers() == {KEYS[4], KEYS[5]}
    server.handle(Sent(attrs.evolve(asking(), cluster_id=CLUSTER)).call)
    assert pending.observers() == {KEYS[4]}

    rig.now_ms += rig.core.config.fetch_timeout_ms
    assert pending.observers() == set()


@pytest.mark.parametrize("leading", [True, False])
def test_active_controller_reports_shared_ids_and_rejected_brokers(leading: bool) -> None:
    backend, cluster = FakeBackend(), ClusterState()
    cluster.add_broker(2)
    cluster.add_broker(9)
    backend.image = cluster.image
    stands: Any = backend
    stands.flushes = SimpleNamespace(speed=DiskSpeed(100))
    stands.latest_refusals = ()
    stands.active = SimpleNamespace(
        refused_brokers={9: "why"},
        old_brokers=set(),
        unregistered_brokers=set(),
        early_fencing=dict,
        delayed_shutdowns=lambda: {9: "waits"},
        sessions=SimpleNamespace(metadata_lags_ms=lambda: {9: 2_000}, loaded_offset=lambda id: 70),
    )
    if leading:
        leads(backend)
    keys = (SHARED_NODE_IDS.key, REFUSED_BROKERS.key, DELAYED_SHUTDOWNS.key, METADATA_LAGS.key)
    resource = configs.DescribeConfigsResource(resource_type=4, resource_name="3000", configuration_keys=keys)
    sent, asked = Sent(configs.DescribeConfigsRequest(resources=(resource,))), Sent(DESCRIBE_QUORUM)

    serving(backend).handle(sent.call)
    serving(backend).handle(asked.call)
    for tell in backend.reads:
        tell(True)

    told = {one.name: one.value for one in sent.response.results[0].configs}
    if not leading:
        assert told == {}
        return
    assert REFUSED_BROKERS.read(told) == {9: "why"}
    assert DELAYED_SHUTDOWNS.read(told) == {9: "waits"}
    assert METADATA_LAGS.read(told) == {9: (70, 2_000)}
    assert list(SHARED_NODE_IDS.read(told)) == [2]
    assert "has the node.id of voter 2 at CONTROLLER://host-2:9002" in SHARED_NODE_IDS.read(told)[2]
    assert asked.response.remarks == SHARED_NODE_IDS.read(told)[2]
