"""`quorum move-leader` in a Kafka quorum of which Quorate has taken over one voter, with three Kafka brokers.

The leadership moves to that voter and back, while two producers write messages and four clients change quotas. The
*pause* is the longest time for which no quota change is acknowledged. Then a broker crashes under each kind of leader,
as in the benchmark `stall`. At last the Quorate leader is killed. All timeouts are the defaults.

The run fails if a move fences a broker, or if an acknowledged message or quota change is lost.

With `--no-linger`, the Kafka leader's next batch can overtake the election, and the failed attempt pauses the writes
for much longer.
"""

import argparse
import contextlib
import itertools
import json
import os
import pathlib
import statistics
from collections.abc import AsyncIterator, Iterator
from typing import Any, Final

import attrs
import trio

from benchmarks import machine
from benchmarks.controllers.quorums import Kafka, Quorum
from benchmarks.kafka_controllers import LEVEL
from benchmarks.load import LoadFailed, find_writer
from benchmarks.mixed.report import say
from benchmarks.options import THIS_TREE, add_kafka_controllers, add_times
from benchmarks.stall.cluster import CRASH, WITHIN_S, open_cluster
from benchmarks.stall.producers import DEFAULT_CLIENTS, longest_gap
from benchmarks.stall.rounds import Workload
from quorate.cluster.node_client import RequestOptions, connected_node
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.local.kafka_distribution import from_maven
from quorate.local.migrating_kafka import output_of
from quorate.local.server_process import ServerProcess, start_command
from quorate.metadata import records
from quorate.metadata.command_errors import Refused
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol import quotas
from quorate.metadata.records.features import parse_metadata_version
from quorate.network.addresses import Address
from quorate.network.connection import CallFailed, ConnectFailed, Connection
from quorate.network.ports import LOOPBACK

_CLIENTS: Final = 4
_THINK_S: Final = 0.01
_SETTLE_S: Final = 1.0
_EARLY_FENCING_S: Final = 10.0
"""A new leader must first hear from every broker."""
_FIRST_QUOTA: Final = 10**9
_OPTIONS: Final = RequestOptions(timeout_ms=30_000)


def add_options(parser: argparse.ArgumentParser) -> None:
    add_times(parser, default=20, what="the number of attempts to move the leadership to Quorate")
    parser.add_argument("--voters", type=int, choices=(3, 5), default=3, help="the size of the quorum (3)")
    parser.add_argument(
        "--no-linger", action="store_true", help="set controller.quorum.append.linger.ms to 0"
    )
    parser.add_argument(
        "--crashes", type=int, default=0, metavar="N", help="broker crashes under each kind of leader (0)"
    )
    add_kafka_controllers(parser)


class QuotaClients:
    """Clients that each raise the quota of one user, at whichever controller accepts that."""

    def __init__(self, addresses: list[Address]) -> None:
        self._addresses = addresses
        self._values = itertools.count(_FIRST_QUOTA)
        self._times: list[float] = []
        self.acknowledged: set[float] = set()

    @contextlib.asynccontextmanager
    async def writing(self) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            for number in range(_CLIENTS):
                nursery.start_soon(self._write_forever, f"user-{number}")
            await self.pause_s(trio.current_time())
            yield
            nursery.cancel_scope.cancel()

    async def pause_s(self, since: float) -> float:
        """Waits until writes are acknowledged again, and returns the longest pause since that time."""
        await trio.sleep(_SETTLE_S)
        count = len(self._times)
        with trio.fail_after(WITHIN_S):
            while len(self._times) == count:  # noqa: ASYNC110
                await trio.sleep(0.05)
        return longest_gap(self._times, since)

    async def _write_forever(self, user: str) -> None:
        for address in itertools.cycle(self._addresses):
            with contextlib.suppress(ConnectFailed, CallFailed):
                async with connected_node(address, _OPTIONS) as connection:
                    while await self._write(connection, user):  # noqa: ASYNC110
                        await trio.sleep(_THINK_S)
            await trio.sleep(_THINK_S)

    async def _write(self, connection: Connection, user: str) -> bool:
        value = float(next(self._values))
        entry = quotas.AlteredEntry(
            entity=(quotas.EntityData(entity_type="user", entity_name=user),),
            ops=(quotas.OpData(key="producer_byte_rate", value=value),),
        )
        response = await connection.call(
            quotas.AlterClientQuotasRequest(entries=(entry,)), _OPTIONS.timeout_ms
        )
        if response.entries[0].error_code is not ErrorCode.none:
            return False
        self.acknowledged.add(value)
        self._times.append(trio.current_time())
        return True


