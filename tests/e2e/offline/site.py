"""A cluster in ZooKeeper mode with data of every kind, what its clients see, and an operator's commands."""

import contextlib
import hashlib
import pathlib
import random
import subprocess
from collections.abc import AsyncIterator, Iterator
from typing import Final

import trio
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import pkcs12
from kazoo.client import KazooClient

from quorate.admin.text.config_text import properties_text
from quorate.local import certificates
from quorate.local.migrating_kafka import (
    MigratingKafkaCluster,
    Release,
    open_migrating_cluster,
    output_of,
)
from quorate.local.server_process import ServerFiles
from quorate.metadata.command_errors import Refused
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.rigs.commands import quorate_async
from tests.rigs.jvms import release, release_with_sasl

PASSWORD: Final = "a-password"
TOKEN_SECRET: Final = "a-token-secret"
_ENCODER_SECRET: Final = "an-encoder-secret"
_SCRAM: Final = "org.apache.kafka.common.security.scram.ScramLoginModule required"
_DIGEST_MD5: Final = "org.apache.zookeeper.server.auth.DigestLoginModule required"
_ADMIN_LOGIN: Final = f'{_SCRAM} username="admin" password="{PASSWORD}";'
_CLIENT_LOGIN: Final = "listener.name.client.scram-sha-256.sasl.jaas.config"
_PLAIN_USERS: Final = "listener.name.client.plain.sasl.jaas.config"
_PLAIN: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"
QUIET: Final = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
_WITHIN_S: Final = 600.0


