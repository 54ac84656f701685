"""Members that run in the test's process, and a disk that can stall."""

import contextlib
import threading
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any, Final

import attrs
import trio

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.main import Running, running_member
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.files import File, Mode, RealFiles
from quorate.network.addresses import Address
from tests.rigs.ports import free_port
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import Port

TICK_MS: Final = 100


class ServerRig(Port):
    """A member in this process."""

    def __init__(self, running: Running, stack: AsyncExitStack) -> None:
        super().__init__(running.address.port, stack)
        self.running, self.member, self.ports = running, running.member, running.ports

    def has(self, path: str) -> bool:
        return path in self.member.state.tree.nodes


@contextlib.asynccontextmanager
async def running_members(
    directory: Path, count: int, settings: MemberSettings, **config: Any
) -> AsyncIterator[list[Running]]:
    """They serve when the block begins. A single one is standalone."""
    ports = {one: free_port() for one in range(1, count + 1)} if count > 1 else {}
    servers = {one: Server(host="127.0.0.1", port=port, election_port=port) for one, port in ports.items()}
    members: dict[int, Running] = {}

    async def run(member_id: Any) -> None:
        own = MemberConfig(
            directory=directory / str(member_id),
            member_id=member_id,
            settings=attrs.evolve(settings, servers=servers),
            client_address=Address("127.0.0.1", 0),
            **config,
        )
        async with running_member(own) as running:
            await running.wait_until_serving()
            members[member_id] = running
            await trio.sleep_forever()

    async with trio.open_nursery() as nursery:
        for member_id in range(1, count + 1):
            nursery.start_soon(run, member_id)
        await until(lambda: len(members) == count)
        yield [members[member_id] for member_id in sorted(members)]
        nursery.cancel_scope.cancel()


class StallingDisk:
    """Files whose flushes wait while `running` is clear, or fail."""

    def __init__(self) -> None:
        self.running = threading.Event()
        self.running.set()
        self.failing = False

    def files(self) -> RealFiles:
        disk = self

        class Files(RealFiles):
            def open(self, path: Path, mode: Mode) -> File:
                file = super().open(path, mode)
                flush = file.fdatasync

                def fdatasync() -> None:
                    disk.running.wait()
                    if disk.failing:
                        raise OSError(5, "Input/output error")
                    flush()

                return _Proxy(file, fdatasync)

        return Files()


class _Proxy:
    def __init__(self, file: File, fdatasync: Any) -> None:
        self._file = file
        self.fdatasync = fdatasync

    def __getattr__(self, name: str) -> Any:
        return getattr(self._file, name)
