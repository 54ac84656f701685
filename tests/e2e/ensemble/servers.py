"""A server that is started from a zoo.cfg: a member of ours, or Apache's as the control. Every call blocks."""

import contextlib
import pathlib
import random
import re
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from quorate.admin.ports import LOOPBACK, HeldPorts
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, QUICK_START, class_path
from tests.rigs.waiting import wait_until

WITHIN_S: Final = 120.0
"""A timeout that only a hang exceeds."""

Command = Callable[[pathlib.Path, Mapping[str, object]], list[str]]
"""What starts a server from a zoo.cfg and Java's system properties."""


def quorate(config: pathlib.Path, properties: Mapping[str, object]) -> list[str]:
    with config.open("a") as file:
        file.writelines(f"{key}={value}\n" for key, value in properties.items())
    return [sys.executable, "-m", "quorate.admin", "zookeeper", "start", str(config), "--stop-at-eof"]


def apache(config: pathlib.Path, properties: Mapping[str, object]) -> list[str]:
    options = [
        f"-D{key}={value}" for key, value in {**properties, "zookeeper.admin.enableServer": False}.items()
    ]
    main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
    return [
        "java",
        *QUICK_START,
        "-Xmx128m",
        *options,
        "-cp",
        class_path(CURATOR, CURATOR_POM),
        main,
        str(config),
    ]


class Server:
    """`home` gets zoo.cfg and server.log. The settings have `dataDir` and `clientPort`."""

    def __init__(
        self,
        home: pathlib.Path,
        settings: Mapping[str, object],
        command: Command = quorate,
        properties: Mapping[str, object] | None = None,
    ) -> None:
        home.mkdir(parents=True, exist_ok=True)
        self.port = int(str(settings["clientPort"]))
        self.log = home / "server.log"
        config = home / "zoo.cfg"
        lines = {**settings, "clientPortAddress": LOOPBACK, "4lw.commands.whitelist": "*"}
        config.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))
        self.command = command(config, properties or {})
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def address(self) -> str:
        return f"{LOOPBACK}:{self.port}"

    def start(self) -> None:
        """Returns when it listens. It may still wait for its peers."""
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self._wait_while_running("listen", self._is_listening)

    def wait_until_serving(self) -> None:
        self._wait_while_running("serve", lambda: self.mode() is not None)

    def mode(self) -> str | None:
        """Its role according to `srvr`. None: it does not serve."""
        found = re.search(r"^Mode: (\w+)", self.ask("srvr"), re.MULTILINE)
        return found[1] if found else None

    def ask(self, word: str) -> str:
        """The answer to a four-letter word; empty if it is down."""
        with (
            contextlib.suppress(OSError),
            socket.create_connection((LOOPBACK, self.port), WITHIN_S) as connection,
            connection.makefile() as answer,
        ):
            connection.sendall(word.encode())
            return answer.read()
        return ""

    def stop(self) -> None:
        """SIGTERM. Fails if it had ended by itself, or has logged a traceback."""
        if self._process is not None:
            has_ended = self._process.poll() is not None
            self._process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(WITHIN_S)
            hangs = self._process.poll() is None
            self.kill()
            said = self.log.read_text()
            assert not any((has_ended, hangs, "Traceback" in said)), f"{self.log}:\n{said[-3000:]}"

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.communicate()
            self._process = None

    def send_signal(self, number: int) -> None:
        assert self._process is not None
        self._process.send_signal(number)

    def _is_listening(self) -> bool:
        with contextlib.suppress(OSError), socket.create_connection((LOOPBACK, self.port), WITHIN_S):
            return True
        return False

    def _wait_while_running(self, what: str, condition: Callable[[], bool]) -> None:
        def holds() -> bool:
            assert self._process is not None
            assert self._process.poll() is None, f"{self.address} has ended:\n{self.log.read_text()[-3000:]}"
            return condition()

        wait_until(holds, f"{self.address} does not {what}; see {self.log}")


@contextlib.contextmanager
def ensemble(
    directory: pathlib.Path,
    command: Command = quorate,
    settings: Callable[[int], Mapping[str, object]] = lambda id: {},
) -> Iterator[list[Server]]:
    """Three members that serve. `settings`: further keys of zoo.cfg for the member with that id."""
    with HeldPorts() as ports, contextlib.ExitStack() as stack:
        rng, members = random.Random(), []
        lines = {f"server.{id}": f"{LOOPBACK}:{ports.reserve(rng)}:{ports.reserve(rng)}" for id in (1, 2, 3)}
        for id in (1, 2, 3):
            data = directory / f"member-{id}" / "data"
            data.mkdir(parents=True)
            (data / "myid").write_text(f"{id}\n")
            own = {"tickTime": 2000, "initLimit": 10, "syncLimit": 5, "dataDir": data}
            members.append(
                Server(
                    data.parent,
                    {**own, "clientPort": ports.reserve(rng), **lines, **settings(id)},
                    command,
                    {"zookeeper.extendedTypesEnabled": "true"},
                )
            )
            stack.callback(members[-1].stop)
            members[-1].start()
        for member in members:
            member.wait_until_serving()
        yield members
