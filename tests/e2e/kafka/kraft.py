"""A plain KRaft cluster: Apache Kafka's own controllers and brokers, in as few JVMs as the test allows."""

import contextlib
import pathlib
import random
import time
from collections.abc import Iterator, Mapping
from typing import Final

import attrs

from quorate.admin.cli.ports import LOOPBACK, HeldPorts
from quorate.metadata.ids import random_uuid, uuid_to_text
from tests.e2e.java.jvm import Jvm

FIRST_BROKER: Final = 101
_WITHIN_S: Final = 300.0
_SETTINGS: Final = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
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


@attrs.frozen(kw_only=True)
class Kraft:
    """The controllers have the ids 1, 2, …; the brokers 101, 102, …."""

    directory: pathlib.Path
    cluster_id: str
    addresses: Mapping[int, str]
    jvm: Jvm
    """Runs the servers, and Kafka's tools."""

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


@contextlib.contextmanager
def kraft_cluster(
    directory: pathlib.Path,
    version: str,
    *,
    controllers: int = 1,
    brokers: int = 1,
    static: bool = False,
    settings: Mapping[str, str] | None = None,
) -> Iterator[Kraft]:
    """A running cluster, killed at the end of the block. `static`: controller.quorum.voters lists the voters."""
    rng = random.Random()
    voters = range(1, controllers + 1)
    with Jvm(version, ["-Xmx1g"]) as jvm:
        with HeldPorts() as held:  # released before the servers bind them
            ids = (*voters, *range(FIRST_BROKER, FIRST_BROKER + brokers))
            addresses = {id: f"{LOOPBACK}:{held.claim(rng)}" for id in ids}
            cluster_id = uuid_to_text(random_uuid(rng))
            kraft = Kraft(directory=directory, cluster_id=cluster_id, addresses=addresses, jvm=jvm)
            named = [f"{id}@{addresses[id]}" for id in voters]
            initial = ",".join(f"{voter}:{uuid_to_text(random_uuid(rng))}" for voter in named)
            quorum = (
                {"controller.quorum.voters": ",".join(named)}
                if static
                else {"controller.quorum.bootstrap.servers": kraft.controllers}
            )
            for id in ids:
                how = ["--initial-controllers", initial] if id in voters else ["--no-initial-controllers"]
                _format(kraft, id, {**_SETTINGS, **quorum, **(settings or {})}, [] if static else how)
        for id in ids:
            jvm.start("kafka.Kafka", str(kraft.config(id)))
        _wait(kraft, brokers)
        yield kraft


def _format(kraft: Kraft, id: int, settings: Mapping[str, str], options: list[str]) -> None:
    role, listener = ("controller", "CONTROLLER") if id < FIRST_BROKER else ("broker", "PLAINTEXT")
    own = {
        "node.id": id,
        "process.roles": role,
        "listeners": f"{listener}://{kraft.addresses[id]}",
        "log.dirs": kraft.data(id),
    }
    kraft.config(id).write_text("".join(f"{key}={value}\n" for key, value in {**own, **settings}.items()))
    words = ["format", "-t", kraft.cluster_id, "-c", str(kraft.config(id)), *options]
    ran = kraft.jvm.run("kafka-storage", words)
    assert ran.exit == 0, f"node {id} was not formatted:\n{ran.out}{ran.err}"


def _wait(kraft: Kraft, brokers: int) -> None:
    """Waits for a leader and for all brokers."""
    tool, *words = (
        ("kafka-broker-api-versions", "--bootstrap-server", kraft.brokers)
        if brokers
        else ("kafka-metadata-quorum", "--bootstrap-controller", kraft.controllers, "describe", "--status")
    )
    deadline = time.monotonic() + _WITHIN_S
    while (ran := kraft.jvm.run(tool, words)).exit or ran.out.count("(id: ") < brokers:
        assert time.monotonic() < deadline, f"the cluster did not start:\n{ran}\n{kraft.jvm.said()}"
