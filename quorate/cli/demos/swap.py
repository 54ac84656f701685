"""`quorate demo --kafka RELEASE`: moves a running Kafka cluster to Quorate controllers, and rolls back.

The servers and the client are Kafka's own, and the quorum is static. The steps are those of docs/mixed-quorum.md.

    broker-N/       Kafka brokers, which never restart
    controller-N/   Kafka controllers
    quorate-N/      Quorate controllers, with the same ids and addresses
"""

import pathlib
import random
import re
import textwrap
import time
from typing import Final

import attrs
import trio
import typer

from quorate.cli.demos.ledger import LedgerClient
from quorate.cli.demos.runs import chapter, run_until_stopped
from quorate.cli.terminal.output import announce, say
from quorate.local import kafka_distribution, migrating_kafka
from quorate.local.cluster import QUORATE
from quorate.local.migrating_kafka import MigratingKafkaCluster, Release, output_of
from quorate.local.scratch import scratch_directory
from quorate.local.server_process import ServerFiles
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.network.ports import LOOPBACK, HeldPorts

_RELEASES: Final = re.compile(r"3\.9\.[1-9][0-9]?|4\.[0-4]\.[0-9]{1,2}")
_STORAGE_TOOL: Final = "kafka.tools.StorageTool"
_QUIET: Final = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
_MOVE_ATTEMPTS: Final = 5
_TIMEOUT_S: Final = 1800.0
_EVERY_NODE: Final = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    # Six JVMs share one machine, and their pauses must cause neither elections nor fenced brokers.
    "controller.quorum.fetch.timeout.ms": "6000",
    "controller.quorum.election.timeout.ms": "3000",
    "controller.quorum.request.timeout.ms": "6000",
    "broker.session.timeout.ms": "60000",
}
# Kafka ignores this key. With it, --write-from neither warns that monitoring ends, nor takes an exporter's port.
_OWN_METRICS_PORT: Final = {"quorate.metrics.listener": f"{LOOPBACK}:0"}
_SMALL_BROKER: Final = {
    "log.cleaner.enable": "false",
    "initial.broker.registration.timeout.ms": "300000",
}


def swap_demo(version: str) -> None:
    """Runs the demo with this Kafka version.

    Raises `ExplainedError` if Java or the release is missing, a step fails, or a write is lost.
    """
    if not _RELEASES.fullmatch(version):
        raise typer.BadParameter(
            f"{version!r} is not a release from 3.9.1 to 4.4.x; give all three numbers, as in 4.4.0",
            param_hint="--kafka",
        )
    kafka_distribution.java()
    release = Release(version, kafka_distribution.from_maven(version, announce, with_tools=True))
    rng = random.SystemRandom()

    async def run() -> None:
        with scratch_directory("quorate-demo-") as directory, HeldPorts() as ports:
            async with migrating_kafka.open_migrating_cluster(directory, ports, rng) as cluster:
                await _Demo(cluster, release, rng).run()

    trio.run(run_until_stopped, run, _TIMEOUT_S)


