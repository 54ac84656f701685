"""`quorate zookeeper demo`: three workers elect a leader through a three-member ensemble.

The demo kills the leading worker, and then the ensemble's leader. All six are separate processes, and the workers
use the public library. Any failure makes the demo exit with code 1.
"""

import contextlib
import itertools
import pathlib
import random
import re
import sys
import time
from collections.abc import Callable
from typing import Final, NamedTuple

import attrs
import trio

from quorate.cli.demos import election_worker
from quorate.cli.demos.election_worker import ELECTION, SESSION_S
from quorate.cli.demos.runs import chapter, run_until_stopped
from quorate.cli.terminal.output import say
from quorate.local.cluster import QuorateProcess
from quorate.local.ensemble import Ensemble, MemberProcess, plan_members, write_members
from quorate.local.readiness import READY_WITHIN_S
from quorate.local.scratch import scratch_directory
from quorate.metadata.command_errors import Refused
from quorate.network.ports import HeldPorts
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.paths import child_of
from quorate.zookeeper.tree_loading import ensure_path
from quorate.zookeeper.znodes import Znode

_TIMEOUT_S: Final = 180.0
_POLL_S: Final = 0.05
_WRITES_AFTER: Final = 10
_EVENT: Final = re.compile(r"([\d.]+) (\w+) (\w+)")


def demo() -> None:
    """Demonstrates leader election and failover.

    Starts three members and three workers. Kills the leading worker, then the leading member. Needs no setup. All
    processes and files are removed at the end, also after Ctrl-C.
    """
    with scratch_directory("quorate-demo-") as directory, HeldPorts() as ports:
        members = plan_members(directory, 3, ports, random.SystemRandom())
        write_members(members)
        trio.run(run_until_stopped, _Demo(Ensemble(members), directory).run, _TIMEOUT_S)


@attrs.frozen(kw_only=True)
class _WorkerFiles:
    name: str
    log: pathlib.Path
    members: tuple[MemberProcess, ...]
    """The members, in the order in which the worker tries them."""


class _Event(NamedTuple):
    at: float
    detail: str


class _Worker(QuorateProcess[_WorkerFiles]):
    """The process of an `election_worker`, whose events are read from its log."""

    def _command(self) -> list[str]:
        hosts = ",".join(member.files.address for member in self.files.members)
        return [sys.executable, "-P", election_worker.__file__, hosts, self.name]

    def events(self, kind: str, since: float = 0.0) -> list[_Event]:
        if self.exited_unexpectedly:
            raise Refused(f"{self.name} has exited.", why=self.last_output())
        matches = filter(None, map(_EVENT.fullmatch, self.lines()))
        return [
            _Event(float(match[1]), match[3])
            for match in matches
            if match[2] == kind and float(match[1]) >= since
        ]


