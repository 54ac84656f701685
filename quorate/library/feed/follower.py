"""Runs the main loop of the metadata change feed: it replays the metadata log's snapshots and batches, and delivers
an `Update` for each change. It resumes from a stored position, and resynchronizes if the log was compacted or
replaced (shell).

    start ──────────────┐
    stored position ─▶ replay up to it ─▶ "resume" ─▶ "change", "progress", …
                        │ it is gone                  │ a snapshot, or another history
                        ▼                             │
                       replay up to the high watermark ◀┘ ─▶ an update with the reason ─▶ "change", …

It waits until each update is taken, and fetches nothing meanwhile. So a slow reader costs one response of the leader.
"""

import math
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final, Literal, NoReturn

import trio

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.library.feed.positions import Position
from quorate.library.feed.replay import Replay
from quorate.library.feed.source import LogReplaced, RetryingLog
from quorate.library.feed.updates import has_changes, update_between
from quorate.library.feed.values import Reason, Update
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.replay import ReplayError
from quorate.metadata.records.batch import RecordBatch

_POLL_INTERVAL_S: Final = 0.1
_IDLE_AFTER_S: Final = 5
_IDLE_SLOWDOWN: Final = 5
"""The factor by which an idle feed polls less often, because each request costs the leader time."""
BACKLOG_WAIT_S: Final = 1.0
_PROGRESS_INTERVAL_S: Final = 60
"""How often an idle feed reports its position. NoOps would otherwise push that position out of retention."""


class Follower:
    """Replays the snapshots and batches of its `RetryingLog`, and passes each update to `deliver`."""

    def __init__(self, source: RetryingLog, deliver: Callable[[Update], Awaitable[None]]) -> None:
        self._source = source
        self._deliver = deliver
        self._replay = Replay()
        self._delivered_image: MetadataImage | None = None
        """The image of the last update."""
        self.last_read = "the log"
        """Describes the batch or snapshot that was read last, for error messages."""
        self.has_backlog_until = -math.inf
        """The time until which another update may follow without a new change. It expires if the leader hangs."""
        self._changed_at = -math.inf
        """When the reader last took an update whose reason was not "progress"."""
        self._delivered_at = 0.0
        self._delivered_end = self._replay.end

    async def run(self, stored: Position | None) -> NoReturn:
        """Delivers updates forever, resuming after `stored` if possible.

        Raises `CannotReplay`, `CorruptBatch`, `MalformedRecord` or `ReplayError` if this release cannot replay the
        log.
        """
        reason: Reason = "start" if stored is None else await self._replay_up_to(stored)
        while True:
            if reason == "resume":
                self._delivered_image = self._replay.image
                await self._publish(self._update(reason, deltas=()))
            else:
                reason = await self._catch_up(reason)
                # To compare two whole clusters may take seconds, in which the feed could not be closed.
                compare = partial(self._update, reason, deltas=None)
                await self._publish(await trio.to_thread.run_sync(compare, abandon_on_cancel=True))
            reason = await self._follow()

    async def _replay_up_to(self, stored: Position) -> Reason:
        """Rebuilds the view at a stored position. Returns "resume", or why that is impossible."""
        try:
            while self._replay.end.offset < stored.end.offset:
                piece = await self._next()
                if piece == "snapshot" and self._replay.end.offset > stored.end.offset:
                    return "compacted"
                if isinstance(piece, RecordBatch):
                    self._replay.add(piece)
                elif piece is None and await self._is_whole_log_read():
                    break
        except LogReplaced as other:
            return self._restart(other.reason)
        return "resume" if self._replay.end == stored.end else "restored"

    async def _is_whole_log_read(self) -> bool:
        """Whether the high watermark is the quorum's current one. A deposed leader's may be far behind."""
        if await self._source.confirm_or_forget_leader():
            return True
        await trio.sleep(_POLL_INTERVAL_S)
        return False

    async def _catch_up(self, reason: Reason) -> Reason:
        """Replays up to the high watermark. Returns the update's reason, which changes if the log is replaced
        meanwhile.
        """
        while True:
            try:
                piece = await self._next()
            except LogReplaced as other:
                self._restart(other.reason)
                if reason not in ("start", "other_cluster"):
                    reason = other.reason
                continue
            if isinstance(piece, RecordBatch):
                self._replay.add(piece)
            elif piece is None and self._replay.has_data:
                return reason
            elif piece is None:
                await trio.sleep(_POLL_INTERVAL_S)

    async def _follow(self) -> Reason:
        """Delivers each change until the log cannot be followed further, and returns the reason."""
        polled_at = -math.inf
        try:
            while True:
                before = self._replay.end
                piece = await self._next()
                if isinstance(piece, RecordBatch):
                    await self._publish_change(piece)
                elif piece is None:
                    await self._publish_progress()
                    await self._pause(polled_at)
                    polled_at = trio.current_time()
                else:  # a leader has no reason to send a snapshot of less than what was read from its own log
                    return "compacted" if self._replay.end.offset >= before.offset else "restored"
        except LogReplaced as other:
            return self._restart(other.reason)
        except ReplayError:  # the batch continues another history, which Kafka's leader cannot name
            return self._restart("restored")

    async def _pause(self, polled_at: float) -> None:
        """Waits for the next poll, unless the reader has delayed this one so that changes may have accumulated."""
        if self._delivered_at - polled_at > _POLL_INTERVAL_S:
            return
        self.has_backlog_until = -math.inf
        is_idle = trio.current_time() - self._changed_at > _IDLE_AFTER_S
        await trio.sleep(_POLL_INTERVAL_S * (_IDLE_SLOWDOWN if is_idle else 1))

    async def _publish_change(self, batch: RecordBatch) -> None:
        update = self._update("change", self._replay.add(batch))
        if has_changes(update):
            await self._publish(update)

    async def _publish_progress(self) -> None:
        is_due = trio.current_time() >= self._delivered_at + _PROGRESS_INTERVAL_S
        if is_due and self._replay.end != self._delivered_end:
            await self._publish(self._update("progress", deltas=()))

    async def _next(self) -> RecordBatch | Literal["snapshot"] | None:
        """Returns the next batch, None at the high watermark, or "snapshot" after it has loaded a snapshot."""
        piece = await self._source.next()
        if piece is None:
            return None
        if not isinstance(piece, LoadedSnapshot):
            self.last_read = f"the batch at offset {piece.base_offset}"
            return piece
        self.last_read = f"the snapshot that ends at offset {piece.id.offset}"
        steps = self._replay.load(piece)
        del piece  # so that each batch is freed once it is replayed
        for _ in steps:
            await trio.lowlevel.checkpoint()
        return "snapshot"

    def _restart(self, reason: Reason) -> Reason:
        self._source.restart()
        self._replay = Replay()
        return reason

    def _update(self, reason: Reason, deltas: Sequence[MetadataDelta] | None) -> Update:
        position = Position(self._source.identity, self._replay.end)
        return update_between(
            self._delivered_image, self._replay.image, reason=reason, position=position, deltas=deltas
        )

    async def _publish(self, update: Update) -> None:
        self._delivered_image = self._replay.image
        self._delivered_end = self._replay.end
        self.has_backlog_until = math.inf
        await self._deliver(update)
        self._delivered_at = trio.current_time()
        self.has_backlog_until = self._delivered_at + BACKLOG_WAIT_S
        if update.reason != "progress":
            self._changed_at = self._delivered_at