class _Demo:
    """Runs the steps of the demo. It prints the commands for the first voter, and the results for all."""

    def __init__(self, cluster: MigratingKafkaCluster, release: Release, rng: random.Random) -> None:
        self._cluster = cluster
        self._release = release
        self._rng = rng
        self._cluster_id = uuid_to_text(random_uuid(rng))
        self._bootstrap = ",".join(controller.address for controller in cluster.controllers)
        self._client = LedgerClient(release, cluster.bootstrap, cluster.directory / "client.log")
        self._began = time.monotonic()
        self._shows_commands = False

    async def run(self) -> None:
        await self._start_kafka()
        await self._client.start()
        try:
            await self._report_writes("A client writes orders and creates topics.")
            await self._swap_and_roll_back()
            chapter("4. Check")
            ledger = await self._client.finish()
        finally:
            self._client.kill()
            with trio.CancelScope(shield=True):
                await self._client.wait()
        ledger.check()
        say(
            f"  All {len(ledger.written):,} acknowledged orders and {len(ledger.created):,} topics are there. "
            f"No broker was restarted. It took {time.monotonic() - self._began:.0f} s."
        )

    async def _start_kafka(self) -> None:
        cluster = self._cluster
        chapter(f"1. Start Apache Kafka {self._release.version}")
        for controller in cluster.controllers:
            self._configure(controller, "controller", "CONTROLLER", _OWN_METRICS_PORT)
            await self._format_kafka(controller)
        for broker in cluster.brokers:
            self._configure(broker, "broker", "PLAINTEXT", _SMALL_BROKER)
            await self._format_kafka(broker)
        await cluster.start_kafka(self._release, [*cluster.controllers, *cluster.brokers])
        say(f"  A static quorum of three controllers, and two brokers, run in {cluster.directory}.")

    def _configure(self, server: ServerFiles, role: str, listener: str, more: dict[str, str]) -> None:
        node_settings = {
            "process.roles": role,
            "node.id": str(server.id),
            "listeners": f"{listener}://{server.address}",
            "log.dirs": str(server.data),
            "controller.quorum.voters": ",".join(
                f"{voter.id}@{voter.address}" for voter in self._cluster.controllers
            ),
        }
        server.write({**node_settings, **_EVERY_NODE, **more})

    async def _swap_and_roll_back(self) -> None:
        controllers = self._cluster.controllers
        chapter("2. Take over its controllers, one at a time")
        for controller in controllers:
            self._shows_commands = controller == controllers[0]
            await self._take_over(controller)
            await self._report_writes(f"Voter {controller.id} runs Quorate.")
            await self._quorate(f"quorum watch --until-healthy --bootstrap {self._bootstrap}")
            if controller == controllers[0]:
                await self._move_leader(controller)
                await self._report_writes(
                    f"Voter {controller.id} leads, with two Kafka voters as its fallback."
                )
        chapter("3. Hand them back to Kafka")
        for controller in controllers:
            self._shows_commands = controller == controllers[0]
            await self._hand_back(controller)
            await self._report_writes(f"Voter {controller.id} runs Kafka again.")
            await self._quorate(f"quorum watch --until-healthy --bootstrap {self._bootstrap}")

    def _replacement(self, kafka: ServerFiles) -> ServerFiles:
        return attrs.evolve(kafka, config=self._cluster.directory / f"quorate-{kafka.id}/quorate.properties")

    async def _take_over(self, kafka: ServerFiles) -> None:
        quorate = self._replacement(kafka)
        quorate.config.parent.mkdir()
        config = self._relative(quorate.config)
        await self._quorate(
            f"quorum check-controller {config} --write-from {self._relative(kafka.config)} "
            f"--metadata-log-dir {self._relative(quorate.data)}"
        )
        self._show(f"Kafka controller {kafka.id} stops.")
        await self._cluster.stop([kafka])
        await self._quorate(f"storage take-over {self._relative(kafka.data)} --config {config}")
        self._show(f"$ quorate controller start {config} &")
        await self._cluster.start_controllers([quorate])

    async def _move_leader(self, voter: ServerFiles) -> None:
        """Repeats the command like an operator, because a busy machine can cost the voter its election."""
        line = f"quorum move-leader {voter.id} --bootstrap {self._bootstrap}"
        for _ in range(_MOVE_ATTEMPTS - 1):
            try:
                return await self._quorate(line)
            except Refused as error:
                self._show(textwrap.indent(error.why or error.what, "  "))
        return await self._quorate(line)

    async def _hand_back(self, kafka: ServerFiles) -> None:
        quorate = self._replacement(kafka)
        self._show(f"Quorate controller {quorate.id} stops.")
        await self._cluster.stop([quorate])
        await self._quorate(
            f"storage hand-back {self._relative(quorate.data)} --into {self._relative(kafka.data)}"
        )
        self._show(f"$ kafka-server-start.sh {self._relative(kafka.config)} &")
        await self._cluster.start_kafka(self._release, [kafka])

    async def _report_writes(self, state: str) -> None:
        ledger = await self._client.wait_for_writes()
        say(f"  {state} Acknowledged so far: {len(ledger.written):,} orders, {len(ledger.created):,} topics.")

    async def _format_kafka(self, server: ServerFiles) -> None:
        line = f"format --config {self._relative(server.config)} --cluster-id {self._cluster_id}"
        await self._run("kafka-storage.sh", self._release.command(_QUIET, _STORAGE_TOOL), line)

    async def _quorate(self, line: str) -> None:
        await self._run("quorate", list(QUORATE), line)

    async def _run(self, name: str, command: list[str], line: str) -> None:
        self._show(f"$ {name} {line}")
        output = await output_of([*command, *line.split()], f"`{name} {line}`", self._cluster.directory)
        self._show(textwrap.indent(output.rstrip(), "  "))

    def _relative(self, path: pathlib.Path) -> pathlib.Path:
        return path.relative_to(self._cluster.directory)

    def _show(self, text: str) -> None:
        if self._shows_commands:
            say(textwrap.indent(text, "  "))
