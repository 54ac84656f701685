"""`cluster health` names the cause when the cluster's metadata.version keeps a broker from joining."""

import uuid

import pytest

from quorate.admin.client import quorum_health
from quorate.controller.config import RELEASE_KEY
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import raft
from quorate.metadata.protocol.brokers import (
    BrokerRegistrationRequest,
    Feature,
    Listener,
    UnregisterBrokerRequest,
)
from quorate.metadata.records.features import METADATA_VERSION, SUPPORTED
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.controller.bootstrap.controllers import TIMEOUT_MS, controllers
from tests.procedures.mixed_quorum.described_kafka import run_beside
from tests.rigs.ports import free_port

pytestmark = pytest.mark.e2e

NEEDED = "At metadata.version 33 (4.4-IV2), brokers need Kafka 4.4 or newer."
REJECTED = "The controller has rejected broker 7 as too old."


async def register(cluster, broker_id, *, newest):
    levels = {name: newest if name == METADATA_VERSION else 2 for name in SUPPORTED}
    request = BrokerRegistrationRequest(
        broker_id=broker_id,
        cluster_id=cluster.meta(1).cluster_id,
        incarnation_id=uuid.uuid4(),
        listeners=(Listener(name="DATA", host="127.0.0.1", port=free_port(), security_protocol=0),),
        features=tuple(
            Feature(name=name, min_supported_version=0, max_supported_version=level)
            for name, level in levels.items()
        ),
        log_dirs=(uuid.uuid4(),),
    )
    async with cluster.client(1) as client:
        return (await client.call_controller(request, TIMEOUT_MS)).error_code


async def fetch(cluster, node_id):
    epoch = (await cluster.call(1, DESCRIBE_QUORUM)).topics[0].partitions[0].leader_epoch
    partition = raft.FetchPartition(
        partition=0,
        current_leader_epoch=epoch,
        fetch_offset=0,
        last_fetched_epoch=0,
        partition_max_bytes=0,
    )
    request = raft.FetchRequest(
        cluster_id=cluster.meta(1).cluster_id,
        replica_state=raft.FetchReplicaState(replica_id=node_id),
        max_wait_ms=0,
        min_bytes=0,
        topics=(raft.FetchTopic(topic_id=uuid.UUID(int=1), partitions=(partition,)),),
    )
    await cluster.call(1, request)


async def health(run, cluster):
    ran = await run_beside(run, "cluster", "health", "--bootstrap", cluster.addresses[1])
    return " ".join(ran.out.split())


async def test_health_names_the_release_that_brokers_need_and_the_rejected_ones(tmp_path, run):
    async with controllers(tmp_path, voters=(1,)) as cluster:
        cluster.start(1)
        await cluster.until_listening(1)
        await cluster.voters()
        report = await health(run, cluster)
        assert f"No broker is registered. - {NEEDED}" in report
        assert "If they are older, upgrade Kafka" in report

        assert await register(cluster, 7, newest=21) is ErrorCode.unsupported_version
        report = await health(run, cluster)
        assert f"No broker is registered. - {REJECTED} - {NEEDED}" in report
        assert RELEASE_KEY in report
        assert "bootstrap.servers" not in report

        assert await register(cluster, 8, newest=33) is ErrorCode.none
        report = await health(run, cluster)
        assert f"Warning: {REJECTED} {NEEDED}" in report
        assert RELEASE_KEY not in report


async def test_health_names_the_release_if_a_node_stops_fetching_before_it_registers(
    tmp_path, run, monkeypatch
):
    async with controllers(tmp_path, voters=(1,)) as cluster:
        cluster.start(1)
        await cluster.until_listening(1)
        await cluster.voters()
        await register(cluster, 8, newest=33)
        for node_id in (7, 8):
            await fetch(cluster, node_id)
        monkeypatch.setattr(quorum_health, "LAGGING_MS", 3_600_000)
        assert NEEDED not in await health(run, cluster)

        monkeypatch.setattr(quorum_health, "LAGGING_MS", -1)
        report = await health(run, cluster)

        assert f"registered as node 7, which has stopped fetching the metadata. {NEEDED}" in report


async def test_health_does_not_take_a_decommissioned_broker_for_an_old_one(tmp_path, run, monkeypatch):
    async with controllers(tmp_path, voters=(1,)) as cluster:
        cluster.start(1)
        await cluster.until_listening(1)
        await cluster.voters()
        for node_id in (8, 9):
            await register(cluster, node_id, newest=33)
        for node_id in (7, 8, 9):
            await fetch(cluster, node_id)
        for node_id, code in ((9, ErrorCode.none), (7, ErrorCode.broker_id_not_registered)):
            assert (await cluster.call(1, UnregisterBrokerRequest(broker_id=node_id))).error_code is code
        monkeypatch.setattr(quorum_health, "LAGGING_MS", -1)

        assert "No broker is registered as node 7, which" in await health(run, cluster)


async def test_health_blames_no_release_if_all_supported_ones_can_join(tmp_path, run):
    async with controllers(tmp_path, voters=(1,), settings={RELEASE_KEY: "3.9"}) as cluster:
        cluster.start(1)
        await cluster.until_listening(1)
        await cluster.voters()

        report = await health(run, cluster)

        assert "check their controller.quorum.bootstrap.servers" in report
        assert "Kafka" not in report
