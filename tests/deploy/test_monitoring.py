"""Status, alerts and the dashboard on real nodes: quiet in each healthy state, and not in a harmful one."""

import json
import pathlib
from collections.abc import Collection

import pytest

from quorate.local.ensemble import Ensemble, member_files, write_members
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.kafka_znodes import paths
from quorate.zookeeper.kafka_znodes.nodes import decode_cluster_id
from tests.deploy.files import CONTROLLERS
from tests.deploy.monitoring import Screen, expect
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell, MixedCluster
from tests.e2e.mixed.combined import CombinedCluster
from tests.e2e.mixed.elections import hand_over
from tests.e2e.mixed.writes import Writes
from tests.rigs.cluster import JOINING
from tests.rigs.nodes import WITHIN_S, Kind, Node
from tests.rigs.waiting import until

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

BROKER_IS_DOWN = ("BrokerFenced", "OfflinePartitions", "UnderMinIsrPartitions", "UnderReplicatedPartitions")


class Monitored(MixedCluster):
    """Each node of Quorate is a target of one job."""

    def __init__(self, directory: pathlib.Path, cell: Cell) -> None:
        super().__init__(directory, cell)
        self.targets: dict[int, Address] = {}
        self.further_settings: dict[str, str] = {}

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node) | self.further_settings
        if not node.kind.runs_kafka:
            target = self.targets.setdefault(node.id, Address(LOOPBACK, self.new_port()))
            settings["quorate.metrics.listener"] = str(target)
        return settings

    async def shows(self, *alerts: str, red: Collection[str] = (), status: str | None = None) -> Screen:
        """Waits for exactly these alerts and red panels, and until `quorum status` has this text, or no complaint."""
        screen = await expect([*self.targets.values()], *alerts, red=red)
        complaints: list[str] = []

        async def is_said() -> bool:
            ran = await self.try_quorate(
                "quorum", "status", "--bootstrap", self.bootstrap_controllers, "--output", "json"
            )
            document = json.loads(ran.out)
            complaints[:] = document["problems"] + document["warnings"]
            return not complaints if status is None else status in " ".join(complaints)

        await until(is_said, lambda: f"the status says {complaints}", every_s=1.0)
        return screen


async def test_a_migration_is_quiet_in_each_phase_and_reports_the_loss_of_zookeeper(
    tmp_path: pathlib.Path,
) -> None:
    async with Monitored(tmp_path, Cell(controller_kind=Kind.QUORATE, controllers=1)) as cluster:
        members = [member_files(tmp_path, 1, cluster.new_port())]
        write_members(members)
        async with Ensemble(members).running() as zookeeper:
            await zookeeper.ready(within_s=WITHIN_S)
            await begin_migration(cluster, zookeeper.hosts)
            assert (await cluster.shows()).panels["Active controllers"] == 1

            await cluster.quorate("migrate", "run", *manual.reach(cluster))
            assert (await cluster.shows()).panels["Partitions"] == 1

            await zookeeper.stop()
            await cluster.shows("MigrationStalled", status="ZooKeeper cannot be reached")
            status = await cluster.quorate("migrate", "status", *manual.reach(cluster))
            assert status.splitlines()[0].endswith("s): ZooKeeper cannot be reached")

            await zookeeper.start()
            await cluster.quorate("migrate", "rollback", "--yes", *manual.reach(cluster))
            await cluster.shows()


async def begin_migration(cluster: Monitored, hosts: str) -> None:
    """Starts a broker in ZooKeeper mode, with a topic, and then the quorum."""
    cluster.further_settings = {"zookeeper.connect": hosts, "zookeeper.metadata.migration.enable": "true"}
    broker = cluster.new_node(Kind.LIGHTWEIGHT, cluster.new_place(101))
    listener = f"PLAINTEXT://{broker.place.advertised}"
    settings = cluster.settings(broker) | {"advertised.listeners": listener}
    del settings["process.roles"]
    settings["broker.id"] = settings.pop("node.id")
    broker.files.write(settings)
    await broker.start()
    await cluster.until(broker.listens, "the broker listens")
    await cluster.quorate(
        "topics", "create", "orders", "--bootstrap", broker.place.advertised, "--timeout=120"
    )
    async with connected(ConnectSettings(hosts=hosts)) as session:
        cluster.cluster_id = decode_cluster_id((await session.get(paths.CLUSTER_ID)).data)
    await cluster.start()


