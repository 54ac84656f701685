"""A controller that is the only voter of its log, beside another quorum."""

import random
import shutil
import uuid

import pytest
import trio

from quorate.controller.second_quorum_check import has_lost_its_log, is_own_address
from quorate.local.cluster import Cluster, NodeProcess
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.ids import ReplicaKey, random_uuid, uuid_to_text
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.raft.core.election_state import BEGAN_UNKNOWN, ElectionState
from quorate.server.reported_quorums import ReportedQuorum
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S, MakeCluster
from tests.e2e.recovering import document_of
from tests.rigs.commands import quorate

pytestmark = pytest.mark.e2e

FOUNDER = ReplicaKey(1, uuid.UUID(int=1000))
FORMER, SECOND, THIRD = (ReplicaKey(id, uuid.UUID(int=2000 + id)) for id in (1, 2, 3))
STOPS = "its cluster already has another quorum"
TWO_QUORUMS = "This cluster has two quorums"


@pytest.mark.parametrize(
    ("voters", "high_watermark", "expected"),
    [
        pytest.param({FORMER, SECOND, THIRD}, 11, True, id="it lists the lost disk"),
        pytest.param({SECOND, THIRD}, 11, True, id="the lost disk was removed"),
        pytest.param({FORMER, SECOND, THIRD}, 10, False, id="its log is no longer"),
        pytest.param({FOUNDER, SECOND}, 11, False, id="it is the same quorum"),
        pytest.param({SECOND}, 11, False, id="it has one voter too"),
    ],
)
def test_only_a_larger_quorum_with_a_longer_log_supersedes(voters, high_watermark, expected) -> None:
    other = ReportedQuorum(
        leads=True, leader_id=2, epoch=3, voters=frozenset(voters), high_watermark=high_watermark
    )
    assert other.supersedes(FOUNDER, 10) is expected


FORMATTED = ElectionState(0, origin=0)
FOUNDED = ElectionState(1, origin=0, history_id=5_000)
JOINED = ElectionState(4, history_id=5_000)
THREE = {FORMER, SECOND, THIRD}


@pytest.mark.parametrize(
    ("election", "voters", "epoch", "began_ms", "expected"),
    [
        pytest.param(FORMATTED, THREE, 1, 9_000, True, id="the founder has no commit yet"),
        pytest.param(FOUNDED, THREE, 1, 4_000, True, id="the other log is older"),
        pytest.param(FOUNDED, {FORMER}, 1, 4_000, True, id="an observer has the older log"),
        pytest.param(FOUNDED, THREE, 1, BEGAN_UNKNOWN, True, id="an earlier release"),
        pytest.param(FOUNDED, THREE, 9, 6_000, False, id="the other log is younger"),
        pytest.param(FOUNDED, THREE, 1, FORMATTED.log_began_ms, False, id="the other log has no commit"),
        pytest.param(FOUNDED, THREE, 1, 5_000, False, id="it is the same log"),
        pytest.param(FOUNDED, THREE, 0, BEGAN_UNKNOWN, False, id="an earlier release was only formatted"),
        pytest.param(FOUNDED, {FORMER}, 1, BEGAN_UNKNOWN, False, id="an earlier release is alone too"),
        pytest.param(JOINED, THREE, 1, BEGAN_UNKNOWN, False, id="it replaced the lost disk"),
        pytest.param(FOUNDED, {FOUNDER, SECOND}, 1, 4_000, False, id="it lists this directory"),
        pytest.param(FOUNDED, {ReplicaKey(1), SECOND}, 1, 4_000, False, id="it lists no directory"),
        pytest.param(FOUNDED, {SECOND, THIRD}, 1, 4_000, False, id="it does not list this node"),
    ],
)
def test_a_founder_gives_way_to_an_older_log_with_its_former_directory(
    election, voters, epoch, began_ms, expected
) -> None:
    other = ReportedQuorum(leads=False, leader_id=-1, epoch=epoch, voters=frozenset(voters))
    assert has_lost_its_log(FOUNDER, election, other, began_ms) is expected


@pytest.mark.parametrize(
    ("host", "port", "expected"),
    [
        ("localhost", 1, True),
        ("127.0.0.2", 1, True),
        ("localhost", 2, False),
        ("all", 1, False),
        ("unknown", 1, False),
    ],
)
async def test_a_founder_knows_other_spellings_of_its_address(monkeypatch, host, port, expected) -> None:
    names = {"localhost": ["::1", "127.0.0.1"], "own": ["127.0.0.2"], "all": ["127.0.0.2", "127.0.0.3"]}

    async def resolve(name, port, **_):
        return [(0, 0, 0, "", (one, port)) for one in names.get(name, ())]

    monkeypatch.setattr(trio.socket, "getaddrinfo", resolve)
    assert await is_own_address(Address(host, port), [Address("own", 1)], 60_000) is expected


