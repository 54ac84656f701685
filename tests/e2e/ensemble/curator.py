"""Runs Curator's own recipe tests, from its published test archive, on servers in other processes.

    python -m tests.e2e.ensemble.curator [--apache] PATTERN…

Each pattern gets a JVM, and selects by names such as `locks.TestLockACLs#testLockACLs`. `--apache` is the control.
A TestingServer is one member, and a TestingCluster an ensemble. Each is started from the settings that Curator makes.
"""

import argparse
import collections
import concurrent.futures
import itertools
import os
import pathlib
import random
import socketserver
import subprocess
import sys
import tempfile
import threading
from collections.abc import Sequence
from typing import Final, NamedTuple

from quorate.network.ports import LOOPBACK, HeldPorts
from tests.e2e.java.artifacts import CURATOR, CURATOR_POM, QUICK_START, class_path
from tests.rigs.fork_server import forking
from tests.rigs.zookeeper_servers import Command, Server, apache, quorate

_WITHIN_S: Final = 3600.0


class Result(NamedTuple):
    name: str
    outcome: str
    """passed, failed, or disabled by Curator."""
    why: str


def run(directory: pathlib.Path, patterns: Sequence[str], command: Command = quorate) -> list[Result]:
    """Runs the patterns side by side. Fails if a server has ended by itself."""
    archives = class_path(CURATOR, CURATOR_POM)
    sources = pathlib.Path(__file__).parent.glob("*.java")
    options = [f"-J{one}" for one in QUICK_START]
    subprocess.run(["javac", *options, "-proc:none", "-cp", archives, "-d", directory, *sources], check=True)

    def run_jvm(number: int, pattern: str) -> list[Result]:
        home = directory / f"jvm-{number}"
        home.mkdir()
        java = ["java", *QUICK_START, "-Xmx256m", "-ea", f"-Djava.io.tmpdir={home}"]
        java += [f"-Dlauncher.port={launcher.server_address[1]}", "-cp", f"{directory}{os.pathsep}{archives}"]
        with (home / "output").open("w") as output:
            words = [*java, "RunTests", str(home / "results"), pattern]
            subprocess.run(words, stdout=output, stderr=output, timeout=_WITHIN_S, check=True)
        return [Result(*line.split("\t")) for line in (home / "results").read_text().splitlines()]

    with (
        HeldPorts() as ports,
        _Launcher(directory, ports, command) as launcher,
        concurrent.futures.ThreadPoolExecutor(len(patterns) + 1) as threads,
    ):
        threads.submit(launcher.serve_forever)
        try:
            results = list(itertools.chain(*threads.map(run_jvm, itertools.count(1), patterns)))
        finally:
            launcher.shutdown()
    assert not launcher.errors, launcher.errors
    return results


class _Launcher(socketserver.ThreadingTCPServer):
    """Starts a server for each connection of ZooKeeperServerEmbeddedAdapter.java."""

    def __init__(self, directory: pathlib.Path, ports: HeldPorts, command: Command) -> None:
        super().__init__((LOOPBACK, 0), _Request)
        self.errors: list[BaseException | None] = []
        self.running: dict[int, Server] = {}
        """By client port."""
        self._directory, self._ports, self._command = directory, ports, command
        self._numbers = itertools.count(1)
        self._lock = threading.Lock()

    def handle_error(self, request: object, client_address: object) -> None:
        self.errors.append(sys.exception())
        super().handle_error(request, client_address)

    def prepare(self, settings: dict[str, str]) -> Server:
        """Its ports stay reserved, so a client that outlives it reaches no other program."""
        with self._lock:
            if settings["clientPort"] == "0":
                settings["clientPort"] = str(self._ports.reserve(random.Random()))
            for port in (
                {int(settings["clientPort"])} | _ports_of_lines(settings, 1) | _ports_of_lines(settings, -1)
            ):
                self._ports.hold(port, "a server of Curator's tests")
            home = self._directory / f"server-{next(self._numbers)}"
        properties = {key[2:]: settings.pop(key) for key in list(settings) if key.startswith("-D")}
        return Server(home, settings, self._command, properties)


def _ports_of_lines(settings: dict[str, str], field: int) -> set[int]:
    """Of `server.N=HOST:PORT:PORT;HOST:PORT`."""
    return {int(line.split(":")[field]) for key, line in settings.items() if key.startswith("server.")}


class _Request(socketserver.StreamRequestHandler):
    server: _Launcher

    def handle(self) -> None:
        lines = itertools.takewhile(bool, (line.decode().strip() for line in self.rfile))
        settings = dict(line.split("=", 1) for line in lines)
        server, running = self.server.prepare(settings), self.server.running
        try:
            server.start()
            running[server.port] = server
            members = _ports_of_lines(settings, -1) or {server.port}
            if members <= running.keys():
                for port in members:
                    running[port].wait_until_serving()
            self.wfile.write(b"%d\n" % server.port)
            if self.rfile.readline() != b"kill\n":
                server.stop()
        finally:
            running.pop(server.port, None)
            server.kill()


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--apache", action="store_true")
    parser.add_argument("patterns", nargs="+")
    arguments = parser.parse_args()
    directory = pathlib.Path(tempfile.mkdtemp(prefix="curator-"))
    sys.stdout.write(f"The logs are in {directory}\n")
    with forking():
        results = run(directory, arguments.patterns, apache if arguments.apache else quorate)
    counts = collections.Counter(one.outcome for one in results)
    sys.stdout.writelines(
        f"{one.outcome} {one.name}: {one.why}\n" for one in results if one.outcome != "passed"
    )
    sys.stdout.write(", ".join(f"{count} {outcome}" for outcome, count in counts.items()) + "\n")
    return int("failed" in counts)


if __name__ == "__main__":
    sys.exit(main())
