"""Waits until a cluster of processes has acknowledged more writes, or until all its nodes have the log."""

import trio

from quorate.cli.demos.failover_parts import Writer, replicated_to
from quorate.local.cluster import Cluster, NodeProcess
from tests.e2e.conftest import WITHIN_S


async def progress(writer: Writer, more: int = 20) -> None:
    """Waits until so many more writes are acknowledged."""
    wanted = len(writer.acknowledged) + more
    with trio.fail_after(WITHIN_S):
        while len(writer.acknowledged) < wanted:
            await writer.acknowledged_after(writer.acknowledged[-1].at if writer.acknowledged else 0.0)


async def caught_up(cluster: Cluster[NodeProcess]) -> int:
    await cluster.ready(within_s=WITHIN_S)
    return await replicated_to(
        cluster.files, [node.files.id for node in cluster.nodes.values()], within_s=WITHIN_S
    )
