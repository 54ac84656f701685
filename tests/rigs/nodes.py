"""The nodes of a test cluster: controllers and brokers, each either Kafka's or Quorate's."""

import enum
import os
import pathlib
from collections.abc import Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.text.config_text import properties_text
from quorate.local.kafka_process import MAIN_CLASS
from quorate.local.server_process import ServerFiles, ServerProcess, start_command
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK
from tests.e2e.java.jvm import Jvm
from tests.rigs import jvms
from tests.rigs.waiting import until

WITHIN_S: Final = 300.0
"""A timeout that only a hang exceeds, also on a busy machine."""

_NO_LINE_FOR_EACH_PARTITION: Final = (
    "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.controller.ReplicationControlManager=warn"
)
_MONITORED: Final = pathlib.Path(__file__).with_name("Monitored.java")


class Kind(enum.Enum):
    KAFKA = "kafka"
    """Kafka's controller."""
    QUORATE = "quorate"
    """Quorate's controller."""
    BROKER = "broker"
    """Kafka's broker."""
    LIGHTWEIGHT = "lightweight"
    """Quorate's broker."""

    @property
    def role(self) -> str:
        return "controller" if self in (Kind.KAFKA, Kind.QUORATE) else "broker"

    @property
    def runs_kafka(self) -> bool:
        return self in (Kind.KAFKA, Kind.BROKER)


@attrs.frozen(kw_only=True)
class Place:
    """A node id with its ports. A controller inherits it from the one that it replaces."""

    id: int
    port: int
    advertised_port: int
    """It differs from `port` behind a proxy."""

    @property
    def address(self) -> Address:
        return Address(LOOPBACK, self.port)

    @property
    def advertised(self) -> str:
        return f"{LOOPBACK}:{self.advertised_port}"


class Node(ServerProcess):
    """One directory of one node, and the process that runs on it."""

    stop_within_s = 60.0

    def __init__(self, kind: Kind, location: Place, home: pathlib.Path) -> None:
        """The node can start after `use_kafka` or `use_quorate`."""
        super().__init__(ServerFiles(id=location.id, port=location.port, config=home / "node.properties"), ())
        self.kind = kind
        self.place = location
        self.is_paused = False

    def __repr__(self) -> str:
        return self.name

    @property
    def id(self) -> int:
        return self.place.id

    @property
    def responds(self) -> bool:
        return self.running and not self.is_paused

    @property
    def directory_id(self) -> str:
        lines = (self.files.data / "meta.properties").read_text().splitlines()
        return next(line.partition("=")[2] for line in lines if line.startswith("directory.id="))

    def use_kafka(self, version: str, jvm_options: Sequence[str] = ()) -> None:
        """From its next start, it runs this release of Kafka."""
        listing = jvms.listing_flags(version, self.files.home)
        flags = [*listing, "-Xms64m", _NO_LINE_FOR_EACH_PARTITION, *jvm_options]
        self.command = [*jvms.program(_MONITORED, version, flags), str(self.files.config)]

    def use_quorate(self, launcher: Sequence[str]) -> None:
        """From its next start, it runs this `quorate` command."""
        self.command = start_command(self.kind.role, self.files.config, launcher)

    def move_to(self, location: Place) -> None:
        """Changes its ports. `Cluster.configure` then writes them to its file."""
        self.place = location
        self.files = attrs.evolve(self.files, port=location.port)

    def override(self, settings: Mapping[str, str]) -> None:
        """Changes these keys in the file. They apply from the next start."""
        lines = self.files.config.read_text().splitlines(keepends=True)
        kept = [line for line in lines if line.partition("=")[0].strip() not in settings]
        self.files.config.write_text("".join(kept) + properties_text(settings))

    async def pause(self) -> None:
        """Returns when all threads have stopped. A JVM's threads can run on for a moment after the signal."""
        pid = self.pid
        assert pid is not None, f"{self} does not run"
        self.is_paused = True
        self.suspend()
        await until(lambda: os.waitpid(pid, os.WUNTRACED | os.WNOHANG)[0], within_s=WITHIN_S)

    def resume(self) -> None:
        self.is_paused = False
        super().resume()

    async def crash(self) -> None:
        self.is_paused = False
        self.kill()
        await self.wait()

    def has_logged(self, text: str) -> bool:
        return any(text in line for line in self.lines())

    def last_output(self) -> str:
        """Returns its last errors, and its last lines."""
        lines = self.lines()
        errors = [line for line in lines if " ERROR " in line or "[error" in line]
        return "\n".join(line[:400] for line in (*errors[-4:], *lines[-4:]))


class HostedNode(Node):
    """A node of Kafka inside a JVM that it shares with others. It is cheap, and ends only with that JVM."""

    def __init__(self, kind: Kind, location: Place, home: pathlib.Path, host: Jvm) -> None:
        super().__init__(kind, location, home)
        self._host = host
        self._has_started = False

    @property
    def running(self) -> bool:
        return self._has_started

    async def start(self) -> None:
        if not self._has_started:
            self._has_started = True
            await trio.to_thread.run_sync(self._host.start, MAIN_CLASS, str(self.files.config))

    def last_output(self) -> str:
        return self._host.said()

    def _signal(self, number: int) -> None:
        raise AssertionError(f"{self} shares its JVM, so it takes no signal. Use a cluster without a host.")
