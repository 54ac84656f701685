"""A cluster in ZooKeeper mode on loopback: our ZooKeeper server and brokers, each in a process.

    zookeeper.json           the server's port; written last, so its presence means that all files are there
    zookeeper/               its journal
    broker-1.toml            an ordinary configuration; all but id, port and zookeeper.connect may be changed
    broker-1.log             that broker's log; zookeeper.log: the server's

The brokers run in an ordinary `Cluster` without controllers.
"""

import contextlib
import json
import pathlib
import random
import sys
from collections.abc import AsyncIterator, Mapping
from typing import Final

import attrs
import trio

from quorate.admin.cli.config_text import toml_text
from quorate.admin.cli.errors import Refused, TimedOut
from quorate.admin.cli.ports import LOOPBACK, HeldPorts
from quorate.admin.clusters.cluster import STOP_AT_EOF, Cluster, NodeProcess
from quorate.admin.clusters.cluster_files import ClusterFiles, NodeFiles, node_files
from quorate.metadata.ids import NodeId
from quorate.metadata.server.config.files import read

DEFAULT_BROKERS: Final = 3
CHROOT: Final = "/kafka"
TICK_MS: Final = 500
SESSION_MS: Final = 3_000
"""Short, so that a killed controller is replaced soon."""
_SUMMARY: Final = "zookeeper.json"
_QUORUM: Final = "cluster.json"
_LISTENS_WITHIN_S: Final = 20.0
_POLL_INTERVAL_S: Final = 0.05


@attrs.frozen(kw_only=True)
class ZooKeeperFiles:
    """A cluster in ZooKeeper mode that can be started."""

    server: NodeFiles
    brokers: ClusterFiles

    @property
    def zookeeper(self) -> str:
        """The value of zookeeper.connect."""
        return f"{self.server.address}{CHROOT}"


class ServerProcess(NodeProcess):
    """The ZooKeeper server's process, started and stopped like a node."""

    def _command(self) -> list[str]:
        start = [sys.executable, "-P", "-m", "quorate.admin", "zookeeper", "start"]
        where = ["--directory", str(self.files.data), "--listen", self.files.address]
        return [*start, *where, "--tick-ms", str(TICK_MS), STOP_AT_EOF]

    async def listening(self) -> None:
        """
        Raises:
            TimedOut: it does not listen in time.
        """
        with trio.move_on_after(_LISTENS_WITHIN_S):
            while not self.ended_by_itself:
                try:
                    stream = await trio.open_tcp_stream(LOOPBACK, self.files.port)
                except OSError:
                    await trio.sleep(_POLL_INTERVAL_S)
                    continue
                await stream.aclose()
                return
        raise TimedOut(
            "The ZooKeeper server did not start listening.",
            where=str(self.files.log),
            why=self.last_output() or None,
        )


def lay_out(
    directory: pathlib.Path,
    ports: HeldPorts,
    rng: random.Random,
    *,
    brokers: int | None = None,
    settings: Mapping[str, str] | None = None,
) -> ZooKeeperFiles:
    """The cluster in a directory: the existing one, or a new one. Reserves all ports.

    `brokers`: their number; None: as before, or three for a new cluster. `settings`: additional ones for new brokers.

    Raises:
        Refused: the directory belongs to a cluster with a quorum, or a port is in use.
    """
    directory = directory.absolute()
    directory.mkdir(parents=True, exist_ok=True)
    if (directory / _QUORUM).exists():
        raise Refused(
            "This directory has a cluster with a quorum.",
            where=str(directory),
            why="its metadata is not in ZooKeeper, and cannot be moved there",
            remedy="name another directory with --dir, or omit --zookeeper",
        )
    summary = directory / _SUMMARY
    if summary.exists():
        server = node_files(directory, "zookeeper", NodeId(0), int(json.loads(summary.read_text())["port"]))
        ports.hold(server.port, "the ZooKeeper server")
        known = sorted(directory.glob("broker-*.toml"))
        nodes = [_known(directory, config) for config in known]
        for node in nodes:
            ports.hold(node.port, node.name)
    else:
        server, nodes = node_files(directory, "zookeeper", NodeId(0), ports.reserve(rng)), []
    wanted = brokers if brokers is not None else len(nodes) or DEFAULT_BROKERS
    while len(nodes) < wanted:
        node_id = NodeId(len(nodes) + 1)
        added = node_files(directory, f"broker-{node_id}", node_id, ports.reserve(rng))
        _write(added, server, settings or {})
        nodes.append(added)
    summary.write_text(json.dumps({"port": server.port}) + "\n")
    found = ClusterFiles(directory=directory, cluster_id="", controllers=(), brokers=tuple(nodes[:wanted]))
    return ZooKeeperFiles(server=server, brokers=found)


@contextlib.asynccontextmanager
async def running_on_zookeeper(
    files: ZooKeeperFiles,
) -> AsyncIterator[tuple[ServerProcess, Cluster[NodeProcess]]]:
    """Starts all processes. At the end always stops the brokers and then the server."""
    server, cluster = ServerProcess(files.server), Cluster(files.brokers, NodeProcess)
    try:
        await server.start()
        await server.listening()
        await cluster.start()
        yield server, cluster
    finally:
        with trio.CancelScope(shield=True):
            await cluster.stop()
            await server.stop()


def _known(directory: pathlib.Path, config: pathlib.Path) -> NodeFiles:
    """Id and port come from the current configuration."""
    texts = read(config).texts
    port = int(texts["listeners"].value.rpartition(":")[2])
    return node_files(directory, config.stem, NodeId(int(texts["broker.id"].value)), port)


def _write(node: NodeFiles, server: NodeFiles, settings: Mapping[str, str]) -> None:
    values = {
        "broker.id": str(node.id),
        "listeners": f"PLAINTEXT://{node.address}",
        "zookeeper.connect": f"{server.address}{CHROOT}",
        "zookeeper.session.timeout.ms": str(SESSION_MS),
        **settings,
    }
    comments = [
        f"{node.name} of the cluster in this directory, written by `quorate dev --zookeeper`.",
        "To change settings, edit this file and restart the broker. Keep id, port and zookeeper.connect.",
    ]
    node.config.write_text(toml_text(values, comments))