async def done(*words: object) -> None:
    result = await trio.to_thread.run_sync(quorate, *map(str, words))
    assert result.code == 0, result


async def found_again(founder: NodeProcess, cluster_id: str) -> None:
    founder.kill()
    await founder.wait()
    shutil.rmtree(founder.files.data)
    founder.files.log.write_text("")
    await done("storage", "format", founder.files.config, "--cluster-id", cluster_id, "--standalone")


async def lengthen_log(cluster: Cluster[NodeProcess]) -> None:
    """Far beyond what an idle controller writes during the test."""
    change = IncrementalAlterableConfig(name="interval.ms", config_operation=0, value="1000")
    entries = tuple(
        IncrementalAlterConfigsResource(
            resource_type=ResourceType.CLIENT_METRICS, resource_name=str(number), configs=(change,)
        )
        for number in range(1000)
    )
    addresses = [Address("127.0.0.1", one.port) for one in cluster.files.controllers]
    async with open_client(addresses) as client:
        await client.call_controller(
            IncrementalAlterConfigsRequest(resources=entries), round(WITHIN_S * 1000)
        )


@pytest.mark.slow
@pytest.mark.usefixtures("in_the_clear")
async def test_an_empty_founder_stops_unless_it_was_recovered_or_is_of_another_cluster(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster(controllers=3, brokers=0) as cluster:
        founder, others = cluster.node(1), [cluster.node(2), cluster.node(3)]
        await found_again(founder, cluster.files.cluster_id)
        await lengthen_log(cluster)

        await founder.start()
        with trio.fail_after(WITHIN_S):
            assert await founder.wait() != 0
        assert STOPS in founder.files.log.read_text()
        assert "listening" not in founder.files.log.read_text()

        # The others become visible only after it has begun to serve.
        founder.files.log.write_text("")
        for one in others:
            one.suspend()
        await founder.start()
        await until_listening(founder)
        for one in others:
            one.resume()
        with trio.fail_after(WITHIN_S):
            await founder.wait()
        assert STOPS in founder.files.log.read_text()

        await done("storage", "recover", founder.files.data, "--yes")
        founder.files.log.write_text("")
        await founder.start()
        await until_listening(founder)

        await found_again(founder, uuid_to_text(random_uuid(random.Random(1))))
        await founder.start()
        await until_listening(founder)


@pytest.mark.slow
@pytest.mark.usefixtures("in_the_clear")
async def test_an_empty_founder_does_not_serve_beside_a_peer_without_a_leader(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster(controllers=3, brokers=0) as cluster:
        founder, peer = cluster.node(1), cluster.node(2)
        for node in (cluster.node(3), peer):
            node.kill()
            await node.wait()
        await found_again(founder, cluster.files.cluster_id)
        peer.files.log.write_text("")
        await peer.start()
        await until_listening(peer)

        await founder.start()
        with trio.fail_after(WITHIN_S):
            assert await founder.wait() != 0

        assert "has an older log" in founder.files.log.read_text()
        assert "listening" not in founder.files.log.read_text()


@pytest.mark.full
async def test_a_founder_without_peers_fails_health_when_the_real_quorum_calls_it(
    make_cluster: MakeCluster,
) -> None:
    async with make_cluster(controllers=3, brokers=0) as cluster:
        founder, files = cluster.node(1), cluster.files
        settings = founder.files.config.read_text()
        founder.files.config.write_text(settings.replace(files.bootstrap_controllers, founder.files.address))
        await found_again(founder, files.cluster_id)

        await founder.start()
        await until_logged(founder, TWO_QUORUMS)

        status = await document_of("quorum", "status", *reach(files, founder.files.address), code=10)
        assert any(TWO_QUORUMS in problem for problem in status["problems"])
        assert all(node.running for node in cluster.controllers)
        assert not any(TWO_QUORUMS in cluster.node(id).files.log.read_text() for id in (2, 3))


async def until_listening(node: NodeProcess) -> None:
    await until_logged(node, "listening")


async def until_logged(node: NodeProcess, text: str) -> None:
    with trio.fail_after(WITHIN_S):
        while text not in node.files.log.read_text():
            assert node.running, node.files.log.read_text()
            await trio.sleep(0.05)
