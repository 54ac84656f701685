"""Real nodes on a log with all the extremes of `tests/extremes`. Its snapshot is due at the first start."""

import random

import attrs
import pytest
import trio

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster import NodeProcess, running
from quorate.local.cluster_files import ClusterSpec, lay_out
from quorate.local.readiness import poll_readiness
from quorate.metadata.image.cluster import ClusterImage
from quorate.metadata.image.writer import digest
from quorate.network.ports import HeldPorts
from quorate.procedures.backups.backup import read_backup
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S
from tests.extremes.client import Client
from tests.extremes.routes import write_log
from tests.extremes.scenarios import SCENARIOS, Shape
from tests.rigs.commands import quorate_async

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_PATIENCE_S = 5 * WITHIN_S
_NOBODY_IS_FENCED = {"broker.session.timeout.ms": "3600000", "auto.leader.rebalance.enable": "false"}


@pytest.mark.full  # CI carries the same values on every route, in tests/extremes
async def test_nodes_snapshot_restart_join_and_back_up_with_extremes(tmp_path):
    client = Client.of_new_cluster()
    for scenario in SCENARIOS:
        scenario(client, Shape(filler="€", slack=0, many=270))
    source = client.image

    with HeldPorts() as ports:
        wanted = ClusterSpec(controllers=1, brokers=0, controller_settings=_NOBODY_IS_FENCED)
        files = lay_out(tmp_path / "cluster", ports, random.Random(), wanted)
        (controller,) = files.controllers
        write_log(controller.data, controller.id, client.node.log)
        async with running(files) as cluster:
            await cluster.ready(within_s=_PATIENCE_S)
            await _snapshot_of(cluster.node(controller.id))
            await cluster.node(controller.id).stop()
            await cluster.node(controller.id).start()
            await cluster.ready(within_s=_PATIENCE_S)
            options = [*reach(cluster.files, cluster.files.bootstrap_controllers), "--timeout", 120]
            saved = await quorate_async("snapshot", "save", tmp_path / "backup", *options, "--output", "json")
            saved.checked()
            (broker,) = lay_out(tmp_path / "cluster", ports, random.Random(), ClusterSpec(brokers=1)).brokers
            await _join(NodeProcess(broker), files.client_security())

    assert "fetches snapshot" in broker.log.read_text()
    arrived = (
        LogFiles.at(controller.data).image(),
        LogFiles.at(broker.data).image(),
        read_backup(tmp_path / "backup").image,
    )
    assert [_digest_without_real_nodes(image, source) for image in arrived] == [digest(source)] * 3


async def _snapshot_of(node):
    with trio.fail_after(_PATIENCE_S):
        while LogFiles.at(node.files.data).snapshots[-1].offset == 0:
            assert node.running, node.last_output()
            await trio.sleep(0.05)


async def _join(node, login):
    await node.start()
    try:
        with trio.fail_after(_PATIENCE_S):
            while (await poll_readiness([], [node.files], login)).missing is not None:
                assert node.running, node.last_output()
                await trio.sleep(0.05)
    finally:
        await node.stop()


def _digest_without_real_nodes(image, source):
    brokers, controllers = image.cluster.brokers, image.cluster.controllers
    for node_id in set(brokers) - set(source.cluster.brokers):
        brokers = brokers.delete(node_id)
    for node_id in set(controllers) - set(source.cluster.controllers):
        controllers = controllers.delete(node_id)
    return digest(attrs.evolve(image, cluster=ClusterImage(brokers, controllers)))
