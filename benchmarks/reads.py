"""Reads per second and their latency, with and without confirmation by a majority.

DescribeConfigs of one config in closed loops. `leader` is the product. `leader_without_read_index` has the confirmation
patched out (`unconfirmed`), because the product has no switch for it.
"""

import contextlib
import pathlib
import sys
from collections.abc import Iterator
from typing import Any
from unittest.mock import patch

import attrs

from benchmarks import load, machine
from benchmarks.clusters import fresh_cluster, leader_of
from quorate.admin.clusters.cluster_files import NodeFiles
from quorate.metadata.network.addresses import Address

CLIENTS = (1, 64)


async def run(directory: pathlib.Path, *, seconds: float) -> dict[str, Any]:
    """Reads at the leader, a standby and a broker, and then at a leader that does not confirm its reads."""
    baseline = await machine.measure(directory)
    async with fresh_cluster(directory / "confirming", controllers=3, brokers=1) as cluster:
        leader = await leader_of(cluster)
        confirmed = await _loads(leader, seconds)
        follower = next(node.port for node in cluster.files.controllers if node.port != leader.port)
        at_follower = await _loads(Address(leader.host, follower), seconds)
        at_broker = await _loads(Address(leader.host, cluster.files.brokers[0].port), seconds)
    with _unconfirmed():
        async with fresh_cluster(directory / "unconfirmed", controllers=3, brokers=1) as cluster:
            unconfirmed = await _loads(await leader_of(cluster), seconds)
    return {
        "machine": attrs.asdict(baseline),
        "leader": [one.summary("reads") for one in confirmed],
        "leader_without_read_index": [one.summary("reads") for one in unconfirmed],
        "follower": [one.summary("reads") for one in at_follower],
        "broker": [one.summary("reads") for one in at_broker],
        "one_client_p50_over_echo": confirmed[0].p50_ms / baseline.echo_p50_ms,
        "one_client_p50_over_echo_without_read_index": unconfirmed[0].p50_ms / baseline.echo_p50_ms,
    }


async def _loads(address: Address, seconds: float) -> list[load.Result]:
    return [
        await load.closed_loop(address, clients=clients, seconds=seconds, make=load.Reader)
        for clients in CLIENTS
    ]


@contextlib.contextmanager
def _unconfirmed() -> Iterator[None]:
    """Within the block nodes are started with `benchmarks.unconfirmed` instead of the real command."""

    def command(files: NodeFiles) -> list[str]:
        return [sys.executable, "-m", "benchmarks.unconfirmed", files.role, "start", str(files.config)]

    with patch("quorate.admin.clusters.cluster.command", command):
        yield