@attrs.frozen
class Attempt:
    has_moved: bool
    has_warned: bool
    pause_s: float


class Trial:
    """The running quorum. `quorate_id` is the voter that Quorate takes over."""

    def __init__(self, quorum: Quorum, workload: Workload) -> None:
        self._quorum = quorum
        self._workload = workload
        self._addresses = {id: Address(LOOPBACK, quorum.ports[id]) for id in quorum.voters}
        *self._kafka_ids, self._quorate_id = quorum.voters
        self._clients = QuotaClients(list(self._addresses.values()))

    async def take_over(self) -> None:
        kafka = self._quorum.nodes[self._quorate_id].files
        files = attrs.evolve(kafka, config=self._quorum.directory / "quorate" / "quorate.properties")
        files.config.parent.mkdir()
        source = ("--write-from", kafka.config, "--metadata-log-dir", files.data)
        await self._quorate("quorum", "check-controller", files.config, *source)
        with files.config.open("a") as config:  # the brokers have registered under Kafka, without proof
            config.write("quorate.early.fencing.assume.no.proxy=true\n")
        await self._quorum.kill([self._quorate_id])
        await self._leader_id()
        await self._quorate("storage", "take-over", kafka.data, "--config", files.config)
        self._quorum.nodes[files.id] = ServerProcess(
            files, start_command("controller", files.config, THIS_TREE)
        )
        await self._quorum.start([files.id])
        await self._quorate(
            "quorum", "watch", "--until-healthy", "--bootstrap", self._quorum.bootstrap_servers
        )

    async def measure_moves(self, times: int) -> dict[str, Any]:
        """Returns the figures of both directions. After a lost election, there is nothing to move back."""
        there: list[Attempt] = []
        back: list[Attempt] = []
        kafka_ids = itertools.cycle(self._kafka_ids)
        fences = self._count_fences()

        @contextlib.asynccontextmanager
        async def moves() -> AsyncIterator[None]:
            async with self._clients.writing():
                await self._let_lead(
                    self._quorate_id
                )  # the first round warms the code up, and does not count
                while (is_ours := await self._leader_id() == self._quorate_id) or len(there) < times:
                    attempt = await self._move(next(kafka_ids) if is_ours else self._quorate_id)
                    if there or not is_ours:
                        (back if is_ours else there).append(attempt)
                    if len(back) > 3 * times:
                        raise LoadFailed("the leadership does not move back to Kafka")
            yield

        stalls = await self._workload.stalls_during(moves())
        if self._count_fences() != fences:
            raise LoadFailed("a broker was fenced during the moves")
        return {"to Quorate": _summary(there), "back to Kafka": _summary(back), "longest stall, s": stalls}

    async def measure_crashes(self, times: int) -> dict[str, Any]:
        """Returns the producers' stalls under each kind of leader. The first crash does not count."""
        await self._workload.measure(CRASH)
        results = {}
        for kind, leader_id in (("Kafka", self._kafka_ids[0]), ("Quorate", self._quorate_id)):
            rounds = []
            for _ in range(times):
                await self._workload.restore()
                if (await self._leader_id() == self._quorate_id) != (leader_id == self._quorate_id):
                    await self._let_lead(leader_id)
                await trio.sleep(_EARLY_FENCING_S)
                rounds.append(await self._workload.measure(CRASH))
                say(f"crash under {kind}: {rounds[-1]}")
            results[f"{kind} leads"] = {
                name: _spread([figures[name] for figures in rounds]) for name in rounds[0]
            }
        await self._workload.restore()
        return results

    async def kill_quorate_leader(self) -> dict[str, Any]:
        """Returns the pause until a Kafka controller accepts writes, and the producers' stalls meanwhile."""
        await self._let_lead(self._quorate_id)
        figures: dict[str, Any] = {}

        @contextlib.asynccontextmanager
        async def killed() -> AsyncIterator[None]:
            async with self._clients.writing():
                began = trio.current_time()
                await self._quorum.kill([self._quorate_id])
                figures.update(
                    {"pause, s": await self._clients.pause_s(began), "leader": await self._leader_id()}
                )
            yield

        stalls = await self._workload.stalls_during(killed())
        return figures | {"longest stall, s": stalls}

    async def check_writes(self) -> int:
        """Returns the number of acknowledged quota changes, which must all be in the leader's log."""
        logged = self._records(await self._leader_id())
        values = {record.value for record in logged if isinstance(record, records.ClientQuotaRecord)}
        if lost := self._clients.acknowledged - values:
            raise LoadFailed(f"{len(lost)} acknowledged quota changes are lost")
        await self._workload.check_messages()
        return len(self._clients.acknowledged)

    async def _move(self, target_id: int) -> Attempt:
        began = trio.current_time()
        options = ("--bootstrap", self._quorum.bootstrap_servers, "--output", "json")
        command = [*THIS_TREE, "quorum", "move-leader", str(target_id), *options]
        done = await trio.run_process(command, capture_stdout=True, capture_stderr=True, check=False)
        if done.returncode not in (0, 1):
            raise LoadFailed(done.stderr.decode())
        pause_s = await self._clients.pause_s(began)
        say(f"to {target_id}: {json.loads(done.stdout)}, pause {pause_s:.2f} s")
        return Attempt(done.returncode == 0, b"Another voter will probably win" in done.stderr, pause_s)

    async def _let_lead(self, target_id: int) -> None:
        """Moves the leadership to the kind of that voter, however many attempts it takes."""
        with trio.fail_after(WITHIN_S):
            while (await self._leader_id() == self._quorate_id) != (target_id == self._quorate_id):
                with contextlib.suppress(Refused):
                    servers = self._quorum.bootstrap_servers
                    await self._quorate("quorum", "move-leader", target_id, "--bootstrap", servers)

    async def _leader_id(self) -> int:
        writer = await find_writer(list(self._addresses.values()), within_s=WITHIN_S)
        return next(id for id, address in self._addresses.items() if address == writer)

    async def _quorate(self, *args: object) -> None:
        command = [*THIS_TREE, *map(str, args)]
        await output_of(command, " ".join(command), self._quorum.directory)

    def _records(self, node_id: int) -> Iterator[Any]:
        for batch in LogFiles.at(self._quorum.nodes[node_id].files.data).batches():
            yield from batch.records()

    def _count_fences(self) -> int:
        return sum(
            isinstance(record, records.FenceBrokerRecord)
            or (isinstance(record, records.BrokerRegistrationChangeRecord) and record.fenced is True)
            for record in self._records(self._kafka_ids[0])
        )


