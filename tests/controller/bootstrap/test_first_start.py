"""Controllers bootstrap their quorum over real connections."""

import random

import pytest
import trio

from quorate.local.security_files import APP, SecurityFiles
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.bootstrap import DescribeBootstrapRequest
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.records.features import NEW_CLUSTER_METADATA_VERSION, format_records
from quorate.raft.bootstrap.machine import Bootstrap
from quorate.raft.bootstrap.reports import CLUSTER_ID_KEY, VOTERS_KEY
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.server.bootstrap_check import API_VERSIONS
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.controller.bootstrap.controllers import controllers
from tests.controller.recorded_kafka import CLUSTER_ID, RecordedKafka
from tests.rigs.ports import free_port

SERVERS = "controller.quorum.bootstrap.servers"
JAAS = "listener.name.controller.plain.sasl.jaas.config"
PLAINTEXT = {"listener.security.protocol.map": "CONTROLLER:PLAINTEXT"}


@pytest.fixture
def security(tmp_path):
    """TLS, SASL and an authorizer."""
    files = SecurityFiles(tmp_path / "security")
    files.create()
    return files


def credentials(security, user, password):
    own = f'username="node" password="{security.password("node")}"'
    return {JAAS: security.node_settings()[JAAS].replace(own, f'username="{user}" password="{password}"')}


def format_without_voters(cluster, node_id):
    plan = FormatPlan(
        directory=cluster.directory(node_id),
        cluster_id=CLUSTER_ID,
        node_id=node_id,
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.NONE,
        first_records=format_records(NEW_CLUSTER_METADATA_VERSION),
    )
    format_directory(plan, random.Random(node_id))


async def http_status(port, path):
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        await stream.send_all(f"GET {path} HTTP/1.1\r\nHost: test\r\n\r\n".encode())
        return int((await stream.receive_some()).split()[1])


@pytest.mark.slow
async def test_a_secured_quorum_waits_for_every_voter_and_a_wiped_one_returns_as_an_observer(
    tmp_path, security
):
    async with controllers(tmp_path, settings=security.node_settings()) as cluster:
        cluster.start(1, 2)
        await cluster.logged(1, "the first start needs every controller; controller 3: cannot connect")
        assert not cluster.is_formatted(1)

        cluster.start(3)
        voters = await cluster.voters()
        await cluster.until_listening(1, 2, 3)
        assert voters == cluster.directory_ids()

        await cluster.stop(1)
        cluster.wipe(1)
        cluster.start(1)
        await cluster.logged(1, "joins the existing quorum as an observer")
        assert cluster.meta(1).directory_id != voters[1]
        assert len({cluster.meta(node_id).cluster_id for node_id in (1, 2, 3)}) == 1


async def test_a_waiting_controller_is_alive_tells_clients_to_retry_and_stops_on_request(tmp_path):
    port = free_port()
    async with controllers(tmp_path, voters=(1, 2)) as cluster:
        cluster.start(1, settings={"quorate.metrics.listener": f"127.0.0.1:{port}"})
        await cluster.logged(1, "is waiting")

        assert [await http_status(port, path) for path in ("/livez", "/readyz", "/metrics")] == [
            200,
            503,
            200,
        ]
        assert "controller 2: cannot connect" in (await cluster.call(1, DESCRIBE_QUORUM)).remarks
        assert (
            await cluster.call(1, BrokerHeartbeatRequest(broker_id=101, current_metadata_offset=0))
        ).error_code is ErrorCode.not_controller
        metadata = await cluster.call(1, MetadataRequest(topics=()))
        assert (metadata.cluster_id, metadata.controller_id) == (None, -1)
        waiting = await cluster.call(1, API_VERSIONS)
        await cluster.stop(1)
        assert not cluster.is_formatted(1)

        cluster.start(1, settings={"quorate.metrics.listener": f"127.0.0.1:{port}"})
        cluster.start(2)
        await cluster.until_listening(1)
        assert await http_status(port, "/livez") == 200
        assert waiting.api_keys == (await cluster.call(1, API_VERSIONS)).api_keys


