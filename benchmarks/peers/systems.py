"""Three nodes of each system on loopback. All flush a write on a majority before they acknowledge it.

Settings are the defaults, or those of the sample configuration and the start scripts, with these exceptions:

- Kafka, ZooKeeper and etcd log only warnings. Kafka would log every write.
- Failure detection takes an hour, so that a suspended cluster keeps its leader, whose JVM is the warm one. etcd counts
  ticks and needs no such setting. `ensembles` suspends nothing, and keeps the usual timeouts.
- ZooKeeper accepts any number of connections from one host, and has no admin server.
- `kafka-no-linger` has controller.quorum.append.linger.ms=0. Kafka's default delays each batch by 25 ms.
- For the mixed load, controllers have an authorizer, long broker sessions, and the same metadata.version.
"""

import abc
import contextlib
import http.client
import importlib.metadata
import json
import pathlib
import platform
import random
import re
import shutil
import socket
import subprocess
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import attrs
import trio
from kazoo.client import KazooClient

from benchmarks import load
from benchmarks.kafka_controllers import LEVEL, kafka_controllers
from benchmarks.load import WITHIN_S
from benchmarks.options import THIS_TREE, InvalidOptions
from benchmarks.peers import mixed_load
from benchmarks.peers.sessions import KEY, EtcdSession, KafkaSession, Session, ZooKeeperSession
from quorate.cluster.node_client import RequestOptions, call_node, failure_text
from quorate.local.child_process import ChildProcess
from quorate.local.cluster import QUORATE, NodeProcess
from quorate.local.cluster_files import ClusterSpec, NodeFiles, lay_out
from quorate.local.kafka_distribution import from_maven, java
from quorate.local.server_process import (
    ZOOKEEPER_CLASS,
    ServerFiles,
    ServerProcess,
    zookeeper_settings,
)
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import random_uuid, uuid_to_text
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.server.reported_quorums import DESCRIBE_QUORUM

_IDS: Final = (1, 2, 3)
_TIMEOUT_S: Final = 10
_DOWNLOAD_S: Final = 900
_KEEP_LEADER: Final = {"controller.quorum.fetch.timeout.ms": "3600000"}
_NO_LINGER: Final = {"controller.quorum.append.linger.ms": "0"}
_ZOOKEEPER_POM: Final = pathlib.Path(__file__).with_name("zookeeper.xml")


@attrs.frozen(kw_only=True)
class Setup:
    """The releases to measure, and the load that they get."""

    kafka: str
    etcd: str
    """A path, or a name in PATH."""
    is_mixed: bool


class System(abc.ABC):
    """The constructor writes a cluster's files and starts nothing. It raises Refused if a program is missing."""

    version: str
    nodes: Mapping[int, ChildProcess[Any]]
    """By client port."""
    session: Callable[[], Session]
    is_jvm = False

    @abc.abstractmethod
    async def position(self, port: int) -> int | None:
        """The leader's counter of committed changes. None or OSError: this node does not lead."""

    async def prepare(self, port: int) -> None:  # noqa: B027
        """Returns when the leader can take the writes."""


class _Controllers(System):
    _cluster_id: str
    _settings = _KEEP_LEADER

    def __init__(self, setup: Setup) -> None:
        self._is_mixed = setup.is_mixed
        self.session = mixed_load.mixed_sessions() if setup.is_mixed else KafkaSession
        if setup.is_mixed:
            self._settings = self._settings | mixed_load.SETTINGS

    async def position(self, port: int) -> int | None:
        response = await call_node(
            Address(LOOPBACK, port), DESCRIBE_QUORUM, RequestOptions(timeout_ms=_TIMEOUT_S * 1000)
        )
        if failure_text(response) is not None or not response.topics:
            return None
        log = response.topics[0].partitions[0]
        leads = log.error_code is ErrorCode.none and log.leader_id == self.nodes[port].files.id
        return log.high_watermark if leads else None

    async def prepare(self, port: int) -> None:
        writer = await load.find_writer([Address(LOOPBACK, voter) for voter in self.nodes], within_s=WITHIN_S)
        if self._is_mixed:
            with trio.fail_after(WITHIN_S):
                await mixed_load.register_brokers(writer.port, self._cluster_id)


class _InstalledNode(NodeProcess):
    def __init__(self, files: NodeFiles, quorate: Sequence[str]) -> None:
        super().__init__(files)
        self._quorate = quorate

    def _command(self) -> list[str]:
        return [*self._quorate, *super()._command()[len(QUORATE) :]]


