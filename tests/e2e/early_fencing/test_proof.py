"""Kafka brokers prove that they hold their ports. The proof outlasts the controllers, and a proxy never gets it."""

import pathlib
import random
from typing import Final

import attrs
import pytest
import trio

from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.proxy import Network, Party, Rule
from quorate.metadata.records import RegisterBrokerRecord
from tests.compatibility.releases import PREVIOUS, check_out, command_of
from tests.e2e.conftest import needs
from tests.e2e.early_fencing.cluster import ProbedCluster
from tests.e2e.kafka.cluster import NEWEST, OLDEST
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell, background
from tests.rigs import jvms
from tests.rigs.firewall import redirect
from tests.rigs.namespaces import in_own_namespace
from tests.rigs.nodes import Kind, Node, Place

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_FREQUENT_SNAPSHOTS: Final = {"metadata.log.max.record.bytes.between.snapshots": "200"}
_CONTROLLER: Final = Party("controller")
_TRANSPARENT, _SINGLE_PORT, _TWO_PORTS, _DIRECT = 101, 102, 103, 104


@pytest.fixture(autouse=True)
def kafka() -> None:
    needs("java")
    needs("mvn")
    jvms.release(NEWEST)  # Maven cannot download it inside a namespace


async def until_markers_are_in_a_snapshot(cluster: ProbedCluster, node: Node) -> None:
    markers = {f"quorate.own.port.127.0.0.1:{broker.place.port}" for broker in cluster.brokers}

    def has_markers() -> bool:
        files = LogFiles.at(node.files.data)
        features = {
            feature.name
            for id in files.snapshots[-1:]
            for batch in files.snapshot_batches(id)
            for record in batch.records()
            if isinstance(record, RegisterBrokerRecord)
            for feature in record.features
        }
        return markers <= features

    await cluster.until(has_markers, f"{node} has a snapshot with the markers")


async def restart_controllers(cluster: ProbedCluster, launcher) -> None:
    for voter in cluster.voters:
        await voter.crash()
    for voter in cluster.voters:
        voter.use_quorate(launcher)
        await voter.start()
    await cluster.ready()
    await cluster.until_availability(available=len(cluster.brokers))


@pytest.mark.parametrize(
    ("version", "level", "controllers", "rollback"),
    [
        (NEWEST, 33, 1, None),
        pytest.param(NEWEST, 33, 3, PREVIOUS, marks=pytest.mark.full),
        pytest.param(OLDEST, 21, 3, None, marks=pytest.mark.full),
    ],
)
async def test_a_killed_broker_is_fenced_early_after_all_controllers_have_restarted(
    tmp_path: pathlib.Path, version: str, level: int, controllers: int, rollback: str | None
) -> None:
    cell = Cell(
        version=version,
        level=level,
        controller_kind=Kind.QUORATE,
        controllers=controllers,
        brokers=2,
        settings=_FREQUENT_SNAPSHOTS,
    )
    async with ProbedCluster(tmp_path / "cluster", cell) as cluster:
        await cluster.start()
        first, second = cluster.brokers
        for node in cluster.nodes.values():
            await until_markers_are_in_a_snapshot(cluster, node)
        if rollback is not None:
            await restart_controllers(cluster, command_of(check_out(rollback, tmp_path / "release")))
        await restart_controllers(cluster, cluster.quorate_launcher)

        await cluster.crash_and_await_fence(first)

        await first.start()  # from its own snapshot
        await cluster.until_availability(available=2)
        await cluster.crash_and_await_fence(second)