class Site:
    """Users log in with SCRAM on the listener CLIENT. `tls`: both listeners have TLS, and brokers log in too."""

    def __init__(
        self, cluster: MigratingKafkaCluster, old: Release, ports: list[int], clients: trio.Process, tls: bool
    ) -> None:
        self.cluster, self.old, self.tls = cluster, old, tls
        self.directory = cluster.directory
        self.admin_config = self.directory / "admin.properties"
        self.zookeeper_login: dict[str, str] = {}
        """The settings that Quorate's commands need besides the brokers'."""
        self.leftovers: dict[str, str] = {}
        """Broker settings that the old release ignores."""
        self._client_ports = dict(zip(cluster.brokers, ports, strict=True))
        self._clients = clients

    async def quorate(self, *parts: str | pathlib.Path) -> str:
        """Returns the output of a command, or raises Refused. A text is split into words."""
        command = [
            word for part in parts for word in (part.split() if isinstance(part, str) else [str(part)])
        ]
        ran = await quorate_async(*command, cwd=self.directory)
        ran.noted_in(self.directory)
        if ran.code:
            raise Refused(f"{' '.join(command)} has exited with code {ran.code}.", why=ran.output)
        return ran.output

    async def ask(self, *words: object) -> list[str]:
        """The result of a command of Clients.java."""
        return await ask_clients(self._clients, self.directory, *words)

    async def view(self) -> list[str]:
        """All that clients see, once every replica is in sync."""
        await self.ask("brokers", len(self.cluster.brokers))
        await self.ask("in-sync")
        token = (self.directory / "token").read_text().split()
        logins = {
            "alice": ("alice", PASSWORD, "false"),
            "token": (*token, "true"),
            "stranger": ("alice", "wrong", "false"),
            "current": ("alice", "current", "plain"),
            "revoked": ("alice", "revoked", "plain"),
        }
        seen = await self.ask("show")
        return seen + [f"{name} {(await self.ask('login', *login))[0]}" for name, login in logins.items()]

    def protect_znodes(self) -> str:
        """Brokers log in to ZooKeeper, and set ACLs. Returns the options that all JVMs need for it."""
        jaas = self.directory / "jaas.conf"
        jaas.write_text(
            f'Server {{ {_DIGEST_MD5} user_kafka="{PASSWORD}"; }};\n'
            f'Client {{ {_DIGEST_MD5} username="kafka" password="{PASSWORD}"; }};\n'
        )
        self.zookeeper_login = {
            "quorate.zookeeper.sasl.username": "kafka",
            "quorate.zookeeper.sasl.password": PASSWORD,
        }
        provider = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
        return f"-Djava.security.auth.login.config={jaas} -Dzookeeper.authProvider.1={provider}"

    def zookeeper_config(self) -> pathlib.Path:
        """The file for --zookeeper-config: a broker's, or a copy with the login."""
        config = self.cluster.brokers[0].config
        if not self.zookeeper_login:
            return config
        copy = self.directory / "zookeeper-login.properties"
        copy.write_text(config.read_text() + properties_text(self.zookeeper_login))
        return copy

    async def fill(self) -> None:
        """Starts the old cluster, and gives it its data."""
        cluster = self.cluster
        self._write_settings()
        await cluster.start_zookeeper(self.old)
        credential = f"SCRAM-SHA-256=[password={PASSWORD}]"
        quota_by_tool = self.old.is_before(2, 6)
        await self._configure("users", "alice", credential + ",producer_byte_rate=1048576" * quota_by_tool)
        if self.tls:
            await self._configure("users", "admin", credential)
        # Stored encrypted.
        users = f'{_PLAIN_USERS}=[{_PLAIN} user_alice="current";]'
        for broker in cluster.brokers:
            await self._configure(
                "brokers", str(broker.id), f"{users},password.encoder.secret={_ENCODER_SECRET}"
            )
        await cluster.start_kafka(self.old, cluster.brokers)
        await self.ask("brokers", len(cluster.brokers))
        if not quota_by_tool:
            await self.ask("quota")
        (self.directory / "token").write_text((await self.ask("token", PASSWORD))[0])
        await self.ask("fill")

    async def stop_brokers(self, *, kill: bool) -> None:
        """Returns when ZooKeeper has none of them."""
        await (self.cluster.kill if kill else self.cluster.stop)(self.cluster.brokers)
        with self.anonymous_client() as zookeeper, trio.fail_after(_WITHIN_S):
            while zookeeper.get_children("/brokers/ids"):  # noqa: ASYNC110
                await trio.sleep(0.2)

    @contextlib.contextmanager
    def anonymous_client(self) -> Iterator[KazooClient]:
        zookeeper = KazooClient(self.cluster.zookeeper.address, timeout=60)
        zookeeper.start(_WITHIN_S)
        try:
            yield zookeeper
        finally:
            zookeeper.stop()
            zookeeper.close()

    def disks(self) -> dict[pathlib.Path, str]:
        """Everything in the brokers' directories, with a digest of each file."""
        return {
            path: f"{path.stat().st_mode:o} {hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else ''}"
            for broker in self.cluster.brokers
            for path in broker.config.parent.rglob("*")
        }

    def stores(self) -> dict[str, str]:
        """The settings of a server's TLS."""
        keystore = {
            "ssl.keystore.type": "PKCS12",
            "ssl.keystore.location": str(self.directory / "node.p12"),
            "ssl.keystore.password": PASSWORD,
        }
        return keystore | self._truststore() if self.tls else {}

    def _truststore(self) -> dict[str, str]:
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.directory / "ca.pem")}

    async def _configure(self, kind: str, name: str, values: str) -> None:
        """With the old release's own tool, so that the znodes have its format."""
        words = ["--zookeeper", self.cluster.zookeeper.address, "--alter", "--add-config", values]
        command = self.old.command(
            QUIET, "kafka.admin.ConfigCommand", *words, "--entity-type", kind, "--entity-name", name
        )
        with trio.fail_after(_WITHIN_S):
            await output_of(command, "kafka-configs", self.directory)

    def _write_settings(self) -> None:
        cluster = self.cluster
        admin = {"bootstrap.servers": cluster.bootstrap}
        user = {
            "bootstrap.servers": f"{LOOPBACK}:{self._client_ports[cluster.brokers[0]]}",
            "security.protocol": "SASL_SSL" if self.tls else "SASL_PLAINTEXT",
            "sasl.mechanism": "SCRAM-SHA-256",
        }
        if self.tls:
            write_stores(self.directory)
            user |= self._truststore()
            admin = user | admin | {"sasl.jaas.config": _ADMIN_LOGIN}
        self.admin_config.write_text(properties_text(admin))
        (self.directory / "user.properties").write_text(properties_text(user))
        for broker in cluster.brokers:
            cluster.configure_broker(broker, self._broker_settings(broker) | self.leftovers)

    def _broker_settings(self, broker: ServerFiles) -> dict[str, str]:
        authorizer = "auth.SimpleAclAuthorizer" if self.old.is_before(2, 4) else "authorizer.AclAuthorizer"
        settings = {
            "listeners": f"INTERNAL://{broker.address},CLIENT://{LOOPBACK}:{self._client_ports[broker]}",
            "listener.security.protocol.map": "INTERNAL:PLAINTEXT,CLIENT:SASL_PLAINTEXT",
            "inter.broker.listener.name": "INTERNAL",
            "sasl.enabled.mechanisms": "SCRAM-SHA-256",
            "listener.name.client.sasl.enabled.mechanisms": "SCRAM-SHA-256,PLAIN",
            _PLAIN_USERS: f'{_PLAIN} user_alice="revoked";',
            "num.partitions": "3",
            "authorizer.class.name": f"kafka.security.{authorizer}",
            "super.users": "User:ANONYMOUS",
            f"delegation.token.{'master' if self.old.is_before(2, 8) else 'secret'}.key": TOKEN_SECRET,
            "password.encoder.secret": _ENCODER_SECRET,
            "auto.create.topics.enable": "false",
            "transaction.max.timeout.ms": "86400000",  # the open transaction outlasts any test
            "num.network.threads": "1",
            "num.io.threads": "3",
            _CLIENT_LOGIN: f"{_SCRAM};",
        }
        if self.zookeeper_login:
            settings["zookeeper.set.acl"] = "true"
        if self.tls:
            settings |= self.stores() | {
                "listener.security.protocol.map": "INTERNAL:SASL_SSL,CLIENT:SASL_SSL",
                "sasl.mechanism.inter.broker.protocol": "SCRAM-SHA-256",
                "listener.name.internal.scram-sha-256.sasl.jaas.config": _ADMIN_LOGIN,
                "super.users": "User:admin",
            }
        return settings


