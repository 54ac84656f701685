"""Starts the server processes and proxies of a `quorate.testing` ZooKeeper ensemble, and injects its faults: it
kills, stops, restarts, pauses and partitions servers, and expires client sessions. This is the async code behind
`LocalEnsemble`.
"""

import contextlib
import pathlib
import random
from collections.abc import AsyncIterator, Mapping
from typing import Final

import trio

from quorate.local.ensemble import (
    Ensemble,
    MemberProcess,
    plan_members,
    running_proxies,
    write_members,
)
from quorate.local.proxy import Network, Party, Rule
from quorate.metadata.command_errors import Refused, TimedOut
from quorate.network.ports import LOOPBACK, HeldPorts
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.messages import OpCode, framed

_CUT: Final = Rule(swallows=True)
_ATTEMPT_S: Final = 5.0
_RETRY_S: Final = 0.02
_ANY_TIMEOUT_MS: Final = 10_000


class Faults:
    """Injects faults into a running test ensemble, and tracks which members are paused or partitioned."""

    def __init__(self, ensemble: Ensemble, network: Network, timeout: float) -> None:
        self.ensemble: Final = ensemble
        self._network, self._timeout = network, timeout
        self._paused: set[int] = set()
        self._cut: set[int] = set()

    async def leader(self) -> MemberProcess:
        return await self.ensemble.ready(within_s=self._timeout, without=self._paused | self._cut)

    async def kill(self, member: MemberProcess) -> None:
        member.kill()
        await member.wait()
        self._paused.discard(member.files.id)

    async def stop(self, member: MemberProcess) -> None:
        await self.resume(member)
        await member.stop(self._timeout)

    async def start(self, member: MemberProcess) -> None:
        await member.start()
        if self.ensemble.has_majority(self._paused | self._cut):
            await self.leader()

    async def pause(self, member: MemberProcess) -> None:
        if not member.running:
            raise Refused(f"{member.name} is not running, so it cannot be paused.")
        member.suspend()
        self._paused.add(member.files.id)

    async def resume(self, member: MemberProcess) -> None:
        member.resume()
        self._paused.discard(member.files.id)

    async def cut(self, member: MemberProcess) -> None:
        if member.files.port_behind_proxy is None:
            raise Refused(
                "Only a proxy can cut a link: create the ensemble with proxies=True and several members."
            )
        self._cut.add(member.files.id)
        everyone = [Party(str(member_id)) for member_id in self.ensemble.members]
        self._network.separate([Party(str(member.files.id))], everyone, _CUT)

    async def heal(self) -> None:
        self._cut.clear()
        self._network.heal()

    async def expire(self, session: int, password: bytes) -> None:
        """Takes the session over and closes it. Its client may take it back in between, so that is repeated."""
        with trio.move_on_after(self._timeout):
            while True:
                port = (await self.leader()).files.port
                with trio.move_on_after(_ATTEMPT_S), contextlib.suppress(OSError, trio.BrokenResourceError):
                    if await _close_session(port, session, password):
                        return
                await trio.sleep(_RETRY_S)
        raise TimedOut(f"Session {session:#x} did not end within {self._timeout:g} s.")


async def _close_session(port: int, session: int, password: bytes) -> bool:
    """Resumes a session and asks to close it. Returns whether it had already ended."""
    connect = Writer().i32(0).i64(0).i32(_ANY_TIMEOUT_MS).i64(session).buffer(password)
    async with await trio.open_tcp_stream(LOOPBACK, port) as stream:
        await stream.send_all(framed(connect) + framed(Writer().i32(1).i32(OpCode.CLOSE)))
        response = b"".join([part async for part in stream])
    if len(response) < 12:
        return False
    reader = Reader(response)
    _length, _version, timeout_ms = reader.i32(), reader.i32(), reader.i32()
    return timeout_ms == 0


@contextlib.asynccontextmanager
async def launch_ensemble(
    directory: pathlib.Path, count: int, settings: Mapping[str, str], *, proxies: bool, timeout: float
) -> AsyncIterator[Faults]:
    """Starts an ensemble, waits until it is ready, and kills its members at the end of the block."""
    rng = random.SystemRandom()
    with HeldPorts() as ports:
        members = plan_members(directory, count, ports, rng, proxies=proxies)
        write_members(members, settings)
        ensemble = Ensemble(members)
        async with running_proxies(members, rng) as network:
            faults = Faults(ensemble, network, timeout)
            try:
                await ensemble.start()
                await faults.leader()
                yield faults
            finally:
                with trio.CancelScope(shield=True):
                    for member in ensemble.members.values():
                        await faults.kill(member)
