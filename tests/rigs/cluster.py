"""A cluster of processes on loopback, whose nodes are Kafka's or Quorate's.

    async with Cluster(directory, Layout(controller_kind=Kind.QUORATE, brokers=2)) as cluster:
        await cluster.start()
        await (await cluster.leader()).crash()

A test that blocks uses `with`, and calls `trio.run(cluster.start)`. All nodes are killed at the end of the block.
A suite whose nodes need settings of their own overrides `settings`.
"""

import contextlib
import functools
import pathlib
import random
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, Self

import attrs
import trio

from quorate.cluster.node_client import RequestOptions, call_node, failure_text
from quorate.disks.kafka_disks.kafka_broker_files import small_broker_settings, write_meta
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.cluster import QUORATE
from quorate.local.readiness import poll_readiness
from quorate.local.server_process import node_settings
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.metadata.protocol.cluster import DescribeClusterRequest, MetadataRequest
from quorate.metadata.protocol.raft import DescribeQuorumResponsePartitionData
from quorate.network.connection import ClientSecurity
from quorate.network.ports import HeldPorts
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.e2e.java.artifacts import VERSIONS
from tests.e2e.java.jvm import Jvm
from tests.rigs import jvms
from tests.rigs.commands import Ran, quorate_async
from tests.rigs.nodes import WITHIN_S, HostedNode, Kind, Node, Place
from tests.rigs.waiting import until

JOINING: Final = "--no-initial-controllers"
_ACLS: Final = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
}
_LIST_CONTROLLERS: Final = DescribeClusterRequest(endpoint_type=2)
_LIST_BROKERS: Final = MetadataRequest(topics=(), allow_auto_topic_creation=False)
_LOOK_AGAIN_S: Final = 0.2


@attrs.frozen(kw_only=True)
class Layout:
    """The nodes and the settings with which a cluster begins."""

    version: str = VERSIONS[-1]
    """The release of Kafka's nodes and tools."""
    controller_kind: Kind = Kind.KAFKA
    controllers: int = 3
    brokers: int = 0
    """The number of Kafka's brokers."""
    lightweight_ids: tuple[int, ...] = ()
    first_controller_id: int = 1
    first_broker_id: int = 101
    log_dirs: int = 1
    level: int | None = None
    """The metadata.version. None is the newest that `version` supports."""
    format_options: tuple[str, ...] = ()
    is_static: bool = False
    """Whether Kafka's nodes have controller.quorum.voters."""
    has_acls: bool = True
    """Whether the nodes have an authorizer. Clients without a login are super users."""
    fetch_timeout_ms: int | None = 6_000
    """It comes with other timeouts that a busy machine does not exceed. None keeps all of them at their defaults."""
    jvm_options: tuple[str, ...] = ()
    settings: Mapping[str, str] = attrs.field(factory=dict)
    """Settings for all nodes. The next two are for the controllers, and for Kafka's brokers."""
    controller_settings: Mapping[str, str] = attrs.field(factory=dict)
    broker_settings: Mapping[str, str] = attrs.field(factory=dict)

    @property
    def voter_ids(self) -> range:
        return range(self.first_controller_id, self.first_controller_id + self.controllers)

    @property
    def broker_ids(self) -> range:
        return range(self.first_broker_id, self.first_broker_id + self.brokers)


