"""What the commands say of a broker that restarts, and of one that was killed and still looks in sync."""

import pytest

from tests.cli.commands.documented_json import check_documented
from tests.e2e.conftest import needs
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.parametrize(
    "brokers",
    [{"lightweight_ids": (101, 102)}, pytest.param({"brokers": 2}, marks=pytest.mark.full)],
    ids=["lightweight", "kafka"],
)
async def test_a_killed_broker_is_awaited_and_its_replicas_are_named(tmp_path, brokers):
    if "brokers" in brokers:
        needs("java")
        needs("mvn")
    layout = Layout(
        controller_kind=Kind.QUORATE,
        controllers=1,
        controller_settings={"broker.session.timeout.ms": "600000", "quorate.early.fencing.enable": "false"},
        broker_settings={"log.retention.hours": "2"},
        **brokers,
    )
    async with Cluster(tmp_path, layout) as cluster:

        async def quorate(line, code=0, timeout_s=cluster.within_s):
            options = ("--bootstrap", cluster.bootstrap_controllers, "--timeout", timeout_s, "-o", "json")
            ran = await cluster.try_quorate(*line.split(), *options)
            assert ran.code == code, ran.err
            return ran

        await cluster.start()
        await quorate("topics create pair --replica-assignment 101:102 --config retention.ms=-1")
        await quorate("topics create single --replica-assignment 102")
        check_documented(
            "brokers wait", (await quorate("brokers wait 102 --stable 0")).json() | {"warnings": []}
        )
        if "brokers" in brokers:
            assert (
                "to 7200000" in (await quorate("configs alter --topic pair --delete-config retention.ms")).err
            )

        await cluster.nodes[102].crash()
        for awaited in (102, 101):
            waited = await quorate(f"brokers wait {awaited} --stable 0", code=3, timeout_s=3)
            (obstacle,) = waited.json()["obstacles"]
            assert obstacle.startswith("broker 102 does not respond")
        waited = await quorate("brokers wait 101 --stable 0 --ignore-others")
        assert waited.json()["ready"]

        planned = await quorate("brokers unregister 102 --dry-run")
        assert "the only replica of 1 partition (single-0)" in planned.err
        assert "a replica of 1 partition (pair-0)" in planned.err
        assert (await quorate("brokers unregister 102")).err == planned.err.replace(" --dry-run`", "`")
        elected = await quorate(
            "partitions elect-leaders --election-type unclean --all-topic-partitions", code=1
        )
        assert "an unclean election in 1 partition (single-0)" in elected.err

        await cluster.nodes[102].start()
        waited = await quorate("brokers wait 102 --stable 0")
        assert "no replica beyond min.insync.replicas in 1 partition (single-0)" in waited.err
        assert not (await quorate("topics describe --under-replicated")).json()["topics"]
