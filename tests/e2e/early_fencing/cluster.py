"""A cluster whose sessions outlast a test, so that any fence in it is an early one."""

import pathlib
from typing import Final

from quorate.metadata.protocol.cluster import DescribeClusterRequest
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from tests.e2e.mixed.cluster import Cell, MixedCluster
from tests.e2e.scraping import scrape
from tests.rigs.nodes import Kind, Node

SECURE_PROTOCOLS: Final = ("SSL", "SASL_SSL", "SASL_PLAINTEXT")


class ProbedCluster(MixedCluster):
    """If the cell is secured, each broker has a listener for every security protocol."""

    def __init__(self, directory: pathlib.Path, cell: Cell) -> None:
        super().__init__(directory, cell)
        self._extra_addresses: dict[tuple[int, str], Address] = {}
        self._early_fences = 0

    def address_of(self, node: Node, listener: str) -> Address:
        """Returns the address of the node's metrics listener, or of its listener for a security protocol."""
        if (node.id, listener) not in self._extra_addresses:
            self._extra_addresses[node.id, listener] = Address(LOOPBACK, self.new_port())
        return self._extra_addresses[node.id, listener]

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node) | {"broker.session.timeout.ms": "3600000"}
        if node.kind is Kind.QUORATE:
            settings["quorate.metrics.listener"] = str(self.address_of(node, "metrics"))
        if node.kind.role == "broker":
            settings["broker.heartbeat.interval.ms"] = "500"
            del settings["advertised.listeners"]
            if self.cell.is_secured:
                self._add_secure_listeners(node, settings)
        return settings

    def _add_secure_listeners(self, broker: Node, settings: dict[str, str]) -> None:
        users = settings["listener.name.controller.plain.sasl.jaas.config"]
        for protocol in SECURE_PROTOCOLS:
            settings["listeners"] += f",{protocol}://{self.address_of(broker, protocol)}"
            settings["listener.security.protocol.map"] += f",{protocol}:{protocol}"
            if protocol.startswith("SASL"):
                settings[f"listener.name.{protocol.lower()}.plain.sasl.jaas.config"] = users
        settings["listener.name.ssl.ssl.client.auth"] = "required"

    def may_exit(self, node: Node) -> bool:
        return False

    async def until_metric(self, name: str, value: int, **labels: str) -> None:
        """Waits for a value at the active controller, which may serve a cached page."""

        async def matches() -> bool:
            metrics = await scrape(self.address_of(await self.leader(), "metrics"))
            return metrics(name, **labels) == value

        await self.until(matches, f"{name}{labels} is {value}")

    async def until_availability(self, **brokers_by_state: int) -> None:
        """Waits until the active controller reports this many brokers in each state of early fencing."""
        for state, count in brokers_by_state.items():
            await self.until_metric("quorate_controller_early_fencing_brokers", count, state=state)

    async def fenced_ids(self) -> set[int]:
        leader = await self.leader()
        request = DescribeClusterRequest(include_fenced_brokers=True)
        response = await self.until(lambda: self.ask(leader, request), "the leader lists the brokers")
        return {broker.broker_id for broker in response.brokers if broker.is_fenced}

    async def crash_and_await_fence(self, broker: Node) -> None:
        """Kills the broker, and checks that it is fenced early, and no other broker with it."""
        fenced_before = await self.fenced_ids()
        await broker.crash()

        async def newly_fenced() -> set[int]:
            return await self.fenced_ids() - fenced_before

        assert await self.until(newly_fenced, f"{broker} is fenced") == {broker.id}
        self._early_fences += 1
        await self.until_metric("quorate_controller_early_fences_total", self._early_fences)
        await self.until_metric("quorate_controller_false_early_fences_total", 0)
