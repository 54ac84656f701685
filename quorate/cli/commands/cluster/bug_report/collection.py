"""Runs the commands of a report, and adds their documents to its archive (shell).

Each command has its own process, which can be killed at the deadline even while it computes. A command that crashes or
runs out of memory costs only its own part.
"""

import itertools
import subprocess
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

import attrs
import trio

from quorate.cli.commands.cluster.bug_report.archive import Archive
from quorate.cli.commands.cluster.bug_report.parts import Part, Query, State, missing, part_of
from quorate.local.cluster import QUORATE

MAX_OUTPUT_BYTES: Final = 32_000_000
_PROCESSES: Final = 4
"""How many commands run at once. More would take memory from a node on the same host."""
_BROKERS_PER_COMMAND: Final = 20

_STATUS: Final = Query("quorum-status", "quorum status")
_BROKERS: Final = Query("brokers-list", "brokers list")
_OTHERS: Final = (
    Query("cluster-health", "cluster health"),
    Query("features", "features describe"),
    Query("brokers-describe", "brokers describe"),
    Query("history", "history show --since 1h --limit 5000"),
    Query("configs-broker-defaults", "configs describe --broker-defaults"),
    Query("configs-topics", "configs describe --entity-type topics"),
)


@attrs.define(kw_only=True)
class Collector:
    """Collects the parts of one report."""

    archive: Archive
    options: Mapping[str, str]
    """The connection options of the commands, with their values."""
    controller_options: Mapping[str, str] | None
    """Those for a controller's address. None if only a profile has its settings, which no option can select."""
    settings_warnings: Collection[str]
    """The lines that every command prints about the client's settings."""
    limit_s: float
    _parts: list[Part] = attrs.field(factory=list, init=False)
    _processes: trio.CapacityLimiter = attrs.field(
        factory=lambda: trio.CapacityLimiter(_PROCESSES), init=False
    )
    _deadline: float = attrs.field(default=0.0, init=False)

    async def collect(self) -> list[Part]:
        """Returns a part for each command, also for those that the deadline has stopped or kept from starting."""
        self._deadline = trio.current_time() + self.limit_s
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._add_quorum)
            nursery.start_soon(self._add_brokers)
            for query in _OTHERS:
                await trio.lowlevel.checkpoint()  # lets the earlier commands take their places in the queue
                nursery.start_soon(self._add, query)
        return sorted(self._parts, key=lambda part: part.query.name)

    async def _add_quorum(self) -> None:
        """Asks each voter for its configs at its own address, because a broker does not know them."""
        status = await self._add(_STATUS)
        nodes = status.get("nodes", ())
        voters = {node["id"]: node["address"] for node in nodes if node["role"] == "voter"}
        voters.pop(None, None)
        if not voters:
            query = Query("configs-controllers", "configs describe --all --broker ID")
            self._parts.append(missing(query, "the quorum's status names no voter"))
        async with trio.open_nursery() as nursery:
            for id, address in voters.items():
                query = Query(f"configs-controller-{id}", f"configs describe --all --broker {id}", address)
                nursery.start_soon(self._add, query)

    async def _add_brokers(self) -> None:
        listed = await self._add(_BROKERS)
        if "brokers" not in listed:
            await self._add(Query("configs-brokers", "configs describe --all --entity-type brokers"))
            return
        ids = [broker["id"] for broker in listed["brokers"]]
        async with trio.open_nursery() as nursery:
            for batch in itertools.batched(ids, _BROKERS_PER_COMMAND, strict=False):
                nursery.start_soon(self._add_broker_configs, batch)

    async def _add_broker_configs(self, ids: Sequence[int]) -> None:
        """Asks the brokers with one command. One that does not respond fails it, so then each is asked alone."""
        name = f"configs-broker-{ids[0]}" if len(ids) == 1 else f"configs-brokers-{ids[0]}-to-{ids[-1]}"
        part, document = await self._run(
            Query(name, f"configs describe --all --broker {','.join(map(str, ids))}")
        )
        if len(ids) == 1 or "resources" in document or trio.current_time() >= self._deadline:
            self._keep(part, document)
            return
        async with trio.open_nursery() as nursery:
            for id in ids:
                nursery.start_soon(self._add_broker_configs, [id])

    async def _add(self, query: Query) -> dict[str, Any]:
        part, document = await self._run(query)
        self._keep(part, document)
        return document

    def _keep(self, part: Part, document: dict[str, Any]) -> None:
        if part.has_file and not self.archive.add(part.file, document):
            part = attrs.evolve(part, state=State.MISSING, gaps=("the archive is full",), has_file=False)
        self._parts.append(part)

    async def _run(self, query: Query) -> tuple[Part, dict[str, Any]]:
        options = self.options
        if query.controller is not None and self.controller_options is not None:
            options = {**self.controller_options, "--bootstrap": query.controller}
        args = [*QUORATE, *query.line.split(), "--output", "json", *itertools.chain(*options.items())]
        with trio.move_on_at(self._deadline):
            async with self._processes:
                try:
                    exit_code, stdout, stderr = await _output_of(args)
                except OSError as error:
                    return missing(query, f"the command could not start: {error.strerror}"), {}
            if max(len(stdout), len(stderr)) > MAX_OUTPUT_BYTES:
                return missing(query, f"the output is larger than {MAX_OUTPUT_BYTES:,} bytes"), {}
            return part_of(query, exit_code, stdout, stderr.decode(errors="replace"), self.settings_warnings)
        return missing(query, f"not finished within the report's {self.limit_s:g} s; raise --timeout"), {}


async def _output_of(args: Sequence[str]) -> tuple[int, bytes, bytes]:
    """Returns a process's exit code, stdout and stderr. Kills it at a cancellation, or if it prints too much."""
    process = await trio.lowlevel.open_process(
        args, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    stdout, stderr = bytearray(), bytearray()

    async def read(stream: trio.abc.ReceiveStream | None, output: bytearray) -> None:
        assert stream is not None
        async with stream:
            async for chunk in stream:
                output += chunk
                if len(output) > MAX_OUTPUT_BYTES:
                    process.kill()
                    return

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(read, process.stdout, stdout)
            nursery.start_soon(read, process.stderr, stderr)
        return await process.wait(), bytes(stdout), bytes(stderr)
    finally:
        process.kill()
        with trio.CancelScope(shield=True):
            await process.wait()
