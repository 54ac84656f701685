"""The manual's change of CA costs no write, and `cluster health` judges the certificates of a thousand brokers."""

import re
import uuid

import pytest
import trio

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.cluster.node_client import connected_node
from quorate.metadata.protocol import brokers
from quorate.network.ports import LOOPBACK
from tests.e2e.conftest import needs
from tests.e2e.differential.stand_ins import supported_features
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.kafka import messages
from tests.e2e.maintenance.runbook import Operator, steps_of_ca_change
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import quorate_async
from tests.rigs.nodes import Kind
from tests.rigs.pki import authority, issue

pytestmark = pytest.mark.e2e

OLD_CA, NEW_CA = authority("old"), authority("new")
CHANGES = {
    "Add the new CA to every truststore": {"trust": OLD_CA.pem + NEW_CA.pem},
    "Replace the controllers' certificates": {"controller": issue("controller", NEW_CA).keystore()},
    "Replace the certificates of brokers and clients": {"broker": issue("broker", NEW_CA).keystore()},
    "Remove the old CA from every truststore": {"trust": NEW_CA.pem},
}
"""The files that each step of the manual replaces."""
RESTART, DRILL = "restart the Kafka brokers", "run the [failover drill]"


def printed_steps():
    """Yields each step's files, and the procedures that follow it."""
    for step in steps_of_ca_change():
        title = re.match(r"\*\*(.*?)\.?\*\*", step)[1]
        yield CHANGES[title], re.findall(f"{re.escape(RESTART)}|{re.escape(DRILL)}", step)


def test_the_manual_restarts_kafka_brokers_after_each_change_of_their_stores_and_ends_with_a_trial():
    steps = [*printed_steps()]

    assert [files for files, _ in steps] == [*CHANGES.values()]
    assert all((RESTART in procedures) == ("controller" not in files) for files, procedures in steps)
    assert steps[-1][1][-1] == DRILL


class MutualTls(Cluster):
    """Controllers and replication use mutual TLS. Commands use the brokers' certificate, and producers plaintext."""

    within_s = 300.0

    def __init__(self, directory, layout):
        super().__init__(directory, layout)
        keys = {role: issue(role, OLD_CA).keystore() for role in ("controller", "broker")}
        self._write({"trust": OLD_CA.pem, **keys})
        patience = {"default.api.timeout.ms": "90000"}
        self._tls, self._plaintext = directory / "tls.properties", directory / "plaintext.properties"
        self._tls.write_text(
            properties_text({"security.protocol": "SSL", **self._stores("broker"), **patience})
        )
        self._plaintext.write_text(properties_text(patience))

    def _write(self, files):
        for name, text in files.items():
            (self.directory / "next").write_text(text)
            (self.directory / "next").replace(self.directory / f"{name}.pem")

    def _stores(self, role):
        return {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": f"{self.directory}/{role}.pem",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": f"{self.directory}/trust.pem",
        }

    def settings(self, node):
        settings = super().settings(node) | self._stores(node.kind.role)
        settings["listener.security.protocol.map"] = "CONTROLLER:SSL,INTERNAL:SSL,PLAINTEXT:PLAINTEXT"
        settings["ssl.client.auth"] = "required"
        if node.kind is Kind.LIGHTWEIGHT:  # the rig reaches it with the controllers' credentials
            settings["listener.security.protocol.map"] = "CONTROLLER:SSL,PLAINTEXT:SSL"
        if node.kind is Kind.BROKER:
            internal = f",INTERNAL://{LOOPBACK}:{self.new_port()}"
            settings |= {key: settings[key] + internal for key in settings if key.endswith("listeners")}
            settings["inter.broker.listener.name"] = "INTERNAL"
        return settings

    def credentials_at(self, node):
        return credentials_from(self._tls) if node.kind is not Kind.BROKER else None

    async def replace(self, files):
        """Replaces stores, and waits for the controllers' log line that the manual names."""

        def reloads():
            return [node.files.log.read_text().count("certificates were read again") for node in self.voters]

        expected = [count + ("broker" not in files) for count in reloads()]
        self._write(files)
        await self.until(lambda: reloads() == expected, "the controllers reload their stores")

    async def operator(self):
        for_brokers = self._plaintext if self.brokers else self._tls
        sides = ("--command-config", self._tls, "--broker-command-config", for_brokers)
        await self.quorate("profiles", "create", "tls", "--bootstrap", self.bootstrap_controllers, *sides)
        return Operator(self, profile="tls")


