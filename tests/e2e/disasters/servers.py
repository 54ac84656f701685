"""The processes and disks of a drawn cluster, and the operator's `quorate` command."""

import contextlib
import itertools
import pathlib
import random
import re
from collections.abc import AsyncIterator, Sequence
from typing import Final

import attrs
import trio

from quorate.local.proxy import CLIENTS, Network, Party, Rule
from quorate.metadata.protocol.cluster import MetadataRequest
from quorate.metadata.records import NO_LEADER
from tests.e2e.disasters.drawing import Drawn
from tests.e2e.disasters.mishaps import LOST_CHANGES
from tests.rigs.cluster import Cluster, Layout
from tests.rigs.commands import Ran
from tests.rigs.firewall import Firewall
from tests.rigs.nodes import Kind, Node, Place

METADATA_LOG: Final = "__cluster_metadata-0"
LEADER: Final = 1
"""The broker whose last change of an ISR can be lost, or that gets SIGTERM."""
_PROXIED: Final = Party("the leader and the controllers")
_FETCHERS: Final = Party("the brokers' fetchers of messages and of metadata")
_FETCHER_ID: Final = re.compile(r"broker-\d-fetcher-\d+|raft-client-\d")
_ALL_TOPICS: Final = MetadataRequest(topics=None, allow_auto_topic_creation=False)
_RUNS: Final = "BrokerLifecycleManager"
"""It begins to log once the directories are locked, and goes on until the broker serves."""
_CONTROLLER_ERRORS: Final = ("Traceback", "was fenced early, but its process is alive")
_VALUE: Final = re.compile(rb"<value-\d+>")
_CONTROLLER_SETTINGS: Final = {
    # A busy machine must neither fence a broker nor depose a leader.
    "broker.session.timeout.ms": "15000",
    "controller.quorum.fetch.timeout.ms": "8000",
    "metadata.max.idle.interval.ms": "5000",
}
BROKER_SETTINGS: Final = {
    "auto.create.topics.enable": "false",
    "broker.heartbeat.interval.ms": "1000",
    "broker.session.timeout.ms": "15000",
    "controller.quorum.fetch.timeout.ms": "5000",
    "controller.quorum.request.timeout.ms": "5000",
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
        broker_settings=BROKER_SETTINGS,
    )


