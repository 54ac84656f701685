"""The time and the peak memory of `cluster health`, `topics list` and the console in a large cluster.

One controller serves a healthy cluster of `benchmarks mixed`, whose --directory it can share. The commands of all sides
take turns on it. They have their default timeout, and their figures include the start. The console reads that
controller, and then the directory. It is timed until it has served its first page, the overview, and until it has
loaded the history. The broker's page is timed after that, by the two requests that it sends. The memory is that of the
whole process.

Most topics have 1 to 12 partitions, one in 500 has up to 1,000, and one in five has configs. The controller's own CPU
time is about half of each command's time. The first page also waits for the log after the newest snapshot, which is
almost empty here.

With --with-disks, the simulated brokers listen and answer DescribeLogDirs, all from this process. It then times only
`cluster health` on all sides. The first side also runs `topics sizes`, and health with one broker's disk at 90 %.
"""

import argparse
import contextlib
import json
import pathlib
import re
import socket
import subprocess
import time
import urllib.request
from collections.abc import AsyncIterator, Mapping, Sequence
from typing import Any, Final

import trio

from benchmarks.commands import run_measured
from benchmarks.controllers import report
from benchmarks.controllers.clusters import MIXED
from benchmarks.controllers.quorums import Quorate
from benchmarks.listening_brokers import listening_brokers
from benchmarks.machine import resident_mb
from benchmarks.mixed import leaders
from benchmarks.mixed.options import CLUSTERS
from benchmarks.mixed.report import Rounds, add_round, turns
from benchmarks.options import THIS_TREE, add_sides, add_times, count, side_commands
from quorate.admin.client.brokers import read_brokers
from quorate.admin.client.session import open_session
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.local.cluster import QUORATE
from quorate.network.addresses import parse_servers
from quorate.web.guards import TOKEN_HEADER

_COMMANDS: Final = {"cluster health": 1, "topics list": 0}
"""Each has its exit code. The health check reads all partitions, but is incomplete because no broker listens."""


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--partitions",
        type=count,
        default=1_000_000,
        help="--directory keeps them for the next run (%(default)s)",
    )
    add_sides(parser, peer=None)
    add_times(parser, default=1, what="the rounds of the commands")
    parser.add_argument("--without-console", action="store_true", help="measure only the commands")
    parser.add_argument(
        "--with-disks", action="store_true", help="measure health and sizes with listening brokers"
    )


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    programs = {
        name: program for name, program in side_commands(arguments.sides, peer=None).items() if program
    }
    side = Quorate(THIS_TREE)
    filled = (arguments.directory or directory) / f"quorate-{MIXED}-{arguments.partitions}"
    if not filled.exists():
        await leaders.fill(side, CLUSTERS[MIXED], arguments.partitions, filled)
    results: dict[str, Any] = {}
    async with leaders.started(side, filled, directory, {}) as leader:
        servers = leader.quorum.bootstrap_servers
        if arguments.with_disks:
            return await _with_disks(directory, programs, servers, arguments.times)
        async with broker_ports_held(servers):
            results["commands"] = {
                command: await _take_turns(directory, programs, command, servers, arguments.times, exit_code)
                for command, exit_code in _COMMANDS.items()
            }
            if arguments.without_console:
                return results
            results["live console"] = await trio.to_thread.run_sync(_console, "--bootstrap", servers)
    results["broker page"] = await trio.to_thread.run_sync(_console, "--directory", str(filled))
    return results


async def _with_disks(
    directory: pathlib.Path, programs: Mapping[str, Sequence[str]], servers: str, times: int
) -> dict[str, Any]:
    first = next(iter(programs))

    async def alone(command: str) -> dict[str, float]:
        rounds = await _take_turns(directory, {first: programs[first]}, command, servers, 1, 0)
        return {key: rounds[first][0][key] for key in ("seconds", "mb")}

    async with listening_brokers(servers) as brokers:
        health = await _take_turns(directory, programs, "cluster health", servers, times, 0)
        results: dict[str, Any] = {"commands": {"cluster health": health}}
        broker = min(brokers.topics)
        for options in ("", " --by partition", f" --broker {broker}"):
            results[f"topics sizes{options}"] = await alone(f"topics sizes{options}")
        brokers.fills[broker] = 0.9
        results["cluster health with a full disk"] = await alone("cluster health")
    return results


async def _take_turns(
    directory: pathlib.Path,
    programs: Mapping[str, Sequence[str]],
    command: str,
    servers: str,
    times: int,
    exit_code: int,
) -> Rounds:
    rounds: Rounds = {}
    for name in turns(times, list(programs)):
        line = [*programs[name], *command.split(), "--bootstrap", servers]
        figures = await trio.to_thread.run_sync(run_measured, directory, line)
        if figures["exit_code"] != exit_code:
            raise subprocess.CalledProcessError(int(figures["exit_code"]), line)
        add_round(rounds, name, figures)
    return rounds


def table(commands: Mapping[str, Rounds]) -> str:
    """Returns the time and the peak memory of each command, in Markdown."""
    first, *others = sides = list(next(iter(commands.values())))
    rows = [
        [
            f"`{command}`",
            unit,
            *report.compared([[figures[key] for figures in rounds[side]] for side in sides]),
        ]
        for command, rounds in commands.items()
        for key, unit in (("seconds", "s"), ("mb", "peak MB"))
    ]
    return report.table(["command", "unit", *sides, *(f"{first} / {side}" for side in others)], rows)


@contextlib.asynccontextmanager
async def broker_ports_held(servers: str) -> AsyncIterator[None]:
    """Binds the ports of the simulated brokers without listening, so that a probe reaches no other program."""
    async with open_session(parse_servers([servers]), reporter=Printer(OutputFormat.TABLE)) as session:
        brokers = await read_brokers(session)
    with contextlib.ExitStack() as sockets:
        for broker in brokers.by_id.values():
            sockets.enter_context(socket.socket()).bind((broker.host, broker.port))
        yield


def _console(*source: str) -> dict[str, float]:
    began = time.perf_counter()
    command = [*QUORATE, "console", "--no-browser", *source]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as console:
        try:
            assert console.stdout is not None
            greeting = "".join(console.stdout.readline() for _ in range(3))
            (url,), (token_file,) = (
                re.findall(r"http://[^\s/]+", greeting),
                re.findall(r": cat (.+)", greeting),
            )
            opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            opener.addheaders = [(TOKEN_HEADER, pathlib.Path(token_file).read_text().strip())]

            def get(path: str) -> Any:
                with opener.open(f"{url}/api/{path}", timeout=leaders.WITHIN_S) as response:
                    return json.load(response)

            while get("status")["loading"]:
                time.sleep(0.1)
            broker = get("overview")["brokers"][0]["broker"]
            figures = {"first_page_seconds": time.perf_counter() - began}
            while (status := get("status"))["loading"] or status["loading_history"]:
                time.sleep(0.25)
            figures["load_seconds"] = time.perf_counter() - began
            began = time.perf_counter()
            get(f"broker?broker={broker}")
            get(f"partitions?broker={broker}")
            seconds = time.perf_counter() - began
            return {**figures, "seconds": seconds, "mb": resident_mb(console.pid, "VmHWM")}
        finally:
            console.terminate()
