"""A server that is started from a zoo.cfg: a member of ours, or Apache's as the control. Every call blocks."""

import contextlib
import functools
import pathlib
import random
import re
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from quorate.local.server_process import ZOOKEEPER_CLASS, start_command
from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.conftest import needs
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, QUICK_START, class_path, zookeeper_class_path
from tests.rigs.waiting import wait_until

WITHIN_S: Final = 120.0
"""A timeout that only a hang exceeds."""

SHORT_TICK_MS: Final = 200
"""With this tick a test can wait for the end of a session, which takes 2 to 20 ticks."""
_IN_KAFKA: Final = "3.8.4"
"""The release of ZooKeeper among the JAR files of Kafka 3.9.2."""

Command = Callable[[pathlib.Path, Mapping[str, object]], list[str]]
"""What starts a server from a zoo.cfg and Java's system properties."""


def quorate(config: pathlib.Path, properties: Mapping[str, object]) -> list[str]:
    with config.open("a") as file:
        file.writelines(f"{key}={value}\n" for key, value in properties.items())
    return start_command("zookeeper", config)


def apache(config: pathlib.Path, properties: Mapping[str, object], jars: str | None = None) -> list[str]:
    """By default it runs the release that Curator's tests bring."""
    properties = {**properties, "zookeeper.admin.enableServer": "false"}
    options = [*QUICK_START, "-Xmx256m", *(f"-D{key}={value}" for key, value in properties.items())]
    return ["java", *options, "-cp", jars or class_path(CURATOR, CURATOR_POM), ZOOKEEPER_CLASS, str(config)]


def apache_release(release: str) -> Command:
    jars = class_path("3.9.2") if release == _IN_KAFKA else zookeeper_class_path(release)
    return functools.partial(apache, jars=jars)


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

    @property
    def pid(self) -> int:
        assert self._process is not None
        return self._process.pid

    def start(self) -> None:
        """Returns when it listens. It may still wait for its peers."""
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self._wait_while_running("listen", self._is_listening)

    @contextlib.contextmanager
    def serving(self) -> Iterator[None]:
        """It serves during the block, and is then killed."""
        try:
            self.start()
            self.wait_until_serving()
            yield
        finally:
            self.kill()

    def wait_until_serving(self) -> None:
        self._wait_while_running("serve", lambda: "\nMode: " in self.ask("srvr", within_s=3.0))

    def mode(self) -> str | None:
        """Its role according to `srvr`. None: it does not serve."""
        match = re.search(r"^Mode: (\w+)", self.ask("srvr"), re.MULTILINE)
        return match[1] if match else None

    def ask(self, command: str, within_s: float = WITHIN_S) -> str:
        """The answer to a four-letter word; empty if it is down."""
        with (
            contextlib.suppress(OSError),
            socket.create_connection((LOOPBACK, self.port), within_s) as connection,
            connection.makefile() as answer,
        ):
            connection.sendall(command.encode())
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
            output = self.log.read_text()
            assert not any((has_ended, hangs, "Traceback" in output)), f"{self.log}:\n{output[-3000:]}"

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
def real_zookeeper(
    directory: pathlib.Path,
    *,
    users: Mapping[str, str] | None = None,
    release: str = _IN_KAFKA,
    tick_ms: int = SHORT_TICK_MS,
    properties: Mapping[str, object] | None = None,
) -> Iterator[int]:
    """Yields the port of a standalone Apache ZooKeeper that serves. `users` has the passwords for SASL."""
    needs("java")
    needs("mvn")
    properties = dict(properties or {})
    if users is not None:
        jaas = directory / "jaas.conf"
        names = " ".join(f'user_{name}="{password}"' for name, password in users.items())
        jaas.write_text(
            f"Server {{ org.apache.zookeeper.server.auth.DigestLoginModule required {names}; }};\n"
        )
        properties["java.security.auth.login.config"] = jaas
        properties["zookeeper.authProvider.1"] = "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"
    with HeldPorts() as ports:
        port = ports.reserve(random.Random())
        settings = {"tickTime": tick_ms, "dataDir": directory, "clientPort": port, "maxClientCnxns": 0}
        with Server(directory, settings, apache_release(release), properties).serving():
            yield port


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
