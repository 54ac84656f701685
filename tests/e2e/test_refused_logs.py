"""Controllers that were formatted again, and the Fetches of Kafka's brokers that have the former log."""

import pytest
import trio

from quorate.cluster.client_settings import load_client_settings
from quorate.cluster.node_client import RequestOptions, call_node
from quorate.local.cluster import Cluster, NodeProcess
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import METADATA_TOPIC_ID
from quorate.metadata.protocol import raft
from quorate.network.addresses import parse_server
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S, MakeCluster
from tests.e2e.recovering import document_of, kill

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


async def is_refused(
    cluster: Cluster[NodeProcess], node_id: int, broker: int, offset: int, epoch: int
) -> bool:
    partition = raft.FetchPartition(
        partition=0,
        current_leader_epoch=epoch,
        fetch_offset=offset,
        last_fetched_epoch=epoch,
        partition_max_bytes=0,
    )
    fetch = raft.FetchRequest(
        cluster_id=cluster.files.cluster_id,
        replica_state=raft.FetchReplicaState(replica_id=broker),
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=1 << 20,
        topics=(raft.FetchTopic(topic_id=METADATA_TOPIC_ID, partitions=(partition,)),),
    )
    options = RequestOptions(
        timeout_ms=30_000, security=load_client_settings(cluster.files.client_config).client_security()
    )
    response = await call_node(parse_server(str(cluster.node(node_id).files.address)), fetch, options)
    return response.error_code is ErrorCode.broker_not_available


async def status_when_serving(cluster: Cluster[NodeProcess], after_epoch: int = 0) -> dict:
    servers = reach(cluster.files, cluster.files.bootstrap_controllers)
    with trio.fail_after(WITHIN_S):
        while True:
            await cluster.ready(within_s=WITHIN_S)
            status = await document_of("quorum", "status", *servers, code=None)
            if status["leader_epoch"] > after_epoch and not await is_refused(cluster, 1, 200, 0, 0):
                return status


async def test_a_longer_log_stays_refused_until_it_is_set_aside(make_cluster: MakeCluster) -> None:
    async with make_cluster(controllers=1, brokers=0) as cluster:
        epoch = (await status_when_serving(cluster))["leader_epoch"]

        assert await is_refused(cluster, 1, 201, 100_000, epoch)
        status = await status_when_serving(cluster, after_epoch=epoch)
        assert any("Broker 201 gets no metadata" in one for one in status["problems"])
        # The log has grown to this broker's offset, and no controller has seen the broker before.
        assert await is_refused(cluster, 1, 202, status["high_watermark"], epoch)
        assert not await is_refused(cluster, 1, 203, 3, epoch)

        await kill(cluster.node(1))
        await cluster.node(1).start()
        await status_when_serving(cluster)
        assert await is_refused(cluster, 1, 201, 100_000, epoch)
        assert not await is_refused(cluster, 1, 201, 0, 0)
        stored = (cluster.node(1).files.data / "refused-logs").read_text()
        assert stored == f"202 {status['high_watermark']} {epoch}\n"

        with trio.fail_after(WITHIN_S):
            while not await is_refused(cluster, 1, 204, 50, epoch + 100):
                pass


async def test_a_shorter_log_of_the_same_epoch_is_refused_unless_its_records_were_sent(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster(controllers=1, brokers=0) as cluster:
        status = await status_when_serving(cluster)
        epoch, end = status["leader_epoch"], status["high_watermark"]

        assert await is_refused(cluster, 1, 201, end, epoch)
        status = await status_when_serving(cluster)
        assert any("Broker 201 gets no metadata" in problem for problem in status["problems"])
        assert status["leader_epoch"] == epoch

        # A new broker gets the log, and another one starts from a copy of its directory.
        assert not await is_refused(cluster, 1, 202, 0, epoch)
        assert not await is_refused(cluster, 1, 203, end, epoch)
        assert await is_refused(cluster, 1, 201, end, epoch)
