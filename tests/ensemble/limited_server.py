"""A member on sockets with chosen limits, and the large reads that reach them."""

import contextlib
from contextlib import AsyncExitStack

import attrs
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.main import running_server
from tests.ensemble.running_members import ServerRig
from tests.rigs.zookeeper_requests import create, encoded

KIB = 1024
LARGE = 200 * KIB


@contextlib.asynccontextmanager
async def serving(directory, disk=None, tick_ms=60_000, **limits):
    files = None if disk is None else disk.files()
    async with (
        running_server(directory, tick_ms=tick_ms, files=files, limits=ServerLimits(**limits)) as running,
        AsyncExitStack() as stack,
    ):
        limits = running.node._applier._limits
        running.node._applier._limits = attrs.evolve(limits, apply_ms=0)  # a step a turn, on any machine
        try:
            yield ServerRig(running, stack)
        finally:
            if disk is not None:
                disk.running.set()


async def turns(count: int = 300) -> None:
    """Lets the server do what it would."""
    for _ in range(count):
        await trio.lowlevel.checkpoint()


async def with_large_znode(rig):
    client = await rig.connected()
    await client.request(1, create("/large"))
    assert await client.request(2, kazoo.SetData("/large", bytes(LARGE), -1)) == 0
    return client


def large_reads(count: int):
    return [encoded(xid, kazoo.GetData("/large", None)) for xid in range(count)]
