"""Runs Traffic.java, and keeps its journal. The events are also written to clients.journal."""

import contextlib
import functools
import pathlib
import subprocess
from collections.abc import AsyncIterator, Sequence
from typing import Final

import trio

from tests.e2e.broker_faults.drawing import LEDGER, ORDERS
from tests.e2e.broker_faults.journal import Journal
from tests.e2e.broker_faults.servers import LEDGER_PARTITIONS, Servers
from tests.rigs import jvms

_SOURCE: Final = pathlib.Path(__file__).with_name("Traffic.java")
_FLAGS: Final = ("-Xms64m", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")


class Clients:
    def __init__(self, process: trio.Process, partitions: int) -> None:
        self.journal = Journal()
        self.orders = [f"{ORDERS}-{index}" for index in range(partitions)]
        self.ledger = [f"{LEDGER}-{index}" for index in range(LEDGER_PARTITIONS)]
        self._process = process
        self._send_outcome, self._outcomes = trio.open_memory_channel[str](1)

    async def follow(self, copy: pathlib.Path) -> None:
        assert self._process.stdout is not None
        rest = b""
        with copy.open("wb", buffering=0) as file:
            async for chunk in self._process.stdout:
                file.write(chunk)
                *lines, rest = (rest + chunk).split(b"\n")
                for line in map(bytes.decode, lines):
                    if line.startswith("end"):
                        self._send_outcome.send_nowait(line)
                    else:
                        self.journal.add(line)
        raise AssertionError("the clients have exited; see clients.log")

    def unserved_since(self, moment: float, partitions: Sequence[str]) -> list[str]:
        """Returns what has not succeeded since this time."""
        journal = self.journal
        kinds = (
            ("write to", journal.writes, partitions),
            ("read from", journal.reads, [partition for partition in partitions if partition in self.orders]),
        )
        return [
            f"no {what} {partition}"
            for what, times, expected in kinds
            for partition in expected
            if times.get(partition, [0])[-1] <= moment
        ]

    async def verdict(self) -> list[str]:
        """Reads both topics from the beginning, and returns what is wrong."""
        assert self._process.stdin is not None
        journal = self.journal
        acknowledged, seen = set(journal.acknowledged), set(journal.seen)
        journal.stored.clear()
        await self._process.stdin.send_all(b"read\n")
        _, *unfinished = (await self._outcomes.receive()).split()
        return journal.verdict(acknowledged, seen, unfinished)


@contextlib.asynccontextmanager
async def running_clients(servers: Servers, partitions: int) -> AsyncIterator[Clients]:
    """The clients have the release of the brokers."""
    program = jvms.program(_SOURCE, servers.layout.version, _FLAGS)
    command = [*program, servers.bootstrap, str(partitions), str(LEDGER_PARTITIONS)]
    with (servers.directory / "clients.log").open("wb") as log:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": log}
        async with trio.open_nursery() as nursery:
            process = await nursery.start(functools.partial(trio.run_process, command, check=False, **pipes))
            clients = Clients(process, partitions)
            nursery.start_soon(clients.follow, servers.directory / "clients.journal")
            yield clients
            nursery.cancel_scope.cancel()