def _spread(seconds: list[float]) -> str:
    return f"{statistics.median(seconds):.2f} ({min(seconds):.2f} to {max(seconds):.2f})"


def _summary(attempts: list[Attempt]) -> dict[str, Any]:
    summary: dict[str, Any] = {
        "attempts": len(attempts),
        "moved": sum(attempt.has_moved for attempt in attempts),
        "warned": sum(attempt.has_warned for attempt in attempts),
    }
    for title, has_moved in (("pause, s", True), ("pause of a failed attempt, s", False)):
        if pauses := [attempt.pause_s for attempt in attempts if attempt.has_moved is has_moved]:
            summary[title] = _spread(pauses)
    return summary


async def run(directory: pathlib.Path, arguments: argparse.Namespace) -> dict[str, Any]:
    """Returns the medians and ranges. Raises: LoadFailed."""
    results: dict[str, Any] = {"machine": machine.describe(directory)}
    class_path = from_maven(arguments.kafka)
    level = min(LEVEL, parse_metadata_version(arguments.kafka))
    side = Kafka(class_path, arguments.kafka_heap, is_dynamic=True, level=level)
    settings = {"controller.quorum.append.linger.ms": "0"} if arguments.no_linger else {}
    voters = range(1, arguments.voters + 1)
    async with open_cluster(side, directory, class_path, settings, {}, voters) as (cluster, nursery):
        workload = Workload("mixed", cluster, nursery, partitions=6)
        trial = Trial(cluster.quorum, workload)
        await cluster.start(partitions=6)
        await trial.take_over()
        await cluster.restore()
        await workload.add_producers(DEFAULT_CLIENTS)
        await workload.restore()
        results["moves"] = await trial.measure_moves(arguments.times)
        results["moves"]["load afterwards"] = os.getloadavg()[0]
        say(json.dumps(results["moves"]))
        if arguments.crashes > 0:
            results["stall after a broker crash, s"] = await trial.measure_crashes(arguments.crashes)
        results["the Quorate leader is killed"] = await trial.kill_quorate_leader()
        results["quota changes, none lost"] = await trial.check_writes()
    return results
