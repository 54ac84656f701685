"""The processes and disks of a drawn cluster, and the operator's `quorate` command."""

import itertools
import pathlib
import random
import re
import subprocess
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.clusters.cluster import STOP_AT_EOF, QuorateProcess
from quorate.admin.clusters.kafka_distribution import java
from quorate.admin.clusters.kafka_process import KafkaProcess
from quorate.admin.clusters.moving_kafka import ServerFiles
from quorate.admin.directories.kafka_broker_files import KafkaBrokerFiles, KafkaBrokerPlan, lay_out_broker
from quorate.admin.ports import HeldPorts
from quorate.metadata.ids import random_uuid, uuid_to_text
from tests.e2e.disasters import jvms
from tests.e2e.disasters.drawing import THIRD_BROKER, Drawn
from tests.e2e.offline.site import release
from tests.rigs.waiting import until

METADATA_LOG: Final = "__cluster_metadata-0"
_WITHIN_S: Final = 600.0
_TRIES: Final = 6
_VALUE: Final = re.compile(rb"<value-\d+>")
_CONTROLLER_SETTINGS: Final = {
    "process.roles": "controller",
    "controller.listener.names": "CONTROLLER",
    # A busy machine must neither fence a broker nor depose a leader.
    "broker.session.timeout.ms": "30000",
    "controller.quorum.fetch.timeout.ms": "15000",
    "metadata.max.idle.interval.ms": "5000",
}
_BROKER_SETTINGS: Final = {
    "auto.create.topics.enable": "false",
    "broker.heartbeat.interval.ms": "1000",
    "broker.session.timeout.ms": "30000",
    "controller.quorum.fetch.timeout.ms": "15000",
    "controller.quorum.request.timeout.ms": "15000",
    "initial.broker.registration.timeout.ms": "600000",
    "transaction.max.timeout.ms": "86400000",
    "transaction.state.log.min.isr": "1",
    # A wrong retention must strike before the judge reads.
    "log.initial.task.delay.ms": "0",
    "log.retention.check.interval.ms": "2000",
    # These save CPU time.
    "offsets.topic.num.partitions": "2",
    "transaction.state.log.num.partitions": "2",
    "log.index.size.max.bytes": "4096",
    "num.network.threads": "1",
    "num.io.threads": "2",
    "background.threads": "2",
    "group.coordinator.threads": "1",
    "metric.reporters": "",
    "auto.include.jmx.reporter": "false",
}


@attrs.frozen(kw_only=True)
class Result:
    exit_code: int
    transcript: str


class Controller(QuorateProcess[ServerFiles]):
    def __init__(self, files: ServerFiles, launcher: Sequence[str]) -> None:
        super().__init__(files)
        self._launcher = launcher

    def _command(self) -> list[str]:
        return [*self._launcher, "controller", "start", str(self.files.config), STOP_AT_EOF]


