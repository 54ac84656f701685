"""docs/guardrails.md with Kafka's brokers, tools and controllers."""

import json
import pathlib

import pytest

from tests.e2e.conftest import needs
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import Ran
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.full, pytest.mark.parametrize("version", ["3.9.2", "4.4.0"])]

_DEFAULTS = "kafka-configs --alter --entity-type brokers --entity-default"


async def tool(cluster: Cluster, line: str) -> Ran:
    return await cluster.try_tool(*line.split(), "--bootstrap-server", cluster.bootstrap)


async def quorate(cluster: Cluster, line: str) -> Ran:
    return await cluster.try_quorate(*line.split(), "--bootstrap", cluster.bootstrap, "--timeout", "120")


async def test_kafka_tools_set_and_lift_guardrails_and_show_refusals(
    tmp_path: pathlib.Path, version: str
) -> None:
    needs("java")
    layout = Layout(
        version=version,
        controller_kind=Kind.QUORATE,
        controllers=1,
        brokers=2,
        broker_settings={"min.insync.replicas": "2"},
    )
    protect, floor, cap = "protect.topic.orders", "min.replication.factor", "max.topic.partitions"
    plan = tmp_path / "plan.json"
    plan.write_text(
        json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [101]}]})
    )
    async with Cluster(tmp_path, layout) as cluster:
        await cluster.start()
        (await tool(cluster, "kafka-topics --create --topic orders --replication-factor 2")).checked()
        (await tool(cluster, f"{_DEFAULTS} --add-config quorate.guard.{protect}=true")).checked()
        ran = await quorate(cluster, f"guardrails set {floor}=2 {cap}=3 shutdown.delay.ms=1000")
        assert "--add-config min.insync.replicas=2" in ran.checked().err
        listed = (await quorate(cluster, "guardrails list -o json")).json()
        assert [row["value"] for row in listed["guardrails"]] == ["3", "2", "true", "1000"]
        assert [row["state"] for row in listed["guardrails"]] == ["active"] * 3 + ["inactive"]
        assert "--add-config min.insync.replicas=2" in str(listed["warnings"])
        for run, line, name in (
            (tool, "kafka-topics --delete --topic orders", protect),
            (tool, "kafka-configs --alter --topic orders --add-config retention.ms=1", protect),
            (tool, "kafka-configs --alter --broker 101 --add-config log.retention.bytes=1", protect),
            (tool, "kafka-topics --alter --topic orders --partitions 4", cap),
            (tool, "kafka-topics --create --topic thin --replication-factor 1", floor),
            (tool, f"kafka-reassign-partitions --execute --reassignment-json-file {plan}", floor),
            (quorate, f"partitions reassign execute --reassignment-json-file {plan} --dry-run", floor),
            (quorate, "topics delete orders --dry-run", protect),
        ):
            assert f"quorate guardrails remove {name}" in (await run(cluster, line)).checked(1).output
        ran = await tool(cluster, f"{_DEFAULTS} --delete-config quorate.guard.{protect}")
        if version == "3.9.2":  # its tool replaces all configs, and cannot repeat those that the broker hides
            assert "All sensitive broker config entries" in ran.checked(1).output
            line = f"{_DEFAULTS} --add-config log.roll.ms=900000 --delete-config quorate.guard.{protect}"
            await cluster.tool(*line.split(), "--bootstrap-controller", cluster.bootstrap_controllers)
            assert "Removed" in (await quorate(cluster, f"guardrails remove {protect}")).checked().out
        (await tool(cluster, "kafka-topics --delete --topic orders")).checked()


async def test_commands_warn_that_a_kafka_controller_enforces_nothing(
    tmp_path: pathlib.Path, version: str
) -> None:
    needs("java")
    async with Cluster(
        tmp_path, Layout(version=version, controllers=1, brokers=1, is_static=True)
    ) as cluster:
        await cluster.start()
        (await tool(cluster, "kafka-topics --create --topic orders --replication-factor 1")).checked()
        for line in ("guardrails set protect.topic.orders", "guardrails list", "quorum status"):
            assert "these voters leads: 1 (Kafka)" in (await quorate(cluster, line)).checked().err
        assert "inactive" in (await quorate(cluster, "guardrails list")).checked().out
        assert "does not enforce" in (await quorate(cluster, "topics delete orders --dry-run")).checked().err
