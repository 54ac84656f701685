"""Configures and runs a local cluster in ZooKeeper mode, for `quorate dev --zookeeper`: Quorate's ZooKeeper servers
and brokers, each in a process.

    zookeeper.json           ZooKeeper's ports; written last, so its presence means that all files are there
    zookeeper*               the files of its members; see `ensemble`
    broker-1.toml            an ordinary configuration; all but id, port and zookeeper.connect may be changed
    broker-1.log             that broker's log

The brokers run in an ordinary `Cluster` without controllers.
"""

import contextlib
import json
import pathlib
import random
from collections.abc import AsyncIterator, Mapping
from typing import Final

import attrs

from quorate.admin.text.config_text import toml_text
from quorate.admin.text.wording import plural
from quorate.local.cluster import Cluster, NodeProcess, running
from quorate.local.cluster_files import ClusterFiles, NodeFiles, node_files
from quorate.local.ensemble import (
    Ensemble,
    MemberFiles,
    member_files,
    plan_members,
    write_members,
)
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import NodeId
from quorate.metadata.path_checks import exists
from quorate.network.ports import HeldPorts
from quorate.server.config.files import read

DEFAULT_BROKERS: Final = 3
CHROOT: Final = "/kafka"
SESSION_MS: Final = 3_000
"""The brokers' ZooKeeper session timeout. It is short, so that a killed controller is replaced soon."""
_SUMMARY_FILE: Final = "zookeeper.json"
_QUORUM_SUMMARY_FILE: Final = "cluster.json"
_SERVES_WITHIN_S: Final = 60.0


@attrs.frozen(kw_only=True)
class ZooKeeperFiles:
    """The files of the ensemble members and brokers of a local cluster in ZooKeeper mode."""

    members: tuple[MemberFiles, ...]
    brokers: ClusterFiles

    @property
    def zookeeper(self) -> str:
        """The value of zookeeper.connect."""
        return _connect_string(self.members)


def lay_out(
    directory: pathlib.Path,
    ports: HeldPorts,
    rng: random.Random,
    *,
    brokers: int | None = None,
    members: int | None = None,
    settings: Mapping[str, str] | None = None,
) -> ZooKeeperFiles:
    """Loads the cluster in a directory, or creates one there, and reserves all its ports.

    `brokers` and `members` are the numbers of brokers and ZooKeeper members. None keeps the existing number, or
    means three brokers and one member for a new cluster. New brokers also get `settings`.

    Raises:
        Refused: the directory belongs to a cluster with a quorum or with other members, or a port is in use.
    """
    directory = directory.absolute()
    directory.mkdir(parents=True, exist_ok=True)
    if exists(directory / _QUORUM_SUMMARY_FILE):
        raise Refused(
            "This directory has a cluster with a quorum.",
            where=str(directory),
            why="its metadata is not in ZooKeeper, and cannot be moved there",
            remedy="name another directory with --dir, or omit --zookeeper",
        )
    summary = directory / _SUMMARY_FILE
    if exists(summary):
        servers = _load_members(summary, members, ports)
        configs = sorted(directory.glob("broker-*.toml"))
        nodes = [_read_broker(directory, config) for config in configs]
        for node in nodes:
            ports.hold(node.port, node.name)
    else:
        servers, nodes = plan_members(directory, members or 1, ports, rng), []
    write_members(servers)
    count = brokers if brokers is not None else len(nodes) or DEFAULT_BROKERS
    while len(nodes) < count:
        node_id = NodeId(len(nodes) + 1)
        added = node_files(directory, f"broker-{node_id}", node_id, ports.reserve(rng))
        _write_broker_config(added, _connect_string(servers), settings or {})
        nodes.append(added)
    pairs = [[member.port, member.quorum_port] for member in servers]
    summary.write_text(json.dumps({"port": servers[0].port, "members": pairs}) + "\n")
    cluster = ClusterFiles(directory=directory, cluster_id="", controllers=(), brokers=tuple(nodes[:count]))
    return ZooKeeperFiles(members=servers, brokers=cluster)


@contextlib.asynccontextmanager
async def running_on_zookeeper(
    files: ZooKeeperFiles,
) -> AsyncIterator[tuple[Ensemble, Cluster[NodeProcess]]]:
    """Starts all processes. At the end always stops the brokers and then ZooKeeper."""
    ensemble = Ensemble(files.members)
    async with running_on(ensemble, files.brokers) as cluster:
        yield ensemble, cluster


@contextlib.asynccontextmanager
async def running_on(ensemble: Ensemble, brokers: ClusterFiles) -> AsyncIterator[Cluster[NodeProcess]]:
    async with ensemble.running():
        await ensemble.ready(within_s=_SERVES_WITHIN_S)
        async with running(brokers) as cluster:
            yield cluster


def _connect_string(members: tuple[MemberFiles, ...]) -> str:
    return ",".join(member.address for member in members) + CHROOT


def _load_members(summary: pathlib.Path, count: int | None, ports: HeldPorts) -> tuple[MemberFiles, ...]:
    """Loads the existing members, and reserves their ports. Earlier releases wrote only a standalone server's port."""
    document = json.loads(summary.read_text())
    pairs = document.get("members", [[document["port"], None]])
    if count not in (None, len(pairs)):
        raise Refused(
            f"This cluster's ZooKeeper has {plural(len(pairs), 'member')}, not {count}.",
            where=str(summary.parent),
            why="its members were set when it was created",
            remedy="omit --members, or use another --dir",
        )
    members = tuple(
        member_files(summary.parent, number, port, quorum_port)
        for number, (port, quorum_port) in enumerate(pairs, 1)
    )
    for member in members:
        for port in filter(None, (member.port, member.quorum_port)):
            ports.hold(port, "the ZooKeeper server")
    return members


def _read_broker(directory: pathlib.Path, config: pathlib.Path) -> NodeFiles:
    """Reads an existing broker's id and port from its current configuration."""
    texts = read(config).texts
    port = int(texts["listeners"].value.rpartition(":")[2])
    return node_files(directory, config.stem, NodeId(int(texts["broker.id"].value)), port)


def _write_broker_config(node: NodeFiles, zookeeper: str, settings: Mapping[str, str]) -> None:
    values = {
        "broker.id": str(node.id),
        "listeners": f"PLAINTEXT://{node.address}",
        "zookeeper.connect": zookeeper,
        "zookeeper.session.timeout.ms": str(SESSION_MS),
        **settings,
    }
    comments = [
        f"{node.name} of the cluster in this directory, written by `quorate dev --zookeeper`.",
        "To change settings, edit this file and restart the broker. Keep id, port and zookeeper.connect.",
    ]
    node.config.write_text(toml_text(values, comments), encoding="utf-8")
