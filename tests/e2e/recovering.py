"""The steps that tests of recoveries share: commands as processes, kills, and the state afterwards."""

from typing import Any

from quorate.cli.demos.failover_parts import replicated_to
from quorate.local.cluster import Cluster, NodeProcess
from tests.e2e.commands import reach
from tests.e2e.conftest import WITHIN_S
from tests.rigs.commands import quorate_async


async def document_of(*words: object, code: int | None = 0) -> dict[str, Any]:
    """Returns the JSON of a command, which must have this exit code. None accepts any."""
    ran = await quorate_async(*words, "--output", "json", within_s=WITHIN_S)
    assert code in (None, ran.code), ran.transcript
    return ran.json()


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
        await document_of("topics", "list", *reach(cluster.files, node.files.address))
        for node in cluster.brokers
    ]
    assert all(one == told[0] for one in told)
    return {one["name"] for one in told[0]["topics"]}
