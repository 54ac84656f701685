"""`quorate migrate demo --kafka RELEASE`: migrates an Apache Kafka cluster from ZooKeeper offline.

The servers and clients are Kafka's own, and the steps are the commands of docs/offline-migration.md, each in a process.
"""

import collections
import pathlib
import random
import re
import textwrap
import time
from collections.abc import Sequence
from typing import Final, NamedTuple

import attrs
import trio
import typer

from quorate.cli.demos.runs import chapter, run_until_stopped
from quorate.cli.terminal.output import announce, say
from quorate.local import kafka_distribution, migrating_kafka
from quorate.local.cluster import QUORATE
from quorate.local.migrating_kafka import (
    MigratingKafkaCluster,
    Release,
    initial_controllers,
    output_of,
)
from quorate.local.scratch import scratch_directory
from quorate.metadata.command_errors import Refused
from quorate.network.ports import HeldPorts
from quorate.procedures.offline_migration.formats import BACKUP_FILE, MANIFEST_FILE, Target

NEW_RELEASE: Final = "4.4.0"
_OLD_RELEASES: Final = re.compile(r"(2\.[0-8]|3\.[0-9])\.[0-9]{1,2}")
_CLIENTS: Final = pathlib.Path(__file__).with_name("Orders.java")
_TIMEOUT_S: Final = 1200.0
_OLD_ORDERS: Final = 900
_READ_FIRST: Final = 500
_NEW_ORDERS: Final = 300
_MANIFEST: Final = f"move/{MANIFEST_FILE}"


class Order(NamedTuple):
    """A message, as a client saw it."""

    partition: int
    offset: int
    value: str


def kafka_demo(version: str) -> None:
    """Runs the demo from this Kafka version. Raises `ExplainedError` if Java or a release is missing, or a step
    fails.
    """
    if not _OLD_RELEASES.fullmatch(version):
        raise typer.BadParameter(
            f"{version!r} is not a release from 2.0.0 to 3.9.x; give all three numbers, as in 2.8.2",
            param_hint="--kafka",
        )
    kafka_distribution.java()
    old, new = (
        Release(name, kafka_distribution.from_maven(name, announce)) for name in (version, NEW_RELEASE)
    )

    async def run() -> None:
        with scratch_directory("quorate-migrate-") as directory, HeldPorts() as ports:
            async with migrating_kafka.open_migrating_cluster(
                directory, ports, random.SystemRandom()
            ) as cluster:
                await _Demo(cluster, old, new).run()

    trio.run(run_until_stopped, run, _TIMEOUT_S)


def check_orders(written: Sequence[Order], read: Sequence[Order]) -> None:
    """Raises `Refused` unless the consumer group has read each order exactly once."""
    missed = collections.Counter(written) - collections.Counter(read)
    surplus = collections.Counter(read) - collections.Counter(written)
    if missed or surplus:
        raise Refused(
            "The group did not read each order exactly once.",
            why=f"it missed {missed.total()}, and read {surplus.total()} that it had read or that nobody wrote",
        )


