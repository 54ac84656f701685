"""docs/leaders.md on Kafka brokers, under both kinds of controller."""

import pathlib
from typing import Any

import pytest
import trio

from tests.e2e.conftest import needs
from tests.e2e.kafka.leaders import LONGEST_LOG, expect
from tests.e2e.kafka.messages import Stream, everything, produce
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.full]

_ORDERS = [(101, 102, 103), (102, 103, 101), (103, 101, 102)]


async def run(cluster: Cluster, line: str, code: int = 0) -> Any:
    options = ("--bootstrap", cluster.bootstrap, "--timeout", "120", "--output", "json")
    return (await cluster.try_quorate(*line.split(), *options)).checked(code).json()


async def write(cluster: Cluster, topic: str, count: int) -> None:
    await trio.to_thread.run_sync(produce, cluster.bootstrap, topic, ["x"] * count)


async def demote_under_load(cluster: Cluster) -> None:
    assignment = ",".join(":".join(map(str, order)) for order in _ORDERS)
    await run(cluster, f"topics create orders --replica-assignment {assignment}")
    with Stream(cluster.bootstrap, "orders", len(_ORDERS), per_second=20) as stream:
        await cluster.until(lambda: stream.consumed, "the first message")
        planned = await run(cluster, "brokers demote --id 101 --dry-run")
        assert await run(cluster, "brokers demote --id 101") == planned | {"state": "demoted"}
        await expect(cluster, "orders", "leader_id", [102, 102, 103])
        await run(cluster, "brokers demote --id 102 --mark")
        await expect(cluster, "orders", "leader_id", [103, 103, 103])
        await run(cluster, "brokers demote --id 101 --undo")
        await expect(cluster, "orders", "leader_id", [101, 103, 103])
        await run(cluster, "brokers demote --id 102 --undo")
        await expect(cluster, "orders", "leader_id", [101, 102, 103])
        await expect(cluster, "orders", "replica_nodes", _ORDERS)
    stream.check()


async def recover_the_longest_log(cluster: Cluster) -> None:
    """Brokers 102, 103 and 101 stop with 100, 200 and 300 messages, and the first two return. 103 is marked."""
    await run(cluster, "topics create long --replica-assignment 101:102:103 --config min.insync.replicas=1")
    await run(cluster, "guardrails set leads.last.103 no.replicas.103")
    for broker in (102, 103, 101):
        await write(cluster, "long", 100)
        await cluster.nodes[broker].stop(cluster.within_s)
    for broker in (102, 103):
        await cluster.nodes[broker].start()
    await expect(cluster, "long", "offline_replicas", [(101,)])

    (planned,) = (await run(cluster, f"{LONGEST_LOG} --topic long --partition 0 --dry-run"))["partitions"]
    assert [log["end_offset"] for log in planned["replicas"]] == [None, 100, 200]
    assert planned["replicas"][1]["epoch"] == 0
    assert {(log["epoch_problem"], log["diverges_at"]) for log in planned["replicas"]} == {(None, None)}
    assert planned in (await run(cluster, f"{LONGEST_LOG} --all-topic-partitions"))["partitions"]
    await expect(cluster, "long", "leader_id", [103])
    await expect(cluster, "long", "replica_nodes", [(101, 102, 103)])


@pytest.mark.parametrize(
    ("kind", "version", "level"),
    [(Kind.QUORATE, "4.4.0", 30), (Kind.KAFKA, "4.4.0", 30), (Kind.KAFKA, "3.9.2", None)],
    ids=["quorate", "kafka-4.4", "kafka-3.9"],
)
async def test_demotion_longest_log_and_wait_move_leaders(
    tmp_path: pathlib.Path, kind: Kind, version: str, level: int | None
) -> None:
    needs("java")
    layout = Layout(
        version=version,
        controller_kind=kind,
        controllers=1,
        brokers=3,
        level=level,
        controller_settings={"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "18000"},
        broker_settings={"offsets.topic.num.partitions": "1", "offsets.topic.replication.factor": "3"},
    )
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()
        await demote_under_load(cluster)
        await recover_the_longest_log(cluster)
        listed = (await run(cluster, "brokers describe"))["brokers"]
        assert {broker["id"]: broker["marks"] for broker in listed if broker["marks"]} == {
            103: ["no.replicas", "leads.last"]
        }

        await cluster.nodes[101].start()
        waited = await run(cluster, "brokers wait --id 101 --stable 0 --elect")
        assert {"topic": "long", "partition": 0} in waited["elected"]
        await expect(cluster, "long", "leader_id", [101])
        assert len(everything(cluster.bootstrap, "long", 1)) == 200