def write_stores(directory: pathlib.Path) -> None:
    authority, node = certificates.issue()
    (directory / "ca.pem").write_text(authority)
    (directory / "node.pem").write_text(node)
    key = serialization.load_pem_private_key(node.encode(), None)
    certificate = x509.load_pem_x509_certificate(node.encode())
    encryption = serialization.BestAvailableEncryption(PASSWORD.encode())
    (directory / "node.p12").write_bytes(
        pkcs12.serialize_key_and_certificates(b"node", key, certificate, None, encryption)
    )


@contextlib.asynccontextmanager
async def new_site(
    directory: pathlib.Path, version: str, rng: random.Random, *, tls: bool = False
) -> AsyncIterator[Site]:
    """A site at which nothing runs yet but the clients."""
    source = pathlib.Path(__file__).with_name("Clients.java")
    command = release("3.9.2").command(
        QUIET, source, directory / "admin.properties", directory / "user.properties"
    )
    old = release_with_sasl(version) if tls else release(version)
    with HeldPorts() as ports:
        async with (
            open_migrating_cluster(directory, ports, rng) as cluster,
            java_clients(command, directory) as clients,
        ):
            yield Site(cluster, old, [ports.reserve(rng) for _ in cluster.brokers], clients, tls)


@contextlib.asynccontextmanager
async def java_clients(command: list[str], directory: pathlib.Path) -> AsyncIterator[trio.Process]:
    with (directory / "clients.log").open("ab") as log:
        clients = await trio.lowlevel.open_process(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log
        )
        try:
            yield clients
        finally:
            clients.kill()
            with trio.CancelScope(shield=True):
                await clients.wait()
                for pipe in filter(None, (clients.stdin, clients.stdout)):
                    await pipe.aclose()


async def ask_clients(clients: trio.Process, directory: pathlib.Path, *words: object) -> list[str]:
    """Sends a command to the process of `java_clients`, and returns the lines before its "ok"."""
    assert clients.stdin is not None
    assert clients.stdout is not None
    await clients.stdin.send_all(f"{' '.join(map(str, words))}\n".encode())
    output = b"\n"
    with trio.fail_after(_WITHIN_S):
        while not output.endswith((b"\nok\n", b"\nfailed\n")):
            more = await clients.stdout.receive_some()
            assert more, (directory / "clients.log").read_text()
            output += more
    *lines, verdict = output.decode().splitlines()[1:]
    assert verdict == "ok", "\n".join(lines)
    return lines