class Servers:
    """`launcher`: the words that start `quorate`, with or without a planted bug."""

    def __init__(
        self, drawn: Drawn, directory: pathlib.Path, ports: HeldPorts, launcher: Sequence[str]
    ) -> None:
        self._drawn, self._directory, self._launcher = drawn, directory, launcher
        self._rng = random.Random()
        self._cluster_id = uuid_to_text(random_uuid(self._rng))
        self._broker_ports = {id: ports.reserve(self._rng) for id in (1, 2, THIRD_BROKER)}
        self._moves = itertools.count(1)
        self.brokers: dict[int, KafkaBrokerFiles] = {}
        """Those that have their disks."""
        self.running: dict[int, KafkaProcess] = {}
        self.controllers: list[Controller] = []
        for id in range(101, 101 + drawn.controllers):
            config = directory / f"controller-{id}" / "controller.properties"
            files = ServerFiles(id=id, port=ports.reserve(self._rng), config=config)
            self.controllers.append(Controller(files, launcher))
        self.quorum = ",".join(one.files.address for one in self.controllers)
        for id in drawn.brokers:
            self.format_broker(id)

    # The command

    async def attempt(self, command: str, *arguments: object, tries: int = 1) -> Result:
        """Runs `quorate` until it succeeds, at most `tries` times, and notes each run in commands.log."""
        words = [*command.split(), *map(str, arguments)]
        for tried in range(tries):
            await trio.sleep(3 * tried)
            with trio.fail_after(_WITHIN_S):
                done = await trio.run_process(
                    [*self._launcher, *words],
                    capture_stdout=True,
                    stderr=subprocess.STDOUT,
                    cwd=self._directory,
                    check=False,
                )
            transcript = f"$ quorate {' '.join(words)}\n{done.stdout.decode()}exit code {done.returncode}\n"
            with (self._directory / "commands.log").open("a") as log:
                log.write(f"{transcript}\n")
            if done.returncode == 0:
                break
        return Result(exit_code=done.returncode, transcript=transcript)

    async def quorate(self, command: str, *arguments: object, tries: int = 1) -> None:
        result = await self.attempt(command, *arguments, tries=tries)
        assert result.exit_code == 0, result.transcript

    # Controllers

    async def format_quorum(self) -> None:
        for files in (one.files for one in self.controllers):
            own = {
                "node.id": str(files.id),
                "listeners": f"CONTROLLER://{files.address}",
                "metadata.log.dir": str(files.data),
                "controller.quorum.bootstrap.servers": self.quorum,
            }
            files.write(own | _CONTROLLER_SETTINGS)
        level = self._drawn.release.rpartition(".")[0]
        await self._format(self.controllers[0], "--standalone", "--release-version", level)

    async def start_quorum(self) -> None:
        """Starts the first controller on its directory, and adds the others with new ones."""
        first, *others = self.controllers
        await first.start()
        await _until_listening(first)
        for one in others:
            await self._format(one, "--no-initial-controllers")
            await one.start()
        for one in others:
            await _until_listening(one)
            await self.quorate(
                "quorum add-controller", one.files.id, "--bootstrap", self.quorum, tries=_TRIES
            )

    async def _format(self, controller: Controller, *options: str) -> None:
        await self.quorate(
            "storage format", controller.files.config, "--cluster-id", self._cluster_id, *options
        )

    # Brokers

    def format_broker(self, id: int) -> None:
        plan = KafkaBrokerPlan(
            id=id,
            port=self._broker_ports[id],
            directory=self._directory / f"broker-{id}",
            cluster_id=self._cluster_id,
            controllers=self.quorum,
            log_dirs=self._drawn.log_dirs,
            replication=len(self._drawn.brokers),
            settings=_BROKER_SETTINGS,
        )
        self.brokers[id] = lay_out_broker(plan, self._rng)

    async def launch_broker(self, id: int) -> KafkaProcess:
        files, version = self.brokers[id], self._drawn.release
        flags = jvms.broker_flags(version, files.directory)
        self.running[id] = KafkaProcess(
            files, java=java(), class_path=release(version).class_path, flags=flags
        )
        await self.running[id].start()
        return self.running[id]

    async def start_brokers(self, ids: Iterable[int]) -> None:
        """Returns when they listen. Kafka's brokers do so once they are unfenced."""
        for broker in [await self.launch_broker(id) for id in ids]:
            await _until_listening(broker)

    async def stop_broker(self, id: int, *, kill: bool = False) -> None:
        if kill:
            self.running[id].kill()
        await self.running[id].stop(_WITHIN_S)
        del self.running[id]

    async def kill_all(self) -> None:
        processes = [*self.controllers, *self.running.values()]
        for one in processes:
            one.kill()
        with trio.CancelScope(shield=True):
            for one in processes:
                await one.wait()
        self.running.clear()

    def crashes(self) -> list[str]:
        processes = [*self.controllers, *self.running.values()]
        exited = [f"{one.name} has exited:\n{one.last_output()}" for one in processes if one.ended_by_itself]
        troubled = [one for one in self.controllers if any("Traceback" in line for line in one.lines())]
        return exited + [f"{one.name} has logged a traceback" for one in troubled]

    # Disks

    def metadata_dir(self, broker: int) -> pathlib.Path:
        return self.brokers[broker].directory / "data-0"

    def move_aside(self, path: pathlib.Path) -> pathlib.Path:
        """Lost disks are only moved too, because they help to explain a failure."""
        aside = self._directory / "aside"
        aside.mkdir(exist_ok=True)
        name = "-".join(path.relative_to(self._directory).parts)
        return path.rename(aside / f"{next(self._moves)}-{name}")

    def partition_files(self) -> dict[pathlib.Path, bytes]:
        """The files of all replicas on the surviving disks, except those that their broker is deleting."""
        return {
            path: path.read_bytes()
            for broker in self.brokers.values()
            for path in broker.directory.glob("data-*/*/*")
            if path.parent.name != METADATA_LOG and not path.parent.name.endswith("-delete")
        }

    def values_on_disks(self) -> set[str]:
        """It searches the bytes, so that the judge does not depend on Quorate's reader of segments."""
        return {
            one.decode() for content in self.partition_files().values() for one in _VALUE.findall(content)
        }


async def wait_for_server(
    server: Controller | KafkaProcess, what: str, condition: Callable[[], Awaitable[bool]]
) -> None:
    """Waits for the condition, and fails at once if the server ends."""

    def complaint() -> str:
        return f"{server.name} did not {what}:\n{server.last_output()}"

    async def holds() -> bool:
        assert server.running, complaint()
        return await condition()

    await until(holds, complaint, within_s=_WITHIN_S, every_s=0.5)


async def listens(server: Controller | KafkaProcess) -> bool:
    try:
        stream = await trio.open_tcp_stream("127.0.0.1", server.files.port)
    except OSError:
        return False
    await stream.aclose()
    return True


async def _until_listening(server: Controller | KafkaProcess) -> None:
    await wait_for_server(server, "listen", lambda: listens(server))
