"""Counts packets and write latencies, per connection and per server, for ZooKeeper's four letter words (pure).

No decision depends on them.
"""

import attrs


@attrs.define
class Traffic:
    """Packet counts and write latencies, for one connection or for the whole member."""

    received: int = 0
    sent: int = 0

    last_header: bytes = b""
    """The xid and type of the last answered request. It is kept per connection, and not in the member's totals."""
    last_zxid: int = 0
    """The tree's zxid at the time of the last response."""
    last_answer_ms: int = 0

    writes: int = 0
    last_write_ms: int = 0
    """The latency of the last write, from its forwarding to its response."""
    lowest_write_ms: int = 0
    highest_write_ms: int = 0
    total_write_ms: int = 0

    def reset(self) -> None:
        """Sets the counts and the latencies to zero. What describes the last answer stays."""
        self.received = 0
        self.sent = 0
        self.writes = 0
        self.last_write_ms = 0
        self.lowest_write_ms = 0
        self.highest_write_ms = 0
        self.total_write_ms = 0

    def add_answer(self, header: bytes, zxid: int, now_ms: int) -> None:
        self.last_header = header
        self.last_zxid = zxid
        self.last_answer_ms = now_ms

    def add_write(self, duration_ms: int) -> None:
        if self.writes == 0 or duration_ms < self.lowest_write_ms:
            self.lowest_write_ms = duration_ms
        self.highest_write_ms = max(self.highest_write_ms, duration_ms)
        self.last_write_ms = duration_ms
        self.total_write_ms += duration_ms
        self.writes += 1