@pytest.mark.full
async def test_a_quorum_of_our_own_is_quiet_until_a_voter_is_unfit_or_lost(tmp_path: pathlib.Path) -> None:
    async with Monitored(tmp_path, Cell(controller_kind=Kind.QUORATE)) as cluster:
        await cluster.start()
        await cluster.shows()
        await cluster.nodes[1].stop()
        cluster.nodes[1].override({"authorizer.class.name": ""})
        await cluster.nodes[1].start()
        await cluster.shows("VoterUnfit", status="Controller 1 has configuration drift")
        await cluster.nodes[1].stop()
        await cluster.shows("NodeDown", "VoterMissing", red={"Nodes down"}, status="voter 1")
        del cluster.targets[1]
        await cluster.shows("VoterWithoutTarget", "VoterMissing", status="voter 1")


@pytest.mark.full
async def test_a_standby_of_a_static_quorum_reports_a_lost_voter_and_a_lost_majority(
    tmp_path: pathlib.Path,
) -> None:
    async with Monitored(tmp_path, Cell(is_static=True)) as cluster:
        await cluster.start()
        await manual.attach_standby(cluster)
        await cluster.shows()
        await cluster.nodes[1].stop()
        await cluster.shows("VoterMissing", status="voter 1")
        await cluster.nodes[2].crash()
        await cluster.shows("NoActiveController", red={"Active controllers"}, status="no active controller")


@pytest.mark.full
async def test_a_mixed_quorum_is_quiet_under_each_leader_and_reports_lost_nodes(
    tmp_path: pathlib.Path,
) -> None:
    async with Monitored(
        tmp_path, Cell(brokers=1, settings={"broker.session.timeout.ms": "30000"})
    ) as cluster:
        await cluster.start()
        await cluster.admin("kafka-topics", "--create", "--topic", "orders")
        await manual.attach_standby(cluster)
        await cluster.shows()
        ours = await manual.replace(cluster, cluster.nodes[3])
        for leader in (ours, cluster.nodes[1]):
            await hand_over(cluster, Writes(cluster), leader)
            panels = (await cluster.shows()).panels
            assert (panels["Leader"], panels["Partitions"]) == (leader.id, 1)
            assert panels.keys() == CONTROLLERS.panels.keys()

            await cluster.nodes[2].pause()
            await cluster.shows("VoterMissing", status="voter 2")
            cluster.nodes[2].resume()

        await cluster.brokers[0].crash()
        red = {"Fenced brokers", "Offline partitions"}
        await cluster.shows(*BROKER_IS_DOWN, red=red, status="broker 101 is fenced")


class MonitoredCombined(Monitored, CombinedCluster):
    """Kafka's voters are brokers too."""


@pytest.mark.full
async def test_nodes_in_combined_mode_are_quiet_under_each_leader(tmp_path: pathlib.Path) -> None:
    cell = Cell(controllers=2, settings={"broker.session.timeout.ms": "30000"})
    async with MonitoredCombined(tmp_path, cell) as cluster:
        cluster.servers.append(cluster.new_place(11))
        await cluster.start()
        # A handover kills a node. If it had the only replica, its return would be an unclean election.
        await cluster.admin("kafka-topics", "--create", "--topic", "orders", "--replication-factor", "2")
        ours = cluster.new_node(Kind.QUORATE, cluster.servers[-1])
        await cluster.launch(ours, JOINING)
        address = ("--address", ours.place.advertised)
        await cluster.quorate("quorum", "add-controller", ours.id, *address, *manual.reach(cluster))
        cluster.places[ours.id] = ours.place
        for leader in (await cluster.leader(), ours):
            await hand_over(cluster, Writes(cluster), leader)
            await cluster.ready()
            assert (await cluster.shows()).panels["Leader"] == leader.id
