"""A controller in a static quorum: which lists of voters it starts with, and what it assumes of the other voters."""

import random
import uuid
from contextlib import closing

import attrs
import pytest

from quorate.controller.handlers.registration import register_broker
from quorate.controller.mixed import static_voters
from quorate.metadata.errors import RequestRejected
from quorate.metadata.ids import Endpoint, ReplicaKey
from quorate.metadata.protocol.brokers import BrokerRegistrationRequest, Feature
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import BeginQuorumEpochRequest, FetchRequest, LeaderAndEpoch
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.messages_codec import request_to_wire, response_from_wire
from quorate.raft.service import leader_at
from quorate.server.kafka_controllers.dialect import KafkaDialect
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from quorate.server.startup import open_node_directory
from tests.controller.cluster_state import LIGHTWEIGHT, ClusterState
from tests.controller.recorded_kafka import CLUSTER_ID, config
from tests.controller.server_rig import CLUSTER, FakeBackend, Sent, serving
from tests.paper.rig import KEYS, LOG, CoreRig, endpoint


def listing(directory, ids):
    return config(directory, 9001, controller_quorum_voters=",".join(f"{id}@host-{id}:9001" for id in ids))


def formatted(directory, stored_ids, quorum=Quorum.NONE, **fields):
    plan = FormatPlan(
        directory=directory,
        cluster_id=CLUSTER_ID,
        node_id=1,
        listener="C0",
        is_controller=True,
        quorum=quorum,
        endpoint=Endpoint("C0", "host-1", 9001),
        static_voters=stored_ids,
        **fields,
    )
    format_directory(plan, random.Random(1))
    return closing(open_node_directory(listing(directory, ()), is_controller=True))


def leader(*, is_static, voters=(1, 2, 3), me=1):
    rig = CoreRig(
        is_static=is_static, voters=voters, me=me, election=ElectionState(LOG.epoch, was_voter=True)
    )
    rig.become_leader()
    return rig.core


def follower():
    """Returns static voter 2, which has sent a Fetch to leader 1."""
    rig = CoreRig(is_static=True, me=2, election=ElectionState(LOG.epoch, was_voter=True))
    rig.receive(BeginQuorumEpochRequest(epoch=9, leader_id=1, voter=ReplicaKey(2), endpoints=(endpoint(1),)))
    return rig


def test_the_order_of_the_list_does_not_matter(tmp_path):
    with formatted(tmp_path, (1, 2, 3)) as directory:
        voters = static_voters.static_voters(listing(tmp_path, (3, 1, 2)), directory)

    assert (voters.ids, voters.endpoint(2)) == ((1, 2, 3), Endpoint("C0", "host-2", 9001))


@pytest.mark.parametrize(
    ("stored_ids", "ids", "message"),
    [
        ((1, 2, 3), (1,), "has the voters 1, 2, 3, and the configuration has 1"),
        ((1, 2, 3), (1, 2, 4), "the configuration has 1, 2, 4"),
        ((1, 2, 3), (), "the configuration has none"),
        ((), (1, 2, 3), "not the directory of a static voter"),
    ],
)
def test_other_ids_than_the_stored_ones_are_refused(tmp_path, stored_ids, ids, message):
    with formatted(tmp_path, stored_ids) as directory, pytest.raises(StorageRefused, match=message):
        static_voters.static_voters(listing(tmp_path, ids), directory)


@pytest.mark.parametrize("ids", [(), (1, 2)])
@pytest.mark.parametrize("dynamic", [{"quorum": Quorum.STANDALONE}, {"recovery_id": uuid.UUID(int=1000)}])
def test_an_upgraded_or_recovered_quorum_ignores_the_list(tmp_path, ids, dynamic):
    with formatted(tmp_path, (1, 2, 3), **dynamic) as directory:
        assert not static_voters.static_voters(listing(tmp_path, ids), directory)


