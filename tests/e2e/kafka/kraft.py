"""A plain KRaft cluster: Apache Kafka's own controllers and brokers, in as few JVMs as the test allows."""

import contextlib
import pathlib
import random
import time
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.ports import LOOPBACK, HeldPorts
from quorate.metadata.ids import random_uuid, uuid_to_text
from tests.e2e.java.jvm import Jvm

FIRST_BROKER: Final = 101
_WITHIN_S: Final = 300.0
_SETTINGS: Final = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,CLIENT:PLAINTEXT",
    "inter.broker.listener.name": "CLIENT",
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "log.cleaner.dedupe.buffer.size": "8388608",
    # A loaded machine must cause neither elections nor fenced brokers.
    "controller.quorum.election.timeout.ms": "3000",
    "controller.quorum.fetch.timeout.ms": "10000",
    "controller.quorum.request.timeout.ms": "10000",
    "broker.session.timeout.ms": "120000",
    "initial.broker.registration.timeout.ms": "300000",
}
_MODULE: Final = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_USERS: Final = f'{_MODULE} username="admin" password="test" user_admin="test" user_guest="test";'
_LOGINS: Final = {
    "listener.security.protocol.map": "CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.controller.protocol": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.controller.plain.sasl.jaas.config": _USERS,
    "listener.name.client.plain.sasl.jaas.config": _USERS,
    "super.users": "User:admin",
    "delegation.token.secret.key": "test",
}


@attrs.frozen(kw_only=True)
class Kraft:
    """The controllers have the ids 1, 2, …; the brokers 101, 102, …."""

    directory: pathlib.Path
    cluster_id: str
    addresses: Mapping[int, str]
    jvm: Jvm
    """Runs the servers, and Kafka's tools."""
    version: str
    logins: bool
    _apart: dict[int, contextlib.ExitStack] = attrs.Factory(dict)

    @property
    def controllers(self) -> str:
        return ",".join(address for id, address in self.addresses.items() if id < FIRST_BROKER)

    @property
    def brokers(self) -> str:
        return ",".join(address for id, address in self.addresses.items() if id >= FIRST_BROKER)

    def data(self, id: int) -> pathlib.Path:
        return self.directory / f"kafka-{id}"

    def config(self, id: int) -> pathlib.Path:
        return self.directory / f"kafka-{id}.properties"

    def login(self, user: str = "admin") -> list[str]:
        """The options with which a command logs in as admin, or as guest, who has no ACLs."""
        if not self.logins:
            return []
        file = self.directory / f"{user}.properties"
        jaas = f'{_MODULE} username="{user}" password="test";'
        file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={jaas}\n")
        return ["--command-config", str(file)]

    def format(self, id: int, *options: str) -> None:
        ran = self.jvm.run(
            "kafka-storage", ["format", "-t", self.cluster_id, "-c", str(self.config(id)), *options]
        )
        assert ran.exit == 0, f"node {id} was not formatted:\n{ran.out}{ran.err}"

    def start_apart(self, id: int) -> None:
        """Starts a node in its own JVM, so that `kill` can end it."""
        stack = self._apart.setdefault(id, contextlib.ExitStack())
        stack.enter_context(Jvm(self.version, ["-Xmx256m"])).start("kafka.Kafka", str(self.config(id)))

    def kill(self, id: int) -> None:
        self._apart[id].close()


@contextlib.contextmanager
def kraft_cluster(
    directory: pathlib.Path,
    version: str,
    *,
    controllers: int = 1,
    brokers: int = 1,
    static: bool = False,
    logins: bool = False,
    apart: bool = False,
    settings: Mapping[str, str] | None = None,
) -> Iterator[Kraft]:
    """A running cluster, killed at the end of the block.

    static: controller.quorum.voters lists the voters. logins: SASL on all listeners. apart: a JVM for each controller.
    """
    rng = random.Random()
    voters = range(1, controllers + 1)
    with Jvm(version, ["-Xmx1g"]) as jvm, contextlib.ExitStack() as stack:
        with HeldPorts() as held:  # released before the servers bind them
            ids = (*voters, *range(FIRST_BROKER, FIRST_BROKER + brokers))
            addresses = {id: f"{LOOPBACK}:{held.reserve(rng)}" for id in ids}
            cluster_id = uuid_to_text(random_uuid(rng))
            kraft = Kraft(
                directory=directory,
                cluster_id=cluster_id,
                addresses=addresses,
                jvm=jvm,
                version=version,
                logins=logins,
            )
            named = [f"{id}@{addresses[id]}" for id in voters]
            initial = ",".join(f"{voter}:{uuid_to_text(random_uuid(rng))}" for voter in named)
            quorum = (
                {"controller.quorum.voters": ",".join(named)}
                if static
                else {"controller.quorum.bootstrap.servers": kraft.controllers}
            )
            for id in ids:
                how = ["--initial-controllers", initial] if id in voters else ["--no-initial-controllers"]
                _configure(
                    kraft, id, {**_SETTINGS, **(_LOGINS if logins else {}), **quorum, **(settings or {})}
                )
                kraft.format(id, *([] if static else how))
        for id in ids:
            if apart and id in voters:
                stack.callback(kraft.kill, id)
                kraft.start_apart(id)
            else:
                jvm.start("kafka.Kafka", str(kraft.config(id)))
        _wait(kraft, brokers)
        yield kraft


def _configure(kraft: Kraft, id: int, settings: Mapping[str, str]) -> None:
    role, listener = ("controller", "CONTROLLER") if id < FIRST_BROKER else ("broker", "CLIENT")
    own = {
        "node.id": id,
        "process.roles": role,
        "listeners": f"{listener}://{kraft.addresses[id]}",
        "log.dirs": kraft.data(id),
    }
    kraft.config(id).write_text("".join(f"{key}={value}\n" for key, value in {**own, **settings}.items()))


def _wait(kraft: Kraft, brokers: int) -> None:
    """Waits for a leader and for all brokers."""
    tool, *words = (
        ("kafka-broker-api-versions", "--bootstrap-server", kraft.brokers)
        if brokers
        else ("kafka-metadata-quorum", "--bootstrap-controller", kraft.controllers, "describe", "--status")
    )
    deadline = time.monotonic() + _WITHIN_S
    while (ran := kraft.jvm.run(tool, [*kraft.login(), *words])).exit or ran.out.count("(id: ") < brokers:
        assert time.monotonic() < deadline, f"the cluster did not start:\n{ran}\n{kraft.jvm.said()}"
