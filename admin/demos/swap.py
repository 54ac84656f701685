"""`quorate demo --kafka RELEASE`: moves a running Kafka cluster to Quorate controllers, and rolls back.

The servers, the client and the tools of the rollback are Kafka's own. The steps are those of docs/mixed-quorum.md.

    broker-N/       Kafka brokers, which never restart
    controller-N/   Kafka controllers
    quorate-N/      Quorate controllers, with the same ids and addresses
"""

import pathlib
import random
import re
import textwrap
import time
import uuid
from typing import Final

import attrs
import trio
import typer

from quorate.admin.cli.output import announce
from quorate.admin.client.quorum_view import describe_quorum
from quorate.admin.client.session import open_session
from quorate.admin.clusters import kafka_distribution, migrating_kafka
from quorate.admin.clusters.cluster import QUORATE
from quorate.admin.clusters.migrating_kafka import MigratingKafkaCluster, Release, output_of
from quorate.admin.clusters.scratch import scratch_directory
from quorate.admin.clusters.server_process import ServerFiles
from quorate.admin.demos.ledger import LedgerClient
from quorate.admin.demos.runs import chapter, run_until_stopped
from quorate.admin.directories.kraft_log import read_identity as read_kafka_identity
from quorate.admin.directories.offline_log import locate
from quorate.admin.directories.quorate_log import read_identity as quorates_identity
from quorate.admin.ports import HeldPorts
from quorate.library.reporting import CollectedWarnings
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.network.addresses import parse_servers

