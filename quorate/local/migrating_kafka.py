"""Runs a local Apache Kafka cluster that starts on ZooKeeper and can be migrated off it (shell).

    zookeeper/      zoo.cfg, data and log of the ZooKeeper server that comes with the release
    broker-N/       server.properties, data-0, …, and the log; the first broker has two log directories
    controller-N/   controller.properties and the log
    metadata/       the controllers' directories

It only starts and stops servers. `quorate migrate offline` does the move, as it does for an operator.
`quorate demo --kafka` uses the same servers without ZooKeeper.
"""

import contextlib
import pathlib
import random
import re
import shutil
import subprocess
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.local import kafka_distribution
from quorate.local.cluster import isolated_environment
from quorate.local.kafka_process import MAIN_CLASS, errors_or_last_lines, java_command
from quorate.local.server_process import (
    ZOOKEEPER_CLASS,
    ServerFiles,
    ServerProcess,
    start_command,
    zookeeper_settings,
)
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.network.ports import HeldPorts

BROKERS: Final = (1, 2)
CONTROLLERS: Final = (101, 102, 103)
_FAST_START_FLAGS: Final = (
    "-XX:TieredStopAtLevel=1",
    "-XX:+UnlockDiagnosticVMOptions",
    "-XX:-BytecodeVerificationRemote",
)
_LISTENS_WITHIN_S: Final = 300.0
_POLL_INTERVAL_S: Final = 0.2
_SMALL_BROKER: Final = {
    "offsets.topic.num.partitions": "3",
    "offsets.topic.replication.factor": str(len(BROKERS)),
    "transaction.state.log.num.partitions": "3",
    "transaction.state.log.replication.factor": str(len(BROKERS)),
    "transaction.state.log.min.isr": "1",
    "group.initial.rebalance.delay.ms": "0",
    "log.cleaner.dedupe.buffer.size": str(4 * 1024 * 1024),
    "zookeeper.session.timeout.ms": "18000",
    "zookeeper.connection.timeout.ms": "60000",
    "controlled.shutdown.retry.backoff.ms": "200",  # the last broker cannot hand its partitions over
}


@attrs.frozen
class Release:
    """An Apache Kafka version and the class path of its jars."""

    version: str
    class_path: str

    def is_before(self, major: int, minor: int) -> bool:
        return tuple(int(part) for part in self.version.split(".")[:2]) < (major, minor)

    def command(self, *args: str | pathlib.Path) -> list[str]:
        """Returns a Java command line. `args` has JVM options, a class or source file, and its arguments."""
        return [*java_command(kafka_distribution.java(), self.class_path, _FAST_START_FLAGS), *map(str, args)]


class _JavaServer(ServerProcess):
    stop_within_s = 120.0


