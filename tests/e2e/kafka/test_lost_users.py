"""Kafka brokers lose SCRAM users after a deletion. `cluster health` reports it, and the manual's procedures help."""

import json

import pytest

from tests.e2e.maintenance.runbook import Operator
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.mark.parametrize("kind", [Kind.QUORATE, pytest.param(Kind.KAFKA, marks=pytest.mark.full)])
async def test_health_reports_lost_users_until_they_are_repaired(tmp_path, kind):
    async with Cluster(tmp_path, Layout(controller_kind=kind, controllers=1, brokers=1)) as cluster:
        await cluster.start()
        (broker,) = cluster.brokers
        at = ("--bootstrap", cluster.bootstrap)

        async def users(*lines):
            for line in lines:
                await cluster.quorate("users", *line.split(), *at)

        async def problems(address):
            ran = await cluster.try_quorate("cluster", "health", "--json", "--bootstrap", address)
            return ran.code, [
                (problem["kind"], problem["text"]) for problem in json.loads(ran.out)["problems"]
            ]

        async def restart():
            await broker.stop(60)
            await broker.start()
            await cluster.ready()

        await users("create --user app --password a", "create --user app2 --password b", "delete --user app")
        loop = await Operator(cluster, cluster.bootstrap).run_loop([], [broker])
        assert "unknown to broker 101: app2." in loop.checked(1).out
        for address in (cluster.bootstrap, cluster.bootstrap_controllers):
            expected = ("users", "SCRAM users of the cluster are unknown to broker 101: app2.")
            assert await problems(address) == (10, [expected])

        await users("create --user app --password random", "alter --user app2 --password b")
        assert await problems(cluster.bootstrap) == (0, [])
        await users("create --user app3 --password c", "alter --user app2 --password random")  # a rotation
        await restart()
        assert await problems(cluster.bootstrap) == (0, [])