@attrs.define
class _Demo:
    """Runs the steps of the election demo, and checks the outcome of each."""

    ensemble: Ensemble
    directory: pathlib.Path
    workers: list[_Worker] = attrs.Factory(list)

    async def run(self) -> None:
        began = time.monotonic()
        async with self.ensemble.running(), contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(self._stop_workers)
            leader = await self._start_members()
            first = await self._start_workers(leader)
            second, takeover_s = await self._kill_worker(first)
            pause_s = await self._kill_member(second)
        chapter("Summary")
        say(
            f"  the leading worker was killed: the next one led after {takeover_s:.1f} s, with a higher token"
        )
        say(f"  the leading member was killed: writes paused for {pause_s * 1000:.0f} ms at most")
        say(f"  {time.monotonic() - began:.1f} s in total; all processes and files were removed")
        say("Next: `quorate zookeeper lock PATH -- COMMAND` runs any program in such a queue.")

    async def _start_members(self) -> MemberProcess:
        chapter("1. Start an ensemble")
        leader = await self.ensemble.ready(within_s=READY_WITHIN_S)
        for member in self.ensemble.members.values():
            leads = "  <- leads" if member is leader else ""
            say(f"  {member.name:<13} {member.files.address:<16} process {member.pid}{leads}")
        say("The members speak ZooKeeper's protocol to clients, and replicate by Raft.")
        return leader

    async def _start_workers(self, leader: MemberProcess) -> int:
        """Starts three workers, and returns the fencing token of their first leader."""
        chapter("2. Three workers elect a leader")
        say("Each is a process with quorate.Coordinator. Its kazoo client writes to a follower all the time.")
        followers = itertools.cycle(
            member for member in self.ensemble.members.values() if member is not leader
        )
        for number in (1, 2, 3):
            first_member, name = next(followers), f"worker-{number}"
            order = (
                first_member,
                *(member for member in self.ensemble.members.values() if member is not first_member),
            )
            self.workers.append(
                _Worker(_WorkerFiles(name=name, log=self.directory / f"{name}.log", members=order))
            )
            await self.workers[-1].start()
            await _until(lambda: self.workers[-1].events("wrote"))
        while len(await self._queue()) < len(self.workers):  # noqa: ASYNC110
            await trio.sleep(_POLL_S)
        return (await self._show_leader()).token

    async def _kill_worker(self, first_token: int) -> tuple[_Leader, float]:
        dead = next(worker for worker in self.workers if worker.events("leads"))
        chapter(f"3. The leading worker is killed: kill -9 {dead.pid}")
        killed_at = time.monotonic()
        dead.kill()
        await dead.wait()
        self.workers.remove(dead)
        say(f"Its znode stays until its session of {SESSION_S:g} s expires.")
        leader = await self._show_leader()
        if leader.token <= first_token:
            raise Refused("The fencing token did not rise.", why=f"{first_token:#x}, then {leader.token:#x}")
        say("The token has risen, so a store that remembers the highest one can refuse the former leader.")
        return leader, leader.since - killed_at

    async def _kill_member(self, before: _Leader) -> float:
        """Kills the leading member, and returns the longest pause in a worker's writes."""
        dead = await self.ensemble.ready(within_s=READY_WITHIN_S)
        chapter(f"4. The leading member is killed: kill -9 {dead.pid}")
        killed_at = time.monotonic()
        dead.kill()
        await dead.wait()
        successor = await self.ensemble.ready(within_s=READY_WITHIN_S)
        say(f"  {dead.name} is dead, and {successor.name} leads")
        elected_at = time.monotonic()
        await _until(
            lambda: all(len(worker.events("wrote", elected_at)) >= _WRITES_AFTER for worker in self.workers)
        )
        pauses = []
        for worker in self.workers:
            times = [killed_at, *(event.at for event in worker.events("wrote", killed_at))]
            pauses.append(max(later - earlier for earlier, later in itertools.pairwise(times)))
            stayed_connected = not worker.events("connection", killed_at)
            if (
                not stayed_connected and worker.files.members[0] is not dead
            ):  # an election may have made its member the leader
                raise Refused(f"{worker.name} lost its connection, although its member is running.")
            how = (
                "kept its connection"
                if stayed_connected
                else "was that member's client, and moved to another"
            )
            say(f"  {worker.name} {how}; at most {pauses[-1] * 1000:.0f} ms between two writes")
        has_resigned = any(worker.events("lost") for worker in self.workers)
        if has_resigned or await self._show_leader() != before:
            raise Refused("The workers' leader has changed.")
        say("The same worker leads, with the same token. The other members resent their clients' writes.")
        return max(pauses)

    async def _show_leader(self) -> _Leader:
        """Waits for a leading worker, checks that it is the only one and has the lowest znode, and prints the
        queue.
        """
        leading = await _until(lambda: [worker for worker in self.workers if worker.events("leads")])
        queue, event = await self._queue(), leading[0].events("leads")[0]
        names = [(entry.data or b"").decode() for entry in queue]
        if [worker.name for worker in leading] != names[:1] or int(event.detail) != queue[0].stat.czxid:
            raise Refused(
                "The worker with the lowest znode is not the only leader.",
                why=f"{[worker.name for worker in leading]} of {names}",
            )
        for name, znode in zip(names, queue, strict=True):
            role = f"<- leads, token {znode.stat.czxid:#x}" if znode is queue[0] else "waits"
            say(f"  {ELECTION}/…{znode.path[-18:]}  {name}  {role}")
        return _Leader(names[0], int(event.detail), event.at)

    async def _queue(self) -> list[Znode]:
        hosts = ",".join(member.files.address for member in self.ensemble.members.values() if member.running)
        async with connected(ConnectSettings(hosts=hosts)) as zookeeper:
            await ensure_path(zookeeper, ELECTION)
            znodes = await zookeeper.get_many(
                [child_of(ELECTION, name) for name in await zookeeper.children(ELECTION)]
            )
        return sorted(filter(None, znodes), key=lambda znode: znode.stat.czxid)

    async def _stop_workers(self) -> None:
        with trio.CancelScope(shield=True):
            for worker in self.workers:
                await worker.stop(0)


class _Leader(NamedTuple):
    name: str
    token: int
    since: float


async def _until[T](poll: Callable[[], T]) -> T:
    while not (outcome := poll()):  # noqa: ASYNC110
        await trio.sleep(_POLL_S)
    return outcome
