"""Members that are started from their zoo.cfg, in this process, and stopped one by one."""

import contextlib
import json
import random
import shutil
from collections.abc import AsyncIterator, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import trio

from quorate.ensemble.config.zoo_cfg import read_zoo_cfg
from quorate.ensemble.main import Running, running_member
from quorate.network.background import background_tasks
from quorate.network.ports import HeldPorts
from tests.rigs.commands import quorate
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import PATIENCE_S, Port, RawClient

_QUICK = {"quorate.election.timeout.ms": 300, "quorate.fetch.timeout.ms": 1000}


class Members:
    def __init__(
        self, directory: Path, ports: list[int], nursery: trio.Nursery, stack: contextlib.AsyncExitStack
    ):
        self.running: dict[int, Running] = {}
        self.ports = dict(enumerate(ports, 1))
        """For peers, by id. Those that no member has are spare."""
        self._directory, self._nursery, self.stack = directory, nursery, stack
        self._tasks: dict[Any, tuple[trio.CancelScope, trio.Event]] = {}

    def lines(self, voters: Iterable[int], observers: Iterable[int] = ()) -> dict[str, object]:
        roles = {**dict.fromkeys(voters, ""), **dict.fromkeys(observers, ":observer")}
        lines = {f"server.{one}": f"{self.address(one)}:3888{role}" for one, role in roles.items()}
        return lines | ({"standaloneEnabled": "false"} if len(lines) == 1 else {})

    def address(self, member: int) -> str:
        return f"127.0.0.1:{self.ports[member]}"

    def directory(self, name: Any) -> Path:
        return self._directory / str(name)

    def write(self, name: Any, keys: Mapping[str, object], myid: int | None = None) -> Path:
        self.directory(name).mkdir(exist_ok=True)
        (self.directory(name) / "myid").write_text(f"{myid or name}\n")
        own = {"dataDir": self.directory(name), "clientPort": 0, "clientPortAddress": "127.0.0.1"}
        path = self._directory / f"{name}.cfg"
        path.write_text("".join(f"{key}={value}\n" for key, value in {**own, **_QUICK, **keys}.items()))
        return path

    def start(self, name: Any, keys: Mapping[str, object], myid: int | None = None) -> None:
        config, _ = read_zoo_cfg(self.write(name, keys, myid))
        scope, ended = self._tasks[name] = trio.CancelScope(), trio.Event()

        async def run() -> None:
            with scope:
                async with running_member(config) as self.running[name]:
                    await trio.sleep_forever()
            self.running.pop(name, None)
            ended.set()

        self._nursery.start_soon(run)

    async def start_all(self, keys: Mapping[str, object], *names: int) -> None:
        for name in names:
            self.start(name, keys)
        await self.until_serving(*names)

    async def start_waiting(self, keys: Mapping[str, object], name: int) -> None:
        """Starts the first member of a new ensemble, and returns once it leads and waits for the others."""
        self.start(name, keys)
        await until(
            lambda: name in self.running and self.running[name].member.why_too_few_joined, every_s=0.02
        )

    async def until_serving(self, *names: int) -> None:
        await until(lambda: all(name in self.running for name in names), every_s=0.02)
        with trio.fail_after(PATIENCE_S):
            for name in names:
                await self.running[name].wait_until_serving()

    async def until_voters(self, at: int, *ids: int) -> None:
        """With the directories that run now."""
        keys = {self.running[one].node.config.replica for one in ids}
        await until(lambda: set(self.running[at].node.voters.last.keys.values()) == keys, every_s=0.02)

    async def kill(self, *names: Any) -> None:
        for name in names:
            self._tasks[name][0].cancel()
        for name in names:
            await self._tasks[name][1].wait()

    def wipe(self, name: Any) -> None:
        shutil.rmtree(self.directory(name))

    def is_formatted(self, name: Any) -> bool:
        return (self.directory(name) / "meta.properties").exists()

    def port(self, name: Any) -> Port:
        return Port(self.running[name].address.port, self.stack)

    async def client(self, name: Any, **options: Any) -> RawClient:
        """It tries again, as a real client does: an election closes the connections that have no session yet."""
        with trio.fail_after(PATIENCE_S):
            while True:
                client = await self.port(name).open()
                if await client.connect(**{"timeout_ms": 40_000, **options}):
                    return client
                await trio.sleep(0.02)

    async def quorum(self, at: int, *words: str) -> tuple[int, dict[str, Any]]:
        """The exit code and the document of `quorate quorum`."""
        ran = await trio.to_thread.run_sync(
            partial(quorate, "quorum", *words, "--bootstrap", self.address(at), "--output", "json")
        )
        return ran.code, json.loads(ran.out)


@contextlib.asynccontextmanager
async def members(directory: Path) -> AsyncIterator[Members]:
    with HeldPorts() as held:
        ports = [held.reserve(random.Random()) for _ in range(6)]
        async with contextlib.AsyncExitStack() as stack, background_tasks() as nursery:
            yield Members(directory, ports, nursery, stack)


async def until_found(m: Members, member: int, why: str) -> None:
    await until(
        lambda: member in m.running and why in "".join(m.running[member].findings.problems), every_s=0.02
    )
