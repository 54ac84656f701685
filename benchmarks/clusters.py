"""Clusters of real processes for benchmarks: the launcher of `quorate dev`, on fresh directories."""

import pathlib
import random
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import attrs

from benchmarks import load
from quorate.admin.clusters.cluster import Cluster, NodeProcess, running
from quorate.admin.clusters.cluster_files import ClusterFiles, lay_out
from quorate.admin.ports import HeldPorts
from quorate.metadata.network.addresses import Address
from tests.secured import Secured


def fresh_files(
    directory: pathlib.Path,
    *,
    controllers: int,
    brokers: int,
    security: Secured | None = None,
    settings: Mapping[str, str] | None = None,
) -> ClusterFiles:
    """`security`: the nodes' security settings. `settings`: the controllers' other settings."""
    wanted = (security or Secured(mode="plaintext")).wanted(controllers=controllers, brokers=brokers)
    wanted = attrs.evolve(wanted, controller_settings={**wanted.controller_settings, **(settings or {})})
    directory.mkdir(parents=True, exist_ok=True)
    with HeldPorts() as ports:
        return lay_out(directory / "cluster", ports, random.Random(), wanted)


@asynccontextmanager
async def fresh_cluster(
    directory: pathlib.Path,
    *,
    controllers: int,
    brokers: int,
    security: Secured | None = None,
    settings: Mapping[str, str] | None = None,
) -> AsyncIterator[Cluster[NodeProcess]]:
    """A ready cluster that is stopped at the end of the block."""
    files = fresh_files(
        directory, controllers=controllers, brokers=brokers, security=security, settings=settings
    )
    async with running(files) as cluster:
        await cluster.ready(within_s=30)
        yield cluster


async def leader_of(cluster: Cluster[NodeProcess]) -> Address:
    """The address of the active controller."""
    controllers = [Address("127.0.0.1", node.port) for node in cluster.files.controllers]
    return await load.find_writer(controllers, within_s=20, login=cluster.files.login())


def resident_mb(pid: int, field: str = "VmRSS") -> float:
    """Resident memory of a process, in megabytes of 10^6 bytes; VmHWM: its peak."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    kib = next(int(line.split()[1]) for line in status.splitlines() if line.startswith(field))
    return kib * 1024 / 1e6
