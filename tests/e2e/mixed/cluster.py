"""A cluster that begins with three of Apache Kafka's controllers, and what a test can ask of its nodes."""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.admin.cli.command import login_from
from quorate.admin.clusters.proxy import Network, Party
from quorate.admin.ports import LOOPBACK, HeldPorts
from quorate.admin.text.config_text import properties_text
from quorate.library.cluster.node_client import RequestOptions, call_node, failure_text
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.protocol.raft import DescribeQuorumResponsePartitionData
from quorate.metadata.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.disasters import jvms
from tests.e2e.faults.parties import party_of
from tests.e2e.java.jvm import Jvm
from tests.e2e.mixed.nodes import QUORATE, WITHIN_S, Kind, Node, Place, kafka_launcher
from tests.rigs.secured import secured
from tests.rigs.waiting import until

VOTER_IDS: Final = (1, 2, 3)
STANDBY_ID: Final = 4
REGISTERED: Final = "Our registration has been persisted"
_FIRST_BROKER_ID: Final = 101
_LOOK_AGAIN_S: Final = 0.25
_KAFKAS_OWN: Final = {
    "num.network.threads": "1",
    "num.io.threads": "2",
    "background.threads": "2",
}
_BROKERS_OWN: Final = {
    "inter.broker.listener.name": "PLAINTEXT",
    "log.cleaner.dedupe.buffer.size": "2097152",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "1",
    "initial.broker.registration.timeout.ms": "600000",
}


@attrs.frozen(kw_only=True)
class Cell:
    """The release and the settings with which a cluster begins."""

    version: str = "4.4.0"
    is_static: bool = False
    is_secured: bool = False
    """The controllers' listener has SASL_SSL."""
    brokers: int = 0
    has_proxies: bool = False
    fetch_timeout_ms: int = 6_000
    heap: str = "256m"
    format_options: tuple[str, ...] = ()
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """All nodes get them."""


@attrs.frozen(kw_only=True)
class Ran:
    exit: int
    output: str