_RELEASES: Final = re.compile(r"3\.9\.[1-9][0-9]?|4\.[0-4]\.[0-9]{1,2}")
"""The supported Kafka versions. 3.9.0 is excluded, because it cannot format with --no-initial-controllers."""
_STORAGE_TOOL: Final = "kafka.tools.StorageTool"
_QUORUM_TOOL: Final = "org.apache.kafka.tools.MetadataQuorumCommand"
_QUIET: Final = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
_TIMEOUT_S: Final = 1800.0
_STEP_WITHIN_S: Final = 120
_POLL_INTERVAL_S: Final = 0.5
_EVERY_NODE: Final = {
    "controller.listener.names": "CONTROLLER",
    "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    # Six JVMs share one machine, and their pauses must cause neither elections nor fenced brokers.
    "controller.quorum.fetch.timeout.ms": "6000",
    "controller.quorum.election.timeout.ms": "3000",
    "controller.quorum.request.timeout.ms": "6000",
    "broker.session.timeout.ms": "60000",
}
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
        typer.echo(
            f"  All {len(ledger.written):,} acknowledged orders and {len(ledger.created):,} topics are there. "
            f"No broker was restarted. It took {time.monotonic() - self._began:.0f} s."
        )

    async def _start_kafka(self) -> None:
        cluster = self._cluster
        chapter(f"1. Start Apache Kafka {self._release.version}")
        voters = ",".join(
            f"{controller.id}@{controller.address}:{uuid_to_text(random_uuid(self._rng))}"
            for controller in cluster.controllers
        )
        for controller in cluster.controllers:
            self._configure(controller, "controller", "CONTROLLER", {})
            await self._format_kafka(controller, f"--initial-controllers {voters}")
        for broker in cluster.brokers:
            self._configure(broker, "broker", "PLAINTEXT", _SMALL_BROKER)
            await self._format_kafka(broker, "--no-initial-controllers")
        await cluster.start_kafka(self._release, [*cluster.controllers, *cluster.brokers])
        typer.echo(f"  Three controllers and two brokers run in {cluster.directory}.")

    def _configure(self, server: ServerFiles, role: str, listener: str, more: dict[str, str]) -> None:
        node_settings = {
            "process.roles": role,
            "node.id": str(server.id),
            "listeners": f"{listener}://{server.address}",
            "log.dirs": str(server.data),
            "controller.quorum.bootstrap.servers": self._bootstrap,
        }
        server.write({**node_settings, **_EVERY_NODE, **more})

    async def _swap_and_roll_back(self) -> None:
        controllers = self._cluster.controllers
        chapter("2. Replace its controllers with Quorate controllers, one at a time")
        for controller in controllers:
            self._shows_commands = controller == controllers[0]
            await self._replace(controller)
            await self._report_writes(f"Voter {controller.id} runs Quorate.")
            await self._quorate(f"quorum watch --until-healthy --bootstrap {self._bootstrap}")
        chapter("3. Roll back, with Kafka's tools")
        for controller in controllers:
            self._shows_commands = controller == controllers[0]
            await self._roll_back(controller)
            await self._report_writes(f"Voter {controller.id} runs Kafka again.")

    def _replacement(self, kafka: ServerFiles) -> ServerFiles:
        return attrs.evolve(kafka, config=self._cluster.directory / f"quorate-{kafka.id}/quorate.properties")

    async def _replace(self, kafka: ServerFiles) -> None:
        quorate = self._replacement(kafka)
        quorate.config.parent.mkdir()
        config = self._relative(quorate.config)
        await self._quorate(
            f"quorum check-controller {config} --write-from {self._relative(kafka.config)} "
            f"--metadata-log-dir {self._relative(quorate.data)}"
        )
        self._show(f"Kafka controller {kafka.id} stops.")
        await self._cluster.stop([kafka])
        await self._quorate(
            f"storage format {config} --cluster-id {self._cluster_id} --no-initial-controllers"
        )
        self._show(f"$ quorate controller start {config} &")
        await self._cluster.start_controllers([quorate])
        await self._wait_for_observer(quorates_identity(quorate.data).directory_id)
        await self._quorate(
            f"quorum replace-controller {quorate.id} --bootstrap {self._bootstrap} --timeout {_STEP_WITHIN_S}"
        )

    async def _roll_back(self, kafka: ServerFiles) -> None:
        quorate = self._replacement(kafka)
        self._show(f"Quorate controller {quorate.id} stops, and Kafka's old directory is moved aside.")
        await self._cluster.stop([quorate])
        kafka.data.rename(kafka.data.with_name("data-before-the-swap"))
        await self._format_kafka(kafka, "--no-initial-controllers")
        config = self._relative(kafka.config)
        self._show(f"$ kafka-server-start.sh {config} &")
        await self._cluster.start_kafka(self._release, [kafka])
        _, log_directory = locate(kafka.data)
        await self._wait_for_observer(read_kafka_identity(log_directory).directory_id)
        old_directory_id = uuid_to_text(quorates_identity(quorate.data).directory_id)
        await self._quorum_tool(
            f"remove-controller --controller-id {quorate.id} --controller-directory-id {old_directory_id}"
        )
        await self._quorum_tool(f"--command-config {config} add-controller")

    async def _wait_for_observer(self, directory_id: uuid.UUID) -> None:
        """Waits until the leader lists that directory as an observer which has the log as it was at this call."""
        async with open_session(parse_servers(self._bootstrap), reporter=CollectedWarnings()) as session:
            _, quorum = await describe_quorum(session, _STEP_WITHIN_S * 1000)
            committed = quorum.high_watermark
            while not any(
                observer.replica_directory_id == directory_id and observer.log_end_offset >= committed
                for observer in quorum.observers
            ):
                await trio.sleep(_POLL_INTERVAL_S)
                _, quorum = await describe_quorum(session, _STEP_WITHIN_S * 1000)

    async def _report_writes(self, state: str) -> None:
        ledger = await self._client.wait_for_writes()
        typer.echo(
            f"  {state} Acknowledged so far: {len(ledger.written):,} orders, {len(ledger.created):,} topics."
        )

    async def _format_kafka(self, server: ServerFiles, voters_option: str) -> None:
        line = (
            f"format --config {self._relative(server.config)} --cluster-id {self._cluster_id} {voters_option}"
        )
        await self._run("kafka-storage.sh", self._release.command(_QUIET, _STORAGE_TOOL), line)

    async def _quorum_tool(self, args: str) -> None:
        line = f"--bootstrap-controller {self._bootstrap} {args}"
        await self._run("kafka-metadata-quorum.sh", self._release.command(_QUIET, _QUORUM_TOOL), line)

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
            typer.echo(textwrap.indent(text, "  "))
