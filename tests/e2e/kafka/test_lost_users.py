"""Kafka brokers lose SCRAM users after a deletion. `cluster health` reports it, and the manual's procedures help."""

import functools
import json

import pytest

from tests.e2e.maintenance.runbook import Operator
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_UNSAFE_ROTATION = ("create --user app --password a", "create --user app2 --password b", "delete --user app")
_SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule"


@pytest.mark.full
@pytest.mark.parametrize("kind", [Kind.QUORATE, Kind.KAFKA])
async def test_health_reports_lost_users_until_they_are_repaired(tmp_path, kind):
    session = {"broker.session.timeout.ms": "9000"}  # Kafka lets a broker register again only after it
    layout = Layout(controller_kind=kind, controllers=1, brokers=1, settings=session)
    async with Cluster(tmp_path, layout) as cluster:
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

        await users(*_UNSAFE_ROTATION)
        loop = await Operator(cluster, cluster.bootstrap).run_loop([], [broker])
        assert "unknown to broker 101: app2." in loop.checked(10).out
        for address in (cluster.bootstrap, cluster.bootstrap_controllers):
            expected = ("users", "SCRAM users of the cluster are unknown to broker 101: app2.")
            assert await problems(address) == (10, [expected])

        await users("create --user app --password random", "alter --user app2 --password b")
        assert await problems(cluster.bootstrap) == (0, [])
        await users("create --user app3 --password c", "alter --user app2 --password random")  # a rotation
        await restart()
        assert await problems(cluster.bootstrap) == (0, [])


class _ClusterWithLogins(Cluster):
    """Each broker has a second listener, for SCRAM."""

    @functools.cached_property
    def login_addresses(self):
        return {id: f"127.0.0.1:{self.new_port()}" for id in self.layout.broker_ids}

    def settings(self, node):
        settings = super().settings(node)
        if node.kind is Kind.BROKER:
            for key in settings.keys() & {"listeners", "advertised.listeners"}:
                settings[key] += f",LOGIN://{self.login_addresses[node.id]}"
            settings["listener.security.protocol.map"] += ",LOGIN:SASL_PLAINTEXT"
            settings["sasl.enabled.mechanisms"] = "SCRAM-SHA-256"
            settings["listener.name.login.scram-sha-256.sasl.jaas.config"] = f"{_SCRAM} required;"
        return settings


async def test_health_names_the_broker_that_has_lost_the_commands_own_user(tmp_path):
    layout = Layout(controller_kind=Kind.QUORATE, controllers=1, brokers=2, has_acls=False)
    login = tmp_path / "login.properties"
    login.write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n"
        f'sasl.jaas.config={_SCRAM} required username="app2" password="b";\n'
    )
    async with _ClusterWithLogins(tmp_path, layout) as cluster:
        await cluster.start()
        for line in _UNSAFE_ROTATION:
            await cluster.quorate("users", *line.split(), "--bootstrap", cluster.bootstrap)
        await cluster.nodes[102].stop(60)
        await cluster.nodes[102].start()
        await cluster.ready()

        at = ("--bootstrap", cluster.login_addresses[101], "--command-config", login)
        health = await cluster.try_quorate("cluster", "health", *at)
        wait = await cluster.try_quorate("brokers", "wait", "--id", "102", "--ignore-others", *at)

    for ran in (health, wait):
        assert ran.code == 10, ran.transcript
        assert "SCRAM users of the cluster are unknown to broker 102: app2." in ran.transcript
