"""Adapts the size of responses with log or snapshot data, so that replication works over slow links (pure).

A response that takes longer than a timeout would fail at every retry. Four rules prevent that:

- *Timeouts count silence.* While the bytes of a response arrive, neither its request nor the fetch timeout expires
  (`fetching.on_response_arriving`). A batch cannot be split, so this is what carries the largest ones.
- *The voter tells its leader*, in the BeginQuorumEpoch response, and counts for check quorum meanwhile.
- *The replica asks for what its link carries* in a quarter of a timeout (`RequestSize`). So the leader hears from it
  often, and other requests on that link do not wait long.
- *The leader sends less to a replica that asks for the same data again* (`ResponseSize`). That serves Kafka brokers,
  which do neither.

Neither size has a limit until a response was slow or lost.
"""

from typing import Final

import attrs

MIN_TRANSFER_BYTES: Final = 16 * 1024
_NO_LIMIT_FROM: Final = 64 * 1024 * 1024
_TURNS_PER_TIMEOUT: Final = 4
_REQUEST_GROWTH: Final = 4
_RETRY_DIVISOR: Final = 8


@attrs.define(eq=False)
class RequestSize:
    """A replica's adaptive fetch size. It depends on the transfer rate alone, not on flushes or round trips."""

    limit: int | None = None
    was_slow: bool = False
    """Whether the current response was reported as arriving."""

    def of(self, configured: int) -> int:
        return configured if self.limit is None else min(configured, self.limit)

    def on_arriving(self, bytes_per_s: int, timeout_ms: int) -> None:
        self.limit = max(MIN_TRANSFER_BYTES, bytes_per_s * timeout_ms // (1000 * _TURNS_PER_TIMEOUT))
        self.was_slow = True

    def on_complete(self, byte_count: int) -> None:
        """Raises the limit after a response that was neither slow nor small, since the link can carry more."""
        if self.limit is not None and not self.was_slow and 2 * byte_count >= self.limit:
            grown = self.limit * _REQUEST_GROWTH
            self.limit = grown if grown < _NO_LIMIT_FROM else None
        self.was_slow = False


@attrs.define(eq=False)
class ResponseSize:
    """A leader's adaptive response size for one replica. A position is a log offset, or a byte in a snapshot."""

    limit: int | None = None
    _sent: tuple[bool, int, int, int] | None = None
    """The last response with data: whether it was from a snapshot, its position, its limit and its time."""

    def on_request(self, position: int, now_ms: int, timeout_ms: int, *, is_snapshot: bool) -> None:
        """Lowers the limit if the replica requests the same data again, and raises it after a fast transfer."""
        sent, self._sent = self._sent, None
        if sent is None or sent[0] != is_snapshot:
            return
        _, sent_position, max_bytes, sent_ms = sent
        if position <= sent_position:
            self.limit = max(MIN_TRANSFER_BYTES, max_bytes // _RETRY_DIVISOR)
        elif self.limit is not None and (now_ms - sent_ms) * _TURNS_PER_TIMEOUT < timeout_ms:
            self.limit = 2 * self.limit if self.limit < _NO_LIMIT_FROM else None

    def take(self, position: int, allowed_bytes: int, now_ms: int, *, is_snapshot: bool) -> int:
        """Returns the size limit of the response that is about to be sent, and remembers that response."""
        max_bytes = allowed_bytes if self.limit is None else min(allowed_bytes, self.limit)
        self._sent = is_snapshot, position, max_bytes, now_ms
        return max_bytes
