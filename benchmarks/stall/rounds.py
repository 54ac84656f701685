"""The rounds of the benchmark, in which the sides take turns to lose a broker.

All clusters run throughout. While one is measured, the others get no messages and restart no broker.

- Each producer writes to all six partitions every 50 ms, or to 12 of 3,000 every 250 ms. It has one message in flight
  for each, so the stall excludes any backlog.
- Each fault comes at a random moment between two heartbeats. A first crash warms up the JVMs, and does not count.
- If a run has the fault `crash-in-storm`, its clusters also have simulated brokers, which are idle during other faults.
- Brokers have a heap of 1 GiB and no optimizing compiler, which would compete for the two cores. With a larger heap, a
  broker may take longer to close its sockets.
"""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from typing import Final

import attrs
import trio

from benchmarks.brokers.steady import SteadyChanges
from benchmarks.controllers.quorums import Side
from benchmarks.mixed.report import Rounds, add_round, say
from benchmarks.stall import producers, storm
from benchmarks.stall.cluster import CRASH, CRASH_IN_STORM, SILENT, Cluster, open_cluster
from benchmarks.stall.producers import DEFAULT_CLIENTS, TUNED_CLIENTS, Client, Producer

NO_FAULT: Final = "before-fault"
"""The figure for the longest gap of any producer just before the fault, which shows the noise."""
_SHORT_INTERVAL_S: Final = 0.05
_LONG_INTERVAL_S: Final = 0.25
"""For a large topic, where each write costs the brokers a pass over all partitions of their fetch sessions."""
_HEARTBEAT_INTERVAL_S: Final = 2.0
_MARGIN_S: Final = 0.5
"""How long producers write before the fault at least, and after they have recovered. A stall that begins in that time
counts in full."""
_IDLE_S: Final = 5.0
"""The interval at which a broker writes its high watermarks, so that each measurement includes that once."""


@attrs.frozen(kw_only=True)
class Plan:
    sides: Mapping[str, Side]
    class_path: str
    settings: Mapping[str, str]
    broker_settings: Mapping[str, str]
    times: Mapping[str, int]
    """The number of rounds for each fault."""


