"""Faults that drop packets. No other fault runs beside them, so that the time until writes resume is their own."""

import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Final

import trio

from tests.e2e.faults.nemesis import Deed, Nemesis, names
from tests.rigs.firewall import FORGOTTEN, OUTAGE, OUTAGE_FACTOR, POWER_LOSS


@asynccontextmanager
async def _alone(nemesis: Nemesis) -> AsyncIterator[None]:
    """Keeps the proxies' faults away, and waits until the cluster has recovered from earlier ones."""
    async with nemesis.network_turn:
        for node in nemesis.cluster.controllers:
            await nemesis.answers(node, "before packets are dropped")
        await nemesis.acknowledges_new_write("before packets are dropped")
        yield


async def _time_recovery(nemesis: Nemesis, kind: str) -> None:
    since_s = time.monotonic()
    await nemesis.acknowledges_new_write(f"after {kind}")
    nemesis.say(nemesis.recoveries.add(kind, time.monotonic() - since_s))


async def _outage(nemesis: Nemesis, hold_s: float) -> None:
    seconds = OUTAGE_FACTOR * hold_s
    async with _alone(nemesis):
        async with nemesis.doing(f"outage of {seconds:.0f} s", names(nemesis.cluster.controllers)):
            with nemesis.firewall.dropping():
                await trio.sleep(seconds)
        await _time_recovery(nemesis, OUTAGE)


async def _forgotten(nemesis: Nemesis, hold_s: float) -> None:
    async with _alone(nemesis), nemesis.doing("connections forgotten", ["all"]):
        nemesis.firewall.forget()
        await _time_recovery(nemesis, FORGOTTEN)


async def _power_loss(nemesis: Nemesis, hold_s: float) -> None:
    """The other controllers must go on while the leader's host is silent."""
    async with _alone(nemesis):
        leader = await nemesis.leader()
        async with nemesis.doing("host loses power", names([leader])):
            with nemesis.firewall.silencing(leader.pid, [leader.files.port]):
                leader.kill()
                await leader.wait()
                if len(nemesis.cluster.controllers) >= 3:
                    await _time_recovery(nemesis, POWER_LOSS)
                await trio.sleep(hold_s)
            await leader.start()


FIREWALL_FAULTS: Final[Mapping[str, Deed]] = {OUTAGE: _outage, FORGOTTEN: _forgotten, POWER_LOSS: _power_loss}
