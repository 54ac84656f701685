"""The soak of a ZooKeeper ensemble: znodes, sessions and watches that come and go."""

import contextlib
import itertools
import pathlib
import random
from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Any, Final

import trio
from kazoo.exceptions import NodeExistsError, NoNodeError
from kazoo.protocol import serialization as kazoo

from quorate.local.ensemble import Ensemble, plan_members, write_members
from quorate.network.ports import HeldPorts
from tests.rigs.zookeeper_client import RawClient
from tests.rigs.zookeeper_requests import EPHEMERAL, Reply, create, delete, multi, set_data
from tests.soak.load import Load
from tests.soak.running import FETCH_TIMEOUT_MS, RETENTION_BYTES, SEGMENT_BYTES, SNAPSHOT_BYTES, Target

_SESSION_MS: Final = 1_200_000
"""Long, because held connections send no pings."""
_SETTINGS: Final = {
    "maxSessionTimeout": str(_SESSION_MS),
    "quorate.retention.bytes": str(RETENTION_BYTES),
    "quorate.segment.bytes": str(SEGMENT_BYTES),
    "quorate.snapshot.after.bytes": str(SNAPSHOT_BYTES),
    "quorate.fetch.timeout.ms": str(FETCH_TIMEOUT_MS),
}
_KEPT_ZNODES: Final = 7_000
"""For each member's writer. With over 20,000 in all, a leader never unfreezes its objects."""
_CHANGING_ZNODES: Final = 100
_DONE: Final = (0, NodeExistsError.code, NoNodeError.code)
"""An earlier attempt of a creation or a deletion may have succeeded."""


@contextlib.asynccontextmanager
async def ensemble(directory: pathlib.Path, rate: float) -> AsyncIterator[Target]:
    with HeldPorts() as ports:
        files = plan_members(directory, 3, ports, random.Random())
        write_members(files, _SETTINGS)
        async with Ensemble(files).running() as running:
            members = list(running.members.values())
            load = _ZnodeChurn([member.port for member in files], rate)
            yield Target(nodes=members, restarted=members[-1:], ready=running.ready, load=load)


class _ZnodeChurn(Load):
    def __init__(self, ports: Sequence[int], rate: float) -> None:
        super().__init__(rate)
        self._ports = ports
        self._sessions: dict[int, tuple[int, bytes]] = {}
        """The id and the password, by slot."""

    async def write(self) -> None:
        async with trio.open_nursery() as nursery:
            for port in self._ports:
                nursery.start_soon(self._write_at, port)

    async def connect(self, slot: int, stack: contextlib.ExitStack) -> None:
        """Resumes the slot's session and sets a watch. Sometimes it abandons a session with an ephemeral znode."""
        client = RawClient(await self.open_until_reset(self._ports[slot % len(self._ports)], stack))
        if slot % 10 == 0:
            await client.connect(timeout_ms=10_000)
            await _call(client, create(f"/ephemeral-{client.session}", EPHEMERAL))
            self.counts["abandoned sessions"] += 1
        elif await client.connect(*self._sessions.get(slot, ()), timeout_ms=_SESSION_MS):
            self._sessions[slot] = (client.session, client.password) if client.timeout_ms else (0, bytes(16))
            await _call(client, kazoo.Exists(f"/absent-{self.counts['reset connections']}", True))

    async def _write_at(self, port: int) -> None:
        """Retries each request until it has succeeded, so that the number of znodes stays the same."""
        requests = self._requests(f"/{port}")
        request = next(requests)
        while True:
            with self.tolerating_failure(), contextlib.ExitStack() as stack:
                client = RawClient(await self.open_until_reset(port, stack))
                await client.connect(timeout_ms=30_000)
                while True:
                    await self.wait_for_turn()
                    await _call(client, request)
                    self.count_write()
                    request = next(requests)
            await trio.sleep(1)

    def _requests(self, parent: str) -> Iterator[Any]:
        yield create(parent)
        for first in range(0, _KEPT_ZNODES, 500):
            yield multi(create(f"{parent}/kept-{number}") for number in range(first, first + 500))
        for number in itertools.count():
            yield create(f"{parent}/{number}")
            yield set_data(f"{parent}/{number}", bytes(number * 37 % 1000))
            if number >= _CHANGING_ZNODES:
                yield delete(f"{parent}/{number - _CHANGING_ZNODES}")
                self.counts["replaced znodes"] += 1


async def _call(client: RawClient, request: Any) -> None:
    await client.send(1, request)
    response = await client.receive()
    if response is None or Reply.of(response).error not in _DONE:
        raise ConnectionError("the connection or its session has ended")
