"""Three controllers with mutual TLS and their brokers: their files, and what the active controller has seen.

The controllers are tasks of this process. The brokers are tasks too, or Kafka's in their own JVMs.
"""

import contextlib
import contextvars
import functools
import pathlib
import random
from collections.abc import Iterator
from typing import Any, Final, cast
from unittest import mock

import attrs
import trio

from quorate.controller import main as controller_main
from quorate.controller.state_machine import ControllerMachine
from quorate.disks.kafka_disks.kafka_broker_files import small_broker_settings, write_meta
from quorate.local.cluster_files import NodeFiles
from quorate.local.in_process import NodeTask
from quorate.local.server_process import ServerFiles
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.brokers import BrokerHeartbeatRequest
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.raft.log.layout import segment_base, snapshot_id_of
from quorate.server.node_certificates import NodeCertificates
from tests.e2e.operator_steps.one_process import OWN_HOST, run_command
from tests.e2e.operator_steps.simulated_time import RealTime
from tests.e2e.operator_steps.steps import VOTERS, Edit, History, Part
from tests.rigs import nodes, pki
from tests.rigs.cluster import JOINING, new_id
from tests.rigs.commands import Ran

_OPERATOR: Final = "O"
"""The CA of the commands' certificate, which every controller trusts."""
_NAMES: Final = {"A": "first", "B": "second", "C": "first", _OPERATOR: "operators"}
_OPERATORS_HOST: Final = "127.0.0.200"
_WITH_OLD_FILES: Final = {
    "metadata.log.max.snapshot.interval.ms": "3000",
    "metadata.log.segment.ms": "2000",
    "metadata.max.idle.interval.ms": "1000",
}
_ON_A_BUSY_MACHINE: Final = {
    "controller.quorum.fetch.timeout.ms": "8000",
    "controller.quorum.election.timeout.ms": "2000",
    "controller.quorum.request.timeout.ms": "8000",
}
_CURRENT_HOST: Final = contextvars.ContextVar["Host"]("host")


@functools.cache
def _authority(letter: str) -> pki.Issued:
    return pki.authority(_NAMES[letter])


@attrs.frozen
class _TaskFiles(ServerFiles):
    role: str


@attrs.define(eq=False)
class Host:
    """A node, and the content of its files."""

    id: int
    ip_address: str
    port: int
    home: pathlib.Path
    lists: tuple[int, ...] = ()
    """The ports in its controller.quorum.bootstrap.servers."""
    trusts: str = "A"
    issuer: str = "A"
    process: NodeTask | nodes.Node = attrs.field(init=False)
    machine: ControllerMachine | None = None
    """The state machine of a controller's latest run."""
    certificates: NodeCertificates | None = None
    """The certificates of its latest run, unless it is a Kafka broker."""
    voters_at_start: dict[int, str] = attrs.Factory(dict)
    """The CA of each voter's certificate when this node last started."""

    @property
    def is_voter(self) -> bool:
        return self.id in VOTERS

    @property
    def config(self) -> pathlib.Path:
        return self.home / "node.properties"

    @property
    def has_refused_files(self) -> bool:
        listeners = self.certificates.by_listener.values() if self.certificates else ()
        return any(contexts.has_refused_renewal for contexts in listeners)

    def accepts(self, other: Host) -> bool:
        """Whether each one's truststore has the CA of the other's certificate."""
        return self.issuer in other.trusts and other.issuer in self.trusts


