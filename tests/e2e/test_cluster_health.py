"""`cluster health` follows a cluster from health to a lost quorum. On Kafka, kafka-topics is the control."""

import json
import shlex

import pytest
import trio

from quorate.metadata.protocol.topics import (
    AlterPartitionReassignmentsRequest,
    ReassignablePartition,
    ReassignableTopic,
)
from tests.cli.commands.documented_json import check_documented
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import call_main
from tests.rigs.nodes import Kind

pytestmark = pytest.mark.e2e

_TOPICS = {
    "alone": "102",
    "inherits": "101:102,102:101,101:102",
    "lenient": "101:102,101:102 --config min.insync.replicas=1",
    "moving": "101 --config min.insync.replicas=1",
}
_FILTERS = {
    "leaderless": "--unavailable-partitions",
    "under_min_isr": "--under-min-isr-partitions",
    "under_replicated": "--under-replicated-partitions",
}


class _StrictBrokers(Cluster):
    """Only the brokers' files have min.insync.replicas, so a controller describes the topics with a wrong value."""

    def settings(self, node):
        own = {"min.insync.replicas": "2"} if node.kind.role == "broker" else {}
        return super().settings(node) | own


async def run(line, at=None):
    return await trio.to_thread.run_sync(call_main, *shlex.split(line), *(("--bootstrap", at) if at else ()))


async def health_when(cluster, at, is_expected, options=""):
    async def look():
        ran = await run(f"cluster health --json {options}", at)
        ran.noted_in(cluster.directory)
        document = json.loads(ran.out)
        return "error" not in document and is_expected(document) and (ran.code, document)

    return await cluster.until(look, f"the expected health at {at}", within_s=90)


async def check_healthy(cluster, addresses):
    for name, assignment in _TOPICS.items():
        (await run(f"topics create --topic {name} --replica-assignment {assignment}", addresses[0])).checked()
    for at in addresses:
        code, _ = await health_when(
            cluster, at, lambda doc: doc["healthy"] and doc["partitions"]["total"] == 7
        )
        assert code == 0


async def check_damage(cluster, addresses, under_replicated):
    """Stops broker 102, and moves a partition to it."""
    await cluster.nodes[102].stop(60)
    move = ReassignableTopic(
        name="moving", partitions=(ReassignablePartition(partition_index=0, replicas=(101, 102)),)
    )
    await cluster.ask(
        await cluster.leader(), AlterPartitionReassignmentsRequest(timeout_ms=60_000, topics=(move,))
    )
    counts = {"leaderless": 1, "under_min_isr": 4, "under_replicated": under_replicated}
    for at in addresses:
        code, document = await health_when(
            cluster,
            at,
            lambda doc: (
                doc["partitions"] == {"total": 7, "topics": 4, **counts}
                and not doc["not_checked"]
                and doc["brokers"]["fenced"]  # this record follows those of the partitions
            ),
        )
        assert (code, document["brokers"]["fenced"], document["moves"]) == (10, [102], 1)
        check_documented("cluster health", document)
        (problem,) = (problem for problem in document["problems"] if problem["kind"] != "quorum")
        assert (problem["text"], problem["details"][-1]) == ("Broker 102 is down.", "1 move is stuck.")
        assert "102" in (await run(problem["command"].removeprefix("quorate "))).checked().out
        assert "broker 102 (" in (await run("partitions reassign list", at)).checked().out
    topics = json.loads((await run("topics list --json", addresses[0])).out)["topics"]
    assert [(topic["partitions"], topic["replication_factor"], topic["health"]) for topic in topics] == [
        (1, 1, "leaderless"), (3, 2, "below min ISR"), (2, 2, "under-replicated"), (1, 1, "healthy"),
    ]  # fmt: skip
    return counts


async def check_lost_quorum(cluster, addresses):
    await (await cluster.leader()).crash()
    for at in addresses:
        code, document = await health_when(
            cluster, at, lambda doc: doc["voters"] and doc["voters"]["leader_id"] is None, "--timeout 2"
        )
        assert (code, document["partitions"]) == (10, None)
        assert document["problems"][0]["text"].startswith("There is no active controller")
    await cluster.crash_all()
    assert (await run("cluster health --timeout 0.2", addresses[0])).code == 3


@pytest.mark.slow
async def test_health_of_quorate_controllers(tmp_path):
    without_elr = ("--feature", "eligible.leader.replicas.version=0")  # it would need a stored value
    layout = Layout(controller_kind=Kind.QUORATE, lightweight_ids=(101, 102), format_options=without_elr)
    async with _StrictBrokers(tmp_path, layout) as cluster:
        await cluster.start()
        addresses = [cluster.nodes[101].place.advertised, cluster.bootstrap_controllers]
        await check_healthy(cluster, addresses)
        await check_damage(cluster, addresses, under_replicated=5)
        ran = await run("topics describe --under-min-isr-partitions --json", addresses[1])
        assert [topic["name"] for topic in json.loads(ran.out)["topics"]] == ["alone", "inherits"]
        leader = await cluster.leader()
        await next(voter for voter in cluster.voters if voter is not leader).crash()
        _, document = await health_when(cluster, addresses[0], lambda doc: doc["voters"]["in_sync"] == 2)
        assert document["problems"][0]["command"] == f"quorate quorum status --bootstrap {addresses[0]}"
        await check_lost_quorum(cluster, addresses)


@pytest.mark.full
@pytest.mark.parametrize(("version", "is_static"), [("3.9.2", True), ("4.4.0", False)])
async def test_health_of_kafka_controllers_agrees_with_kafka_topics(tmp_path, version, is_static):
    has_elr = version != "3.9.2"  # then the cluster default comes from a controller, and an ISR can be empty
    layout = Layout(
        version=version, is_static=is_static, controllers=2, brokers=2,
        controller_settings={"min.insync.replicas": "2"} if has_elr else {},
        broker_settings={"max.request.partition.size.limit": "2"},
        jvm_options=("-XX:TieredStopAtLevel=1",),
    )  # fmt: skip
    async with _StrictBrokers(tmp_path, layout) as cluster:
        await cluster.start()
        addresses = [cluster.nodes[101].place.advertised, cluster.bootstrap_controllers]
        await check_healthy(cluster, addresses)
        counts = await check_damage(cluster, addresses, under_replicated=5 + has_elr)
        for key, option in _FILTERS.items():
            listing = await cluster.admin("kafka-topics", "--describe", option, at=addresses[0])
            assert listing.count("Partition:") == counts[key], listing
        await check_lost_quorum(cluster, addresses)