@attrs.define
class _Demo:
    """Runs the steps of the offline migration demo, and records the orders that clients write and read."""

    cluster: MigratingKafkaCluster
    old: Release
    new: Release
    written: list[Order] = attrs.Factory(list)
    read: list[Order] = attrs.Factory(list)
    began: float = attrs.Factory(time.monotonic)

    async def run(self) -> None:
        await self._begin()
        chapter("Stop the brokers")
        await self.cluster.stop(self.cluster.brokers)
        self._print("Both were shut down. ZooKeeper keeps running.")
        await self._convert()
        await self._start()
        await self._resume_clients()
        say(
            f"\nKafka {self.old.version} on ZooKeeper became Kafka {self.new.version} on a quorum, on the same disks, "
            f"in {time.monotonic() - self.began:.0f} s. The group read each of {len(self.written):,} orders once."
        )

    async def _begin(self) -> None:
        cluster = self.cluster
        chapter(f"Apache Kafka {self.old.version} on ZooKeeper")
        for broker in cluster.brokers:
            cluster.configure_broker(broker, {})
        await cluster.start_zookeeper(self.old)
        await cluster.start_kafka(self.old, cluster.brokers)
        self._print(f"A ZooKeeper server and two brokers run in {cluster.directory}.")
        await self._clients(self.old, write=_OLD_ORDERS, read=_READ_FIRST)
        ends = {order.partition: order.offset + 1 for order in self.read}
        self._print(f"A producer wrote {_OLD_ORDERS} orders. The group billing read {_READ_FIRST} of them.")
        self._print(f"It committed: {self._offsets(ends)}.")

    async def _convert(self) -> None:
        cluster = self.cluster
        chapter("Inspect each broker's disks")
        inventories = [f"{broker.name}.json" for broker in cluster.brokers]
        for broker, inventory in zip(cluster.brokers, inventories, strict=True):
            await self._quorate(f"migrate offline inspect {broker.name}/server.properties --out {inventory}")
        chapter("Convert the metadata")
        converted = await self._quorate(
            f"migrate offline convert --zookeeper {cluster.zookeeper.address} --to {Target.KAFKA_4_4} "
            f"--controllers {cluster.voters} --metadata-dir {cluster.metadata_dir.name} "
            f"--out move {' '.join(inventories)}"
        )
        chapter("Restore it on three controllers")
        for controller in cluster.controllers:
            cluster.install_controller(controller, cluster.directory / "move")
            await self._quorate(
                f"storage restore move/{BACKUP_FILE} {controller.name}/{controller.config.name} "
                f"--initial-controllers {initial_controllers(converted)}",
                shown=controller == cluster.controllers[0],
            )
        self._print("The same was done for the other two.")
        chapter("Prepare each broker's disks")
        for broker in cluster.brokers:
            await self._quorate(
                f"migrate offline prepare {broker.name}/server.properties --manifest {_MANIFEST}",
                shown=broker == cluster.brokers[0],
            )
        self._print("The same was done for the other broker.")

    async def _start(self) -> None:
        cluster = self.cluster
        chapter(f"Apache Kafka {self.new.version}, without ZooKeeper")
        await cluster.stop([cluster.zookeeper])
        await cluster.start_controllers()
        await cluster.start_kafka(self.new, cluster.brokers, kraft=True)
        self._print("ZooKeeper is stopped. The controllers and both brokers run.")
        await self._quorate(
            f"migrate offline verify --manifest {_MANIFEST} --bootstrap {cluster.bootstrap} --wait 120"
        )

    async def _resume_clients(self) -> None:
        chapter("The consumer group resumes")
        rest = _OLD_ORDERS - _READ_FIRST + _NEW_ORDERS
        await self._clients(self.new, write=_NEW_ORDERS, read=rest)
        starts = {order.partition: order.offset for order in reversed(self.read[_READ_FIRST:])}
        self._print(f"A producer wrote {_NEW_ORDERS} more orders, and the group read {rest}.")
        self._print(f"It began at: {self._offsets(starts)}.")
        check_orders(self.written, self.read)

    def _offsets(self, offsets: dict[int, int]) -> str:
        partitions = sorted({order.partition for order in self.written})
        return ", ".join(f"offset {offsets.get(index, 0)} of orders-{index}" for index in partitions)

    async def _clients(self, release: Release, *, write: int, read: int) -> None:
        args = (self.cluster.bootstrap, "write", str(write), "read", str(read))
        command = release.command("-Dorg.slf4j.simpleLogger.defaultLogLevel=error", _CLIENTS, *args)
        output = await output_of(command, "The Kafka client", self.cluster.directory)
        for kind, partition, offset, value in re.findall(r"(?m)^(written|read) (\d+) (\d+) (\S+)$", output):
            (self.read if kind == "read" else self.written).append(Order(int(partition), int(offset), value))

    async def _quorate(self, line: str, *, shown: bool = True) -> str:
        if shown:
            self._print(f"$ quorate {line}")
        output = await output_of([*QUORATE, *line.split()], f"`quorate {line}`", self.cluster.directory)
        if shown:
            say(textwrap.indent(output.rstrip(), "    "))
        return output

    def _print(self, text: str) -> None:
        say(f"  {text}")
