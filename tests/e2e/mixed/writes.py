"""Writes to the metadata log that can be found again at every node: each creates an ACL with a new name.

Both kinds of controllers, and Kafka's brokers, answer DescribeAcls from their own state, also when they do not lead.
"""

import contextlib
import itertools
from collections.abc import AsyncIterator
from typing import Any, Final

import trio

from quorate.cluster.node_client import connected_node
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import acls
from quorate.network.connection import CallFailed, ConnectFailed
from tests.e2e.mixed.cluster import background
from tests.rigs.cluster import Cluster
from tests.rigs.nodes import Kind, Node

_PRINCIPAL: Final = "User:writer"
_ANY: Final = 1
_TOPIC: Final = 2
_READ: Final = 3
_ALLOW: Final = 3
_TIMEOUT_S: Final = 10.0
_PAUSE_S: Final = 0.2


class Writes:
    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._numbers = itertools.count()
        self.acknowledged: dict[str, Kind] = {}
        """Has the name of each write, and the kind of the leader that acknowledged it."""

    def new_name(self) -> str:
        return f"write-{next(self._numbers):07}"

    async def write_at(self, node: Node, name: str | None = None) -> str | None:
        """Tries one write, and returns its name if the node has acknowledged it."""
        name = name or self.new_name()
        response = await self._cluster.ask(node, _creation(name), _TIMEOUT_S)
        return name if self._note(node, name, response) else None

    async def write(self) -> str:
        """Writes until a leader acknowledges, and returns the name of that write."""

        async def attempt() -> str | None:
            return await self.write_at(await self._cluster.leader())

        name: str = await self._cluster.until(attempt, "a write is acknowledged")
        return name

    async def names_at(self, node: Node, name: str | None = None) -> set[str]:
        """Returns the writes in the node's own state: all, or only the one with this name."""
        request = acls.DescribeAclsRequest(
            resource_type_filter=_ANY,
            resource_name_filter=name,
            pattern_type_filter=_ANY,
            principal_filter=_PRINCIPAL,
            operation=_ANY,
            permission_type=_ANY,
        )
        response = await self._cluster.ask(node, request)
        return set() if response is None else {resource.resource_name for resource in response.resources}

    async def settle(self, *nodes: Node) -> None:
        """Waits until these nodes, or all that run, have replayed a new write, and so everything before it."""
        name = await self.write()
        for node in nodes or [node for node in self._cluster.nodes.values() if node.responds]:
            await self._cluster.until(lambda node=node: self.names_at(node, name), f"{node} has {name}")

    @contextlib.asynccontextmanager
    async def continuing(self) -> AsyncIterator[None]:
        """Keeps writing during the block. Every voter is tried, so also a leader that has been deposed."""
        async with background() as nursery:
            for voter in self._cluster.voters:
                nursery.start_soon(self._keep_writing, voter.id)
            yield

    async def _keep_writing(self, id: int) -> None:
        while True:
            node = self._cluster.nodes[id]
            with contextlib.suppress(ConnectFailed, CallFailed):
                await self._write_until_disconnected(node)
            await trio.sleep(1.0)

    async def _write_until_disconnected(self, node: Node) -> None:
        options = self._cluster.options(node, _TIMEOUT_S)
        async with connected_node(node.place.address, options) as connection:
            while node is self._cluster.nodes[node.id]:
                name = self.new_name()
                response = await connection.call(_creation(name), options.timeout_ms)
                await trio.sleep(_PAUSE_S if self._note(node, name, response) else 1.0)

    def _note(self, node: Node, name: str, response: Any) -> bool:
        if response is None or response.results[0].error_code is not ErrorCode.none:
            return False
        self.acknowledged[name] = node.kind
        return True


def _creation(name: str) -> acls.CreateAclsRequest:
    entry = acls.AclCreation(
        resource_type=_TOPIC,
        resource_name=name,
        principal=_PRINCIPAL,
        host="*",
        operation=_READ,
        permission_type=_ALLOW,
    )
    return acls.CreateAclsRequest(creations=(entry,))
