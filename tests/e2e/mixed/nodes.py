"""The processes of a mixed cluster: Kafka's controllers and brokers, and Quorate's controllers."""

import enum
import hashlib
import os
import pathlib
import subprocess
import sys
import tempfile
from collections.abc import Mapping, Sequence
from typing import Final

import attrs

from quorate.admin.clusters.child_process import ChildProcess
from quorate.admin.clusters.kafka_distribution import java
from quorate.admin.clusters.kafka_process import java_command
from quorate.admin.ports import LOOPBACK
from quorate.admin.text.config_text import properties_text
from quorate.metadata.network.addresses import Address
from tests.e2e.disasters import jvms
from tests.e2e.java import artifacts
from tests.e2e.offline.site import release
from tests.rigs.waiting import until

QUORATE: Final = (sys.executable, "-m", "quorate")
WITHIN_S: Final = 300.0
"""A timeout that only a hang exceeds, also on a busy machine."""

_NO_LINE_FOR_EACH_PARTITION: Final = (
    "-Dorg.slf4j.simpleLogger.log.org.apache.kafka.controller.ReplicationControlManager=warn"
)
_MONITORED: Final = pathlib.Path(__file__).with_name("Monitored.java")


class Kind(enum.Enum):
    KAFKA = "kafka"
    QUORATE = "quorate"
    BROKER = "broker"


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


@attrs.frozen(kw_only=True)
class NodeFiles:
    name: str
    home: pathlib.Path

    @property
    def log(self) -> pathlib.Path:
        return self.home / "output.log"

    @property
    def config(self) -> pathlib.Path:
        return self.home / "node.properties"

    @property
    def data(self) -> pathlib.Path:
        return self.home / "data"


class Node(ChildProcess[NodeFiles]):
    """One directory of one node, and the process that runs on it."""

    stop_within_s = 60.0

    def __init__(self, kind: Kind, place: Place, home: pathlib.Path, launcher: Sequence[str]) -> None:
        """`launcher` is the command up to the configuration file."""
        super().__init__(NodeFiles(name=f"{kind.value}-{place.id}", home=home))
        self.kind = kind
        self.place = place
        self.launcher = launcher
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

    def configure(self, settings: Mapping[str, str]) -> None:
        self.files.config.write_text(properties_text(settings))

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

    def _command(self) -> list[str]:
        return [*self.launcher, str(self.files.config)]


def kafka_launcher(version: str, home: pathlib.Path, heap: str) -> list[str]:
    class_path = os.pathsep.join((release(version).class_path, str(_compiled_launcher())))
    flags = [*jvms.broker_flags(version, home), "-Xms64m", f"-Xmx{heap}", _NO_LINE_FOR_EACH_PARTITION]
    return [*java_command(java(), class_path, flags), "Monitored"]


def _compiled_launcher() -> pathlib.Path:
    """Returns the folder with the class of Monitored.java. The first call compiles it."""
    classes = artifacts.cache() / f"monitored-{hashlib.sha256(_MONITORED.read_bytes()).hexdigest()[:12]}"
    classes.mkdir(parents=True, exist_ok=True)
    if not (classes / "Monitored.class").exists():
        with tempfile.TemporaryDirectory(dir=classes.parent) as scratch:
            command = ["javac", "-J-XX:TieredStopAtLevel=1", "-d", scratch, str(_MONITORED)]
            subprocess.run(command, check=True, timeout=WITHIN_S)
            os.replace(pathlib.Path(scratch, "Monitored.class"), classes / "Monitored.class")
    return classes
