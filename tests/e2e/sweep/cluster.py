"""A secured quorum with two controller listeners, and one of Kafka's brokers.

CONTROLLER   mutual TLS, for the voters and the administrator
BROKERS      TLS and PLAIN, for the broker, which has a principal of its own
PLAINTEXT    the broker's listener; its anonymous clients have rights on one topic
"""

import pathlib
from typing import Final

from quorate.admin.text.config_text import properties_text
from quorate.cli.terminal.command import credentials_from
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.mixed import manual
from tests.e2e.mixed.cluster import Cell, MixedCluster
from tests.rigs.nodes import Kind, Node
from tests.rigs.secured import Certificates, jaas_config_entry

TOPIC: Final = "stream"
SESSION_S: Final = 12
FETCH_TIMEOUT_S: Final = 4
LOGINS_KEY: Final = "listener.name.brokers.plain.sasl.jaas.config"
METRICS_KEY: Final = "quorate.metrics.listener"
_SWEPT_ID: Final = 3
_PASSWORD: Final = "of the broker"


class SweptCluster(MixedCluster):
    """Voter 3 is Quorate's. `others` is the kind of the other two."""

    def __init__(self, directory: pathlib.Path, others: Kind) -> None:
        super().__init__(
            directory, Cell(controller_kind=others, brokers=1, fetch_timeout_ms=FETCH_TIMEOUT_S * 1000)
        )
        self.second_ports = {id: self.new_port() for id in self.places}
        self.metrics = Address(LOOPBACK, self.new_port())
        self.trusted = Certificates(self.directory / "trusted")
        self.foreign = Certificates(self.directory / "foreign")
        self._keystore = self.trusted.issue("controller.pem", LOOPBACK, common_name="controller")
        self.client_config = self._client_file(self.trusted, "admin")
        self._login = credentials_from(self.client_config)
        self.denied_logins = {
            "no-acl": credentials_from(self._client_file(self.trusted, "stranger")),
            "foreign-certificate": credentials_from(self._client_file(self.foreign, "admin")),
            "no-certificate": credentials_from(self._client_file(self.trusted, None)),
            "no-tls": None,
        }

    @property
    def swept(self) -> Node:
        return self.nodes[_SWEPT_ID]

    @property
    def others(self) -> list[Node]:
        return [voter for voter in self.voters if voter is not self.swept]

    @property
    def login_options(self) -> tuple[str, ...]:
        return "--command-config", str(self.client_config)

    def may_exit(self, node: Node) -> bool:
        return node.id == _SWEPT_ID

    @property
    def _truststore(self) -> dict[str, str]:
        return {"ssl.truststore.type": "PEM", "ssl.truststore.location": str(self.trusted.authority)}

    def _client_file(self, issuer: Certificates, user: str | None) -> pathlib.Path:
        settings = {"security.protocol": "SSL", **self._truststore}
        if user is not None:
            keystore = issuer.issue(f"{user}.pem", f"{user}@example.org", common_name=user)
            settings |= {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(keystore)}
        file = issuer.authority.with_name(f"{user or 'anonymous'}.properties")
        file.write_text(properties_text(settings))
        return file

    def settings(self, node: Node) -> dict[str, str]:
        settings = {
            **super().settings(node),
            **self._truststore,
            "listener.security.protocol.map": "CONTROLLER:SSL,BROKERS:SASL_SSL,PLAINTEXT:PLAINTEXT",
            "super.users": "User:controller;User:broker;User:admin",
            "broker.session.timeout.ms": str(SESSION_S * 1000),
            # The sweep reads a voter's directory every few seconds.
            "metadata.log.max.record.bytes.between.snapshots": "16384",
        }
        if node.kind is Kind.BROKER:
            return settings | self._brokers_settings()
        if node.id == _SWEPT_ID and node.kind is Kind.QUORATE:
            settings[METRICS_KEY] = str(self.metrics)
        listeners = f"CONTROLLER://{node.place.advertised},BROKERS://{LOOPBACK}:{self.second_ports[node.id]}"
        return settings | {
            "listeners": listeners,
            "advertised.listeners": listeners,
            "controller.listener.names": "CONTROLLER,BROKERS",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": str(self._keystore),
            "listener.name.controller.ssl.client.auth": "required",
            "ssl.principal.mapping.rules": "RULE:^CN=([a-z]+),.*$/$1/,DEFAULT",
            "sasl.enabled.mechanisms": "PLAIN",
            LOGINS_KEY: f'org.apache.kafka.common.security.plain.PlainLoginModule required user_broker="{_PASSWORD}";',
            "allow.everyone.if.no.acl.found": "false",
            "delete.topic.enable": "false",
        }

    def _brokers_settings(self) -> dict[str, str]:
        servers = ",".join(f"{LOOPBACK}:{port}" for port in self.second_ports.values())
        return {
            "controller.listener.names": "BROKERS",
            "controller.quorum.bootstrap.servers": servers,
            "sasl.mechanism.controller.protocol": "PLAIN",
            LOGINS_KEY: jaas_config_entry("broker", _PASSWORD),
            "broker.heartbeat.interval.ms": "1000",
        }

    async def start_with_topic(self) -> None:
        await self.start(with_brokers=False)
        if self.swept.kind is Kind.KAFKA:
            await manual.replace(self, self.swept)
        await self.until(self.has_right_endpoints, "the log has both listeners of each voter")
        await self.brokers[0].start()
        rights = (
            "--allow-principal",
            "User:ANONYMOUS",
            "--operation",
            "All",
            "--resource-pattern-type",
            "prefixed",
        )
        await self.quorate("acls", "add", "--topic", TOPIC, *rights, *manual.reach(self))
        await self.ready()
        await self.quorate("topics", "create", TOPIC, "--bootstrap", self.bootstrap, "--timeout=120")

    async def has_right_endpoints(self) -> bool:
        response = await self.ask(await self.leader(), DESCRIBE_QUORUM)
        nodes = () if response is None else response.nodes
        ports = {listener.port for node in nodes for listener in node.listeners}
        return ports == {*self.second_ports.values(), *(place.port for place in self.places.values())}
