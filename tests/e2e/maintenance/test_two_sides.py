"""One profile runs the operator's tasks on a cluster whose brokers need SCRAM, and whose controllers mutual TLS."""

import pytest

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.network.ports import LOOPBACK
from tests.e2e.conftest import needs
from tests.e2e.maintenance.runbook import Operator
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind
from tests.rigs.secured import ADMIN, secured

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
_PASSWORD = "secret"


class TwoSides(Cluster):
    """A broker's first listener is for replication, and rejects the settings of its second one."""

    within_s = 240.0

    def __init__(self, directory, layout):
        super().__init__(directory, layout)
        self._mtls = secured("mtls", directory / "certificates")
        trust = {key: value for key, value in self._mtls.client_settings.items() if "truststore" in key}
        scram = {
            "security.protocol": "SASL_SSL",
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.jaas.config": f'{_SCRAM} username="{ADMIN}" password="{_PASSWORD}";',
        }
        patience = {"default.api.timeout.ms": "60000"}
        self.scram, self.mtls = directory / "scram.properties", directory / "mtls.properties"
        self.scram.write_text(properties_text(trust | scram | patience))
        self.mtls.write_text(properties_text({**self._mtls.client_settings, **patience}))

    def settings(self, node):
        settings = {**super().settings(node), **self._mtls.node_settings}
        settings["listener.security.protocol.map"] = "CONTROLLER:SSL,INTERNAL:SSL,PLAINTEXT:SASL_SSL"
        if node.kind.role == "controller":
            return settings
        return settings | {
            "listeners": f"INTERNAL://{LOOPBACK}:{self.new_port()},{settings['listeners']}",
            "inter.broker.listener.name": "INTERNAL",
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.plaintext.scram-sha-512.sasl.jaas.config": f"{_SCRAM};",
        }

    def credentials_at(self, node):
        return credentials_from(self.mtls if node.kind.role == "controller" else self.scram)

    async def create_profiles(self):
        """Each profile is named for the side that it starts at."""
        for name, bootstrap, own, option, other in (
            ("brokers", self.bootstrap, self.scram, "--controller-command-config", self.mtls),
            ("controllers", self.bootstrap_controllers, self.mtls, "--broker-command-config", self.scram),
        ):
            await self.quorate(
                "profiles", "create", name, "--bootstrap", bootstrap, "--command-config", own, option, other
            )


@pytest.fixture(autouse=True)
def _own_profiles(tmp_path, monkeypatch):
    needs("java")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


def layout_of(kind, nodes):
    return Layout(
        controller_kind=kind,
        controllers=nodes,
        brokers=nodes,
        format_options=("--add-scram", f"SCRAM-SHA-512=[name={ADMIN},password={_PASSWORD}]"),
        settings={"broker.session.timeout.ms": "18000"},
    )


async def check_health(cluster, operator):
    health = await operator.run("cluster", "health")
    assert health["brokers"]["total"] == len(cluster.brokers)


async def back_up_and_undo(cluster, operator, topic):
    """The undo removes a retention, which it refuses unless it can read the brokers' default."""

    async def has_short_retention():
        (resource,) = (await operator.run("configs", "describe", "--topic", topic))["resources"]
        return any(config["name"] == "retention.ms" for config in resource["configs"])

    async def has_default_retention():
        return not await has_short_retention()

    await operator.run("snapshot", "save", f"{topic}.backup")
    await operator.run("configs", "alter", "--topic", topic, "--add-config", "retention.ms=60000")
    await cluster.until(has_short_retention, "the retention is short")
    await operator.run("history", "restore", "--backup", f"{topic}.backup", "--topic", topic, "--yes")
    await cluster.until(has_default_retention, "the retention is the default again")


@pytest.mark.full
@pytest.mark.parametrize("kind", [Kind.QUORATE, Kind.KAFKA])
async def test_a_profile_reaches_both_sides_from_either_and_an_error_names_the_missing_option(tmp_path, kind):
    async with TwoSides(tmp_path, layout_of(kind, 1)) as cluster:
        await cluster.start()
        await cluster.create_profiles()
        for profile in ("brokers", "controllers"):
            operator = Operator(cluster, profile=profile)
            await Operator(cluster, profile="brokers").run("topics", "create", "--topic", profile)
            await back_up_and_undo(cluster, operator, profile)
            await check_health(cluster, operator)

        at_brokers = ("--bootstrap", cluster.bootstrap, "--command-config", cluster.scram)
        refused = await cluster.try_quorate("history", "show", *at_brokers, "--timeout", 10)
        assert refused.code != 0
        assert "add --controller-command-config" in refused.err

        # The controllers' certificate would be accepted at the brokers' first listener.
        (tmp_path / "plaintext").touch()
        wrong = ("--profile", "controllers", "--broker-command-config", "plaintext")
        refused = await cluster.try_quorate("cluster", "health", *wrong)
        assert refused.code != 0
        assert "--broker-command-config" in refused.output


@pytest.mark.full
@pytest.mark.parametrize(("kind", "profile"), [(Kind.KAFKA, "brokers"), (Kind.QUORATE, "controllers")])
async def test_one_profile_runs_health_the_rolling_restart_a_backup_and_an_undo(tmp_path, kind, profile):
    async with TwoSides(tmp_path, layout_of(kind, 3)) as cluster:
        await cluster.start()
        await cluster.create_profiles()
        operator = Operator(cluster, profile=profile)
        await operator.run(
            "topics", "create", "--topic", "orders", "--partitions", 3, "--replication-factor", 3
        )
        await check_health(cluster, operator)

        (await operator.run_loop(cluster.voters, cluster.brokers)).checked()
        assert operator.restarted == [1, 2, 3, 101, 102, 103]

        await back_up_and_undo(cluster, operator, "orders")
        await check_health(cluster, operator)
