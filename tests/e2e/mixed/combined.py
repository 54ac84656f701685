"""From three nodes in combined mode to Quorate's controllers and back, by docs/combined-mode.md."""

import pathlib
from typing import Final

from quorate.controller.mixed.compared_settings import AUTO_JOIN
from quorate.metadata.protocol.cluster import MetadataRequest
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import BROKERS_OWN, Cell, MixedCluster
from tests.e2e.mixed.journey import Journey
from tests.rigs.cluster import JOINING
from tests.rigs.nodes import Kind, Node, Place

_ALL_TOPICS: Final = MetadataRequest(topics=None, allow_auto_topic_creation=False)


class CombinedCluster(MixedCluster):
    """Each node of the kind KAFKA is a broker too. Without its controller it has the kind BROKER."""

    def __init__(self, directory: pathlib.Path, cell: Cell) -> None:
        super().__init__(directory, cell)
        self.controller_places = dict(self.places)
        self.broker_places = {id: self.new_place(id) for id in self.places}
        self.servers = list(self.places.values())
        """The bootstrap servers for the files that are written from now on."""
        self.has_auto_join = cell.has_auto_join

    @property
    def brokers(self) -> list[Node]:
        """The brokers' listeners, for requests. Their processes are in `nodes`."""
        return [
            Node(Kind.BROKER, place, self.nodes[id].files.home) for id, place in self.broker_places.items()
        ]

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node)
        if node.kind is Kind.QUORATE:
            return settings
        settings |= BROKERS_OWN | {
            "controller.quorum.bootstrap.servers": ",".join(place.advertised for place in self.servers),
            "broker.session.timeout.ms": "30000",  # a restarted broker may have to wait for its end
            "initial.broker.registration.timeout.ms": "600000",
        }
        if node.kind is Kind.KAFKA:
            listeners = (
                f"CONTROLLER://{node.place.advertised},PLAINTEXT://{self.broker_places[node.id].advertised}"
            )
            settings |= {
                "process.roles": "broker,controller",
                "listeners": listeners,
                "advertised.listeners": listeners,
                AUTO_JOIN: str(self.has_auto_join).lower(),
            }
        return settings

    async def ready(self) -> None:
        await self.leader()
        await self.until(self._are_replicas_in_sync, "all brokers serve, and their replicas are in sync")

    async def _are_replicas_in_sync(self) -> bool:
        for broker in self.brokers:
            response = await self.ask(broker, _ALL_TOPICS, 10.0)
            if response is None or len(response.brokers) < len(self.brokers):
                return False
            partitions = [partition for topic in response.topics for partition in topic.partitions]
            if any(len(partition.isr_nodes) < len(partition.replica_nodes) for partition in partitions):
                return False
        return True

    async def restart_as(self, node: Node, kind: Kind) -> None:
        """Restarts the node on its directory, with a file for these roles."""
        await node.stop()
        node.kind = kind
        node.move_to((self.broker_places if kind is Kind.BROKER else self.controller_places)[node.id])
        self.configure(node)
        await node.start()
        await self.ready()


class CombinedSteps:
    """The manual's steps. The judge and `quorum status` check each stage."""

    def __init__(self, journey: Journey) -> None:
        assert isinstance(journey.cluster, CombinedCluster)
        self._journey = journey
        self._cluster = journey.cluster
        self._successors = {node: self._cluster.new_place(node.id + 10) for node in self._cluster.voters}

    async def prepare(self) -> None:
        cluster = self._cluster
        if cluster.has_auto_join:
            early = await cluster.try_quorate("quorum", "remove-controller", 1, *manual.reach(cluster))
            assert early.code == 1, early.transcript
            assert "would join again" in early.err
        cluster.has_auto_join = False
        cluster.servers += self._successors.values()
        for node in self._successors:
            await cluster.restart_as(node, Kind.KAFKA)
        await self._check("all nodes know the new addresses")

    async def swap(self) -> None:
        for node, place in self._successors.items():
            await self._add_successor(node, place)
            removal = await self._quorum("remove-controller", node.id)
            assert "warning" not in removal
            del self._cluster.places[node.id]
            await self._cluster.restart_as(node, Kind.BROKER)
            await self._check(f"{node} is only a broker")
        for node in self._successors:
            await self._quorum("unregister-controller", "--id", node.id)

    async def _add_successor(self, node: Node, place: Place) -> None:
        cluster = self._cluster
        ours = cluster.new_node(Kind.QUORATE, place)
        ours.files.config.unlink()
        source = ("--write-from", node.files.config, "--metadata-log-dir", ours.files.data)
        address = ("--address", place.advertised)
        await self._quorum("check-controller", ours.files.config, *source, "--node-id", ours.id, *address)
        await cluster.launch(ours, JOINING)
        await self._quorum("add-controller", ours.id, *address)
        cluster.places[ours.id] = place

    async def restart_controllers(self) -> None:
        """They start from snapshots, so none remembers that the brokers were voters."""
        for ours in self._cluster.voters:
            await ours.stop()
            await ours.start()
            await self._journey.writes.settle(ours)
        await self._check("Quorate's controllers have restarted")

    async def roll_back(self) -> None:
        """Kafka's tool moves the votes. Quorate's leader leaves last, so it admits Kafka's nodes."""
        cluster = self._cluster
        cluster.has_auto_join = cluster.cell.has_auto_join
        for node in self._successors:
            await cluster.restart_as(node, Kind.KAFKA)
            cluster.places[node.id] = node.place
            if not cluster.has_auto_join:
                await self._kafkas_tool("--command-config", str(node.files.config), "add-controller")
            await cluster.until(self._are_voters_as_planned, f"{node} votes")
            await self._check(f"{node} votes again")
            ours = await self._journey.next_voter(Kind.QUORATE)
            voter = ("--controller-id", str(ours.id), f"--controller-directory-id={ours.directory_id}")
            await self._kafkas_tool("remove-controller", *voter)
            del cluster.places[ours.id]
            await ours.stop()
            await self._quorum("unregister-controller", "--id", ours.id)
        await self._check("all nodes are in combined mode again")

    async def _kafkas_tool(self, *words: str) -> None:
        leader = await self._cluster.leader()
        await self._cluster.tool(
            "kafka-metadata-quorum", "--bootstrap-controller", leader.place.advertised, *words
        )

    async def _quorum(self, *words: object) -> str:
        return await self._cluster.quorate("quorum", *words, *manual.reach(self._cluster))

    async def _are_voters_as_planned(self) -> bool:
        voters = (await self._cluster.report()).current_voters
        return {voter.replica_id for voter in voters} == set(self._cluster.places)

    async def _check(self, stage: str) -> None:
        await self._journey.check(stage)
        assert await self._are_voters_as_planned()
        await self._quorum("status")
