"""Chooses the connection options of the commands that the web console runs and prints.

They are the console's own. But a command knows only its bootstrap servers, so while none of those responds, the options
name other nodes of the cluster.
"""

import contextlib
import pathlib
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.client.partitions import NO_TOPICS
from quorate.admin.client.session import Session, call_nodes
from quorate.cluster.log_leader import find_leader
from quorate.metadata.explained import ExplainedError
from quorate.metadata.protocol.cluster import MetadataResponse
from quorate.network.addresses import Address
from quorate.network.failures import FailureKind

_INTERVAL_S: Final = 5.0
_MAX_PROBED: Final = 20
_MAX_NAMED: Final = 3


class ConnectionOptions:
    """Keeps the options up to date. `given` has their values by parameter name, and None for an absent option."""

    def __init__(self, session: Session, given: Mapping[str, Any]) -> None:
        self._session = attrs.evolve(session, timeout_ms=min(session.timeout_ms, session.probe_ms))
        self._given = {
            name: value.absolute() if isinstance(value, pathlib.Path) else value
            for name, value in given.items()
            if value is not None
        }
        self._listing: MetadataResponse | None = None
        """The nodes that a bootstrap server listed last. They have its listener, so the same settings fit them."""
        self.latest = self._naming(())

    async def run(self) -> None:
        while True:
            await self.refreshed()
            await trio.sleep(_INTERVAL_S)

    async def refreshed(self) -> list[str]:
        """Finds out which nodes respond now, and returns the options."""
        self.latest = self._naming(() if await self._is_bootstrap_up() else await self._substitutes())
        return self.latest

    def _naming(self, substitutes: Sequence[Address]) -> list[str]:
        values = self._given | ({"bootstrap": ",".join(map(str, substitutes))} if substitutes else {})
        return [f"--{name.replace('_', '-')}={value}" for name, value in values.items()]

    async def _is_bootstrap_up(self) -> bool:
        for response in (await self._ask(self._session.servers)).values():
            if isinstance(response, MetadataResponse):
                self._listing = response
                return True
            if response.kind is FailureKind.UNSUPPORTED_VERSION:  # a Kafka controller
                return True
        return False

    async def _substitutes(self) -> list[Address]:
        """Returns listed nodes that respond for the same cluster, or else the active controller."""
        if listing := self._listing:
            listed = self._with_same_credentials(Address(node.host, node.port) for node in listing.brokers)
            responding = [
                address
                for address, response in (await self._ask(listed)).items()
                if isinstance(response, MetadataResponse) and response.cluster_id == listing.cluster_id
            ]
            if responding:
                return responding[:_MAX_NAMED]
        with contextlib.suppress(ExplainedError):
            return self._with_same_credentials([(await find_leader(self._session)).address])
        return []

    def _with_same_credentials(self, addresses: Iterable[Address]) -> list[Address]:
        """Leaves out the nodes that have their own settings: in --bootstrap, they would get another password."""
        sides, security = self._session.sides, self._session.security
        return [address for address in addresses if sides is None or sides.security_at(address) is security]

    async def _ask(self, addresses: Sequence[Address]) -> dict[Address, Any]:
        requests = {address: (address, NO_TOPICS) for address in addresses[:_MAX_PROBED]}
        return await call_nodes(requests, self._session.probe_options)