@pytest.mark.parametrize(
    ("ids", "is_static", "message"),
    [
        ((1, 2, 3), True, None),
        ((1, 2), True, "the quorum has other voters"),
        ((1, 2, 3), False, "the quorum is dynamic"),
        ((1,), True, "has no quorum to join"),
    ],
)
async def test_a_new_directory_is_compared_with_the_leaders_quorum(
    tmp_path, monkeypatch, ids, is_static, message
):
    async def describe_quorums(config, security, servers):
        backend = FakeBackend()
        backend.core, backend.wall_ms = leader(is_static=is_static, me=2), lambda: 0
        return {servers[0]: serving(backend)._quorum.describe_quorum(DESCRIBE_QUORUM)}

    monkeypatch.setattr(static_voters, "describe_quorums", describe_quorums)
    with formatted(tmp_path, ids) as directory:
        if message is not None:
            with pytest.raises(StorageRefused, match=message):
                await static_voters.check_new_voter(listing(tmp_path, ids), directory, None)
            if is_static:
                directory = attrs.evolve(directory, election=ElectionState(1, was_voter=True))
            else:  # an upgrade has included this directory
                meta = attrs.evolve(directory.meta, directory_id=KEYS[1].directory_id)
                directory = attrs.evolve(directory, meta=meta)
        await static_voters.check_new_voter(listing(tmp_path, ids), directory, None)


@pytest.mark.parametrize("is_static", [True, False])
def test_a_voter_has_the_kind_of_its_last_fetch(is_static):
    backend = FakeBackend()
    backend.core = leader(is_static=is_static)
    server = serving(backend)
    ((_, fetch),) = follower().sent(FetchRequest)
    for _ in range(2):
        server.handle(Sent(KafkaDialect(lambda: True).fetch_to_wire(fetch, CLUSTER)).call)
        assert server._kafka.replicas == {KEYS[2]}
        server.handle(Sent(request_to_wire(fetch, backend.quorum_name)).call)
        assert server._kafka.replicas == set()


def test_a_static_quorum_expects_kafka_to_return():
    cluster = ClusterState(voters=CoreRig(is_static=True, voters=(1,)).core.log.voters)
    cluster.config = attrs.evolve(cluster.config, node_id=1)

    assert cluster.context().is_quorum_mixed()
    request = BrokerRegistrationRequest(
        broker_id=7,
        cluster_id=cluster.context().cluster_id,
        incarnation_id=uuid.UUID(int=7),
        features=tuple(
            Feature(name=name, min_supported_version=1, max_supported_version=highest)
            for name, highest in (("metadata.version", 25), (LIGHTWEIGHT, 1))
        ),
        log_dirs=(uuid.UUID(int=7000),),
    )
    with pytest.raises(RequestRejected, match="Lightweight brokers need a dynamic quorum"):
        cluster.run(register_broker, request)


@pytest.mark.parametrize(("node_id", "is_served"), [(2, False), (4, True)])
def test_a_standby_never_acknowledges_for_a_voter(node_id, is_served):
    backend = FakeBackend()
    backend.core = leader(is_static=True)
    standby = CoreRig(me=node_id, voters=(1,), election=ElectionState(backend.election.epoch, 1))
    ((request, fetch),) = standby.sent(FetchRequest)
    sent = Sent(request_to_wire(fetch, backend.quorum_name))

    serving(backend).handle(sent.call)

    assert bool(backend.received) is is_served
    if not is_served:
        effects = standby.step(
            ResponseReceived(request.correlation, response_from_wire(sent.response, "CONTROLLER"))
        )
        assert "a voter has the same node.id 2" in str(effects.warnings)


@pytest.mark.parametrize(("leader_id", "expected"), [(1, Endpoint("TLS", "host-1", 9101)), (2, None)])
def test_a_client_of_another_listener_is_not_sent_to_the_first(leader_id, expected):
    backend = FakeBackend()
    backend.core = CoreRig(is_static=True, endpoints=(endpoint(1), Endpoint("TLS", "host-1", 9101))).core
    call = Sent(DESCRIBE_QUORUM).call
    call.listener_name = "TLS"

    assert leader_at(backend, call, LeaderAndEpoch(5, leader_id, endpoint(leader_id))).endpoint == expected


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        ("1@C0://a:9001, 2@PLAINTEXT://b:9001", ["a", "b"]),
        ("1@2001:db8::1:9001,2@[2001:db8::2]:9001", ["2001:db8::1", "2001:db8::2"]),
        ("1@a:9001,2@b:9001,1@a:9001", ["a", "b"]),
        ("1@localhost:9001,2@b:9001", ["advertised", "b"]),
        ("1@localhost:9001,2@localhost:9002", ["localhost", "localhost"]),
    ],
)
def test_lists_that_kafka_accepts(tmp_path, text, hosts):
    settings = config(
        tmp_path, 9001, controller_quorum_voters=text, advertised_listeners="C0://advertised:9001"
    )
    with formatted(tmp_path, (1, 2)) as directory:
        voters = static_voters.static_voters(settings, directory)

    assert [voters.endpoint(node_id).host for node_id in voters.ids] == hosts
