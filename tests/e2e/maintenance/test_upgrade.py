"""A secured quorum with Kafka brokers upgrades from the previous release and rolls back, by docs/upgrading.md."""

import pytest
import trio

from quorate import __version__
from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.network.ports import LOOPBACK
from tests.compatibility.releases import PREVIOUS
from tests.e2e.conftest import needs
from tests.e2e.java.jvm import Jvm
from tests.e2e.kafka import messages
from tests.e2e.maintenance.runbook import Operator
from tests.e2e.maintenance.upgrade import Host, running_release
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Kind
from tests.rigs.secured import USER, secured

pytestmark = [pytest.mark.e2e, pytest.mark.full]

PARTITIONS = 3
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
LAYOUT = Layout(
    controller_kind=Kind.QUORATE,
    brokers=2,
    format_options=("--add-scram", f"SCRAM-SHA-512=[name={USER},password=secret]"),
    settings={"broker.session.timeout.ms": "30000", "sasl.mechanism.inter.broker.protocol": "PLAIN"},
)


class UpgradedCluster(Cluster):
    """Every listener uses SASL_SSL. The application's password and ACLs are only in the metadata log."""

    def __init__(self, directory, jvm):
        super().__init__(directory, LAYOUT, jvm)
        self.host = Host(directory / "host", "controller")
        self.quorate_launcher = self.host.launcher(PREVIOUS)
        self.topics = []
        self._security = secured("sasl_ssl", directory / "certificates")
        self._metrics_ports = {id: self.new_port() for id in self.places}
        self._admin = directory / "admin.properties"
        self._admin.write_text(
            properties_text({**self._security.client_settings, "default.api.timeout.ms": "60000"})
        )
        self.application = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self._security.authority),
            "sasl.mechanism": "SCRAM-SHA-512",
            "sasl.username": USER,
            "sasl.password": "secret",
        }

    def settings(self, node):
        settings = {**super().settings(node), **self._security.node_settings}
        settings["sasl.enabled.mechanisms"] = "PLAIN"
        if node.kind is Kind.QUORATE:
            return settings | {"quorate.metrics.listener": f"{LOOPBACK}:{self._metrics_ports[node.id]}"}
        return settings | {
            "listener.name.plaintext.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512",
            "listener.name.plaintext.scram-sha-512.sasl.jaas.config": SCRAM,
        }

    def credentials_at(self, node):
        return credentials_from(self._admin)

    async def run(self, line, at=None):
        """Returns the JSON of a command, which by default goes to the brokers."""
        options = ("--bootstrap", at or self.bootstrap, "--command-config", self._admin, "--output=json")
        return (await self.try_quorate(*line.split(), *options)).checked().json()

    async def set_up(self):
        await self.start()
        allow = f"acls add --allow-principal User:{USER}"
        await self.run(f"{allow} --operation All --topic app- --group app- --resource-pattern-type prefixed")
        await self.run(f"{allow} --operation Describe --group *")
        await self.run("topics create --topic private")
        await self.add_topic()
        self.host.schedule_backups(self.bootstrap_controllers, self.voters[0].files.data, self._admin)
        await self._check_release(PREVIOUS)

    async def add_topic(self):
        name = f"app-{len(self.topics)}"
        replicas = "--replication-factor 2 --config min.insync.replicas=2"
        await self.run(f"topics create --topic {name} --partitions {PARTITIONS} {replicas}")
        self.topics.append(name)

    async def change_to(self, release):
        """The brokers forward a write whenever a controller is down."""
        await trio.to_thread.run_sync(self.host.prepare, release, [node.files.config for node in self.voters])
        for node in self.voters:
            node.command = self.host.node_command(node.files.config)
        self.quorate_launcher = self.host.launcher(__version__)
        operator = Operator(self, profile="upgrade")
        (await operator.run_loop(self.voters, (), while_stopped=self.add_topic)).checked()
        assert operator.restarted == [1, 2, 3]
        self.quorate_launcher = self.host.launcher(release)
        await self._check_release(release)

    async def _check_release(self, release):
        assert set(map(running_release, self._metrics_ports.values())) == {release}
        await trio.to_thread.run_sync(self.host.run_scheduled_backup, release)

    async def write(self, topic):
        await trio.to_thread.run_sync(messages.produce, self.bootstrap, topic, ["x"], self.application)


async def test_upgrade_and_rollback_lose_no_message_topic_acl_or_backup(tmp_path, monkeypatch):
    for program in ("git", "java", "mvn"):
        needs(program)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    with Jvm(LAYOUT.version, ["-Xmx1g"]) as jvm:
        async with UpgradedCluster(tmp_path, jvm) as cluster:
            await cluster.set_up()
            controllers = cluster.bootstrap_controllers
            acls = await cluster.run("acls list", controllers)
            assert len(acls["acls"]) == 3

            with messages.Stream(cluster.bootstrap, "app-0", PARTITIONS, 20, cluster.application) as stream:
                for release in (__version__, PREVIOUS):
                    acknowledged = len(stream.acknowledged)
                    await cluster.change_to(release)

                    assert len(stream.acknowledged) > acknowledged
                    assert await cluster.run("acls list", controllers) == acls
                    topics = (await cluster.run("topics describe", controllers))["topics"]
                    assert {topic["name"] for topic in topics} >= {"private", *cluster.topics}
                    await cluster.write(cluster.topics[-1])
                    with pytest.raises(messages.NotDelivered, match="TOPIC_AUTHORIZATION_FAILED"):
                        await cluster.write("private")
            await trio.to_thread.run_sync(stream.check)

    cluster.host.check_backups(5)
    assert not any(node.has_logged("Traceback") for node in cluster.voters)
    print(f"{len(cluster.topics)} topics, {len(stream.acknowledged)} streamed messages")  # noqa: T201