class Quorate(_Controllers):
    """The controllers of one installation of Quorate, whose `quorate` command is given. This tree formats them."""

    def __init__(self, directory: pathlib.Path, setup: Setup, command: Sequence[str] = THIS_TREE) -> None:
        super().__init__(setup)
        wanted = ClusterSpec(controllers=len(_IDS), brokers=0, controller_settings=self._settings)
        if setup.is_mixed:
            wanted = attrs.evolve(wanted, metadata_version=LEVEL)
        with HeldPorts() as held:
            files = lay_out(directory, held, random.Random(), wanted)
        self._cluster_id = files.cluster_id
        self.nodes = {node.port: _InstalledNode(node, command) for node in files.controllers}
        self.version = _own_version() if command == THIS_TREE else f"{_version(*command)}, {command[0]}"


class Kafka(_Controllers):
    is_jvm = True

    def __init__(self, directory: pathlib.Path, setup: Setup) -> None:
        super().__init__(setup)
        self.version = f"{setup.kafka}, {_version(_java())}"
        self._cluster_id = uuid_to_text(random_uuid(random.Random()))
        (ports,) = _ports(1)
        nodes = kafka_controllers(directory, from_maven(setup.kafka), self._cluster_id, ports, self._settings)
        self.nodes = {node.files.port: node for node in nodes}


class KafkaWithoutLinger(Kafka):
    _settings = _KEEP_LEADER | _NO_LINGER


class Etcd(System):
    session = EtcdSession

    def __init__(self, directory: pathlib.Path, setup: Setup) -> None:
        program = shutil.which(setup.etcd)
        if program is None:
            raise Refused(
                f"The program {setup.etcd} was not found.",
                remedy="install it (on Debian: etcd-server; from conda-forge: etcd), or name it with --etcd PATH",
            )
        self.version = _version(program).removeprefix("etcd Version: ")
        clients, peers = _ports(2)
        members = ",".join(f"{id}=http://{LOOPBACK}:{port}" for id, port in peers.items())
        self.nodes = {}
        for id in _IDS:
            files = ServerFiles(id=id, port=clients[id], config=directory / f"etcd-{id}" / "etcd.conf")
            files.home.mkdir(parents=True)
            client, peer = f"http://{LOOPBACK}:{clients[id]}", f"http://{LOOPBACK}:{peers[id]}"
            command = [program, f"--name={id}", f"--data-dir={files.data}", f"--initial-cluster={members}"]
            command += [f"--listen-client-urls={client}", f"--advertise-client-urls={client}"]
            command += [f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}"]
            self.nodes[clients[id]] = ServerProcess(files, [*command, "--logger=zap", "--log-level=warn"])

    async def position(self, port: int) -> int | None:
        status = await trio.to_thread.run_sync(self._status, port)
        leads = "leader" in status and status["leader"] == status["header"]["member_id"]
        return int(status["header"]["revision"]) if leads else None

    @staticmethod
    def _status(port: int) -> Any:
        with contextlib.closing(http.client.HTTPConnection(LOOPBACK, port, timeout=_TIMEOUT_S)) as connection:
            connection.request("POST", "/v3/maintenance/status", "{}")
            return json.load(connection.getresponse())


class FromZooCfg(System):
    """Both implementations get the same files."""

    session = ZooKeeperSession
    _sync_limit = 5

    def _lay_out(self, directory: pathlib.Path, command: Sequence[str]) -> None:
        clients, peers, elections = _ports(3)
        common = {
            "tickTime": "2000",
            "initLimit": "10",
            "syncLimit": str(self._sync_limit),
            "maxClientCnxns": "0",
        }
        common |= {f"server.{id}": f"{LOOPBACK}:{peers[id]}:{elections[id]}" for id in _IDS}
        self.nodes = {}
        for id in _IDS:
            files = ServerFiles(id=id, port=clients[id], config=directory / f"zookeeper-{id}" / "zoo.cfg")
            files.write(common | zookeeper_settings(files))
            files.data.mkdir()
            (files.data / "myid").write_text(f"{id}\n")
            self.nodes[files.port] = ServerProcess(files, [*command, str(files.config)])

    async def serves(self, port: int) -> bool:
        with contextlib.suppress(OSError):
            return "\nMode: " in await trio.to_thread.run_sync(self._status, port)
        return False

    async def position(self, port: int) -> int | None:
        match = re.search(r"Zxid: (\w+)\nMode: leader", await trio.to_thread.run_sync(self._status, port))
        return int(match[1], 16) if match else None

    async def prepare(self, port: int) -> None:
        await trio.to_thread.run_sync(self._create, port)

    @staticmethod
    def _status(port: int) -> str:
        with (
            socket.create_connection((LOOPBACK, port), _TIMEOUT_S) as connection,
            connection.makefile() as text,
        ):
            connection.sendall(b"srvr")
            return text.read()

    @staticmethod
    def _create(port: int) -> None:
        with contextlib.closing(KazooClient(hosts=f"{LOOPBACK}:{port}")) as client:
            client.start()
            client.create(KEY.decode())
            client.stop()


