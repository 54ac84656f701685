"""Runs a Java Kafka client that produces messages and creates topics during `quorate demo --kafka`, and checks from
its output that no acknowledged write was lost or duplicated (shell).
"""

import pathlib
import re
import subprocess
from collections.abc import Iterable
from typing import Final, Self

import attrs
import trio

from quorate.local.child_process import ChildProcess
from quorate.local.kafka_process import errors_or_last_lines
from quorate.local.migrating_kafka import Release
from quorate.metadata.command_errors import Refused

_SOURCE: Final = pathlib.Path(__file__).with_name("Ledger.java")
_ENTRY: Final = re.compile(r"(written|read|created|listed) (.+)")
_POLL_INTERVAL_S: Final = 0.2


@attrs.frozen(kw_only=True)
class Ledger:
    """What was acknowledged to the client, and what it found at the end. An order includes its partition and offset."""

    written: list[str]
    read: list[str]
    created: list[str]
    listed: list[str]

    @classmethod
    def parse(cls, lines: Iterable[str]) -> Self:
        entries: dict[str, list[str]] = {"written": [], "read": [], "created": [], "listed": []}
        for line in lines:
            entry = _ENTRY.fullmatch(line)
            if entry is not None:
                entries[entry[1]].append(entry[2])
        return cls(**entries)

    def check(self) -> None:
        """Raises `Refused` if an acknowledged write is missing, or an order was stored twice."""
        lost_orders = set(self.written) - set(self.read)
        lost_topics = set(self.created) - set(self.listed)
        if lost_orders or lost_topics:
            raise Refused(
                "Acknowledged writes are lost.",
                why=f"missing orders: {len(lost_orders)}; missing topics: {len(lost_topics)}",
            )
        if len(self.read) != len(self.written):
            raise Refused(f"The client wrote {len(self.written)} orders, and read {len(self.read)}.")


@attrs.frozen
class _ClientFiles:
    log: pathlib.Path
    name: str = "client"


class LedgerClient(ChildProcess[_ClientFiles]):
    """The Java client's process, which writes from `start` until `finish`. Its waits raise `Refused` if it fails."""

    stop_within_s = 10.0
    _stdin = subprocess.PIPE

    def __init__(self, release: Release, bootstrap: str, log: pathlib.Path) -> None:
        super().__init__(_ClientFiles(log))
        self._args = release.command("-Dorg.slf4j.simpleLogger.defaultLogLevel=error", _SOURCE, bootstrap)

    def _command(self) -> list[str]:
        return self._args

    def ledger(self) -> Ledger:
        return Ledger.parse(self.lines())

    async def wait_for_writes(self) -> Ledger:
        """Waits until a topic is created whose request began after this call. Orders are written in between."""
        target_count = len(self.ledger().created) + 2
        while len(self.ledger().created) < target_count:
            if not self.running:
                raise self._failure()
            await trio.sleep(_POLL_INTERVAL_S)
        return self.ledger()

    async def finish(self) -> Ledger:
        """Ends the writes, and waits until the client has read everything back."""
        if self._process is not None and self._process.stdin is not None:
            await self._process.stdin.aclose()
        if await self.wait() != 0:
            raise self._failure()
        return self.ledger()

    def _failure(self) -> Refused:
        return Refused(
            "The Kafka client has failed.", why=f"its last output:\n{errors_or_last_lines(self.lines())}"
        )
