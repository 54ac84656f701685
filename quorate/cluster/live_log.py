"""Reads the committed log of a running quorum, Quorate's or Kafka's: a snapshot if necessary, then batch after batch.

The reader sends Fetch requests to the leader with replica id -1. It gets a response at once and is not listed as a
replica. When the leader changes, it finds the next one and continues at its offset.
"""

from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from quorate.cluster.access import Access
from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.cluster.log_identity import LogIdentity
from quorate.cluster.log_leader import Leader, LeaderMoved, find_leader
from quorate.cluster.refusals import LogDiverges
from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ErrorKind
from quorate.metadata.ids import LOG_START, Epoch, Offset, OffsetAndEpoch
from quorate.metadata.records.batch import RecordBatch
from quorate.network.cluster_client import NoResponse

_POLL_INTERVAL_S: Final = 0.2
_RETRY_INTERVAL_S: Final = 0.1


class LeaderUnreachable(NoResponse):
    """Raised when the cluster has a leader, but this client cannot reach it."""

    library_remedy = "make that listener reachable, and pass its client settings as `config`"

    def __init__(self, last: NoResponse) -> None:
        outcome = (
            "authentication there fails"
            if last.kind is ErrorKind.REFUSED
            else "it does not respond to this client"
        )
        summary = f"Only the leader's controller listener serves the metadata log, and {outcome}"
        super().__init__(summary, last.reasons, last.kind)
        self.remedy = (
            "check that the leader is running and reachable at the address in its advertised.listeners,\n"
            "and give that listener's client settings with --controller-command-config;\n"
            "or read a node's files (--directory)"
        )


