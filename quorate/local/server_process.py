"""Runs a Quorate, Kafka or ZooKeeper server as a child process with its own directory, and builds its basic
configuration (shell).

The demos with Kafka, the tests' clusters and the benchmarks all start their servers with it.
"""

import pathlib
from collections.abc import Mapping, Sequence
from typing import Final

import attrs
import trio

from quorate.admin.text.config_text import properties_text
from quorate.local.cluster import QUORATE, STOP_AT_EOF, QuorateProcess
from quorate.network.ports import LOOPBACK

ZOOKEEPER_CLASS: Final = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
"""The main class of Apache ZooKeeper. It runs standalone if zoo.cfg lists no servers."""


@attrs.frozen(kw_only=True)
class ServerFiles:
    """One server: its id, address and files."""

    id: int
    port: int
    config: pathlib.Path

    @property
    def home(self) -> pathlib.Path:
        return self.config.parent

    @property
    def name(self) -> str:
        return self.home.name

    @property
    def address(self) -> str:
        return f"{LOOPBACK}:{self.port}"

    @property
    def data(self) -> pathlib.Path:
        return self.config.with_name("data")

    @property
    def log(self) -> pathlib.Path:
        return self.config.with_name("server.log")

    def write(self, settings: Mapping[str, str]) -> None:
        self.home.mkdir(parents=True, exist_ok=True)
        self.config.write_text(properties_text(settings))


class ServerProcess(QuorateProcess[ServerFiles]):
    """Runs a command, with the stdin and the environment that Quorate's servers need. Other servers ignore both."""

    def __init__(self, files: ServerFiles, command: Sequence[str]) -> None:
        super().__init__(files)
        self.command = command
        """The command of the next start."""

    async def listens(self) -> bool:
        try:
            stream = await trio.open_tcp_stream(LOOPBACK, self.files.port)
        except OSError:
            return False
        await stream.aclose()
        return True

    def _command(self) -> list[str]:
        return list(self.command)


def start_command(role: str, config: pathlib.Path, launcher: Sequence[str] = QUORATE) -> list[str]:
    """Returns the command that starts a Quorate controller, broker or ZooKeeper member that exits with its parent."""
    return [*launcher, role, "start", str(config), STOP_AT_EOF]


def node_settings(role: str, files: ServerFiles) -> dict[str, str]:
    """Returns the id and the listener of a controller or a broker, in the keys that Kafka and Quorate share."""
    listener = "CONTROLLER" if role == "controller" else "PLAINTEXT"
    return {
        "node.id": str(files.id),
        "process.roles": role,
        "listeners": f"{listener}://{files.address}",
        "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
    }


def zookeeper_settings(files: ServerFiles) -> dict[str, str]:
    """Returns the zoo.cfg of a standalone server that listens only on loopback."""
    return {
        "dataDir": str(files.data),
        "clientPort": str(files.port),
        "clientPortAddress": LOOPBACK,
        "admin.enableServer": "false",
    }
