"""Acknowledged writes survive leaders that are killed, paused and shut down."""

from functools import partial

import pytest
import trio

from quorate.cli.demos.failover_parts import Writer, create_topics, values_in_log
from quorate.local.cluster import Cluster, NodeProcess
from quorate.metadata.ids import Offset
from quorate.metadata.image.writer import digest
from quorate.metadata.protocol.quotas import DescribeClientQuotasRequest
from quorate.network.addresses import parse_servers
from quorate.network.cluster_client import open_client
from tests.disks.directories import image_at
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S, MakeCluster, full
from tests.e2e.progress import caught_up, progress
from tests.rigs.commands import quorate, quorate_async

pytestmark = pytest.mark.e2e

KILLS = 20 if full() else 3


async def test_every_acknowledged_write_survives_killed_leaders(make_cluster: MakeCluster) -> None:
    async with make_cluster() as cluster:
        await create_topics(cluster.files)
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            for _ in range(KILLS):
                leader = await _leader(cluster)
                leader.kill()
                await leader.wait()
                await progress(writer)
                await leader.start()
                await caught_up(cluster)
            await writer.stop()
        await _check_nothing_is_lost(cluster, writer)


@pytest.mark.slow
async def test_every_acknowledged_write_survives_when_all_nodes_are_killed_at_once(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster() as cluster:
        await create_topics(cluster.files)
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            for node in cluster.nodes.values():
                node.kill()
            for node in cluster.nodes.values():
                await node.wait()
            await cluster.start()
            await cluster.ready(within_s=WITHIN_S)
            await progress(writer)
            await writer.stop()
        await _check_nothing_is_lost(cluster, writer)


@pytest.mark.slow
async def test_a_follower_that_restarts_alone_reports_no_empty_cluster(make_cluster: MakeCluster) -> None:
    async def warnings(*servers: str) -> str:
        options = [
            *reach(cluster.files, ",".join([cluster.files.bootstrap_controllers, *servers])),
            "--timeout",
            str(WITHIN_S),
        ]
        return (await quorate_async("topics", "list", *options)).checked().err

    async with make_cluster(brokers=1) as cluster:
        assert await warnings() == ""
        leader = await _leader(cluster)
        followers = [node for node in cluster.controllers if node is not leader]
        for node in (*followers, leader):
            node.kill()
            await node.wait()
        await followers[0].start()

        assert await warnings(cluster.files.bootstrap) == ""
        options = [*reach(cluster.files, followers[0].files.address), "--timeout", "2"]
        for noun in ("topics", "brokers"):
            result = await trio.to_thread.run_sync(quorate, noun, "list", *options)
            assert result.code != 0
            assert "metadata yet" in " ".join(result.err.split())
        result = await trio.to_thread.run_sync(quorate, "configs", "describe", "--broker-defaults", *options)
        assert "knows no active controller, so this result may lack committed changes" in result.err

        alone, broker = parse_servers(one.files.address for one in (followers[0], cluster.brokers[0]))
        request = DescribeClientQuotasRequest(components=(), strict=False)  # its response names no controller
        async with open_client([alone, broker], security=cluster.files.client_security()) as client:
            read = partial(client.read_from_node_with_leader, request, int(WITHIN_S * 1000))
            assert (await read())[1] is None
            cluster.brokers[0].kill()
            await cluster.brokers[0].wait()
            assert [(await read())[1] for _ in range(2)] == [alone, None]


@pytest.mark.slow
async def test_a_paused_leader_becomes_a_follower_when_it_resumes(make_cluster: MakeCluster) -> None:
    async with make_cluster() as cluster:
        await create_topics(cluster.files)
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            paused = await _leader(cluster)
            paused.suspend()
            try:
                await progress(writer, more=50)
            finally:
                paused.resume()
            await caught_up(cluster)
            assert (await _leader(cluster)) is not paused
            await writer.stop()
        await _check_nothing_is_lost(cluster, writer)


@pytest.mark.slow
async def test_a_leader_hands_over_at_sigterm(make_cluster: MakeCluster) -> None:
    async with make_cluster() as cluster:
        await create_topics(cluster.files)
        async with Writer.writing(cluster.files) as writer:
            writer.go()
            await progress(writer)
            leader = await _leader(cluster)
            leader.terminate()
            assert await leader.wait() == 0
            await progress(writer)
            assert "resigns as leader" in leader.files.log.read_text()
            await leader.start()
            await writer.stop()
        await _check_nothing_is_lost(cluster, writer)


@pytest.mark.slow
async def test_restarting_followers_never_unseats_the_leader(make_cluster: MakeCluster) -> None:
    async with make_cluster(brokers=0) as cluster:
        leader = await _leader(cluster)
        for follower in [node for node in cluster.controllers if node is not leader] * 2:
            follower.kill()
            await follower.wait()
            await follower.start()
            await caught_up(cluster)
        assert await _leader(cluster) is leader
        said = leader.files.log.read_text()
    assert said.count("candidate -> leader") == 1
    assert "leader -> " not in said.split("is shutting down")[0]


async def _leader(cluster: Cluster[NodeProcess]) -> NodeProcess:
    readiness = await cluster.ready(within_s=WITHIN_S)
    assert readiness.active is not None
    return cluster.node(readiness.active)


async def _check_nothing_is_lost(cluster: Cluster[NodeProcess], writer: Writer) -> None:
    """In the committed log, and in the images on all disks, which must be equal."""
    await caught_up(cluster)
    missing = {one.value for one in writer.acknowledged} - await values_in_log(cluster.files)
    assert not missing
    offset = Offset(await caught_up(cluster) - 1)
    await cluster.stop()
    digests = {node.name: digest(image_at(node.data, offset)) for node in cluster.files.nodes}
    assert len(set(digests.values())) == 1, digests