class LiveLog:
    """Reads a running quorum's committed log, by default from the newest snapshot.

    With `oldest`, it starts from the oldest available state. With `not_after`, it does so only if that offset is
    still in the log but precedes the newest snapshot. `find` replaces the session's search for the leader.
    """

    def __init__(
        self,
        session: Access,
        *,
        oldest: bool = False,
        not_after: Offset | None = None,
        find: Callable[[], Awaitable[Leader]] | None = None,
    ) -> None:
        self._find_leader = find or (lambda: find_leader(session))
        self._session = session
        self._oldest = oldest
        self._not_after = not_after
        self._position = LOG_START
        self._leader: Leader | None = None
        self._reading = trio.CancelScope()
        """The cancel scope of the requests in flight."""
        self._ready: deque[LoadedSnapshot | RecordBatch] = deque()
        self._skipped_snapshot = LOG_START
        """The newest snapshot, if the complete log is read in its place."""
        self._end: Offset | None = None
        self.high_watermark: Offset | None = None
        self.log_start = 0
        """The first offset that the leader retains, as of the last response."""
        self.identity: LogIdentity | None = None
        """The log identity in the last response. Everything that `next` has buffered comes from that log."""
        self.is_kafka = self.is_ensemble = False

    @property
    def position(self) -> OffsetAndEpoch:
        """The end of what was fetched."""
        return self._position

    @property
    def leader(self) -> Leader | None:
        """The leader that is being read, or None if the next read has to find one."""
        return self._leader

    def forget_leader(self) -> None:
        """Makes the next read ask other nodes who leads, since a deposed leader may still name itself."""
        if self._leader is not None:
            self._session.client.deprioritize(self._leader.address)
        self._leader = None

    def follow(self, leader: Leader) -> None:
        """Switches to this leader and cancels the current read. The former leader may hang, or respond while
        deposed.
        """
        self._leader = leader
        self._reading.cancel()

    async def next(self, *, wait: bool) -> LoadedSnapshot | RecordBatch | None:
        """Returns the next batch, or a snapshot that replaces the log before it. Returns None at the end.

        Without `wait` the log ends with the first known high watermark: a busy leader always has more.

        Raises:
            NoResponse: there is no leader, or it does not respond in time.
            LogRefused, RequestRejected: the leader rejects the request.
        """
        while not self._ready:
            if not wait and self._has_reached_end():
                self._end = None
                return None
            before = self._position
            with trio.CancelScope() as self._reading:
                await self._read_from_leader()
            if self._reading.cancelled_caught:
                continue
            if self._end is None and not wait:
                self._end = self.high_watermark
            if self._position == before and (wait or not self._has_reached_end()):
                await trio.sleep(_POLL_INTERVAL_S)
        return self._ready.popleft()

    def _has_reached_end(self) -> bool:
        return self._end is not None and self._position.offset >= self._end

    async def _read_from_leader(self) -> None:
        deadline = None
        while True:
            try:
                self._leader = self._leader or await self._find_leader()
                self.is_kafka, self.is_ensemble = self._leader.is_kafka, self._leader.is_member
                return await self._read_same_cluster(self._leader)
            except LeaderMoved as moved:
                self.forget_leader()
                deadline = deadline or trio.current_time() + self._session.timeout_ms / 1000
                if trio.current_time() >= deadline:
                    raise LeaderUnreachable(moved) from None
                await trio.sleep(_RETRY_INTERVAL_S)

    async def _read_same_cluster(self, leader: Leader) -> None:
        """Reads from a leader only if it belongs to the same cluster as the records read so far."""
        if self.identity is None:
            if leader.cluster_id:
                self._session.client.pin_to_cluster(leader.cluster_id)
            await self._read(leader)
            return
        if leader.cluster_id != self.identity.cluster_id:
            why = f"these addresses now belong to the cluster {leader.cluster_id}"
            raise RequestRejected(ErrorCode.inconsistent_cluster_id, why)
        try:
            await self._read(leader)
        except RequestRejected as error:
            if error.code is not ErrorCode.inconsistent_cluster_id:
                raise
            reasons = {leader.address: "it belongs to another cluster"}
            raise LeaderMoved("The leader has changed", reasons) from None

    async def _read(self, leader: Leader) -> None:
        # For an epoch before its oldest snapshot Kafka returns a snapshot, even if it still has that part of the log.
        response = await leader.fetch(
            OffsetAndEpoch(self._position.offset, max(self._position.epoch, self._skipped_snapshot.epoch))
        )
        self.high_watermark, self.log_start = response.high_watermark, response.log_start
        self.identity = LogIdentity(
            cluster_id=leader.cluster_id, recovery_id=response.recovery_id, history_id=response.history_id
        )
        if response.diverging is not None:
            raise LogDiverges(response.diverging.offset)
        if (id := response.snapshot_id) is None:
            self._ready.extend(response.batches)
            self._position = response.batches[-1].end if response.batches else self._position
            return
        if self._position == LOG_START and self._prefers_oldest(response.log_start, id):
            if response.log_start == 0:
                # A Fetch at offset 0 always gets a snapshot. Its record is only the first LeaderChange.
                self._position, self._skipped_snapshot = OffsetAndEpoch(Offset(1), id.epoch), id
                return
            id = await _oldest_snapshot(leader, response.log_start, id)
        try:
            self._ready.append(await leader.snapshot(id))
        except RequestRejected as error:
            if error.code is not ErrorCode.snapshot_not_found:
                raise
            # The leader has deleted it. The next Fetch names the newest one.
            self._oldest = False
            self._not_after = None
        else:
            self._position = id

    def _prefers_oldest(self, log_start: Offset, newest: OffsetAndEpoch) -> bool:
        if self._not_after is not None:
            return log_start <= self._not_after < newest.offset
        return self._oldest and log_start < newest.offset


async def _oldest_snapshot(leader: Leader, log_start: Offset, newest: OffsetAndEpoch) -> OffsetAndEpoch:
    """The id of the snapshot at the log start.

    No request lists snapshots. But a Fetch gets a snapshot if its epoch is below that of the leader's oldest
    one, so a binary search finds that epoch.
    """
    low, high = 0, int(newest.epoch)
    while low < high:
        middle = (low + high) // 2
        response = await leader.fetch(OffsetAndEpoch(newest.offset, Epoch(middle)), max_bytes=1)
        low, high = (low, middle) if response.snapshot_id is None else (middle + 1, high)
    return OffsetAndEpoch(log_start, Epoch(low))
