"""The steps that tests of recoveries share: commands as processes, kills, and the state afterwards."""

import json
import sys
from typing import Any

import trio

from quorate.admin.clusters.cluster import Cluster, NodeProcess
from quorate.admin.demos.failover_parts import replicated_to
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S


async def command(*words: object, code: int | None = 0) -> dict[str, Any]:
    """A `quorate` command, its document, and the exit code that it must have."""
    line = [sys.executable, "-m", "quorate.admin", *map(str, words), "--output", "json"]
    with trio.fail_after(WITHIN_S):
        done = await trio.run_process(line, capture_stdout=True, capture_stderr=True, check=False)
    assert code in (None, done.returncode), done.stderr.decode()
    document: dict[str, Any] = json.loads(done.stdout)
    return document


async def kill(*nodes: NodeProcess) -> None:
    for node in nodes:
        node.kill()
    for node in nodes:
        await node.wait()


async def settled(cluster: Cluster[NodeProcess]) -> None:
    """There is a leader, and the brokers follow its log and no other."""
    await cluster.ready(within_s=WITHIN_S)
    await replicated_to(cluster.files, [node.files.id for node in cluster.brokers], within_s=WITHIN_S)
    await cluster.ready(within_s=WITHIN_S)


async def topics(cluster: Cluster[NodeProcess]) -> set[str]:
    """The topics that each broker lists; all must agree."""
    told = [
        await command("topics", "list", *reach(cluster.files, node.files.address)) for node in cluster.brokers
    ]
    assert all(one == told[0] for one in told)
    return {one["name"] for one in told[0]["topics"]}