async def test_an_unauthorized_client_neither_reads_nor_influences_a_bootstrap(
    tmp_path, security, monkeypatch
):
    senders, on_query = set(), Bootstrap.on_query
    monkeypatch.setattr(
        Bootstrap, "on_query", lambda self, query: senders.add(query.node_id) or on_query(self, query)
    )
    as_app = credentials(security, APP, security.password(APP))
    request = DescribeBootstrapRequest(node_id=9, is_confirming=True)
    async with controllers(tmp_path, (1, 2), security.node_settings()) as cluster:
        cluster.start(1)
        await cluster.logged(1, "is waiting")
        while_waiting = await cluster.call(1, request, as_app)
        assert not (await cluster.call(1, DESCRIBE_QUORUM, as_app)).remarks
        cluster.start(2)
        await cluster.until_listening(1, 2)
        while_running = await cluster.call(1, request, as_app)

    assert senders == {1, 2}
    for response in (while_waiting, while_running):
        assert response.error_code is not ErrorCode.none
        assert (response.directory_id, response.listed_voters, response.initial_voters) == (ZERO_UUID, "", "")


@pytest.mark.parametrize("mistake", ["plaintext", "no sasl", "password", "principal"])
async def test_a_server_that_cannot_be_asked_is_a_veto_even_if_it_is_not_listed(tmp_path, security, mistake):
    settings = {
        "plaintext": PLAINTEXT,
        "no sasl": {"listener.security.protocol.map": "CONTROLLER:SSL"},
        "password": credentials(security, "node", "wrong"),
        "principal": credentials(security, APP, security.password(APP)),
    }[mistake] | {"super.users": f"User:ANONYMOUS;User:{APP}"}
    async with controllers(tmp_path, (1,), security.node_settings()) as cluster:
        cluster.start(1)
        await cluster.until_listening(1)
        cluster.start(2, settings=settings | {VOTERS_KEY: f"2@{cluster.addresses[2]}"})

        await cluster.logged(2, f"{cluster.addresses[1]} is not known to be empty")
        assert not cluster.is_formatted(2)


async def test_a_single_voter_bootstraps_and_an_unlisted_controller_only_joins(tmp_path):
    async with controllers(tmp_path, voters=(5,)) as cluster:
        cluster.start(2)
        await cluster.logged(2, "controller 5: cannot connect")
        cluster.start(5)

        await cluster.logged(2, "as an observer")
        assert await cluster.voters(5) == cluster.directory_ids()
        assert cluster.meta(2).cluster_id == cluster.meta(5).cluster_id


async def test_a_kafka_controller_is_a_veto_until_the_operator_formats_a_standby(tmp_path):
    kafka = RecordedKafka()
    settings = {SERVERS: f"127.0.0.1:{kafka.port}", CLUSTER_ID_KEY: CLUSTER_ID}
    async with kafka.serving(), controllers(tmp_path, (1,), settings) as cluster:
        cluster.start(1)
        await cluster.logged(1, "is an Apache Kafka node")
        await cluster.stop(1)

        format_without_voters(cluster, 1)
        cluster.start(1)
        await cluster.logged(1, "as an observer")


async def test_directories_without_voters_bootstrap_once_their_cluster_id_is_configured(tmp_path):
    async with controllers(tmp_path, voters=(1, 2)) as cluster:
        format_without_voters(cluster, 2)
        cluster.start(1, 2)
        await cluster.logged(2, "is formatted without voters")
        await cluster.logged(1, f"is formatted for cluster {CLUSTER_ID}")
        await cluster.stop(1)
        await cluster.stop(2)

        cluster.start(1, 2, settings={CLUSTER_ID_KEY: CLUSTER_ID})

        assert await cluster.voters() == cluster.directory_ids()
        assert cluster.meta(1).cluster_id == CLUSTER_ID


@pytest.mark.parametrize(
    "reason", ["has a wrong entry", "needs that cluster's id", "only joins that cluster"]
)
async def test_a_controller_does_not_create_a_quorum_that_contradicts_its_configuration(tmp_path, reason):
    unused = f"127.0.0.1:{free_port()}"
    settings = {
        "has a wrong entry": {VOTERS_KEY: f"1@{unused}"},
        "needs that cluster's id": {
            "zookeeper.metadata.migration.enable": "true",
            "zookeeper.connect": unused,
        },
        "only joins that cluster": {"cluster.id": CLUSTER_ID},
    }[reason]
    async with controllers(tmp_path, (1,), settings) as cluster:
        cluster.start(1)
        await cluster.logged(1, reason)
        assert not cluster.is_formatted(1)


async def test_a_controller_that_only_joins_advises_a_recovery_before_a_new_quorum(tmp_path):
    async with controllers(tmp_path, voters=(1,), settings={"cluster.id": "old"}) as cluster:
        cluster.start(1)

        await cluster.logged(
            1, "(docs/recovery.md). Only if the cluster has never run: set quorate.bootstrap"
        )
