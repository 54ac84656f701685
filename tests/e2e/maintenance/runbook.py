"""The rolling restart and the removal of a broker, with the command lines that docs/operations.md prints."""

import re
import shlex
import signal
from collections.abc import Awaitable, Callable
from typing import Any, Final

from tests import ROOT
from tests.rigs.cluster import Cluster
from tests.rigs.nodes import Node

_PAGE: Final = ROOT / "docs/operations.md"
_JVM_AFTER_SIGTERM: Final = 128 + signal.SIGTERM


def printed(section: str, command: str) -> list[str]:
    """Returns the words after `quorate` of the section's line with this command."""
    text = _PAGE.read_text().partition(f"\n## {section}\n")[2].partition("\n## ")[0]
    (line,) = re.findall(rf"^    quorate ({command}\b.*)", text, re.MULTILINE)
    return shlex.split(line, comments=True)


class Operator:
    """It adds only the addresses, a timeout for a busy machine, and `--output json` to the printed lines."""

    def __init__(self, cluster: Cluster, bootstrap: str) -> None:
        self._cluster = cluster
        self._options = ("--bootstrap", bootstrap, "--timeout", cluster.within_s)

    async def run(self, *words: object) -> Any:
        """Returns the JSON of a command that must succeed."""
        return (await self._cluster.try_quorate(*words, *self._options, "-o", "json")).checked().json()

    async def restart(self, node: Node, while_stopped: Callable[[], Awaitable[object]]) -> None:
        await self._stop(node)
        await while_stopped()
        await node.start()
        await self._cluster.quorate(*printed("Rolling restart", "quorum watch"), *self._options)
        if node.kind.role == "broker":
            await self.wait_for_replicas(node)

    async def wait_for_replicas(self, broker: Node) -> None:
        """Gives the printed line this broker's id."""
        await self.run(*printed("Rolling restart", "brokers wait")[:-1], broker.id)

    async def elect_preferred_leaders(self) -> int:
        """Returns the number of elections."""
        return len((await self.run(*printed("Rolling restart", "partitions elect-leaders")))["partitions"])

    async def remove(self, broker: Node) -> int:
        """Removes the broker whose id the page has, and returns the number of moved partitions."""
        drained = await self.run(*printed("Add or remove a broker", "brokers drain"))
        assert drained["brokers"] == [broker.id]
        await self._stop(broker)
        await self.run(*printed("Add or remove a broker", "brokers unregister"))
        return len(drained["partitions"])

    async def _stop(self, node: Node) -> None:
        code = await node.stop(self._cluster.within_s)
        assert code == (_JVM_AFTER_SIGTERM if node.kind.runs_kafka else 0), node.last_output()
        assert not node.has_logged("shutdown timed out"), node.last_output()
