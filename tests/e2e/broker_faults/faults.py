"""Injects the faults of one round, and repairs them."""

import contextlib
import os
import time
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, assert_never

import trio

from quorate.metadata.image import guardrails
from tests.e2e.broker_faults.drawing import Fault, Kind, Round
from tests.e2e.broker_faults.servers import Servers
from tests.e2e.disasters.page_cache import segment_sizes
from tests.rigs.firewall import Firewall
from tests.rigs.nodes import Node

_UNFLUSHED_S: Final = 3.0
"""The kernel last wrote the page cache back so long before a round. Kafka itself flushes only when it stops."""
_MOVE_EXIT_CODES: Final = (0, 1, 3)
_STOP_WITHIN_S: Final = 90.0
"""A supervisor kills a broker that takes longer to shut down."""


class Span(NamedTuple):
    """When a fault began, and when it was repaired, on the clock of the clients."""

    fault: Fault
    began: float
    ended: float


class Injector:
    """The faults of one round. Create it while the cluster is healthy."""

    def __init__(self, servers: Servers, firewall: Firewall) -> None:
        self._servers, self._firewall = servers, firewall
        self._flushed = {broker.id: segment_sizes(broker.files.home) for broker in servers.brokers}
        self._spans: dict[int, Span] = {}
        self._killed: set[int] = set()
        self._shut_down: set[int] = set()
        self.moves: list[int] = []
        """The exit code of each `quorum move-leader`."""

    async def play(self, faults: Round) -> list[Span]:
        """Returns when all faults are repaired, and all nodes have been started again."""
        await trio.sleep(_UNFLUSHED_S)
        async with trio.open_nursery() as nursery:
            for index, fault in enumerate(faults):
                nursery.start_soon(self._play_fault, index, fault)
        return [span for _, span in sorted(self._spans.items())]

    async def _play_fault(self, index: int, fault: Fault) -> None:
        await trio.sleep(fault.at_s)
        began = time.time()
        await self._inject(fault, trio.current_time() + fault.for_s)
        self._spans[index] = Span(fault, began, time.time())

    async def _inject(self, fault: Fault, end: float) -> None:
        servers = self._servers
        victims = [servers.nodes[id] for id in fault.brokers]
        match fault.kind:
            case Kind.UNREACHABLE:
                await self._cut(servers.brokers, victims, end)
            case Kind.CANNOT_FETCH:
                await self._cut(victims, servers.brokers, end)
            case Kind.CUT_LINK:
                await self._cut(victims[:1], victims[1:], end)
            case Kind.CUT_FROM_CONTROLLERS:
                await self._cut(victims, servers.voters, end)
            case Kind.REASSIGNMENT:
                assert fault.partition is not None
                await servers.reassign(fault.partition, fault.brokers)
                await trio.sleep_until(end)
            case Kind.KILLED_CONTROLLER:
                await self._kill(await servers.leader(), end)
            case Kind.PROXY_RESTART:
                servers.sidecar.stop_until(end)
                await trio.sleep_until(end)
            case Kind.MOVED_LEADER:
                await self._move_leader(fault.at_s)
            case Kind.MARK:
                keys = [
                    kind.key(*fault.brokers)
                    for kind in (guardrails.GuardrailKind.LEADS_LAST, guardrails.GuardrailKind.NO_REPLICAS)
                ]
                await servers.set_configs(dict.fromkeys(keys, guardrails.ON))
                await trio.sleep_until(end)
                await servers.set_configs(dict.fromkeys(keys))
            case Kind.HUNG_DISK:
                await _on_each(self._hang_disks, victims, end)
            case Kind.FAILED_DIRECTORY:
                await _on_each(self._fail_directory, victims, end)
            case Kind.POWER_LOSS:
                await self._cut_power(victims, end)
            case Kind.SIGKILL:
                await _on_each(self._kill, victims, end)
            case Kind.SIGTERM:
                await _on_each(self._terminate, victims, end)
            case Kind.PAUSE:
                await _on_each(self._pause, victims, end)
            case _:
                assert_never(fault.kind)

    async def _cut(self, sources: list[Node], targets: list[Node], end: float) -> None:
        sidecar = self._servers.sidecar
        with contextlib.ExitStack() as cuts:
            for source in sources:
                ports = [target.place.advertised_port for target in targets if target is not source]
                if source.place is sidecar.place:
                    ports = [sidecar.outbound_ports.get(port, port) for port in ports]
                cuts.enter_context(self._firewall.cutting([source.id], ports))
            await trio.sleep_until(end)

    async def _move_leader(self, choice: int) -> None:
        """A refusal, a lost election or a timeout is no failure: the voter may be dead, or both may be Kafka's."""
        servers = self._servers
        leader = await servers.leader()
        target = [voter for voter in servers.voters if voter is not leader][choice % 2]
        command = ("quorum", "move-leader", target.id, "--bootstrap", servers.bootstrap_controllers)
        ran = await servers.try_quorate(*command, *servers.client_options)
        assert ran.code in _MOVE_EXIT_CODES, ran.transcript
        self.moves.append(ran.code)
        if ran.code:
            print(ran.transcript, end="", flush=True)  # noqa: T201

    async def _hang_disks(self, broker: Node, end: float) -> None:
        with self._servers.hosts[broker.id].hanging(broker.files.data):  # a prefix of both directories
            await trio.sleep_until(end)

    async def _fail_directory(self, broker: Node, end: float) -> None:
        self._servers.with_failed_directory.add(broker.id)
        with self._servers.hosts[broker.id].failing(broker.files.home / "data-1"):
            await trio.sleep_until(end)
            await broker.stop(_STOP_WITHIN_S)
        await broker.start()
        self._servers.with_failed_directory.remove(broker.id)

    async def _cut_power(self, brokers: list[Node], end: float) -> None:
        """The host of a broker that another fault has killed stops refusing connections.

        A broker that has shut down has flushed everything, and is left alone.
        """
        brokers = [broker for broker in brokers if broker.id not in self._shut_down]
        running = [broker for broker in brokers if broker.id not in self._killed]
        with contextlib.ExitStack() as silences:
            for broker in running:
                assert broker.pid is not None, f"{broker} has exited:\n{broker.last_output()}"
                broker.suspend()  # so that it opens no connection that the firewall would miss
                silences.enter_context(self._firewall.silencing(broker.pid, self._proxy_ports(broker)))
            dead_ports = [broker.place.advertised_port for broker in brokers if broker not in running]
            silences.enter_context(self._firewall.dropping(dead_ports, hook="input"))
            for broker in running:
                await broker.crash()
            for broker in brokers:
                self._drop_unflushed(broker)
            await trio.sleep_until(end)
        for broker in running:
            await broker.start()

    def _proxy_ports(self, broker: Node) -> list[int]:
        sidecar = self._servers.sidecar
        return sidecar.ports if broker.place is sidecar.place else []

    def _drop_unflushed(self, broker: Node) -> None:
        flushed = self._flushed[broker.id]
        for segment, size in segment_sizes(broker.files.home).items():
            os.truncate(segment, min(size, flushed.get(segment, 0)))

    async def _kill(self, node: Node, end: float) -> None:
        self._killed.add(node.id)
        await node.crash()
        await trio.sleep_until(end)
        await node.start()
        self._killed.remove(node.id)

    async def _terminate(self, broker: Node, end: float) -> None:
        await broker.stop(_STOP_WITHIN_S)
        self._shut_down.add(broker.id)
        await trio.sleep_until(end)
        self._shut_down.remove(broker.id)
        await broker.start()

    async def _pause(self, broker: Node, end: float) -> None:
        await broker.pause()
        await trio.sleep_until(end)
        broker.resume()


async def _on_each(action: Callable[[Node, float], Awaitable[None]], brokers: list[Node], end: float) -> None:
    async with trio.open_nursery() as nursery:
        for broker in brokers:
            nursery.start_soon(action, broker, end)
