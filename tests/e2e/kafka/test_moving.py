"""A Kafka cluster moves to this quorum and back to Kafka's controllers. Its brokers keep their data."""

import os
import pathlib
import shutil
from collections.abc import Sequence
from typing import Any, Final

import pytest
import trio

from quorate.disks.metadata_logs.kraft_directory import PARTITION
from tests.e2e.conftest import full, needs
from tests.e2e.java.artifacts import class_path
from tests.e2e.java.jvm import Jvm
from tests.e2e.kafka.messages import consume, everything, produce
from tests.e2e.kafka.scenes import in_thread, values
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = pytest.mark.e2e

IDS: Final = (3001, 3002, 3003)
PARTITIONS: Final = 2
WITHIN_S: Final = 90.0
LEVELS: Final = {"4.4.0": "4.4", "4.3.1": "4.0", "3.9.2": "3.9"}
"""At which release's levels Kafka's own cluster is formatted."""
WITHOUT_SHELL: Final = "4.4.0"
"""Its kafka-metadata-shell is not served, and older ones do not know its levels."""

_LOOKS: Final = 10
"""The shell begins its command once any batch of a log is applied, so it may look before it has the rest."""


async def serve(cluster: Cluster) -> None:
    """Starts all nodes, and waits until every replica of every partition is in sync."""
    for node in (*cluster.voters, *cluster.brokers):
        await node.start()

    async def is_in_sync() -> bool:
        ran = await cluster.try_tool("kafka-topics", "--bootstrap-server", cluster.bootstrap, "--describe")
        return ran.code == 0 and _in_sync([line for line in ran.out.splitlines() if "Leader:" in line])

    await cluster.ready()
    await cluster.until(is_in_sync, "all replicas are in sync", WITHIN_S)


async def stop(cluster: Cluster) -> None:
    for nodes in (cluster.brokers, cluster.voters):
        async with trio.open_nursery() as nursery:
            for node in nodes:
                nursery.start_soon(node.stop, 30.0)


def change_quorum(cluster: Cluster, kind: Kind, ids: Sequence[int], *, static: bool) -> None:
    """Gives the stopped cluster new controllers without data, and tells the brokers where they are."""
    cluster.is_static = static
    cluster.places = {id: cluster.new_place(id) for id in ids}
    for id, place in cluster.places.items():
        cluster.nodes[id] = cluster.new_node(kind, place)
    for broker in cluster.brokers:
        cluster.configure(broker)
        if static:  # its copy of the log names voters
            shutil.rmtree(broker.files.data / PARTITION)


def _in_sync(lines: Sequence[str]) -> bool:
    def count(line: str, what: str) -> int:
        return len(line.partition(f"{what}: ")[2].split("\t")[0].split(","))

    return bool(lines) and all(
        "Leader: none" not in line and count(line, "Isr") == count(line, "Replicas") == 2 for line in lines
    )


async def fill(cluster: Cluster) -> None:
    """Creates topics with messages, and some of every kind of metadata."""
    await cluster.admin(
        "kafka-topics", "--create", "--topic", "kept", f"--partitions={PARTITIONS}", "--replication-factor=2",
        "--config=retention.ms=123456789",
    )  # fmt: skip
    await in_thread(produce, cluster.bootstrap, "kept", values(300))
    assert len(await in_thread(consume, cluster.bootstrap, "kept", 300, group="keeps-its-place")) == 300
    for words in (
        ("--entity-type", "users", "--entity-name", "alice", "--add-config", "SCRAM-SHA-256=[password=x]"),
        ("--entity-type", "clients", "--entity-name", "c", "--add-config", "producer_byte_rate=1048576"),
        ("--entity-type", "brokers", "--entity-default", "--add-config", "log.cleaner.threads=2"),
    ):
        await cluster.admin("kafka-configs", "--alter", *words)
    await cluster.admin(
        "kafka-acls", "--add", "--allow-principal", "User:alice", "--operation", "Read", "--topic", "kept"
    )


async def told(cluster: Cluster) -> dict[str, Any]:
    """The cluster as its administrator and a returning consumer see it."""
    described = await cluster.admin("kafka-topics", "--describe", "--topic", "kept")
    return {
        "topic id": described.partition("TopicId: ")[2].split()[0],
        "retention": "retention.ms=123456789" in described,
        "users": await cluster.admin("kafka-configs", "--describe", "--entity-type", "users"),
        "clients": await cluster.admin("kafka-configs", "--describe", "--entity-type", "clients"),
        "brokers": await cluster.admin(
            "kafka-configs", "--describe", "--entity-type", "brokers", "--entity-default"
        ),
        "acls": await cluster.admin("kafka-acls", "--list"),
    }


