"""The purgatory: responses that wait for the high watermark.

A response is sent when every record in the image that its handler used is committed: its own records and earlier ones
of other requests, because "nothing to do" and "exists already" may depend on these too.

After a loss of leadership the next leader may commit the records or replace them. The purgatory keeps the end offset
and epoch of each waiting response and compares them with the batches that the next leader commits:

    the record before that offset is committed in that epoch      all its records are committed: the response is sent
    a record at or before it is committed in a later epoch        epochs never fall along the log, so the records are
                                                                  lost for ever: NOT_CONTROLLER
    neither before the request's deadline                         REQUEST_TIMED_OUT: the outcome is unknown

A truncation of this node's own log decides nothing: another replica may have the records, become leader and commit
them.
"""

from collections import deque
from collections.abc import Iterable

import attrs

from quorate.controller.engine.faults import Situation
from quorate.controller.engine.requests import OutboundResponse, PendingRequest
from quorate.metadata.ids import Epoch, Offset, OffsetAndEpoch


@attrs.define
class Parked:
    """A response that waits until everything below `end_offset` is committed."""

    end_offset: Offset
    epoch: Epoch
    pending: PendingRequest
    outbound: OutboundResponse


class Purgatory:
    """Holds responses until their records are committed. It is a FIFO queue, because end offsets never decrease
    while a node leads.
    """

    def __init__(self) -> None:
        self._waiting: deque[Parked] = deque()
        self._unresolved: list[Parked] = []
        """Responses of lost leaderships."""

    def __len__(self) -> int:
        return len(self._waiting) + len(self._unresolved)

    def park(self, parked: Parked) -> None:
        self._waiting.append(parked)

    def release(self, committed_end: Offset) -> list[OutboundResponse]:
        """The responses whose records are committed in this node's own leadership."""
        waiting = self._waiting
        responses = []
        while waiting and waiting[0].end_offset <= committed_end:
            responses.append(waiting.popleft().outbound)
        return responses

    def leadership_lost(self) -> None:
        """Marks the waiting responses as unresolved. The next leader's log decides their outcome."""
        self._unresolved.extend(self._waiting)
        self._waiting.clear()

    def resolve(self, ends: Iterable[OffsetAndEpoch]) -> list[OutboundResponse]:
        """Decides responses by the ends of committed batches, in order."""
        if not self._unresolved:
            return []
        return [outbound for end in ends for outbound in self._decide(end, snapshot=False)]

    def snapshot_loaded(self, end: OffsetAndEpoch) -> list[OutboundResponse]:
        """The log below `end` was replaced by a snapshot, of which only the last epoch is known."""
        return self._decide(end, snapshot=True)

    def _decide(self, end: OffsetAndEpoch, *, snapshot: bool) -> list[OutboundResponse]:
        responses: list[OutboundResponse] = []
        undecided = []
        for parked in self._unresolved:
            if snapshot and end.epoch > parked.epoch and parked.end_offset < end.offset:
                # The records may be committed or replaced: a snapshot shows no earlier epochs.
                responses.append(parked.pending.reject_for(Situation.OUTCOME_UNKNOWN))
            elif end.epoch > parked.epoch:
                responses.append(parked.pending.reject_for(Situation.REPLACED))
            elif parked.end_offset <= end.offset:
                responses.append(parked.outbound)
            else:
                undecided.append(parked)
        self._unresolved = undecided
        return responses

    def expire(self, now_ms: int) -> list[OutboundResponse]:
        """Times out responses that are still undecided at their deadline."""
        if not self._unresolved:
            return []
        expired = [parked for parked in self._unresolved if parked.pending.deadline_ms <= now_ms]
        if expired:
            self._unresolved = [p for p in self._unresolved if p.pending.deadline_ms > now_ms]
        return [parked.pending.reject_for(Situation.OUTCOME_UNKNOWN) for parked in expired]

    def next_deadline_ms(self) -> int | None:
        if not self._unresolved:
            return None
        return min([parked.pending.deadline_ms for parked in self._unresolved])
