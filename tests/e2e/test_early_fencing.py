"""Early fencing with real processes and sockets. Sessions last ten minutes, so every fence is an early one."""

import json
import random

import attrs
import pytest
import trio

from quorate.local.proxy import Network, Party, Rule
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from tests.cli.commands.documented_json import check_documented
from tests.e2e.conftest import needs
from tests.e2e.faults.parties import party_of
from tests.e2e.scraping import scrape
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

CONTROLLER, BROKER = Party("controller-1"), Party("broker-101")
LAYOUT = Layout(controller_kind=Kind.QUORATE, controllers=1, settings={"broker.heartbeat.interval.ms": "500"})


class ObservedCluster(Cluster):
    def __init__(self, directory, layout):
        super().__init__(directory, layout)
        self._metrics = Address(LOOPBACK, self.new_port())

    def settings(self, node):
        is_controller = node.kind is Kind.QUORATE
        listener = "CONTROLLER" if is_controller else "PLAINTEXT"
        settings = super().settings(node) | {"advertised.listeners": f"{listener}://{node.place.advertised}"}
        return settings | ({"quorate.metrics.listener": str(self._metrics)} if is_controller else {})

    async def command(self, line):
        options = "--bootstrap", self.bootstrap_controllers, "--timeout", self.within_s
        return self._checked(await self.try_quorate(*line.split(), *options))

    async def metric(self, name, **labels):
        return (await scrape(self._metrics))(f"quorate_controller_{name}", **labels)

    async def until_brokers(self, state, count):
        async def holds():
            return await self.metric("early_fencing_brokers", state=state) == count

        await self.until(holds, f"{count} brokers are in the state {state}")

    async def until_logged(self, text):
        await self.until(lambda: self.nodes[1].has_logged(text), f"the controller logs {text!r}")


@pytest.mark.parametrize(
    "brokers",
    [{"lightweight_ids": (101, 102, 103)}, pytest.param({"brokers": 3}, marks=pytest.mark.full)],
    ids=["lightweight", "kafka"],
)
async def test_a_killed_broker_is_fenced_early_and_a_second_one_is_not(tmp_path, brokers):
    if "brokers" in brokers:
        needs("java")
        needs("mvn")
    async with ObservedCluster(tmp_path, attrs.evolve(LAYOUT, **brokers)) as cluster:
        await cluster.start()
        await cluster.command("topics create t --replica-assignment 101:102:103")
        await cluster.until_brokers("available", 3)

        await cluster.nodes[101].crash()
        await cluster.until_logged("fence broker 101 early")
        await cluster.command("topics create committed-later --replica-assignment 103")
        described = (await cluster.command("brokers describe -o json")).json()
        check_documented("brokers describe", described)
        states = [(broker["early_fencing"], broker["leads"]) for broker in described["brokers"]]
        assert states == [("inactive", 0), ("small-isr", 1), ("small-isr", 1)]

        await cluster.nodes[102].crash()
        await cluster.until_logged("broker 102 has disconnected, but is not fenced early")
        assert await cluster.metric("early_fences_total") == 1
        assert await cluster.metric("sessions_expired_total") == 0


async def test_a_replica_that_is_being_added_is_not_shown_as_missing(tmp_path):
    async with ObservedCluster(tmp_path, attrs.evolve(LAYOUT, lightweight_ids=(101, 102, 103))) as cluster:
        await cluster.start()
        await cluster.until_brokers("available", 3)
        await cluster.nodes[103].crash()
        await cluster.until_logged("fence broker 103 early")
        await cluster.command("topics create t --replica-assignment 101:102")
        plan = {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [101, 103]}]}
        (tmp_path / "plan.json").write_text(json.dumps(plan))
        await cluster.command("partitions reassign execute --reassignment-json-file plan.json")

        async def under_replicated():
            return (await cluster.command("topics describe --under-replicated -o json")).json()["topics"]

        described = (await cluster.command("brokers describe -o json")).json()
        states = [(broker["early_fencing"], broker["holds"]) for broker in described["brokers"]]
        assert states == [("available", 1), ("available", 1), ("inactive", 1)]
        assert await under_replicated() == []
        await cluster.nodes[102].crash()
        await cluster.until(under_replicated, "broker 102 leaves the ISR")


class SidecarCluster(ObservedCluster):
    """A proxy carries the traffic of broker 101 in both directions."""

    def __init__(self, directory, layout, nursery):
        super().__init__(directory, layout)
        self.network = Network(random.Random(), party_of)
        self._nursery = nursery
        self._behind_sidecar = attrs.evolve(super().new_place(101), advertised_port=self.new_port())
        self.places[1] = attrs.evolve(self.places[1], advertised_port=self.new_port())

    def new_place(self, id):
        return self._behind_sidecar if id == 101 else super().new_place(id)

    async def start_sidecar(self):
        self._inbound = await self._nursery.start(self._serve_inbound)
        self.network.heal()

    async def _serve_inbound(self, task_status):
        async with trio.open_nursery() as nursery:
            place = self._behind_sidecar
            await nursery.start(self.network.serve, BROKER, place.advertised_port, place.port)
            task_status.started(nursery.cancel_scope)

    def stop_sidecar(self):
        self._inbound.cancel()
        self.network.separate([BROKER], [CONTROLLER], Rule(stalled=True))
        self.network.reset([BROKER])


async def test_a_restarting_sidecar_causes_a_false_fence_which_disables_early_fencing(tmp_path, nursery):
    async with SidecarCluster(tmp_path, attrs.evolve(LAYOUT, lightweight_ids=(101, 102)), nursery) as cluster:
        await nursery.start(
            cluster.network.serve, CONTROLLER, cluster.places[1].advertised_port, cluster.places[1].port
        )
        await cluster.start_sidecar()
        await cluster.start()
        await cluster.until_brokers("available", 2)

        cluster.stop_sidecar()
        await cluster.until_logged("fence broker 101 early")
        await cluster.start_sidecar()
        await cluster.until_logged("Broker 101 was fenced early, but its process is alive")
        await cluster.ready()

        cluster.stop_sidecar()
        assert "No early fencing (false-fence)" in (await cluster.command("brokers describe")).out
        assert await cluster.metric("early_fences_total") == 1
        assert await cluster.metric("false_early_fences_total") == 1