async def all_told(cluster: Cluster) -> dict[str, Any]:
    """As `told`, after the brokers have applied all changes."""
    with trio.fail_after(WITHIN_S):
        while not all((found := await told(cluster)).values()):
            pass
    return found


async def goes_on(cluster: Cluster, mark: str, before: list[str]) -> list[str]:
    """Produces new messages, and checks that the group resumes and that every message exists once."""
    more = values(50, mark)
    await in_thread(produce, cluster.bootstrap, "kept", more)
    found = await in_thread(consume, cluster.bootstrap, "kept", 50, group="keeps-its-place")
    assert sorted(found) == sorted(more)
    assert sorted(await in_thread(everything, cluster.bootstrap, "kept", PARTITIONS)) == sorted(before + more)
    return before + more


async def import_log(cluster: Cluster) -> None:
    sources = [node.files.data for node in cluster.voters]
    change_quorum(cluster, Kind.QUORATE, (1, 2, 3), static=False)
    voters = ("--initial-controllers", cluster.new_voter_list())
    for node in cluster.voters:
        await cluster.quorate("storage", "import-kraft", *sources, "--config", node.files.config, *voters)


async def export_log(cluster: Cluster, *, static: bool) -> None:
    """Exports the longest of Quorate's logs, and has Kafka's own programs read the result."""
    ends = {}
    for node in cluster.voters:
        ran = await cluster.try_quorate("storage", "info", node.files.config, "--output", "json")
        found = ran.checked().json()
        ends[node] = (found["last_epoch"], found["log_end"])
    longest = max(cluster.voters, key=lambda node: ends[node])
    change_quorum(cluster, Kind.KAFKA, IDS, static=static)
    voters = ["--static", ",".join(map(str, IDS))] if static else ["--dynamic", cluster.new_voter_list()]
    for node in cluster.voters:
        target = ("--into", node.files.data, "--node-id", node.id)
        await cluster.quorate("storage", "export-kraft", longest.files.data, *target, *voters)
    await read_by_kafka(cluster, cluster.voters[0].files.data / PARTITION, static=static)


async def read_by_kafka(cluster: Cluster, partition: pathlib.Path, *, static: bool) -> None:
    """Reads a log with Kafka's own inspection tools."""
    suffix = ".checkpoint" if static else ".log"
    file = str(partition / next(name for name in sorted(os.listdir(partition)) if name.endswith(suffix)))
    dumped = await cluster.tool("kafka-dump-log", "--cluster-metadata-decoder", "--files", file)
    assert '"name":"made-on-ours"' in dumped
    assert "isvalid: true" in dumped
    assert "isvalid: false" not in dumped
    assert ("KRaftVoters" in dumped) is not static
    if cluster.layout.version == WITHOUT_SHELL:
        return
    shell = class_path(cluster.layout.version, pathlib.Path(__file__).with_name("shell.xml"))
    words = ["--snapshot", file, "ls", "/image/topics/byName"]
    for _ in range(_LOOKS):
        with Jvm(
            cluster.layout.version, classes=shell
        ) as alone:  # it takes the standard output of its JVM with it
            ran = await trio.to_thread.run_sync(alone.run, "kafka-metadata-shell", words)
        if {"kept", "made-on-ours"} <= set(ran.out.split()):
            return
    raise AssertionError(f"The metadata shell of {cluster.layout.version} does not see the topics: {ran}")


if full():  # it takes minutes

    @pytest.mark.parametrize(
        ("version", "static"), [("4.4.0", False), ("4.3.1", False), ("4.3.1", True), ("3.9.2", True)]
    )
    async def test_brokers_keep_data_in_a_move(tmp_path: pathlib.Path, version: str, static: bool) -> None:
        needs("java")
        needs("mvn")
        layout = Layout(
            version=version,
            first_controller_id=IDS[0],
            brokers=2,
            is_static=True,
            fetch_timeout_ms=None,
            format_options=("--release-version", LEVELS[version]),
        )
        async with Cluster(tmp_path, layout) as cluster:
            # Kafka's own cluster, as its users have it.
            await cluster.start()
            await fill(cluster)
            seen = await all_told(cluster)
            await stop(cluster)

            # On our controllers.
            await import_log(cluster)
            await serve(cluster)
            assert await told(cluster) == seen
            messages = await goes_on(cluster, "on-ours-", values(300))
            await cluster.admin(
                "kafka-topics", "--create", "--topic", "made-on-ours", "--replication-factor=2"
            )
            await stop(cluster)

            # And back.
            await export_log(cluster, static=static)
            await serve(cluster)
            assert await told(cluster) == seen
            await goes_on(cluster, "back-", messages)
            assert "made-on-ours" in (await cluster.admin("kafka-topics", "--list")).split()
            await cluster.admin("kafka-topics", "--create", "--topic", "made-after", "--replication-factor=2")