class MixedCluster:
    """`nodes` has the present directory of each node id, and `all_nodes` also those that were replaced."""

    def __init__(self, directory: pathlib.Path, cell: Cell, ports: HeldPorts, tools: Jvm) -> None:
        self.directory = directory
        self.cell = cell
        self.is_static = cell.is_static
        self.nodes: dict[int, Node] = {}
        self.all_nodes: list[Node] = []
        self.quorate_launcher: Sequence[str] = QUORATE
        self._rng = random.Random()
        self._ports = ports
        self._tools = tools
        self.id = _uuid_for_command_line(self._rng)
        self.network = Network(self._rng, party_of)
        self.places = {id: self.new_place(id, is_proxied=cell.has_proxies) for id in VOTER_IDS}
        self._security = secured("sasl_ssl" if cell.is_secured else "plaintext", directory / "certificates")
        self.client_config = directory / "client.properties"
        self.client_config.write_text(properties_text(self._security.client_settings))
        self._login = login_from(self.client_config)

    # ---- nodes and their files

    @property
    def bootstrap(self) -> str:
        return ",".join(self.places[id].advertised for id in VOTER_IDS)

    @property
    def voters(self) -> list[Node]:
        return [self.nodes[id] for id in VOTER_IDS]

    def of_kind(self, kind: Kind) -> list[Node]:
        """Returns the brokers, or the voters of a kind."""
        return [node for node in self.nodes.values() if node.kind is kind and node.id != STANDBY_ID]

    def new_place(self, id: int, *, is_proxied: bool = False) -> Place:
        port = self._ports.reserve(self._rng)
        return Place(id=id, port=port, advertised_port=self._ports.reserve(self._rng) if is_proxied else port)

    def new_node(self, kind: Kind, place: Place) -> Node:
        """Returns a node with a configuration file and no data. `launch` puts it in its place."""
        home = self.directory / f"{len(self.all_nodes):02}-{kind.value}-{place.id}"
        home.mkdir()
        if kind is Kind.QUORATE:
            launcher = [*self.quorate_launcher, "controller", "start"]
        else:
            launcher = kafka_launcher(self.cell.version, home, self.cell.heap)
        node = Node(kind, place, home, launcher)
        node.configure(self.settings(node))
        self.all_nodes.append(node)
        return node

    def settings(self, node: Node) -> dict[str, str]:
        is_broker = node.kind is Kind.BROKER
        listener = "PLAINTEXT" if is_broker else "CONTROLLER"
        protocol = "SASL_SSL" if self.cell.is_secured else "PLAINTEXT"
        settings = {
            **self._security.node_settings,
            "node.id": str(node.id),
            "process.roles": "broker" if is_broker else "controller",
            "log.dirs" if is_broker else "metadata.log.dir": str(node.files.data),
            "listeners": f"{listener}://{LOOPBACK}:{node.place.port}",
            "advertised.listeners": f"{listener}://{node.place.advertised}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": f"CONTROLLER:{protocol},PLAINTEXT:PLAINTEXT",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            # The clients of the brokers do not log in.
            "super.users": "User:node;User:admin;User:ANONYMOUS",
            "controller.quorum.fetch.timeout.ms": str(self.cell.fetch_timeout_ms),
            "controller.quorum.election.timeout.ms": str(self.cell.fetch_timeout_ms // 3),
            "controller.quorum.request.timeout.ms": str(self.cell.fetch_timeout_ms),
            # A busy machine must not fence a broker.
            "broker.session.timeout.ms": "600000",
        }
        if self.is_static and node.kind is not Kind.QUORATE:
            voters = (f"{id}@{self.places[id].advertised}" for id in VOTER_IDS)
            settings["controller.quorum.voters"] = ",".join(voters)
        else:
            settings["controller.quorum.bootstrap.servers"] = self.bootstrap
        if node.kind is not Kind.QUORATE:
            settings |= {**_KAFKAS_OWN, "log.dirs": str(node.files.data)}
        if self.cell.is_secured:
            settings["sasl.enabled.mechanisms"] = "PLAIN"
        if is_broker:
            settings |= _BROKERS_OWN
        return settings | dict(self.cell.settings)

    async def launch(self, node: Node, *format_options: str) -> None:
        """Formats the node's directory with the tool of its kind, and starts it."""
        config = str(node.files.config)
        if node.kind is Kind.QUORATE:
            await self.quorate("storage", "format", config, "--cluster-id", self.id, *format_options)
        else:
            await self.tool(
                "kafka-storage", "format", "--config", config, "--cluster-id", self.id, *format_options
            )
        self.nodes[node.id] = node
        await node.start()

    async def found(self) -> None:
        """Starts Kafka's controllers and brokers, and waits until all have registered."""
        listed = (
            f"{id}@{self.places[id].advertised}:{_uuid_for_command_line(self._rng)}" for id in VOTER_IDS
        )
        voter_options = () if self.is_static else ("--initial-controllers", ",".join(listed))
        for id in VOTER_IDS:
            voter = self.new_node(Kind.KAFKA, self.places[id])
            await self.launch(voter, *voter_options, *self.cell.format_options)
        for id in range(_FIRST_BROKER_ID, _FIRST_BROKER_ID + self.cell.brokers):
            broker = self.new_node(Kind.BROKER, self.new_place(id))
            await self.launch(broker, *(() if self.is_static else ("--no-initial-controllers",)))
        await self.until(lambda: all(one.has_logged(REGISTERED) for one in self.voters), "voters register")
        brokers = self.of_kind(Kind.BROKER)
        await self.until(
            lambda: all(one.has_logged("Kafka Server started") for one in brokers), "brokers run"
        )

    # ---- commands

    @property
    def login_options(self) -> tuple[str, ...]:
        return ("--command-config", str(self.client_config)) if self.cell.is_secured else ()

    async def try_quorate(self, *words: str) -> Ran:
        with trio.fail_after(2 * WITHIN_S):
            done = await trio.run_process(
                [*self.quorate_launcher, *words], capture_stdout=True, capture_stderr=True, check=False
            )
        return self._noted(["quorate", *words], done.returncode, (done.stdout + done.stderr).decode())

    async def quorate(self, *words: str) -> str:
        """Returns the output of a command of Quorate, which must succeed."""
        ran = await self.try_quorate(*words)
        assert ran.exit == 0, f"quorate {' '.join(words)}:\n{ran.output}\n{self.trouble()}"
        return ran.output

    async def try_tool(self, name: str, *words: str) -> Ran:
        done = await trio.to_thread.run_sync(self._tools.run, name, words)
        return self._noted([name, *words], done.exit, done.out + done.err)

    async def tool(self, name: str, *words: str) -> str:
        """Returns the output of one of Kafka's tools, which must succeed."""
        ran = await self.try_tool(name, *words)
        assert ran.exit == 0, f"{name} {' '.join(words)}:\n{ran.output}\n{self.trouble()}"
        return ran.output

    def _noted(self, words: Sequence[str], exit: int, output: str) -> Ran:
        with (self.directory / "commands.log").open("a") as log:
            log.write(f"$ {' '.join(words)}\n{output}[exit code {exit}]\n\n")
        return Ran(exit=exit, output=output)

    # ---- requests

    def options(self, node: Node, timeout_s: float) -> RequestOptions:
        security = None if node.kind is Kind.BROKER else self._login
        return RequestOptions(timeout_ms=int(timeout_s * 1000), security=security)

    async def ask(self, node: Node, request: Any, timeout_s: float = 60.0) -> Any:
        """Returns the node's response, or None if there is none. The request passes no proxy."""
        response = await call_node(node.place.address, request, self.options(node, timeout_s))
        return response if failure_text(response) is None else None

    async def report_of(self, node: Node) -> DescribeQuorumResponsePartitionData | None:
        """Returns the node's DescribeQuorum, if it leads and has committed in its epoch."""
        response = await self.ask(node, DESCRIBE_QUORUM, 10.0) if node.responds else None
        if response is None or not response.topics:
            return None
        report: DescribeQuorumResponsePartitionData = response.topics[0].partitions[0]
        is_leader = report.error_code is ErrorCode.none and report.leader_id == node.id
        return report if is_leader and report.high_watermark >= 0 else None

    async def report(self) -> DescribeQuorumResponsePartitionData:
        """Waits for a leader, and returns its DescribeQuorum."""

        async def look() -> DescribeQuorumResponsePartitionData | None:
            for node in self.voters:
                report = await self.report_of(node)
                if report is not None:
                    return report
            return None

        report: DescribeQuorumResponsePartitionData = await self.until(look, "a voter leads")
        return report

    async def leader(self) -> Node:
        return self.nodes[(await self.report()).leader_id]

    async def until(self, condition: Callable[[], Any], what: str, within_s: float = WITHIN_S) -> Any:
        """Returns the first true result. It fails at once if a node of Kafka exits."""

        def look() -> Any:
            self.check_kafka_runs()
            return condition()

        return await until(
            look,
            lambda: f"still waiting until {what}\n{self.trouble()}",
            within_s=within_s,
            every_s=_LOOK_AGAIN_S,
        )

    def check_kafka_runs(self) -> None:
        for node in self.all_nodes:
            if node.kind is not Kind.QUORATE:
                assert not node.ended_by_itself, f"{node} has exited:\n{node.last_output()}"

    def trouble(self) -> str:
        return "\n".join(f"--- {node.files.log}\n{node.last_output()}" for node in self.nodes.values())


def party(node: Node) -> Party:
    return Party(f"controller-{node.id}")


def _uuid_for_command_line(rng: random.Random) -> str:
    """Kafka's tools would take an id that begins with a dash for an option."""
    while True:
        text = uuid_to_text(random_uuid(rng))
        if not text.startswith("-"):
            return text


@contextlib.asynccontextmanager
async def mixed_cluster(directory: pathlib.Path, cell: Cell) -> AsyncIterator[MixedCluster]:
    """Yields a running cluster of Kafka's nodes alone. All nodes are killed at the end."""
    with HeldPorts() as ports, Jvm(cell.version, ["-Xmx192m", *jvms.archive_flags(cell.version)]) as tools:
        cluster = MixedCluster(directory, cell, ports, tools)
        try:
            async with background() as proxies:
                for place in cluster.places.values() if cell.has_proxies else ():
                    target = Party(f"controller-{place.id}")
                    await proxies.start(cluster.network.serve, target, place.advertised_port, place.port)
                await cluster.found()
                yield cluster
        finally:
            with trio.CancelScope(shield=True):
                for node in cluster.all_nodes:
                    await node.crash()
    for broker in cluster.of_kind(Kind.BROKER)[:1]:
        await jvms.share_classes(cell.version, broker.files.home)


@contextlib.asynccontextmanager
async def background() -> AsyncIterator[trio.Nursery]:
    """Yields a nursery whose tasks end with the block. A single error is raised as it is, not in a group."""
    try:
        async with trio.open_nursery() as nursery:
            yield nursery
            nursery.cancel_scope.cancel()
    except ExceptionGroup as group:
        if len(group.exceptions) > 1:
            raise
        raise group.exceptions[0] from None