class Servers(Cluster):
    """`brokers` are those that have their disks."""

    within_s = 240.0

    def __init__(
        self, drawn: Drawn, directory: pathlib.Path, launcher: Sequence[str], firewall: Firewall | None
    ) -> None:
        """`launcher` starts `quorate`, with or without a planted bug."""
        self._has_proxies = drawn.mishap in LOST_CHANGES
        super().__init__(directory, layout_of(drawn))
        self.quorate_launcher = launcher
        self.unreachable: set[int] = set()
        """The nodes on whose hosts the operator cannot run a command."""
        self.superseded: set[int] = set()
        """The controllers that have not joined the newest quorum."""
        self.lost: dict[int, Node] = {}
        """The brokers that the operator calls lost, until they get new disks."""
        self._firewall = firewall if drawn.has_silent_hosts else None
        self._silences: dict[int, contextlib.ExitStack] = {}
        self._network = Network(random.Random(), _party_of)
        self._voters_proxies = trio.CancelScope()
        self._moves = itertools.count(1)
        for id, place in self.places.items():
            self.nodes[id] = self.new_node(Kind.QUORATE, place)

    def new_place(self, id: int) -> Place:
        place = super().new_place(id)
        if self._has_proxies and id in (LEADER, *self.layout.voter_ids):
            return attrs.evolve(place, advertised_port=self.new_port())
        return place

    def settings(self, node: Node) -> dict[str, str]:
        settings = super().settings(node)
        settings["advertised.listeners"] = settings["listeners"].replace(
            node.files.address, node.place.advertised
        )
        if self._has_proxies and node.id == LEADER:
            settings["replica.lag.time.max.ms"] = "5000"
        return settings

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
        return [broker.id for broker in self.brokers if broker.running or broker.exited_unexpectedly]

    async def format_cluster(self) -> None:
        release = self.layout.version.rpartition(".")[0]
        voters = self.new_voter_list()
        for node in self.voters:
            await self.format(node, "--initial-controllers", voters, "--release-version", release)
        for id in self.layout.broker_ids:
            await self.add_broker(id)

    async def start_nodes(self, ids: Sequence[int]) -> None:
        """Returns when they listen. Kafka's brokers do so once they are unfenced."""
        for id in ids:
            await self.nodes[id].start()
        for id in ids:
            await self.until(self.nodes[id].listens, f"{self.nodes[id]} listens")

    async def until_it_runs(self, broker: Node) -> None:
        """Waits until a broker that was just started has locked its directories. It needs no controller for that."""
        earlier_lines = len(broker.lines())

        async def runs() -> bool:
            return await broker.listens() or any(_RUNS in line for line in broker.lines()[earlier_lines:])

        await self.until(runs, f"{broker} runs")

    async def stop_broker(self, id: int, *, kill: bool = False) -> None:
        if kill:
            self.nodes[id].kill()
        await self.nodes[id].stop(self.within_s)

    def reachable(self, nodes: Sequence[Node]) -> list[Node]:
        return [node for node in nodes if node.id not in self.unreachable]

    async def serve_above(self, leader_epoch: int) -> bool:
        """Tells whether the brokers that respond know only each other, and only higher leader epochs."""
        responding = {broker.id for broker in self.brokers if broker.responds}
        for id in responding:
            metadata = await self.ask(self.nodes[id], _ALL_TOPICS, 10.0)
            if metadata is None or {one.node_id for one in metadata.brokers} != responding:
                return False
            if any(one.leader_epoch <= leader_epoch for topic in metadata.topics for one in topic.partitions):
                return False
        return True

    async def are_isrs_full(self) -> bool:
        metadata = await self.ask(self.nodes[LEADER], _ALL_TOPICS, 10.0)
        return metadata is not None and all(
            partition.leader_id != NO_LEADER and len(partition.isr_nodes) == len(partition.replica_nodes)
            for topic in metadata.topics
            for partition in topic.partitions
        )

    def may_exit(self, node: Node) -> bool:
        return node.id in self.superseded or node.id in self.lost

    def crashes(self) -> list[str]:
        ended = [node for node in self.all_nodes if node.exited_unexpectedly and not self.may_exit(node)]
        exited = [f"{node} has exited:\n{node.last_output()}" for node in ended]
        return exited + [
            f"{node} has logged {text!r}"
            for node in self.voters
            for text in _CONTROLLER_ERRORS
            if node.has_logged(text)
        ]

    # The network

    def disconnect(self, node: Node) -> None:
        """Makes the host of a node unreachable, and silent if the seed says so. Call it before the node is killed."""
        self.unreachable.add(node.id)
        if self._firewall is None or node.pid is None:
            return
        silence = self._silences[node.id] = self._resources.enter_context(contextlib.ExitStack())
        if node.kind is Kind.BROKER:
            # Its clients get their resets after the reboot. Otherwise each would wait for its request timeout.
            silence.enter_context(self._firewall.dropping([node.place.port], hook="input"))
        else:
            silence.enter_context(self._firewall.silencing(node.pid))

    def reconnect(self, node: Node) -> None:
        self.unreachable.remove(node.id)
        if node.id in self._silences:
            self._silences.pop(node.id).close()

    @contextlib.asynccontextmanager
    async def proxies(self) -> AsyncIterator[None]:
        """Only a cluster that is to lose a change of an ISR has any."""
        async with trio.open_nursery() as nursery:
            if self._has_proxies:
                nursery.start_soon(self._run_proxies, [self.nodes[LEADER]], trio.CancelScope())
                nursery.start_soon(self._run_proxies, self.voters, self._voters_proxies)
            yield
            nursery.cancel_scope.cancel()

    async def _run_proxies(self, nodes: Sequence[Node], scope: trio.CancelScope) -> None:
        with scope:
            async with trio.open_nursery() as nursery:
                for node in nodes:
                    nursery.start_soon(
                        self._network.serve, _PROXIED, node.place.advertised_port, node.place.port
                    )

    def cut_off_fetchers(self) -> None:
        """No broker gets metadata, or the leader's messages. Heartbeats and AlterPartition still pass."""
        self._network.separate([_FETCHERS], [_PROXIED], Rule(swallows=True))

    def reconnect_fetchers(self) -> None:
        self._network.heal()

    def remove_voters_proxies(self) -> None:
        """A proxy accepts connections for a dead voter, which `storage recover` would take for a live one."""
        self._voters_proxies.cancel()
        for node in self.voters:
            node.move_to(attrs.evolve(node.place, port=node.place.advertised_port))
            self.configure(node)

    # Disks

    async def replace_disks(self, id: int) -> Node:
        """Returns a lost broker with empty disks. It does not run yet."""
        old = self.lost.pop(id)
        await old.crash()
        self.unreachable.discard(id)
        await self.format(self.new_node(Kind.BROKER, old.place))
        return self.nodes[id]

    def move_aside(self, path: pathlib.Path) -> pathlib.Path:
        """Lost disks are only moved too, because they help to explain a failure."""
        aside = self.directory / "aside"
        aside.mkdir(exist_ok=True)
        name = "-".join(path.relative_to(self.directory).parts)
        return path.rename(aside / f"{next(self._moves)}-{name}")


def _party_of(client_id: str) -> Party:
    return _FETCHERS if _FETCHER_ID.fullmatch(client_id) else CLIENTS


def partition_files(*brokers: Node) -> dict[pathlib.Path, bytes]:
    """Returns the files of all replicas on their disks, except those that a broker is deleting."""
    files = {}
    for path in (path for broker in brokers for path in broker.files.home.glob("data*/*/*")):
        if path.parent.name != METADATA_LOG and not path.parent.name.endswith("-delete"):
            with contextlib.suppress(FileNotFoundError):  # a running broker renames its temporary files
                files[path] = path.read_bytes()
    return files


def values_on(*brokers: Node) -> set[str]:
    """It searches the bytes, so that the judge does not depend on Quorate's reader of segments."""
    return {one.decode() for content in partition_files(*brokers).values() for one in _VALUE.findall(content)}
