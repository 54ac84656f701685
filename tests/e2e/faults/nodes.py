"""A node whose surroundings can be changed: its limit of open files, and the sink of its log."""

import contextlib
import os
import pathlib
import signal
from collections.abc import Iterator
from typing import Final

import attrs
import trio

from quorate.local.cluster import NodeProcess
from quorate.local.cluster_files import NodeFiles
from quorate.network.addresses import Address
from quorate.network.ports import LOOPBACK

_FILLER: Final = b"\0"
_REFUSES_WITHIN_S: Final = 10.0
_READ_EVERY_S: Final = 0.05


class PipedNode(NodeProcess):
    """Writes its log into a named pipe, as under a log collector. `collect` copies it to the node's log file."""

    def __init__(self, files: NodeFiles, *, port: int, open_files: int | None) -> None:
        super().__init__(files)
        self.address = Address(LOOPBACK, port)
        """Where it listens: behind the proxy, if it has one."""
        self.open_files = open_files
        """Its soft and hard limit; None: those of this process."""
        self._pipe = files.log.with_suffix(".pipe")
        os.mkfifo(self._pipe)
        self._reader: int | None = self._open_reader()
        self._is_read = True
        self._starting = trio.Lock()

    def _command(self) -> list[str]:
        limited = ["sh", "-c", f'ulimit -n {self.open_files} && exec "$@"', "sh"]
        return [*(limited if self.open_files else []), *super()._command()]

    async def start(self, sink: pathlib.Path | None = None) -> None:
        """`sink`: where this process logs instead of the pipe."""
        if sink is None and self._reader is None:
            self._reader = self._open_reader()  # a pipe without a reader cannot be opened
        async with self._starting:
            files = self.files
            self.files = attrs.evolve(files, log=sink or self._pipe)
            try:
                await super().start()
            finally:
                self.files = files

    def lines(self) -> list[str]:
        self._drain()
        return super().lines()

    def signal(self, number: signal.Signals) -> None:
        self._signal(number)

    async def send(self, data: bytes) -> bool:
        """Sends bytes on a new connection and closes it. False: the node does not listen."""
        try:
            async with await trio.open_tcp_stream(self.address.host, self.address.port) as stream:
                await stream.send_all(data)
        except OSError, trio.BrokenResourceError:
            return False
        return True

    async def has_open_port(self) -> bool:
        """A closed port on loopback refuses at once. A connection that hangs has met a full backlog, as that of a
        broker which is still fenced and accepts nothing."""
        with trio.move_on_after(_REFUSES_WITHIN_S):
            return await self.send(b"")
        return True

    async def collect(self) -> None:
        """Runs until cancelled."""
        try:
            while True:
                self._drain()
                await trio.sleep(_READ_EVERY_S)
        finally:
            self._drain()
            self._close_reader()

    @contextlib.contextmanager
    def log_closed(self) -> Iterator[None]:
        """Within the block the pipe has no reader."""
        self._drain()
        self._close_reader()
        try:
            yield
        finally:
            self._reader = self._reader or self._open_reader()

    @contextlib.contextmanager
    def log_not_read(self) -> Iterator[None]:
        """Within the block the pipe is full, and stays so."""
        self._is_read = False
        writer = os.open(self._pipe, os.O_WRONLY | os.O_NONBLOCK)
        for size in (4096, 1):
            with contextlib.suppress(BlockingIOError):
                while True:
                    os.write(writer, _FILLER * size)
        os.close(writer)
        try:
            yield
        finally:
            self._is_read = True

    def _open_reader(self) -> int:
        return os.open(self._pipe, os.O_RDONLY | os.O_NONBLOCK)

    def _close_reader(self) -> None:
        if self._reader is not None:
            os.close(self._reader)
        self._reader = None

    def _drain(self) -> None:
        if self._reader is None or not self._is_read:
            return
        with contextlib.suppress(BlockingIOError):
            while data := os.read(self._reader, 1 << 20):
                with self._pipe.with_suffix(".log").open("ab") as log:
                    log.write(data.replace(_FILLER, b""))
