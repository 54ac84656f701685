"""`quorate.auto.format`, with whole brokers and controllers in one event loop."""

import pathlib
import shutil

import pytest
import structlog.testing
import trio

from quorate.broker.auto_format import ClusterIdUnknown
from quorate.broker.config import BrokerConfig
from quorate.broker.main import run_broker
from quorate.network.addresses import Address
from quorate.network.cluster_client import open_client
from quorate.raft.log.errors import NotFormatted
from tests.broker.running_nodes import (
    CLUSTER_ID,
    TIMEOUT_MS,
    NodeDirectories,
    broker_running,
    client_of,
    controller_running,
    formatted,
)

OTHER_ID = "bbcdefghijklmnopqrstuA"


@pytest.fixture
def nodes(tmp_path: pathlib.Path) -> NodeDirectories:
    """A formatted controller, and a broker without a directory."""
    directories = formatted(tmp_path)
    shutil.rmtree(tmp_path / "broker")
    return directories


def auto_formatting(nodes: NodeDirectories, **settings: str) -> BrokerConfig:
    return nodes.broker(0, quorate_auto_format="true", **settings)


@pytest.mark.parametrize("leftovers", [(), ("lost+found", "quorum-state", "meta.properties.tmp")])
async def test_an_empty_broker_gets_the_cluster_id_and_serves(
    nodes: NodeDirectories, leftovers: tuple[str, ...]
) -> None:
    for name in leftovers:
        (nodes.root / "broker").mkdir(exist_ok=True)
        (nodes.root / "broker" / name).touch()
    async with (
        controller_running(nodes),
        broker_running(auto_formatting(nodes)) as running,
        client_of(running) as client,
    ):
        assert (await client.describe(TIMEOUT_MS)).cluster_id == CLUSTER_ID


async def test_a_formatted_broker_keeps_its_cluster_id(nodes: NodeDirectories) -> None:
    async with broker_running(auto_formatting(nodes, cluster_id=OTHER_ID)):
        pass
    async with controller_running(nodes), broker_running(auto_formatting(nodes)) as running:
        assert running.cluster_id == OTHER_ID


async def test_a_placeholder_as_the_cluster_id_gets_a_warning(nodes: NodeDirectories) -> None:
    with structlog.testing.capture_logs() as logs:
        async with broker_running(auto_formatting(nodes, cluster_id="<YOUR_ID>")):
            assert any("does not have the form of a UUID" in entry["event"] for entry in logs)


async def test_nothing_is_formatted_by_default_or_beside_other_files(nodes: NodeDirectories) -> None:
    with pytest.raises(NotFormatted):
        await run_broker(nodes.broker(cluster_id=CLUSTER_ID), stop=trio.Event())
    (nodes.root / "broker" / "orders-0").mkdir(parents=True)
    with pytest.raises(NotFormatted, match="orders-0"):
        await run_broker(auto_formatting(nodes, cluster_id=CLUSTER_ID), stop=trio.Event())


async def test_the_wait_ends_at_the_timeout_or_on_request(nodes: NodeDirectories) -> None:
    stop = trio.Event()
    with pytest.raises(ClusterIdUnknown, match=f"127.0.0.1:{nodes.port}"):
        await run_broker(auto_formatting(nodes, initial_broker_registration_timeout_ms="50"), stop=stop)
    stop.set()
    await run_broker(auto_formatting(nodes, quorate_metrics_listener="127.0.0.1:0"), stop=stop)
    assert not (nodes.root / "broker").exists()


async def test_controllers_of_two_clusters_stop_the_start(nodes: NodeDirectories) -> None:
    other = formatted(nodes.root / "other", OTHER_ID)
    addresses = [Address("127.0.0.1", port) for port in (nodes.port, other.port)]
    config = auto_formatting(nodes, controller_quorum_bootstrap_servers=",".join(map(str, addresses)))
    async with controller_running(nodes), controller_running(other):
        for address in addresses:
            async with open_client([address]) as client:
                await client.describe(TIMEOUT_MS, needs_controller=True)
        with pytest.raises(ClusterIdUnknown, match="different cluster ids"):
            await run_broker(config, stop=trio.Event())
    assert not (nodes.root / "broker").exists()
