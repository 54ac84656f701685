"""Probes brokers' ports, so that the active controller can fence a crashed broker before its session expires (shell).

A probe opens a TCP connection to a numeric address and closes it. It resolves no name and sends no data. The engine
chooses the addresses, and limits the number of probes (`engine.early_fencing`).

The address is the source address of the broker's requests, because the advertised host may be a load balancer.
"""

import math
from collections.abc import Callable

import trio

from quorate.controller.engine.events import PROBE_TIMEOUT_MS, PortsProbed, PortState, Probe
from quorate.network.supervision import surviving


class PortProber:
    """Runs probes concurrently, and reports the results of each one."""

    def __init__(self, report: Callable[[PortsProbed], None]) -> None:
        self._report = report
        self._submitted, self._waiting = trio.open_memory_channel[Probe](math.inf)

    def submit(self, probe: Probe) -> None:
        self._submitted.send_nowait(probe)

    async def run(self) -> None:
        """Starts each submitted probe, until cancelled."""
        async with trio.open_nursery() as nursery:
            async for probe in self._waiting:
                nursery.start_soon(self._run_probe, probe)

    async def _run_probe(self, probe: Probe) -> None:
        states: dict[int, PortState] = {}

        async def check(port: int) -> None:
            with surviving(f"probing port {port} of broker {probe.broker_id}"):
                states[port] = await probe_port(probe.host, port)

        async with trio.open_nursery() as nursery:
            for port in probe.ports:
                nursery.start_soon(check, port)
        self._report(PortsProbed(probe, states))


async def probe_port(host: str, port: int) -> PortState:
    """Connects to a port and disconnects."""
    family = trio.socket.AF_INET6 if ":" in host else trio.socket.AF_INET
    try:
        with trio.socket.socket(family) as socket, trio.move_on_after(PROBE_TIMEOUT_MS / 1000):
            await socket.connect((host, port))
            return PortState.ACCEPTED
    except ConnectionRefusedError:
        return PortState.REFUSED
    except OSError:
        return PortState.UNKNOWN
    return PortState.UNKNOWN