class Cluster:
    """`kafka` is the release of the brokers, or None for lightweight ones."""

    def __init__(
        self, history: History, directory: pathlib.Path, time: RealTime, ports: HeldPorts, kafka: str | None
    ) -> None:
        self.kafka = kafka
        self.session_s = 30 if kafka else 9
        self.fences: list[int] = []
        """The brokers that a leader has fenced, in order."""
        self._unfenced: set[int] = set()
        self._heartbeats: dict[int, int] = {}
        """The leader epoch in which each broker's last heartbeat has arrived."""
        self._history, self._directory, self._time, self._ports = history, directory, time, ports
        self._id = new_id()
        self._unused_ports = {id: self._new_port() for id in VOTERS}
        self.hosts = {id: self._new_host(id) for id in (*VOTERS, *history.brokers)}
        self.voters = [self.hosts[id] for id in VOTERS]
        self.brokers = [self.hosts[id] for id in history.brokers]

    def _new_port(self) -> int:
        return self._ports.reserve(random.Random())

    def _new_host(self, id: int) -> Host:
        """A JVM cannot choose its source address."""
        has_own_address = not self._history.shares_address and (id in VOTERS or not self.kafka)
        ip_address = f"127.0.0.{id + 1}" if has_own_address else LOOPBACK
        return Host(id, ip_address, self._new_port(), self._directory / f"node-{id}")

    # ---- files

    async def format(self, nursery: trio.Nursery) -> None:
        (self._directory / "brokers.properties").write_text("")
        self._write_client_settings()
        initial = ",".join(f"{host.id}@{LOOPBACK}:{host.port}:{new_id()}" for host in self.voters)
        for host in self.hosts.values():
            host.home.mkdir()
            self.edit(host, Edit(trusts=host.trusts, issuer=host.issuer, lists=VOTERS))
            self._configure(host)
            if self.kafka and not host.is_voter:
                place = nodes.Place(id=host.id, port=host.port, advertised_port=host.port)
                host.process = nodes.Node(nodes.Kind.BROKER, place, host.home)
                host.process.use_kafka(self.kafka)
                (host.home / "data").mkdir()
                write_meta(host.home / "data", cluster_id=self._id, broker_id=host.id, rng=random.Random())
                continue
            role = "controller" if host.is_voter else "broker"
            files = _TaskFiles(role, id=host.id, port=host.port, config=host.config)
            host.process = _HostedTask(host, cast(NodeFiles, files), nursery)
            voters = f"--initial-controllers={initial}" if host.is_voter else JOINING
            options = (f"--cluster-id={self._id}", voters)
            (await run_command(self._time, "storage", "format", host.config, *options)).checked()

    def _write_client_settings(self) -> None:
        (self._directory / "key.pem").write_text(pki.issue("operator", _authority(_OPERATOR)).keystore())
        (self._directory / "trust.pem").write_text("".join(_authority(letter).pem for letter in _NAMES))
        settings = {"security.protocol": "SSL", **_store_settings(self._directory)}
        ServerFiles(id=0, port=0, config=self._directory / "controllers.properties").write(settings)

    def edit(self, host: Host, edit: Edit) -> None:
        """Replaces the stores. The port and the list reach the configuration file at the next start."""
        if edit.trusts is not None:
            host.trusts = edit.trusts
            letters = edit.trusts + _OPERATOR * host.is_voter
            _replace(host.home / "trust.pem", "".join(_authority(letter).pem for letter in letters))
        if edit.issuer is not None:
            host.issuer = edit.issuer
            _replace(host.home / "key.pem", pki.issue(f"node-{host.id}", _authority(edit.issuer)).keystore())
        if edit.moves:
            host.port = self._new_port()
        if edit.lists is not None:
            host.lists = tuple(
                voter.port if voter.id in edit.lists else self._unused_ports[voter.id]
                for voter in self.voters
            )

    def _configure(self, host: Host) -> None:
        ports = [voter.port for voter in self.voters] if host.is_voter else host.lists
        listener = f"CONTROLLER://{LOOPBACK}" if host.is_voter else f"PLAINTEXT://{host.ip_address}"
        settings = {
            "node.id": str(host.id),
            "process.roles": "controller" if host.is_voter else "broker",
            "log.dirs": str(host.home / "data"),
            "listeners": f"{listener}:{host.port}",
            "advertised.listeners": f"{listener}:{host.port}",
            "controller.listener.names": "CONTROLLER",
            "listener.security.protocol.map": "CONTROLLER:SSL,PLAINTEXT:PLAINTEXT",
            "controller.quorum.bootstrap.servers": ",".join(f"{LOOPBACK}:{port}" for port in ports),
            "ssl.client.auth": "required",
            "broker.session.timeout.ms": str(self.session_s * 1000),
            "metadata.max.idle.interval.ms": "5000",
            "controller.quorum.retry.backoff.ms": "500",  # each retry of a rejected node costs a handshake
            "quorate.free.space.floor.bytes": "0",
            **_store_settings(host.home),
            **(_ON_A_BUSY_MACHINE if self.kafka else {}),
        }
        if not host.is_voter:
            settings["initial.broker.registration.timeout.ms"] = "3600000"
        if self.kafka and not host.is_voter:
            settings |= small_broker_settings(1)
        elif self._history.has_damage:
            settings |= _WITH_OLD_FILES
        ServerFiles(id=host.id, port=host.port, config=host.config).write(settings)

    def old_files(self, host: Host, part: Part) -> list[pathlib.Path]:
        """Returns the snapshots, or the whole segments, that precede the node's newest snapshot."""
        files = sorted((host.home / "data").rglob("0*"))
        snapshots = [(file, id.offset) for file in files if (id := snapshot_id_of(file.name)) and id.offset]
        if part is Part.SNAPSHOT or not snapshots:
            return [file for file, _ in snapshots[:-1]]
        segments = [(file, base) for file in files if (base := segment_base(file.name)) is not None]
        ends = [base for _, base in segments[1:]]
        return [file for (file, _), end in zip(segments, ends, strict=False) if end <= snapshots[-1][1]]

    # ---- processes and commands

    async def start(self, host: Host) -> None:
        self._configure(host)
        host.machine = None
        host.voters_at_start = {voter.id: voter.issuer for voter in self.voters}
        self._heartbeats.pop(host.id, None)
        await host.process.start()

    async def kill(self, host: Host) -> None:
        host.process.kill()
        await host.process.stop(0)

    async def command(self, *args: object, through: Host | None = None) -> Ran:
        """Runs a command at the voters' current addresses, or at a broker."""
        voters = ",".join(f"{LOOPBACK}:{voter.port}" for voter in self.voters)
        own, other = ("brokers", "controller") if through else ("controllers", "broker")
        OWN_HOST.set(LOOPBACK if self._history.shares_address else _OPERATORS_HOST)
        return await run_command(
            self._time,
            *args,
            f"--bootstrap={f'{through.ip_address}:{through.port}' if through else voters}",
            f"--command-config={self._directory}/{own}.properties",
            f"--{other}-command-config={self._directory}/{other}s.properties",
        )

    # ---- what the controllers have seen

    @contextlib.contextmanager
    def observed(self) -> Iterator[None]:
        """Notes each heartbeat and each fence, since polling could miss a short one."""
        cluster = self

        class ObservedMachine(ControllerMachine):
            def __init__(self, *args: Any, **options: Any) -> None:
                super().__init__(*args, **options)
                _CURRENT_HOST.get().machine = self
                self.follow(lambda: cluster._on_change(self))

            def submit(self, pending: Any) -> None:
                epoch = self.active.active_epoch
                if isinstance(pending.request, BrokerHeartbeatRequest) and epoch is not None:
                    cluster._heartbeats[pending.request.broker_id] = epoch
                super().submit(pending)

        start = NodeCertificates.start

        async def note_and_start(certificates: NodeCertificates, *args: Any, **options: Any) -> None:
            _CURRENT_HOST.get().certificates = certificates
            await start(certificates, *args, **options)

        with (
            mock.patch.object(controller_main, "ControllerMachine", ObservedMachine),
            mock.patch.object(NodeCertificates, "start", note_and_start),
        ):
            yield

    def _on_change(self, machine: ControllerMachine) -> None:
        if machine.active.active_epoch is not None:
            unfenced = {id for id, broker in machine.image.cluster.brokers.items() if not broker.fenced}
            self.fences += sorted(self._unfenced - unfenced)
            self._unfenced = unfenced

    @property
    def unfenced(self) -> frozenset[int]:
        return frozenset(self._unfenced)

    def _machine(self, host: Host) -> ControllerMachine | None:
        return host.machine if host.process.running else None

    def _active_epoch(self, host: Host) -> int:
        machine = self._machine(host)
        return (machine and machine.active.active_epoch) or 0

    @property
    def leader(self) -> Host | None:
        """The active controller."""
        return max(filter(self._active_epoch, self.voters), key=self._active_epoch, default=None)

    def has_arrived(self, broker_id: int) -> bool:
        """Whether the broker is unfenced, and its current process has sent the current leader a heartbeat."""
        leader = self.leader
        has_heartbeat = leader is not None and self._heartbeats.get(broker_id) == self._active_epoch(leader)
        return has_heartbeat and broker_id in self._unfenced

    def has_joined(self, host: Host) -> bool:
        """Whether a broker has arrived, or a voter follows the current leader and has its address in the log."""
        if not host.is_voter:
            return self.has_arrived(host.id)
        machine, leader = self._machine(host), self.leader
        if machine is None or leader is None or machine.caught_up_image is None:
            return False
        endpoints = machine.node.voters.last.voters[NodeId(host.id)].endpoints
        return machine.node.leader.leader_id == leader.id and endpoints[0].port == host.port

    def listed_voters(self, broker: Host) -> list[Host]:
        return [voter for voter in self.voters if voter.port in broker.lists]


class _HostedTask(NodeTask):
    def __init__(self, host: Host, files: NodeFiles, nursery: trio.Nursery) -> None:
        super().__init__(files, nursery)
        self._host = host

    async def _run(self, stop: trio.Event) -> None:
        _CURRENT_HOST.set(self._host)
        OWN_HOST.set(self._host.ip_address)
        await super()._run(stop)


def _store_settings(folder: pathlib.Path) -> dict[str, str]:
    return {
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(folder / "key.pem"),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(folder / "trust.pem"),
    }


def _replace(file: pathlib.Path, text: str) -> None:
    temporary = file.with_suffix(".new")
    temporary.write_text(text)
    temporary.replace(file)
