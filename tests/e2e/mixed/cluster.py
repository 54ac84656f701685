"""A cluster that begins with three of Apache Kafka's controllers, optionally with TLS or behind proxies."""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator
from typing import Final

import attrs
import trio

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.local.proxy import Network, Party
from quorate.network.connection import ClientSecurity
from tests.e2e.faults.parties import party_of
from tests.rigs import jvms
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind, Node
from tests.rigs.secured import Secured, secured

STANDBY_ID: Final = 4
REGISTERED: Final = "Our registration has been persisted"
_KAFKAS_OWN: Final = {
    "num.network.threads": "1",
    "num.io.threads": "2",
    "background.threads": "2",
}
BROKERS_OWN: Final = {
    "log.cleaner.dedupe.buffer.size": "2097152",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
}


@attrs.frozen(kw_only=True)
class Cell(Layout):
    is_secured: bool = False
    """The controllers' listener has SASL_SSL."""
    security: Secured | None = None
    """Other security settings for that listener."""
    has_proxies: bool = False
    has_auto_join: bool = False
    """Nodes in combined mode begin with auto-join, and return with it."""


class MixedCluster(Cluster):
    def __init__(self, directory: pathlib.Path, cell: Cell) -> None:
        super().__init__(directory, cell)
        self.cell = cell
        self.network = Network(random.Random(), party_of)
        if cell.has_proxies:
            for id, place in self.places.items():
                self.places[id] = attrs.evolve(place, advertised_port=self.new_port())
        mode = "sasl_ssl" if cell.is_secured else "plaintext"
        self._security = cell.security or secured(mode, directory / "certificates")
        self.client_config = directory / "client.properties"
        self.client_config.write_text(properties_text(self._security.client_settings))
        self._login = credentials_from(self.client_config)

    def settings(self, node: Node) -> dict[str, str]:
        listener = "PLAINTEXT" if node.kind is Kind.BROKER else "CONTROLLER"
        protocol = self._security.client_settings.get("security.protocol", "PLAINTEXT")
        settings = {
            **super().settings(node),
            **self._security.node_settings,
            "advertised.listeners": f"{listener}://{node.place.advertised}",
            "listener.security.protocol.map": f"CONTROLLER:{protocol},PLAINTEXT:PLAINTEXT",
            # The clients of the brokers do not log in.
            "super.users": "User:node;User:admin;User:ANONYMOUS",
        }
        if self.cell.is_secured:
            settings["sasl.enabled.mechanisms"] = "PLAIN"
        if node.kind is Kind.KAFKA:
            settings |= _KAFKAS_OWN | {"metadata.log.dir": str(node.files.data)}
        if node.kind is Kind.BROKER:
            settings |= _KAFKAS_OWN | BROKERS_OWN
        return settings

    @property
    def login_options(self) -> tuple[str, ...]:
        return ("--command-config", str(self.client_config)) if self._security.client_settings else ()

    def credentials_at(self, node: Node) -> ClientSecurity | None:
        return None if node.kind is Kind.BROKER else self._login

    def may_exit(self, node: Node) -> bool:
        """Tests give Quorate's controllers wrong settings. The judge checks their exits."""
        return node.kind is Kind.QUORATE


def party(node: Node) -> Party:
    return Party(f"controller-{node.id}")


@contextlib.asynccontextmanager
async def mixed_cluster(
    directory: pathlib.Path, cell: Cell, cluster_type: type[MixedCluster] = MixedCluster
) -> AsyncIterator[MixedCluster]:
    """Yields a running cluster of Kafka's nodes alone. All nodes are killed at the end."""
    async with cluster_type(directory, cell) as cluster, background() as proxies:
        for place in cluster.places.values() if cell.has_proxies else ():
            target = Party(f"controller-{place.id}")
            await proxies.start(cluster.network.serve, target, place.advertised_port, place.port)
        # A broker of Kafka 3.9 that truncates its log to offset 0 during the first elections may never register.
        await cluster.start(with_brokers=False)
        for broker in cluster.of_kind(Kind.BROKER):
            await broker.start()
        await cluster.ready()
        yield cluster
    for broker in cluster.of_kind(Kind.BROKER)[:1]:
        await jvms.share_classes(cell.version, broker.files.home)


@contextlib.asynccontextmanager
async def background() -> AsyncIterator[trio.Nursery]:
    """Yields a nursery whose tasks end with the block. A single error is raised as it is, not in a group."""
    try:
        async with trio.open_nursery() as nursery:
            yield nursery
            nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        if len(group.exceptions) > 1:
            raise
        raise group.exceptions[0] from None