@pytest.fixture(autouse=True)
def _own_profiles(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


@pytest.mark.full
async def test_brokers_of_both_kafka_releases_lose_no_write_in_the_manuals_change_of_ca(tmp_path):
    needs("java")
    needs("mvn")
    layout = Layout(
        controller_kind=Kind.QUORATE,
        version=VERSIONS[0],
        brokers=2,
        has_acls=False,
        fetch_timeout_ms=15_000,
        settings={"broker.session.timeout.ms": "30000"},
    )
    async with MutualTls(tmp_path, layout) as cluster:
        await cluster.start(with_brokers=False)
        for broker, version in zip(cluster.brokers, VERSIONS, strict=True):
            broker.use_kafka(version)
            await broker.start()
        await cluster.ready()
        operator = await cluster.operator()
        await operator.run("topics", "create", "orders", "--partitions", 2, "--replication-factor", 2)

        with messages.Stream(cluster.bootstrap, "orders", 2, per_second=10) as stream:
            for files, procedures in printed_steps():
                written = len(stream.acknowledged)
                await cluster.replace(files)
                if RESTART in procedures:
                    (await operator.run_loop([], cluster.brokers)).checked()
                    assert operator.restarted == [101, 102]
                if DRILL in procedures:
                    (await operator.run_drill()).checked()
                assert len(stream.acknowledged) > written

        await trio.to_thread.run_sync(stream.check)
        assert " CA " not in await cluster.quorate("cluster", "health", "--profile", "tls")
        print(f"{len(stream.acknowledged)} writes were acknowledged, and {len(stream.failed)} failed")  # noqa: T201


@pytest.mark.full
async def test_the_rolling_restart_changes_the_controllers_ca_without_a_reload(tmp_path):
    layout = Layout(
        controller_kind=Kind.QUORATE, lightweight_ids=(101,), has_acls=False, fetch_timeout_ms=15_000
    )
    async with MutualTls(tmp_path, layout) as cluster:
        await cluster.start()
        operator = await cluster.operator()
        await cluster.replace({"trust": OLD_CA.pem + NEW_CA.pem})
        (tmp_path / "renewed.pem").write_text(issue("controller", NEW_CA).keystore())

        async def use_new_keystore():
            (stopped,) = (voter for voter in cluster.voters if not voter.running)
            stopped.files.config.write_text(
                stopped.files.config.read_text().replace("controller.pem", "renewed.pem")
            )

        (await operator.run_loop(cluster.voters, [], use_new_keystore)).checked()

        assert all("renewed.pem" in voter.files.config.read_text() for voter in cluster.voters)
        assert " CA " not in await cluster.quorate("cluster", "health", "--profile", "tls")


async def join(cluster, leader, ids, port):
    """Registers and unfences simulated brokers, each on a connection of its own. Their sessions outlast the test."""
    options = cluster.options(leader, 60)
    for id in ids:
        registration = brokers.BrokerRegistrationRequest(
            broker_id=id,
            cluster_id=cluster.cluster_id,
            incarnation_id=uuid.uuid4(),
            listeners=(brokers.Listener(name="PLAINTEXT", host=LOOPBACK, port=port, security_protocol=1),),
            features=supported_features(is_kafka_3=False),
            log_dirs=(uuid.uuid4(),),
        )
        async with connected_node(leader.place.address, options) as connection:
            epoch = (await connection.call(registration, 60_000)).broker_epoch
            heartbeat = brokers.BrokerHeartbeatRequest(
                broker_id=id, broker_epoch=epoch, current_metadata_offset=epoch
            )
            while (await connection.call(heartbeat, 60_000)).is_fenced:
                assert epoch >= 0


@pytest.mark.full
async def test_health_names_a_thousand_brokers_whose_ca_was_removed_too_early(tmp_path):
    layout = Layout(
        controller_kind=Kind.QUORATE, lightweight_ids=(99,), has_acls=False, fetch_timeout_ms=30_000
    )
    async with MutualTls(tmp_path, layout) as cluster:
        await cluster.start()
        await cluster.operator()
        leader = await cluster.leader()
        async with trio.open_nursery() as nursery:
            for first in range(1_000, 2_000, 100):  # the one real broker responds to health for all of them
                nursery.start_soon(
                    join, cluster, leader, range(first, first + 100), cluster.nodes[99].place.port
                )
        for files in CHANGES.values():
            await cluster.replace(files)

        async def health():
            # Health opens five connections to each broker, and here one process accepts them all.
            ran = await quorate_async("cluster", "health", "--profile", "tls", within_s=cluster.within_s)
            return (
                ran if "The truststore of controllers 1, 2, 3 lacks" in " ".join(ran.output.split()) else None
            )

        ran = await cluster.until(health, "health names all voters")
        assert ran.code == 10
        assert "1009 and 990 more, whose new connections would be rejected" in " ".join(ran.output.split())
        assert "unreachable" not in ran.output
        print(ran.output)  # noqa: T201
