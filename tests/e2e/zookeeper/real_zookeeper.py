"""The deployment of the migration's demo, on Apache ZooKeeper."""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator

import trio

from quorate.admin.text.config_text import toml_text
from quorate.cli.demos import migration_parts as parts
from quorate.cli.demos.migration_parts import Deployment
from quorate.local.cluster import Cluster, NodeProcess
from quorate.local.cluster_files import ClusterFiles
from quorate.local.ensemble import Ensemble, member_files
from quorate.local.zookeeper_cluster import CHROOT, SESSION_MS, node_files
from quorate.metadata.ids import NodeId
from quorate.network.ports import HeldPorts
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from tests.e2e.conftest import WITHIN_S
from tests.rigs.zookeeper_servers import real_zookeeper


@contextlib.asynccontextmanager
async def on_a_real_zookeeper(directory: pathlib.Path) -> AsyncIterator[Deployment]:
    """Stages the demo on Apache ZooKeeper instead of Quorate's server. That ZooKeeper is never stopped."""
    (directory / "zookeeper").mkdir()
    with real_zookeeper(directory / "zookeeper") as port, HeldPorts() as ports:
        rng = random.SystemRandom()
        nodes = tuple(
            node_files(directory, f"broker-{one}", NodeId(one), ports.reserve(rng)) for one in parts.BROKERS
        )
        files = ClusterFiles(directory=directory, cluster_id="", controllers=(), brokers=nodes)
        server = Ensemble([member_files(directory, 1, port)])
        deployment = Deployment(directory, ports, server, Cluster(files, NodeProcess))
        settings = ConnectSettings(hosts=f"127.0.0.1:{port}", session_timeout_ms=SESSION_MS)
        async with connected(settings) as session:
            await session.create(CHROOT)
        for node in nodes:
            node.config.write_text(toml_text(parts.zookeeper_mode(deployment, node, controllers=None)))
        try:
            await deployment.brokers.start()
            await deployment.brokers.ready(within_s=WITHIN_S)
            yield deployment
        finally:
            with trio.CancelScope(shield=True):
                await deployment.brokers.stop()
                if deployment.controllers is not None:
                    await deployment.controllers.stop()
