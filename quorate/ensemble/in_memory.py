"""Runs a single ZooKeeper server without sockets, disk or peers; its records commit as they are proposed (pure).

The lab's lessons run on it. The caller sets the time.
"""

import random
from collections.abc import Callable
from typing import Any, Final, NoReturn

from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.ensemble.records import Entry, read_entry
from quorate.ensemble.settings import MemberSettings
from quorate.metadata.ids import Epoch, NodeId, Offset
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.records import OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.steps import Steps, finish
from quorate.raft.core.messages import LeaderAndEpoch
from quorate.raft.core.voters import NO_VOTERS
from quorate.zookeeper.acls import Identity
from quorate.zookeeper.state import ServerState


class MemoryLink:
    """A `connection.Link` that collects what is sent."""

    def __init__(self, address: str, identities: tuple[Identity, ...] = ()) -> None:
        self.connection: Final = Connection(self, address, identities)
        self.is_congested = False
        self.may_read_ahead = False
        self.unread_bytes = 0
        self._frames = FrameBuffer()

    def reserve(self, size_bytes: int) -> bool:
        return True

    def send(self, data: bytes) -> None:
        self._frames.feed(data)

    def run_in_thread(self, work: Callable[[], None]) -> None:
        work()

    def resume(self) -> None:
        """Does nothing: the caller reads `Connection.is_full`."""

    def close(self) -> None:
        """Does nothing: the caller reads `Connection.is_closed`."""

    def take_messages(self) -> list[bytes]:
        """Returns the messages since the last call, without their lengths."""
        return [*iter(self._frames.next_frame, None)]


class InMemory:
    """An in-memory `member.Host`. It runs a single member, which leads from the start."""

    def __init__(
        self,
        settings: MemberSettings,
        state: ServerState[Any] | None = None,
        *,
        now_ms: int = 0,
        rng: random.Random,
    ) -> None:
        self.id: Final = NodeId(1)
        self.voters: Final = NO_VOTERS
        self.time_ms = now_ms
        self.disk_low = False
        self.is_draining = False
        self.is_left_behind = False
        self.high_watermark: Offset | None = None
        self.warnings: Final[list[str]] = []
        self.member: Final = Member(settings, send=_no_peers, warn=self._warn, rng=rng)
        self._batches: list[RecordBatch] = []
        self.member.run_on(self)
        if state is not None:
            self.member.replace_state(state)
        self.member.on_leader_change(LeaderAndEpoch(Epoch(0), self.id))
        self.member.on_active(Epoch(0), self.member.end.offset)
        self.run()

    def run(self) -> None:
        """Takes turns until nothing more is due at `time_ms`."""
        finish(self.steps())

    def steps(self) -> Steps[None]:
        """Does what `run` does, with a step wherever a replica could end its turn."""
        member = self.member
        while (due_ms := member.next_deadline()) is not None and due_ms <= self.time_ms:
            for batch in member.take_turn(member.end.offset, self.time_ms):
                self.high_watermark = batch.end_offset
                yield from member.prepare(batch)
                member.on_committed((batch,), batch.end_offset)
                self._batches.append(batch)
            yield

    def take_entries(self) -> list[Entry]:
        """Returns the records since the last call."""
        records = [record for batch in self._batches for record in batch.records()]
        self._batches = []
        return [finish(read_entry(record.data)) for record in records if isinstance(record, OpaqueRecord)]

    def next_deadline(self) -> int | None:
        return self.member.next_deadline()

    def now_ms(self) -> int:
        return self.time_ms

    wall_ms = now_ms

    def confirm_read(self, done: Callable[[bool], None], *, needs_state: bool) -> None:
        done(True)

    def request_turn(self) -> None:
        """Does nothing: the caller calls `run`."""

    turn_later = await_commit = request_turn

    def note(self, text: str) -> None:
        """Drops the text, because a member in memory has no log."""

    def _warn(self, event: str, **_details: object) -> None:
        self.warnings.append(event)


def _no_peers(*_arguments: object) -> NoReturn:
    raise AssertionError("a member in memory has no peers")
