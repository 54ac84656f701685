"""The processes and disks of a drawn cluster, and the operator's `quorate` command."""

import itertools
import pathlib
import re
from collections.abc import Sequence
from typing import Final

import trio

from tests.e2e.disasters.drawing import Drawn
from tests.rigs.cluster import JOINING, Cluster, Layout
from tests.rigs.commands import Ran
from tests.rigs.nodes import Kind

METADATA_LOG: Final = "__cluster_metadata-0"
_TRIES: Final = 6
_VALUE: Final = re.compile(rb"<value-\d+>")
_CONTROLLER_SETTINGS: Final = {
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


def layout_of(drawn: Drawn) -> Layout:
    return Layout(
        version=drawn.release,
        controller_kind=Kind.QUORATE,
        controllers=drawn.controllers,
        first_controller_id=101,
        brokers=len(drawn.brokers),
        first_broker_id=1,
        log_dirs=drawn.log_dirs,
        has_acls=False,
        fetch_timeout_ms=None,
        jvm_options=("-Xms256m",),
        controller_settings=_CONTROLLER_SETTINGS,
        broker_settings=_BROKER_SETTINGS,
    )


class Servers(Cluster):
    """Its quorum always grows from one controller, as after a recovery. `brokers` are those that have their disks."""

    within_s = 600.0

    def __init__(self, drawn: Drawn, directory: pathlib.Path, launcher: Sequence[str]) -> None:
        """`launcher` starts `quorate`, with or without a planted bug."""
        super().__init__(directory, layout_of(drawn))
        self.quorate_launcher = launcher
        self._moves = itertools.count(1)
        for id, place in self.places.items():
            self.nodes[id] = self.new_node(Kind.QUORATE, place)

    async def attempt(self, *words: object, tries: int) -> Ran:
        """Runs `quorate` against the quorum until it succeeds, at most `tries` times."""
        for tried in range(tries):
            await trio.sleep(3 * tried)
            ran = await self.try_quorate(*words, "--bootstrap", self.bootstrap_controllers)
            if ran.code == 0:
                break
        return ran

    # Processes

    @property
    def running_ids(self) -> list[int]:
        """The brokers that were started and not stopped."""
        return [broker.id for broker in self.brokers if broker.running or broker.ended_by_itself]

    async def format_cluster(self) -> None:
        release = self.layout.version.rpartition(".")[0]
        await self.format(self.voters[0], "--standalone", "--release-version", release)
        for id in self.layout.broker_ids:
            await self.add_broker(id)

    async def start_quorum(self) -> None:
        """Starts the first controller on its directory, and adds the others with new ones."""
        first, *others = self.voters
        await self.start_nodes([first.id])
        for node in others:
            await self.format(node, JOINING)
        await self.start_nodes([node.id for node in others])
        for node in others:
            (await self.attempt("quorum", "add-controller", node.id, tries=_TRIES)).checked()

    async def start_nodes(self, ids: Sequence[int]) -> None:
        """Returns when they listen. Kafka's brokers do so once they are unfenced."""
        for id in ids:
            await self.nodes[id].start()
        for id in ids:
            await self.until(self.nodes[id].listens, f"{self.nodes[id]} listens")

    async def stop_broker(self, id: int, *, kill: bool = False) -> None:
        if kill:
            self.nodes[id].kill()
        await self.nodes[id].stop(self.within_s)

    def crashes(self) -> list[str]:
        exited = [
            f"{node} has exited:\n{node.last_output()}" for node in self.all_nodes if node.ended_by_itself
        ]
        return exited + [
            f"{node} has logged a traceback" for node in self.voters if node.has_logged("Traceback")
        ]

    # Disks

    def move_aside(self, path: pathlib.Path) -> pathlib.Path:
        """Lost disks are only moved too, because they help to explain a failure."""
        aside = self.directory / "aside"
        aside.mkdir(exist_ok=True)
        name = "-".join(path.relative_to(self.directory).parts)
        return path.rename(aside / f"{next(self._moves)}-{name}")

    def partition_files(self) -> dict[pathlib.Path, bytes]:
        """The files of all replicas on the surviving disks, except those that their broker is deleting."""
        return {
            path: path.read_bytes()
            for broker in self.brokers
            for path in broker.files.home.glob("data*/*/*")
            if path.parent.name != METADATA_LOG and not path.parent.name.endswith("-delete")
        }

    def values_on_disks(self) -> set[str]:
        """It searches the bytes, so that the judge does not depend on Quorate's reader of segments."""
        return {
            one.decode() for content in self.partition_files().values() for one in _VALUE.findall(content)
        }