class Cluster:
    """`nodes` has the present directory of each node id, and `all_nodes` also those that were replaced."""

    within_s = WITHIN_S

    def __init__(self, directory: pathlib.Path, layout: Layout, host: Jvm | None = None) -> None:
        """If there is a `host`, Kafka's nodes and tools all run in that JVM."""
        directory.mkdir(parents=True, exist_ok=True)
        self.directory = directory.absolute()
        self.layout = layout
        self.is_static = layout.is_static
        self.cluster_id = new_id()
        self.nodes: dict[int, Node] = {}
        self.all_nodes: list[Node] = []
        self.quorate_launcher: Sequence[str] = QUORATE
        self._host = host
        self._resources = contextlib.ExitStack()
        self._ports = self._resources.enter_context(HeldPorts())
        self.places = {id: self.new_place(id) for id in layout.voter_ids}
        """The places of the voters."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        trio.run(self.__aexit__)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        with self._resources:
            await self.crash_all()

    # ---- nodes and their addresses

    @property
    def voters(self) -> list[Node]:
        return [self.nodes[id] for id in self.places]

    @property
    def brokers(self) -> list[Node]:
        return self.of_kind(Kind.BROKER)

    def of_kind(self, kind: Kind) -> list[Node]:
        """Returns the brokers or the voters of a kind."""
        nodes = self.voters if kind.role == "controller" else self.nodes.values()
        return [node for node in nodes if node.kind is kind]

    @property
    def bootstrap(self) -> str:
        """The addresses of Kafka's brokers."""
        return ",".join(broker.place.advertised for broker in self.brokers)

    @property
    def bootstrap_controllers(self) -> str:
        return ",".join(location.advertised for location in self.places.values())

    def new_port(self) -> int:
        return self._ports.reserve(random.Random())

    def new_place(self, id: int) -> Place:
        port = self.new_port()
        return Place(id=id, port=port, advertised_port=port)

    def new_voter_list(self) -> str:
        """Returns a value for --initial-controllers, with new directory ids."""
        return ",".join(f"{id}@{location.advertised}:{new_id()}" for id, location in self.places.items())

    # ---- files

    def new_node(self, kind: Kind, location: Place) -> Node:
        """Returns a node with a configuration file and no data. `format` puts it in its place."""
        home = self.directory / f"{kind.value}-{location.id}"
        if home.exists():
            home = home.with_suffix(f".{len(self.all_nodes)}")
        if not kind.runs_kafka:
            node = Node(kind, location, home)
            node.use_quorate(self.quorate_launcher)
        elif self._host is None:
            node = Node(kind, location, home)
            node.use_kafka(self.layout.version, self.layout.jvm_options)
        else:
            node = HostedNode(kind, location, home, self._host)
        self.configure(node)
        self.all_nodes.append(node)
        return node

    def configure(self, node: Node) -> None:
        """Writes the node's file, for the quorum as it is now."""
        settings = self.settings(node) | dict(self.layout.settings)
        if node.kind is Kind.BROKER:
            settings.update(self.layout.broker_settings)
        if node.kind.role == "controller":
            settings.update(self.layout.controller_settings)
        node.files.write(settings)

    def settings(self, node: Node) -> dict[str, str]:
        """Returns the node's settings, before those of the layout override them."""
        settings = node_settings(node.kind.role, node.files)
        if node.kind.runs_kafka:
            settings["log.dirs"] = ",".join(map(str, self._log_dirs(node)))
        else:
            settings["metadata.log.dir"] = str(node.files.data)
        if self.has_voter_list(node):
            voters = (f"{id}@{location.advertised}" for id, location in self.places.items())
            settings["controller.quorum.voters"] = ",".join(voters)
        else:
            settings["controller.quorum.bootstrap.servers"] = self.bootstrap_controllers
        if node.kind is Kind.BROKER:
            settings |= small_broker_settings(max(1, self.layout.brokers))
            settings["inter.broker.listener.name"] = "PLAINTEXT"
        if self.layout.has_acls:
            settings |= _ACLS
        if self.layout.fetch_timeout_ms is not None:
            settings |= _long_timeouts(node.kind, self.layout.fetch_timeout_ms)
        return settings

    def has_voter_list(self, node: Node) -> bool:
        """Tells whether the node is configured with controller.quorum.voters."""
        return self.is_static and node.kind.runs_kafka

    def _log_dirs(self, node: Node) -> list[pathlib.Path]:
        count = self.layout.log_dirs if node.kind is Kind.BROKER else 1
        return [node.files.data, *(node.files.home / f"data-{number}" for number in range(1, count))]

    async def format(self, node: Node, *options: str) -> None:
        """Formats the node's directories. Under Quorate's controllers, a broker needs none of Kafka's tools."""
        config, options = str(node.files.config), ("--cluster-id", self.cluster_id, *options)
        if not node.kind.runs_kafka:
            await self.quorate("storage", "format", config, *options)
        elif node.kind is Kind.BROKER and self.layout.controller_kind is Kind.QUORATE:
            for directory in self._log_dirs(node):
                directory.mkdir()
                write_meta(directory, cluster_id=self.cluster_id, broker_id=node.id, rng=random.Random())
        else:
            await self.tool("kafka-storage", "format", "--config", config, *options)
        self.nodes[node.id] = node

    # ---- starting and stopping

    async def launch(self, node: Node, *format_options: str) -> None:
        await self.format(node, *format_options)
        await node.start()

    async def start(self, *, with_brokers: bool = True) -> None:
        """Formats and starts the nodes of the layout, and waits until they are ready."""
        options = self._options_of_first_voters()
        for location in self.places.values():
            await self.format(self.new_node(self.layout.controller_kind, location), *options)
        for id in self.layout.lightweight_ids:
            await self.format(self.new_node(Kind.LIGHTWEIGHT, self.new_place(id)), JOINING)
        for id in self.layout.broker_ids:
            await self.add_broker(id)
        for node in self.nodes.values():
            if with_brokers or node.kind is not Kind.BROKER:
                await node.start()
        await self.ready()
        if self.layout.controller_kind is Kind.QUORATE:
            await self.until(self._have_voters_registered, "voters register")

    def _have_voters_registered(self) -> bool:
        """A voter serves before it has registered. If a test stopped it then, no feature could be upgraded."""
        voters = self.of_kind(Kind.QUORATE)
        images = [LogFiles.at(voter.files.data).image() for voter in voters]
        return all(voter.id in image.cluster.registered_controllers for image in images for voter in voters)

    def _options_of_first_voters(self) -> list[str]:
        options = list(self.layout.format_options)
        if self.layout.level is not None:
            options += ["--feature", f"metadata.version={self.layout.level}"]
        elif self.layout.controller_kind is Kind.QUORATE and self.layout.version != VERSIONS[-1]:
            options += ["--release-version", self.layout.version.rpartition(".")[0]]
        if not self.is_static or self.layout.controller_kind is Kind.QUORATE:
            options += ["--initial-controllers", self.new_voter_list()]
        return options

    async def add_broker(self, id: int) -> Node:
        """Returns a formatted broker of Kafka that does not run yet."""
        broker = self.new_node(Kind.BROKER, self.new_place(id))
        await self.format(broker, *(() if self.is_static else (JOINING,)))
        return broker

    async def ready(self) -> None:
        """Waits until the running voters know their leader, and the running brokers know each other."""
        if self.of_kind(Kind.KAFKA):
            await self.until(lambda: self._know_each_other(self.voters, _LIST_CONTROLLERS), "voters register")
            await self.leader()
        else:
            await self.until(self._are_ours_ready, "Quorate's nodes are ready")
        await self.until(lambda: self._know_each_other(self.brokers, _LIST_BROKERS), "brokers serve")

    async def _are_ours_ready(self) -> bool:
        voters = [node.files for node in self.voters if node.running]
        brokers = [node.files for node in self.of_kind(Kind.LIGHTWEIGHT) if node.running]
        return (await poll_readiness(voters, brokers, self.credentials_at(self.voters[0]))).missing is None

    async def _know_each_other(self, nodes: Sequence[Node], request: Any) -> bool:
        running = [node for node in nodes if node.running]
        ports = {node.place.advertised_port for node in running}
        for node in running:
            response = await self.ask(node, request, 10.0)
            if response is None or ports - {listed.port for listed in response.brokers}:
                return False
        return True

    async def crash_all(self) -> None:
        """Kills all processes at once, like a power failure."""
        processes = [node for node in self.all_nodes if not isinstance(node, HostedNode)]
        for node in processes:
            node.kill()
        with trio.CancelScope(shield=True):
            for node in processes:
                await node.crash()

    # ---- commands, which are noted in commands.log

    @functools.cached_property
    def jvm(self) -> Jvm:
        """The JVM of Kafka's tools. It starts at its first use."""
        if self._host is not None:
            return self._host
        version = self.layout.version
        return self._resources.enter_context(Jvm(version, ["-Xmx384m", *jvms.archive_flags(version)]))

    async def try_quorate(self, *args: object) -> Ran:
        ran = await quorate_async(*args, launcher=self.quorate_launcher, cwd=self.directory)
        return ran.noted_in(self.directory)

    async def quorate(self, *args: object) -> str:
        """Returns the stdout and stderr of a command of Quorate, which must succeed."""
        return self._checked(await self.try_quorate(*args)).output

    async def try_tool(self, name: str, *args: str) -> Ran:
        done = await trio.to_thread.run_sync(self.jvm.run, name, args)
        return Ran(done.exit, done.out, done.err, (name, *args)).noted_in(self.directory)

    async def tool(self, name: str, *args: str) -> str:
        """Returns the stdout of one of Kafka's tools, which must succeed."""
        return self._checked(await self.try_tool(name, *args)).out

    async def admin(self, name: str, *args: str, at: str | None = None) -> str:
        """Runs `tool` against Kafka's brokers, or against the broker with the address `at`."""
        return await self.tool(name, "--bootstrap-server", at or self.bootstrap, *args)

    def _checked(self, ran: Ran) -> Ran:
        assert ran.code == 0, f"{ran.transcript}{self.trouble()}"
        return ran

    # ---- requests

    def credentials_at(self, node: Node) -> ClientSecurity | None:
        """Returns the credentials for requests to this node. A cluster with authentication overrides it."""
        return None

    def options(self, node: Node, timeout_s: float) -> RequestOptions:
        return RequestOptions(timeout_ms=int(timeout_s * 1000), security=self.credentials_at(node))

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

    async def until(self, condition: Callable[[], Any], what: str, within_s: float | None = None) -> Any:
        """Returns the first true result. It fails at once if a node exits."""

        def look() -> Any:
            self.check_alive()
            return condition()

        return await until(
            look,
            lambda: f"still waiting: {what}\n{self.trouble()}",
            within_s=within_s or self.within_s,
            every_s=_LOOK_AGAIN_S,
        )

    def may_exit(self, node: Node) -> bool:
        """Tells whether the suite expects that this node can end by itself."""
        return False

    def check_alive(self) -> None:
        for node in self.all_nodes:
            if not self.may_exit(node):
                assert not node.exited_unexpectedly, f"{node} has exited:\n{node.last_output()}"

    def trouble(self) -> str:
        return "\n".join(f"--- {node.files.log}\n{node.last_output()}" for node in self.nodes.values())


def _long_timeouts(kind: Kind, fetch_timeout_ms: int) -> dict[str, str]:
    timeouts = {
        "controller.quorum.fetch.timeout.ms": str(fetch_timeout_ms),
        "controller.quorum.election.timeout.ms": str(fetch_timeout_ms // 3),
        "controller.quorum.request.timeout.ms": str(fetch_timeout_ms),
        "broker.session.timeout.ms": "600000",
    }
    if kind is Kind.BROKER:
        timeouts["initial.broker.registration.timeout.ms"] = "600000"
    return timeouts


def new_id() -> str:
    """Returns a cluster id or a directory id. Kafka's tools would take a leading dash for an option."""
    while True:
        text = uuid_to_text(random_uuid(random.Random()))
        if not text.startswith("-"):
            return text