class MigratingKafkaCluster:
    """Configures, starts and stops the servers of a local Kafka cluster that migrates."""

    def __init__(self, directory: pathlib.Path, ports: HeldPorts, rng: random.Random) -> None:
        def files(id: int, config: str) -> ServerFiles:
            return ServerFiles(id=id, port=ports.reserve(rng), config=directory / config)

        self.directory = directory
        self.zookeeper = files(0, "zookeeper/zoo.cfg")
        self.brokers = [files(id, f"broker-{id}/server.properties") for id in BROKERS]
        self.controllers = [files(id, f"controller-{id}/controller.properties") for id in CONTROLLERS]
        self._processes: dict[ServerFiles, ServerProcess] = {}

    @property
    def bootstrap(self) -> str:
        return ",".join(broker.address for broker in self.brokers)

    @property
    def voters(self) -> str:
        """The controllers, as a comma-separated list of ID@HOST:PORT."""
        return ",".join(f"{controller.id}@{controller.address}" for controller in self.controllers)

    @property
    def metadata_dir(self) -> pathlib.Path:
        return self.directory / "metadata"

    def log_dirs(self, broker: ServerFiles) -> list[pathlib.Path]:
        return [broker.config.with_name(f"data-{n}") for n in range(2 if broker == self.brokers[0] else 1)]

    def configure_broker(self, broker: ServerFiles, settings: Mapping[str, str]) -> None:
        """Writes the broker's configuration for ZooKeeper mode."""
        own = {
            "broker.id": str(broker.id),
            "listeners": f"PLAINTEXT://{broker.address}",
            "log.dirs": ",".join(map(str, self.log_dirs(broker))),
            "zookeeper.connect": self.zookeeper.address,
        }
        broker.write({**own, **_SMALL_BROKER, **settings})

    def install_controller(self, controller: ServerFiles, out: pathlib.Path) -> None:
        """Copies the file that `convert` wrote to `out`, as an operator does."""
        controller.config.parent.mkdir(exist_ok=True)
        shutil.copy(out / f"{controller.name}.properties", controller.config)

    async def start_zookeeper(self, release: Release) -> None:
        files = self.zookeeper
        files.write(zookeeper_settings(files))
        await self._start([_JavaServer(files, release.command(ZOOKEEPER_CLASS, files.config))])

    async def start_kafka(
        self, release: Release, servers: Iterable[ServerFiles], *, kraft: bool = False
    ) -> None:
        """Starts Kafka brokers or controllers. With `kraft`, they use the configuration that `prepare` wrote."""
        configs = {
            server: server.config.with_suffix(".kraft.properties") if kraft else server.config
            for server in servers
        }
        await self._start(
            [_JavaServer(server, release.command(MAIN_CLASS, path)) for server, path in configs.items()]
        )

    async def start_controllers(self, servers: Sequence[ServerFiles] | None = None) -> None:
        """Starts the given Quorate controllers, or by default all of them."""
        chosen = servers or self.controllers
        await self._start(
            [ServerProcess(files, start_command("controller", files.config)) for files in chosen]
        )

    async def stop(self, servers: Iterable[ServerFiles]) -> None:
        """Shuts these servers down, one after the other."""
        for server in servers:
            await self._processes[server].stop()
            del self._processes[server]

    async def kill(self, servers: Iterable[ServerFiles] | None = None) -> None:
        """Kills these servers at once; by default, all that are running."""
        processes = (
            list(self._processes.values()) if servers is None else [self._processes[s] for s in servers]
        )
        for process in processes:
            process.kill()
        for process in processes:
            await process.wait()
            del self._processes[process.files]

    async def _start(self, processes: Sequence[ServerProcess]) -> None:
        earlier = [len(process.lines()) for process in processes]
        for process in processes:
            self._processes[process.files] = process
            await process.start()
        for process, lines in zip(processes, earlier, strict=True):
            await _until_listening(process, lines)


async def _until_listening(server: ServerProcess, earlier_lines: int) -> None:
    with trio.move_on_after(_LISTENS_WITHIN_S):
        while server.running:
            if await server.listens():
                return
            await trio.sleep(_POLL_INTERVAL_S)
    why = f"its last output:\n{errors_or_last_lines(server.lines()[earlier_lines:])}"
    if server.running:
        raise TimedOut(f"{server.name} does not listen after {_LISTENS_WITHIN_S:g} s.", why=why)
    raise Refused(f"{server.name} has exited with code {await server.wait()}.", why=why)


@contextlib.asynccontextmanager
async def open_migrating_cluster(
    directory: pathlib.Path, ports: HeldPorts, rng: random.Random
) -> AsyncIterator[MigratingKafkaCluster]:
    """Yields a cluster with no server started yet, and kills those that still run at the end."""
    cluster = MigratingKafkaCluster(directory, ports, rng)
    try:
        yield cluster
    finally:
        with trio.CancelScope(shield=True):
            await cluster.kill()


def initial_controllers(output: str) -> str:
    """The list ID@HOST:PORT:DIRECTORY_ID,… that an operator copies from the output of `convert`."""
    return ",".join(re.findall(r"\d+@[\d.]+:\d+:[\w-]{22}", output))


async def output_of(command: Sequence[str], name: str, directory: pathlib.Path) -> str:
    """Runs a command in a directory, and returns its stdout and stderr.

    Raises:
        Refused: it failed.
    """
    environment = isolated_environment()
    environment.pop("KAFKA_OPTS", None)  # --write-from would copy the settings of the user's own Kafka
    process = await trio.run_process(
        command,
        capture_stdout=True,
        stderr=subprocess.STDOUT,
        cwd=directory,
        env=environment,
        check=False,
        start_new_session=True,
    )
    output = process.stdout.decode(errors="replace")
    if process.returncode:
        raise Refused(
            f"{name} has exited with code {process.returncode}.", why=f"its output:\n{output[-4000:]}"
        )
    return output