class SidecarCluster(ProbedCluster):
    """Three brokers have a sidecar, which carries their connections to the controller too.

    The transparent one intercepts the port that its broker binds. The other two serve an advertised port, and one of
    their brokers also has a port without a proxy.
    """

    def __init__(self, directory: pathlib.Path, cell: Cell) -> None:
        super().__init__(directory, cell)
        # A Kafka broker's client ids end with its node id.
        self.network = Network(random.Random(), lambda client_id: Party(client_id.rpartition("-")[2]))
        self._inbound = trio.CancelScope()

    def new_place(self, id: int) -> Place:
        place = super().new_place(id)
        return (
            attrs.evolve(place, advertised_port=self.new_port())
            if id in (_SINGLE_PORT, _TWO_PORTS)
            else place
        )

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node)
        if node.kind is Kind.BROKER:
            settings["advertised.listeners"] = f"PLAINTEXT://{node.place.advertised}"
        if node.id == _TWO_PORTS:
            for key in ("listeners", "advertised.listeners"):
                settings[key] += f",DIRECT://{self.address_of(node, 'DIRECT')}"
            settings["listener.security.protocol.map"] += ",DIRECT:PLAINTEXT"
        return settings

    async def run_sidecars(self, task_status=trio.TASK_STATUS_IGNORED) -> None:
        places = [self.nodes[id].place for id in (_SINGLE_PORT, _TWO_PORTS)]
        targets = {place.advertised_port: place.port for place in places}
        bound, intercepting, alias = self.nodes[_TRANSPARENT].place.port, self.new_port(), self.new_port()
        targets[intercepting] = alias
        async with trio.open_nursery() as nursery:
            self._inbound = nursery.cancel_scope
            for port, target in targets.items():
                await nursery.start(self.network.serve, Party("sidecar"), port, target)
            redirect(0, {bound: intercepting, alias: bound})
            self.network.heal()
            task_status.started()

    def stop_sidecars(self) -> None:
        brokers = [Party(str(id)) for id in (_TRANSPARENT, _SINGLE_PORT, _TWO_PORTS)]
        self._inbound.cancel()
        self.network.separate(brokers, [_CONTROLLER], Rule(stalled=True))
        self.network.reset(brokers)

    async def start_behind_sidecars(self, proxies: trio.Nursery) -> None:
        (place,) = self.places.values()
        await proxies.start(self.network.serve, _CONTROLLER, place.advertised_port, place.port)
        await self.start(with_brokers=False)
        await proxies.start(self.run_sidecars)
        for broker in self.brokers:
            await broker.start()
        await self.ready()


_SIDECARS: Final = Cell(controller_kind=Kind.QUORATE, controllers=1, brokers=4, has_proxies=True)


@in_own_namespace
async def test_a_restart_of_their_sidecars_fences_no_broker(tmp_path: pathlib.Path) -> None:
    async with SidecarCluster(tmp_path, _SIDECARS) as cluster, background() as proxies:
        await cluster.start_behind_sidecars(proxies)
        await cluster.until_availability(**{"available": 2, "no-proof": 2})
        described = await cluster.quorate("brokers", "describe", *manual.reach(cluster))
        assert "No early fencing (no-proof)" in described
        assert "quorate.early.fencing.assume.no.proxy=true" in described

        cluster.stop_sidecars()
        verdict = f"broker {_TWO_PORTS} has disconnected, but is not fenced early"
        await cluster.until(lambda: cluster.voters[0].has_logged(verdict), verdict)
        assert await cluster.fenced_ids() == set()

        await proxies.start(cluster.run_sidecars)
        await cluster.ready()
        await cluster.crash_and_await_fence(cluster.nodes[_TWO_PORTS])


@pytest.mark.full
@in_own_namespace
async def test_the_same_restart_fences_brokers_if_the_operator_wrongly_assumes_no_proxy(
    tmp_path: pathlib.Path,
) -> None:
    cell = attrs.evolve(_SIDECARS, controller_settings={"quorate.early.fencing.assume.no.proxy": "true"})
    async with SidecarCluster(tmp_path, cell) as cluster, background() as proxies:
        await cluster.start_behind_sidecars(proxies)
        await cluster.until_availability(available=4)

        cluster.stop_sidecars()

        await cluster.until_metric("quorate_controller_early_fences_total", 2)
        assert await cluster.fenced_ids() == {_TRANSPARENT, _SINGLE_PORT}
