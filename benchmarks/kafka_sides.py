"""The same two brokers of Apache Kafka's on two quorums: three of Kafka's controllers, and three of ours."""

import pathlib
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from typing import Final, Protocol

import attrs
import trio

from benchmarks import load
from benchmarks.clusters import resident_mb
from quorate.admin.client.node_client import RequestOptions, call_node, failure_text
from quorate.admin.clusters.cluster import Cluster, NodeProcess
from quorate.admin.clusters.cluster_files import ClusterSpec, lay_out
from quorate.admin.clusters.kafka_distribution import java
from quorate.admin.clusters.kafka_process import KafkaProcess
from quorate.admin.directories.kafka_broker_files import (
    KafkaBrokerFiles,
    KafkaBrokerPlan,
    lay_out_broker,
    write_meta,
)
from quorate.admin.ports import LOOPBACK, HeldPorts
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.network.addresses import Address
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.raft.log.directory import first_snapshot
from quorate.metadata.records import features
from quorate.metadata.records.batch import decode_batches
from quorate.metadata.server.kafka_brokers.fetch import in_kafkas_form

LEVEL: Final = 25
"""metadata.version of both."""
BROKERS: Final = (201, 202)
_CONTROLLERS: Final = (1, 2, 3)
WITHIN_S: Final = 90.0
_CONTROLLER_FLAGS: Final = (
    "-Xmx1g",
    "-Xms1g",
    "-XX:-UseSerialGC",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
)
"""Heap and garbage collector as in Kafka's start scripts."""


class Controller(Protocol):
    """A process of either kind."""

    @property
    def pid(self) -> int | None: ...

    async def start(self) -> None: ...

    def kill(self) -> None: ...

    async def wait(self) -> int: ...


@attrs.define(kw_only=True)
class Side:
    """One quorum with its brokers."""

    controllers: dict[Address, Controller]
    brokers: list[KafkaProcess]

    @property
    def addresses(self) -> list[Address]:
        return list(self.controllers)

    @property
    def broker(self) -> Address:
        return Address(LOOPBACK, self.brokers[0].files.port)

    def controllers_mb(self) -> list[float]:
        return [resident_mb(one.pid) for one in self.controllers.values() if one.pid is not None]

    async def active(self) -> Address:
        """The address of the active controller."""
        return await load.find_writer(self.addresses, within_s=WITHIN_S)

    async def brokers_serve(self) -> None:
        for one in self.brokers:
            await one.start()
        with trio.fail_after(WITHIN_S):
            while True:
                found = await call_node(
                    self.broker, MetadataRequest(topics=()), RequestOptions(timeout_ms=2_000)
                )
                if failure_text(found) is None and len(found.brokers) == len(BROKERS):
                    return
                await trio.sleep(0.1)


MakeSide = Callable[
    [pathlib.Path, str, Mapping[str, str]],
    AbstractAsyncContextManager[tuple[Side, Callable[[], Awaitable[None]]]],
]
"""(directory, Kafka's class path, broker settings) -> a stopped side, and the function that starts its controllers."""


@asynccontextmanager
async def ours(
    directory: pathlib.Path, class_path: str, broker_settings: Mapping[str, str]
) -> AsyncIterator[tuple[Side, Callable[[], Awaitable[None]]]]:
    """Three of our controllers."""
    rng = random.Random()
    with HeldPorts() as held:
        wanted = ClusterSpec(controllers=3, brokers=0, metadata_version=LEVEL)
        files = lay_out(directory / "quorum", held, rng, wanted)
        ports = [held.reserve(rng) for _ in BROKERS]
    plans = _broker_plans(directory, files.cluster_id, files.bootstrap_controllers, ports, broker_settings)
    brokers = [_process(lay_out_broker(plan, rng), class_path) for plan in plans]
    cluster = Cluster(files, NodeProcess)
    controllers: dict[Address, Controller] = {
        Address(LOOPBACK, node.files.port): node for node in cluster.controllers
    }
    try:
        yield Side(controllers=controllers, brokers=brokers), cluster.start
    finally:
        with trio.CancelScope(shield=True):
            await _kill(brokers)
            await cluster.stop()