class Workload:
    """A cluster with its producers."""

    def __init__(
        self, name: str, cluster: Cluster, nursery: trio.Nursery, partitions: int, *, has_storm: bool = False
    ) -> None:
        self.name = name
        self._has_storm = has_storm
        self._storm: SteadyChanges | None = None
        self._cluster = cluster
        self._nursery = nursery
        self._partitions = partitions
        self._written = producers.written_partitions(partitions)
        self._interval_s = _SHORT_INTERVAL_S if len(self._written) == partitions else _LONG_INTERVAL_S
        self._producers: list[Producer] = []

    async def warm_up(self) -> None:
        """Starts the cluster, and runs a crash that does not count."""
        await self._cluster.start_controllers()
        if self._has_storm:
            self._storm = await self._nursery.start(storm.run_brokers, self._cluster.quorum)
        await self._cluster.start_brokers(self._partitions)
        await self._cluster.restore()
        await self.add_producers(DEFAULT_CLIENTS)
        await self.restore()
        await self.restore()  # ISRs can shrink while the brokers create thousands of logs
        await self.measure(CRASH)
        await self.restore()

    async def report_idle_cpu(self) -> None:
        """Prints what a broker uses without messages, which is the cost of a short `replica.fetch.wait.max.ms`."""
        before = self._cluster.cpu_seconds_per_broker()
        await trio.sleep(_IDLE_S)
        share = (self._cluster.cpu_seconds_per_broker() - before) / _IDLE_S
        say(f"{self.name}: an idle broker uses {share:.1%} of a core")

    async def add_producers(self, clients: Sequence[Client]) -> None:
        for client in clients:
            producer = Producer(client, self._written)
            await self._nursery.start(producer.run, self._cluster)
            self._producers.append(producer)

    async def restore(self) -> None:
        """Returns when the cluster is healthy, and every producer has reached every leader."""
        await self._cluster.restore()
        async with self._writing():
            await self._wait_for_progress()

    async def measure(self, fault: str) -> dict[str, float]:
        """Injects a fault at a random moment between two heartbeats, and returns each producer's stall."""
        await self._cluster.set_guardrail_for(fault)
        async with self._in_storm() if fault == CRASH_IN_STORM else contextlib.nullcontext():
            return await self.stalls_during(self._cluster.failed_broker(fault))

    @contextlib.asynccontextmanager
    async def _in_storm(self) -> AsyncIterator[None]:
        assert self._storm is not None
        began, before = trio.current_time(), self._storm.changes
        async with self._storm.running():
            yield
            rate = (self._storm.changes - before) / (trio.current_time() - began)
        say(f"{self.name}: the storm had {rate:,.0f} ISR changes a second")

    async def stalls_during(self, fault: contextlib.AbstractAsyncContextManager[None]) -> dict[str, float]:
        async with self._writing():
            began = trio.current_time()
            await trio.sleep(_MARGIN_S + random.Random().uniform(0, _HEARTBEAT_INTERVAL_S))
            await self._wait_for_progress()
            noise_s = max(producer.stall_s(began) for producer in self._producers)
            failed_at = trio.current_time()
            async with fault:
                await self._wait_for_progress()
                await trio.sleep(_MARGIN_S)
                await self._wait_for_progress()
        stalls = {producer.client.name: producer.stall_s(failed_at) for producer in self._producers}
        return stalls | {NO_FAULT: noise_s}

    async def check_messages(self) -> None:
        servers = self._cluster.bootstrap_servers
        acknowledged = [message for producer in self._producers for message in producer.acknowledged]
        stored = await trio.to_thread.run_sync(producers.read_messages, servers, self._written)
        producers.check_stored_once(acknowledged, stored)
        say(f"{self.name}: all {len(acknowledged):,} acknowledged messages are stored exactly once")

    @contextlib.asynccontextmanager
    async def _writing(self) -> AsyncIterator[None]:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._send_forever)
            yield
            nursery.cancel_scope.cancel()

    async def _send_forever(self) -> None:
        while True:
            for producer in self._producers:
                await producer.send()
            await trio.sleep(self._interval_s)

    async def _wait_for_progress(self) -> None:
        async with trio.open_nursery() as nursery:
            for producer in self._producers:
                nursery.start_soon(producer.wait_for_progress)


async def run(
    directory: pathlib.Path, plan: Plan, partitions: int, report: Callable[[str, Rounds], None]
) -> None:
    """Measures all faults on new clusters. Calls `report` for each fault, once its messages have been checked."""
    async with contextlib.AsyncExitStack() as stack:
        workloads = []
        for name, side in plan.sides.items():
            opened = open_cluster(
                side, directory / name, plan.class_path, plan.settings, plan.broker_settings
            )
            cluster, nursery = await stack.enter_async_context(opened)
            workloads.append(
                Workload(name, cluster, nursery, partitions, has_storm=CRASH_IN_STORM in plan.times)
            )
        say(f"{partitions:,} partitions: warming up")
        await _on_all(workloads, Workload.warm_up)
        await _on_all(workloads, Workload.report_idle_cpu)
        for fault, times in plan.times.items():
            say(f"{partitions:,} partitions: {fault}")
            report(fault, await _run_fault(workloads, fault, times))


async def _run_fault(workloads: Sequence[Workload], fault: str, times: int) -> Rounds:
    if fault == SILENT:
        await _on_all(workloads, lambda workload: workload.add_producers(TUNED_CLIENTS))
    rounds: Rounds = {}
    order = list(workloads)
    for _ in range(times):
        await _on_all(workloads, Workload.restore)
        for workload in order:
            add_round(rounds, workload.name, await workload.measure(fault))
        order.reverse()
    await _on_all(workloads, Workload.check_messages)
    return rounds


async def _on_all(workloads: Sequence[Workload], step: Callable[[Workload], Awaitable[None]]) -> None:
    async with trio.open_nursery() as nursery:
        for workload in workloads:
            nursery.start_soon(step, workload)
