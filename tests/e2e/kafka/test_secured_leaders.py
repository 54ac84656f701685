"""Leader elections on Kafka brokers with SASL_SSL. Brokers and controllers accept different users."""

import os
import pathlib
import shlex
import shutil
from typing import Any

import pytest
import trio

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.network.connection import ClientSecurity
from quorate.network.ports import LOOPBACK
from tests.e2e.conftest import needs
from tests.e2e.kafka.leaders import LONGEST_LOG, expect
from tests.e2e.kafka.messages import produce
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import Ran
from tests.rigs.nodes import Kind, Node
from tests.rigs.secured import ADMIN, NODE_PASSWORD, PASSWORD, USER, jaas_config_entry, secured

pytestmark = [pytest.mark.e2e, pytest.mark.full]


class SecuredCluster(Cluster):
    """The controller accepts only the super user ADMIN as a client, and the brokers only USER."""

    def __init__(self, directory: pathlib.Path, layout: Layout) -> None:
        super().__init__(directory, layout)
        self._security = secured("sasl_ssl", directory / "certificates")
        for user in (ADMIN, USER):
            settings = {**self._security.client_settings, "sasl.jaas.config": jaas_config_entry(user)}
            self.client_config(user).write_text(properties_text(settings))

    def client_config(self, user: str) -> pathlib.Path:
        return self.directory / f"{user}.properties"

    def settings(self, node: Node) -> dict[str, str]:
        settings = {**super().settings(node), **self._security.node_settings}
        for listener, user in (("controller", USER), ("plaintext", ADMIN)):
            key = f"listener.name.{listener}.plain.sasl.jaas.config"
            settings[key] = settings[key].replace(f' user_{user}="{PASSWORD}"', "")
        return settings | {
            "sasl.enabled.mechanisms": "PLAIN",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
        }

    def credentials_at(self, node: Node) -> ClientSecurity | None:
        return credentials_from(self.client_config(USER if node.kind is Kind.BROKER else ADMIN))

    async def run_as(self, user: str, line: str) -> Ran:
        """Runs a command against the nodes that accept the user."""
        bootstrap = self.bootstrap if user == USER else self.bootstrap_controllers
        options = ("--bootstrap", bootstrap, "--command-config", self.client_config(user))
        return await self.try_quorate(*line.split(), *options)

    async def run(self, line: str, user: str = USER) -> Any:
        return (await self.run_as(user, f"{line} --timeout 120 --output json")).checked(0).json()

    async def write(self, topic: str, count: int) -> None:
        login = {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(self._security.authority),
            "sasl.mechanism": "PLAIN",
            "sasl.username": "node",
            "sasl.password": NODE_PASSWORD,
        }
        await trio.to_thread.run_sync(produce, self.bootstrap, topic, ["x"] * count, login)


class MultiListenerCluster(SecuredCluster):
    """Brokers have three more listeners: INTERNAL rejects both users, OPEN ignores certificates, MTLS requires one."""

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node)
        if node.kind is not Kind.BROKER:
            return settings
        listeners = [f"{name}://{LOOPBACK}:{self.new_port()}" for name in ("INTERNAL", "OPEN", "MTLS")]
        users = settings["listener.name.plaintext.plain.sasl.jaas.config"]
        settings["listener.security.protocol.map"] += ",INTERNAL:SASL_SSL,OPEN:SSL,MTLS:SSL"
        return settings | {
            "listeners": ",".join([*listeners, settings["listeners"]]),
            "inter.broker.listener.name": "INTERNAL",
            "listener.name.internal.plain.sasl.jaas.config": users.replace(f' user_{USER}="{PASSWORD}"', ""),
            "listener.name.mtls.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=([a-z]+),.*$/$1/,DEFAULT",
        }

    def certificate_config(self) -> pathlib.Path:
        """Writes the settings of a client with ADMIN's certificate."""
        settings = {
            key: value for key, value in self._security.client_settings.items() if key.startswith("ssl.")
        }
        settings |= {
            "security.protocol": "SSL",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self._security.admin_pem),
        }
        path = self.client_config("certificate")
        path.write_text(properties_text(settings))
        return path


async def recover_the_longest_log(cluster: SecuredCluster) -> None:
    """Brokers 102, 103 and 101 stop with 100, 200 and 300 messages, and the first two return."""
    for broker in (102, 103, 101):
        await cluster.write("long", 100)
        await cluster.nodes[broker].stop(cluster.within_s)
    for broker in (102, 103):
        await cluster.nodes[broker].start()
    await expect(cluster, "long", "offline_replicas", [(101,)])

    election = f"{LONGEST_LOG} --topic long --partition 0"
    refused = (await cluster.run_as(ADMIN, f"{election} --allow-uncertain")).checked(1)
    assert "--broker-command-config" in refused.output

    (elected,) = (await cluster.run(election))["partitions"]
    assert [log["end_offset"] for log in elected["replicas"]] == [None, 100, 200]
    await expect(cluster, "long", "leader_id", [103])