class Ensemble(FromZooCfg):
    """The members of one installation of Quorate, whose `quorate` command is given."""

    def __init__(self, directory: pathlib.Path, command: Sequence[str]) -> None:
        self.version = _version(*command).removeprefix("quorate ")
        self._lay_out(directory, [*command, "zookeeper", "start"])


class ZooKeeper(FromZooCfg):
    is_jvm = True

    def __init__(self, directory: pathlib.Path) -> None:
        command = [_java(), "-Xmx1000m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        class_path = _zookeeper_class_path(directory)
        command += ["-cp", class_path, ZOOKEEPER_CLASS]
        (release,) = re.findall(r"zookeeper-([\d.]+)\.jar", class_path)
        self.version = f"{release}, {_version(_java())}"
        self._lay_out(directory, command)


class _ZooKeeperKeepingLeader(ZooKeeper):
    _sync_limit = 1800


SYSTEMS: Final[Mapping[str, Callable[..., System]]] = {
    "quorate": Quorate,
    "etcd": Etcd,
    "zookeeper": lambda directory, setup: _ZooKeeperKeepingLeader(directory),
    "kafka": Kafka,
    "kafka-no-linger": KafkaWithoutLinger,
}
CONTROLLERS: Final = ("quorate", "kafka", "kafka-no-linger")
"""The systems that can take the mixed load."""


def chosen(names: Sequence[str], setup: Setup) -> dict[str, Callable[[pathlib.Path], System]]:
    """Returns the constructor of each system of `--systems` by its name, or raises InvalidOptions."""
    constructors: dict[str, Callable[[pathlib.Path], System]] = {}
    for text in dict.fromkeys(names):
        name, _, path = text.partition("=")
        program = shutil.which(path)
        if setup.is_mixed and text in SYSTEMS and text not in CONTROLLERS:
            raise InvalidOptions(
                f"--systems {text}: --mixed needs controllers, such as {', '.join(CONTROLLERS)}"
            )
        if text in SYSTEMS:
            constructors[name] = partial(SYSTEMS[name], setup=setup)
        elif program is None:
            raise InvalidOptions(
                f"--systems {text}: give {', '.join(SYSTEMS)}, or NAME=PATH of an executable `quorate` command"
            )
        elif not name or name in SYSTEMS or name in constructors:
            raise InvalidOptions(f"--systems {text}: each system needs a name of its own")
        else:
            constructors[name] = partial(
                Quorate, setup=setup, command=[str(pathlib.Path(program).absolute())]
            )
    return constructors


def _ports(per_node: int) -> list[dict[int, int]]:
    with HeldPorts() as held:
        return [{id: held.reserve(random.Random()) for id in _IDS} for _ in range(per_node)]


def _zookeeper_class_path(directory: pathlib.Path) -> str:
    """Maven downloads the JAR files the first time."""
    if shutil.which("mvn") is None:
        raise Refused("Maven was not found.", remedy="install it (on Debian: maven)")
    listed = directory.absolute() / "class-path"
    command = ["mvn", "-q", "-B", "-f", str(_ZOOKEEPER_POM), "dependency:build-classpath"]
    command.append(f"-Dmdep.outputFile={listed}")
    done = subprocess.run(command, capture_output=True, text=True, timeout=_DOWNLOAD_S, check=False)
    if done.returncode:
        raise Refused("Maven could not download ZooKeeper.", why=done.stdout + done.stderr)
    return listed.read_text().strip()


def _own_version() -> str:
    return f"{importlib.metadata.version('quorate')}, Python {platform.python_version()}"


def _version(*command: str) -> str:
    done = subprocess.run([*command, "--version"], capture_output=True, text=True, check=False)
    return done.stdout.partition("\n")[0]


def _java() -> str:
    try:
        return java()
    except Refused as error:
        remedy = "install Java 25 and Maven 3.10"
        raise Refused("Java was not found.", why=error.why, remedy=remedy) from error
