"""Reads the metadata log for the change feed, retrying through failovers and outages. It leaves deposed leaders,
records when it was last caught up, and detects that the log was restored or belongs to another cluster (shell).
"""

import contextlib
from typing import Final, NoReturn

import trio

from quorate.cluster.access import Access
from quorate.cluster.live_log import LiveLog
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.cluster.log_identity import LogIdentity
from quorate.cluster.log_leader import Leader, find_leader
from quorate.cluster.refusals import LogDiverges
from quorate.library.feed.failures import READ_FAILURES, feed_error
from quorate.library.feed.positions import Position
from quorate.library.feed.values import Reason
from quorate.library.settings import log
from quorate.metadata.explained import ExplainedError
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.system import elapsed_s

_RETRY_INTERVAL_S: Final = 0.5
_WARNING_INTERVAL_S: Final = 60
_SUSPECT_AFTER_S: Final = 2
"""How long the log may stall before the leader is checked. By default an idle leader commits twice a second."""


class LogReplaced(Exception):
    """The leader's log does not continue what was read."""

    def __init__(self, reason: Reason) -> None:
        super().__init__(reason)
        self.reason: Reason = reason


class RetryingLog:
    """Reads snapshots and batches like `LiveLog`, but retries transient failures indefinitely."""

    def __init__(self, access: Access, stored: Position | None) -> None:
        """With `stored`, it begins with a snapshot from which that position can be reached, if there is one."""
        self._access = access
        self._log = LiveLog(access, not_after=None if stored is None else stored.end.offset)
        self._identity = None if stored is None else stored.log
        if stored is not None and stored.log.cluster_id:
            access.client.pin_to_cluster(stored.log.cluster_id)
        self._warn_at = 0.0
        self._round_began_at: float | None = None
        """When the current round of fetches began. A round ends at the high watermark of its first response."""
        self._has_advanced = False
        """Whether the current round has returned a batch or a snapshot."""
        self._last_round_began_at: float | None = None
        """When the last completed round began."""
        self._is_reading = False
        self.complete_at: float | None = None
        """The last time, by `elapsed_s`, at which the feed had read every committed record."""

    @property
    def identity(self) -> LogIdentity:
        """The identity of the log, which is known once `next` has returned."""
        assert self._identity is not None
        return self._identity

    def restart(self) -> None:
        """Forgets what was read, and begins with the newest snapshot of whichever log the leader has."""
        self._log = LiveLog(self._access)
        self._identity = None
        self._round_began_at = None

    async def next(self) -> LoadedSnapshot | RecordBatch | None:
        """Returns the next piece, or None at the high watermark.

        Raises:
            LogReplaced: only `restart` may follow.
        """
        if self._round_began_at is None:
            self._round_began_at = elapsed_s()
            self._has_advanced = False
        began_at = self._round_began_at
        self._is_reading = True
        piece = await self._read()
        self._is_reading = False
        if piece is not None:
            self._has_advanced = True
            return piece
        if self._has_advanced:  # a deposed leader has nothing new either
            self.complete_at = began_at
        self._last_round_began_at = began_at
        self._round_began_at = None
        return None

    async def confirm_or_forget_leader(self) -> bool:
        """Returns whether a majority of the voters confirms the leader. If not, the next read looks for another."""
        leader = self._log.leader
        if leader is None:
            return False
        if await leader.has_majority():
            return True
        if self._log.leader is leader:
            self._log.forget_leader()
        return False

    async def watch_leader(self) -> NoReturn:
        """Switches away from a deposed leader that has not noticed it. Such a leader hangs, or never commits again."""
        while True:
            before = self._log.position
            round_before = self._last_round_began_at
            await trio.sleep(_SUSPECT_AFTER_S)
            # While the reader is busy, the log stands still whatever the leader does.
            has_fetched = self._is_reading or self._last_round_began_at != round_before
            if has_fetched and self._log.position == before:
                fetched_at = self._last_round_began_at
                leader = self._log.leader
                if await self.confirm_or_forget_leader():
                    if self._log.position == before:
                        self.complete_at = fetched_at
                elif leader is not None:
                    await self._follow_successor(leader)

    async def watch_original_cluster(self) -> NoReturn:
        """Switches back to the original cluster, if the feed left it only because its nodes stopped responding."""
        while True:
            await trio.sleep(_SUSPECT_AFTER_S)
            with contextlib.suppress(*READ_FAILURES):
                if await self._access.client.return_to_previous_cluster():
                    self._log.forget_leader()

    async def _follow_successor(self, former: Leader) -> None:
        """Switches to the leader of a later epoch, if any. Unreachable voters alone must not abort a long download."""
        with contextlib.suppress(*READ_FAILURES):  # the reader meets them too, and reports them
            leader = await find_leader(self._access)
            if leader.epoch > former.epoch and self._log.leader is None:
                self._log.follow(leader)

    async def _read(self) -> LoadedSnapshot | RecordBatch | None:
        await trio.lowlevel.checkpoint()  # a response may have thousands of batches
        while True:
            try:
                piece = await self._log.next(wait=False)
            except READ_FAILURES as failure:
                await self._check_failure(failure)
                self._warn(failure)
                self._log.forget_leader()
                await trio.sleep(_RETRY_INTERVAL_S)
            else:
                self._check_identity(self._log.identity)
                return piece

    def _check_identity(self, reported: LogIdentity | None) -> None:
        if reported is None:
            return
        expected = self._identity
        if expected is not None and expected.contradicts(reported):
            raise LogReplaced("restored" if expected.cluster_id == reported.cluster_id else "other_cluster")
        if expected is None or expected.history_id is None:
            self._identity = reported

    async def _check_failure(self, failure: ExplainedError) -> None:
        """Raises `LogReplaced` if the read failed because the leader has a different log."""
        self._check_identity(self._log.identity)
        leader = self._log.leader
        if leader is None or self._identity is None:
            return
        if leader.cluster_id != self._identity.cluster_id:
            raise LogReplaced("other_cluster")
        if isinstance(failure, LogDiverges):
            raise LogReplaced("restored")
        # A leader rejects a Fetch from a later epoch, and says nothing about its log. It may only be deposed.
        if leader.epoch < self._log.position.epoch and await leader.has_majority():
            raise LogReplaced("restored")

    def _warn(self, failure: ExplainedError) -> None:
        if trio.current_time() >= self._warn_at:
            self._warn_at = trio.current_time() + _WARNING_INTERVAL_S
            log.warning("The metadata feed keeps trying. %s", feed_error(failure))
