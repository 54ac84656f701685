"""Apache Kafka's own brokers, unmodified, on three of Quorate's controllers: all real processes on loopback."""

import json
import pathlib
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import Final

import attrs

from quorate.metadata.protocol.cluster import DescribeClusterRequest, MetadataRequest, MetadataRequestTopic
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind, Node

WITHIN_S: Final = 90.0
"""A timeout that only a hang exceeds."""
FIRST_ID: Final = 201
_SESSION: Final = {"broker.session.timeout.ms": "6000"}
_SCRAM: Final = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
_FATAL: Final = ("Encountered fatal fault", "Exiting Kafka", "OutOfMemoryError")
NEWEST: Final = "4.4.0"
OLDEST: Final = "3.9.2"


@attrs.frozen(kw_only=True)
class Partition:
    """As a controller's image has it."""

    leader: int
    replicas: tuple[int, ...]
    isr: tuple[int, ...]


class KafkaCluster(Cluster):
    """Knows what the controllers say of brokers and partitions. With ACLs, brokers also have a listener with SCRAM."""

    within_s = WITHIN_S

    def __init__(self, directory: pathlib.Path, layout: Layout) -> None:
        super().__init__(directory, layout)
        self._guarded = {id: f"127.0.0.1:{self.new_port()}" for id in layout.broker_ids if layout.has_acls}

    @property
    def guarded(self) -> str:
        """The addresses for users with passwords."""
        return ",".join(self._guarded.values())

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node)
        if node.id in self._guarded:
            settings["listeners"] += f",GUARDED://{self._guarded[node.id]}"
            settings["listener.security.protocol.map"] += ",GUARDED:SASL_PLAINTEXT"
            settings["sasl.enabled.mechanisms"] = "SCRAM-SHA-512"
            settings["listener.name.guarded.scram-sha-512.sasl.jaas.config"] = _SCRAM
        return settings

    def file(self, name: str, content: object) -> str:
        """The path of a JSON file for a tool."""
        path = self.directory / name
        path.write_text(json.dumps(content))
        return str(path)

    async def unfenced(self) -> set[int]:
        """The unfenced brokers, according to the first controller that responds."""
        for node in self.voters:
            found = await self.ask(node, DescribeClusterRequest(include_fenced_brokers=True), 3.0)
            if found is not None and found.brokers:
                return {one.broker_id for one in found.brokers if not one.is_fenced}
        return set()

    async def serving(self, *ids: int, within_s: float = WITHIN_S) -> None:
        """Waits until just these brokers of Kafka's (all, if none is named) are unfenced."""
        wanted = set(ids or (one.files.id for one in self.brokers))

        async def look() -> bool:
            return {id for id in await self.unfenced() if id >= FIRST_ID} == wanted

        await self.until(look, f"brokers {sorted(wanted)} unfenced, and no other", within_s)

    async def partitions(self, topic: str) -> list[Partition]:
        """In the active controller's image, by number; empty if there is no such topic."""
        node = await self.leader()
        request = MetadataRequest(topics=(MetadataRequestTopic(name=topic),), allow_auto_topic_creation=False)
        found = await self.ask(node, request, 3.0)
        if found is None:
            return []
        (described,) = found.topics
        return [
            Partition(leader=one.leader_id, replicas=one.replica_nodes, isr=one.isr_nodes)
            for one in sorted(described.partitions, key=lambda one: one.partition_index)
        ]

    async def settles(
        self,
        topic: str,
        as_wanted: Callable[[Sequence[Partition]], bool],
        what: str,
        within_s: float = WITHIN_S,
    ) -> None:
        """Waits until a topic's partitions meet the condition."""

        async def look() -> bool:
            found = await self.partitions(topic)
            return bool(found) and as_wanted(found)

        await self.until(look, f"{topic}: {what}", within_s)

    async def in_sync(self, topic: str) -> None:
        """Waits until every replica of a topic is in sync, and each partition has a leader."""
        await self.settles(
            topic,
            lambda found: all(set(p.isr) == set(p.replicas) and p.leader in p.isr for p in found),
            "everything in sync",
        )

    def check_unharmed(self) -> None:
        """As `check_alive`, and no broker has logged a fatal error."""
        self.check_alive()
        for one in self.brokers:
            said = one.files.log.read_text(errors="replace")
            fatal = [line for line in said.splitlines() if any(word in line for word in _FATAL)]
            assert not fatal, f"{one.name}: {fatal[:3]}"


@attrs.frozen(kw_only=True)
class Cell:
    """The release, level and settings of a cluster on which scenes run."""

    version: str
    level: int
    static_voters: bool = False
    brokers: int = 3
    log_dirs: int = 1
    lightweight: int = 0
    guarded: bool = False
    """Brokers have a listener for users with passwords (SCRAM) beside the open one, and ACLs count."""

    def __str__(self) -> str:
        how = "static voters" if self.static_voters else "bootstrap servers"
        return f"{self.version} at {self.level}, {how}" + (", guarded" if self.guarded else "")


@asynccontextmanager
async def kafka_cluster(
    directory: pathlib.Path,
    cell: Cell,
    *,
    broker_settings: Mapping[str, str] | None = None,
    controller_settings: Mapping[str, str] | None = None,
    start: bool = True,
) -> AsyncIterator[KafkaCluster]:
    """Yields a cluster whose brokers are all unfenced, or not started."""
    layout = Layout(
        version=cell.version,
        level=cell.level,
        controller_kind=Kind.QUORATE,
        brokers=cell.brokers,
        first_broker_id=FIRST_ID,
        lightweight_ids=tuple(range(101, 101 + cell.lightweight)),
        log_dirs=cell.log_dirs,
        is_static=cell.static_voters,
        has_acls=cell.guarded,
        fetch_timeout_ms=None,
        controller_settings={**_SESSION, "default.replication.factor": "1", **(controller_settings or {})},
        broker_settings={**_SESSION, "broker.heartbeat.interval.ms": "500", **(broker_settings or {})},
    )
    async with KafkaCluster(directory, layout) as cluster:
        await cluster.start(with_brokers=start)
        yield cluster
