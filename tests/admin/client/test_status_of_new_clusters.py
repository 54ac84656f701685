"""What `quorum status` says about mistakes at a cluster's first start, with whole nodes in one event loop."""

import contextlib
import random
from functools import partial

import pytest
import trio

from quorate.admin.client.quorum_view import quorum_view
from quorate.admin.client.session import open_session
from quorate.controller.main import run_controller
from quorate.metadata.reporting import CollectedWarnings
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse, open_client
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from tests.broker.running_nodes import (
    BROKER,
    CLUSTER_ID,
    CONTROLLER,
    TIMEOUT_MS,
    NodeDirectories,
    broker_running,
    client_of,
    formatted,
)
from tests.rigs.ports import free_port
from tests.rigs.waiting import until


@contextlib.asynccontextmanager
async def running(config):
    async with trio.open_nursery() as nursery:
        stop = trio.Event()
        await nursery.start(partial(run_controller, config, stop=stop))
        yield
        stop.set()


def joining_controller(directory, port, **settings):
    config = NodeDirectories(directory, port).controller(**settings)
    plan = FormatPlan(
        directory=config.metadata_log_dir,
        cluster_id=CLUSTER_ID,
        node_id=config.node_id,
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.NONE,
    )
    format_directory(plan, random.Random(1))
    return config


async def status_when(port, condition, timeout_ms=TIMEOUT_MS):
    async def look():
        servers = [Address("127.0.0.1", port)]
        async with open_session(servers, reporter=CollectedWarnings(), timeout_ms=timeout_ms) as session:
            view = await quorum_view(session)
        return condition(view) and view

    return await until(look, every_s=0.1)


async def test_a_quorum_without_voters_is_named_and_gives_scripts_no_cluster_id(tmp_path):
    port = free_port()
    async with running(joining_controller(tmp_path, port)):
        view = await status_when(port, lambda view: view.has_no_voters and view.cluster_id, 1_000)
        async with open_client([Address("127.0.0.1", port)]) as client:
            with pytest.raises(NoResponse):
                await client.describe(200, needs_controller=True)

    assert "know no voters" in view.problems()[1]
    assert f"quorate.bootstrap.cluster.id={CLUSTER_ID}" in view.remedy


async def test_a_new_controller_with_a_brokers_id_is_a_problem(tmp_path):
    nodes = formatted(tmp_path)
    clashing = joining_controller(
        tmp_path / "new",
        free_port(),
        node_id=str(BROKER),
        controller_quorum_bootstrap_servers=f"127.0.0.1:{nodes.port}",
    )
    async with (
        running(nodes.controller()),
        broker_running(nodes.broker()) as broker,
        client_of(broker) as client,
    ):
        await client.describe(TIMEOUT_MS)
        async with running(clashing):
            clash = "Controller 1 has the node.id of broker 1"
            await status_when(nodes.port, lambda view: clash in str(view.problems()))


async def test_a_broker_of_another_cluster_is_only_a_warning(tmp_path):
    old, new = formatted(tmp_path / "old", "old-cluster"), formatted(tmp_path / "new")
    address = f"127.0.0.1:{new.port}"
    async with (
        running(new.controller(quorate_bootstrap_voters=f"{CONTROLLER}@{address}")),
        broker_running(old.broker(controller_quorum_bootstrap_servers=address)),
    ):
        view = await status_when(new.port, lambda view: view.warnings and not view.problems())

    assert "broker 1 of cluster 'old-cluster'" in view.warnings[0]
