"""The time and the peak memory of an ensemble's backup, restore and recovery, each the real command.

Three members hold znodes of 100 bytes. During `snapshot save`, a client of each member writes without a pause.
"""

import argparse
import contextlib
import pathlib
import random
from collections.abc import Sequence
from typing import Any, Final

import trio

from benchmarks.commands import measured
from benchmarks.options import InvalidOptions
from quorate.local.ensemble import Ensemble, MemberFiles, plan_members, write_members
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.zookeeper.client.session import KazooZooKeeper, connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import Create, SessionState

_CHILDREN: Final = 1000
_WITHIN_S: Final = 120


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--znodes", type=int, default=1_000_000, help="the larger of two sizes (%(default)s)")


async def run(directory: pathlib.Path, znodes: int) -> dict[str, Any]:
    """Measures the commands with a tenth of the znodes, and with all."""
    if znodes < 10 * _CHILDREN:
        raise InvalidOptions(f"--znodes must be at least {10 * _CHILDREN}")
    return {f"{size:,} znodes": await _steps(directory / str(size), size) for size in (znodes // 10, znodes)}


async def _steps(root: pathlib.Path, size: int) -> dict[str, Any]:
    with HeldPorts() as ports:
        members = plan_members(root, 3, ports, random.Random())
        write_members(members)
        async with Ensemble(members).running() as ensemble:
            await ensemble.ready(within_s=_WITHIN_S)
            async with connected(ConnectSettings(hosts=ensemble.hosts)) as client:
                for parent in range(size // _CHILDREN):
                    paths = [f"/{parent}", *(f"/{parent}/{child}" for child in range(_CHILDREN - 1))]
                    await client.multi([Create(path, bytes(100)) for path in paths])
            steps = await _save_under_writes(root, members)
    (root / "new.cfg").write_text(f"dataDir={root / 'new'}\nclientPort=0\n")
    return steps | {
        "snapshot verify": measured(root, "snapshot verify backup"),
        "storage restore": measured(root, "storage restore backup new.cfg"),
        "storage recover": measured(root, f"storage recover {members[0].data.name} --yes"),
    }


async def _save_under_writes(root: pathlib.Path, members: Sequence[MemberFiles]) -> dict[str, Any]:
    changes: list[SessionState] = []
    longest_s = 0.0

    async def write(client: KazooZooKeeper) -> None:
        nonlocal longest_s
        while True:
            began = trio.current_time()
            await client.set("/0", b"")
            longest_s = max(longest_s, trio.current_time() - began)

    async with contextlib.AsyncExitStack() as stack, trio.open_nursery() as writers:
        for member in members:
            settings = ConnectSettings(hosts=member.address, session_timeout_ms=4000)
            client = await stack.enter_async_context(connected(settings))
            client.on_state(changes.append)
            writers.start_soon(write, client)
        line = f"snapshot save backup --bootstrap {LOOPBACK}:{members[0].quorum_port}"
        saved = await trio.to_thread.run_sync(measured, root, line)
        figures = {**saved, "disconnections": len(changes), "longest_write_ms": 1000 * longest_s}
        writers.cancel_scope.cancel()
    return {"snapshot save": figures}