@asynccontextmanager
async def theirs(
    directory: pathlib.Path, class_path: str, broker_settings: Mapping[str, str]
) -> AsyncIterator[tuple[Side, Callable[[], Awaitable[None]]]]:
    """Three of Kafka's controllers."""
    rng = random.Random()
    cluster_id = uuid_to_text(random_uuid(rng))
    with HeldPorts() as held:
        ports = {id: held.reserve(rng) for id in _CONTROLLERS}
        broker_ports = [held.reserve(rng) for _ in BROKERS]
    found = kafka_controllers(directory, class_path, cluster_id, ports, {})
    plans = _broker_plans(directory, cluster_id, "", broker_ports, {**_voters(ports), **broker_settings})
    brokers = []
    for plan in plans:
        files = lay_out_broker(plan, rng)
        text = files.config.read_text().replace("controller.quorum.bootstrap.servers=\n", "")
        files.config.write_text(text)
        brokers.append(_process(files, class_path))

    async def start() -> None:
        for one in found:
            await one.start()

    controllers: dict[Address, Controller] = {Address(LOOPBACK, one.files.port): one for one in found}
    try:
        yield Side(controllers=controllers, brokers=brokers), start
    finally:
        with trio.CancelScope(shield=True):
            await _kill(brokers)
            await _kill(found)


SIDES: Final[Mapping[str, MakeSide]] = {"kafka": theirs, "quorate": ours}


def kafka_controllers(
    directory: pathlib.Path,
    class_path: str,
    cluster_id: str,
    ports: Mapping[int, int],
    settings: Mapping[str, str],
    flags: Sequence[str] = (),
) -> list[KafkaProcess]:
    """A formatted static quorum that does not run yet. `ports`: by node id. `flags` override those of the JVM."""
    found = []
    for id, port in ports.items():
        files = KafkaBrokerFiles(id=id, port=port, directory=directory / f"controller-{id}")
        data = files.directory / "data"
        data.mkdir(parents=True)
        write_meta(data, cluster_id=cluster_id, broker_id=id, rng=random.Random())
        (data / "bootstrap.checkpoint").write_bytes(_bootstrap())
        values = {
            "node.id": id,
            "process.roles": "controller",
            "listeners": f"CONTROLLER://{LOOPBACK}:{port}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:PLAINTEXT",
            "log.dirs": data,
            **_voters(ports),
            **settings,
        }
        files.config.write_text("".join(f"{key}={value}\n" for key, value in values.items()))
        found.append(_process(files, class_path, *_CONTROLLER_FLAGS, *flags))
    return found


def _voters(ports: Mapping[int, int]) -> dict[str, str]:
    return {"controller.quorum.voters": ",".join(f"{id}@{LOOPBACK}:{port}" for id, port in ports.items())}


def _bootstrap() -> bytes:
    """What `kafka-storage format --release-version` would write."""
    records = features.format_records(LEVEL, features.default_features(LEVEL))
    return b"".join(in_kafkas_form(batch) for batch in decode_batches(first_snapshot(None, records)))


def _broker_plans(
    directory: pathlib.Path,
    cluster_id: str,
    controllers: str,
    ports: Sequence[int],
    settings: Mapping[str, str],
) -> list[KafkaBrokerPlan]:
    return [
        KafkaBrokerPlan(
            id=id,
            port=port,
            directory=directory / f"kafka-{id}",
            cluster_id=cluster_id,
            controllers=controllers,
            replication=len(BROKERS),
            settings=settings,
        )
        for id, port in zip(BROKERS, ports, strict=True)
    ]


def _process(files: KafkaBrokerFiles, class_path: str, *flags: str) -> KafkaProcess:
    return KafkaProcess(
        files,
        java=java(),
        class_path=class_path,
        flags=("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", *flags),
    )


async def _kill(processes: Sequence[KafkaProcess]) -> None:
    for one in processes:
        one.kill()
        await one.wait()
