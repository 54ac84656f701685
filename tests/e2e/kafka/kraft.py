"""A plain KRaft cluster: Apache Kafka's own controllers and brokers, in as few JVMs as the test allows."""

import contextlib
import pathlib
from collections.abc import Iterator
from typing import Any, Final

import attrs
import trio

from quorate.cli.terminal.command import credentials_from
from quorate.network.connection import ClientSecurity
from tests.e2e.java.jvm import Jvm
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.nodes import Node

FIRST_BROKER: Final = 101
_SMALLEST: Final = Layout(controllers=1, brokers=1, first_broker_id=FIRST_BROKER, fetch_timeout_ms=10_000)
_MODULE: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_USERS: Final = f'{_MODULE} username="admin" password="test" user_admin="test" user_guest="test";'
_LOGINS: Final = {
    "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,PLAINTEXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": _USERS,
    "listener.name.plaintext.plain.sasl.jaas.config": _USERS,
    "super.users": "User:admin",
    "delegation.token.secret.key": "test",
}


class Kraft(Cluster):
    """The controllers have the ids 1, 2, …; the brokers 101, 102, …."""

    def __init__(self, directory: pathlib.Path, layout: Layout, host: Jvm | None, *, logins: bool) -> None:
        super().__init__(directory, layout, host)
        self._has_logins = logins

    def settings(self, node: Node) -> dict[str, str]:
        return super().settings(node) | (_LOGINS if self._has_logins else {})

    def client_config(self, user: str = "admin") -> pathlib.Path:
        """Writes the settings with which a client logs in as admin, or as guest, who has no ACLs."""
        file = self.directory / f"{user}.properties"
        jaas = f'{_MODULE} username="{user}" password="test";'
        file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\n")
        return file

    def login(self, user: str = "admin") -> list[str]:
        """Returns the options with which a command logs in."""
        return ["--command-config", str(self.client_config(user))] if self._has_logins else []

    def credentials_at(self, node: Node) -> ClientSecurity | None:
        return credentials_from(self.client_config()) if self._has_logins else None


@contextlib.contextmanager
def kraft_cluster(
    directory: pathlib.Path, version: str, *, logins: bool = False, apart: bool = False, **fields: Any
) -> Iterator[Kraft]:
    """Yields a running cluster to a test that blocks. `fields` are those of `Layout`.

    logins: SASL on all listeners. apart: a JVM for each node, so that the test can kill it.
    """
    layout = attrs.evolve(_SMALLEST, version=version, **fields)
    with contextlib.ExitStack() as stack:
        host = None if apart else stack.enter_context(Jvm(version, ["-Xmx1g", *layout.jvm_options]))
        kraft = stack.enter_context(Kraft(directory, layout, host, logins=logins))
        trio.run(kraft.start)
        yield kraft