async def test_the_commands_move_leaders_with_a_login_and_the_documented_acls(tmp_path: pathlib.Path) -> None:
    needs("java")
    layout = Layout(
        controller_kind=Kind.QUORATE,
        controllers=1,
        brokers=3,
        level=30,
        controller_settings={"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "18000"},
    )
    async with SecuredCluster(tmp_path, layout) as cluster:
        await cluster.start()
        for line in (
            f"acls add --allow-principal User:{USER} --cluster --operation alter",
            f"acls add --allow-principal User:{USER} --topic long --operation describe",
            "topics create long --replica-assignment 101:102:103 --config min.insync.replicas=1",
        ):
            await cluster.run(line, ADMIN)
        await expect(cluster, "long", "leader_id", [101])

        await cluster.run("brokers demote --id 101")
        await expect(cluster, "long", "leader_id", [102])
        await cluster.run("brokers demote --id 101 --undo")
        await expect(cluster, "long", "leader_id", [101])

        refused = (await cluster.run_as(ADMIN, "brokers wait --id 101 --elect --timeout 60")).checked(1)
        assert "Authentication failed at the brokers" in refused.output

        await recover_the_longest_log(cluster)

        await cluster.nodes[101].start()
        waited = await cluster.run("brokers wait --id 101 --stable 0 --elect")
        assert waited["elected"] == [{"topic": "long", "partition": 0}]
        await expect(cluster, "long", "leader_id", [101])


async def recover_from_a_power_loss(cluster: SecuredCluster) -> None:
    """The controller loses its disk, and broker 101 the last 100 of 200 messages. Broker 102 keeps running."""
    controller, leader = cluster.voters[0], cluster.nodes[101]
    segment = leader.files.data / "long-0" / "00000000000000000000.log"
    await cluster.write("long", 100)
    flushed_size = segment.stat().st_size
    await cluster.write("long", 100)
    await controller.crash()
    await leader.crash()
    os.truncate(segment, flushed_size)
    shutil.rmtree(controller.files.data)

    copies = [
        shutil.copytree(broker.files.data, cluster.directory / f"copy-{broker.id}")
        for broker in cluster.brokers
    ]
    options = ("--config", controller.files.config, "--command-config", cluster.client_config(ADMIN))
    await cluster.quorate("storage", "recover", *copies, *options, "--brokers-running", "--yes")
    await controller.start()
    await leader.start()
    await cluster.ready()


async def test_partitions_recover_uses_the_broker_credentials_and_their_listener(
    tmp_path: pathlib.Path,
) -> None:
    needs("java")
    layout = Layout(
        controller_kind=Kind.QUORATE,
        controllers=1,
        brokers=2,
        level=30,
        controller_settings={"auto.leader.rebalance.enable": "false", "broker.session.timeout.ms": "18000"},
    )
    async with MultiListenerCluster(tmp_path, layout) as cluster:
        await cluster.start()
        for line in (
            f"acls add --allow-principal User:{USER} --topic long --operation describe",
            "topics create long --replica-assignment 101:102 --config min.insync.replicas=2",
        ):
            await cluster.run(line, ADMIN)
        await expect(cluster, "long", "leader_id", [101])
        await recover_from_a_power_loss(cluster)

        refused = (await cluster.run_as(ADMIN, "partitions recover --allow-uncertain --yes")).checked(1)
        assert "--broker-command-config" in refused.output
        await expect(cluster, "long", "leader_id", [-1])

        check = f"quorum check-recovery --wait --broker-command-config {cluster.client_config(USER)}"
        unfinished = (await cluster.run_as(ADMIN, f"{check} --timeout 120 --output json")).checked(10)
        (command,) = unfinished.json()["commands"]

        dry_run = f"partitions recover --dry-run --broker-command-config {cluster.certificate_config()}"
        assert [partition["leader"] for partition in (await cluster.run(dry_run, ADMIN))["partitions"]] == [
            102
        ]

        election = await cluster.try_quorate(*shlex.split(command)[1:], "--yes", "--output", "json")
        (elected,) = election.checked(0).json()["partitions"]
        assert {log["broker"]: log["end_offset"] for log in elected["replicas"]} == {101: 100, 102: 200}
        assert {log["epoch_problem"] for log in elected["replicas"]} == {"no READ permission on the topic"}
        await expect(cluster, "long", "leader_id", [102])
        assert (await cluster.run(check, ADMIN))["finished"]
