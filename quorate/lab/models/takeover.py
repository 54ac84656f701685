"""Defines the measured cost of a controller failover (requests, bytes read and time from election to activation),
and formats it as a table for the lab's failover lesson.
"""

from collections.abc import Sequence

import attrs

from quorate.lab.scene import Table


@attrs.frozen(kw_only=True)
class Takeover:
    """The measured cost of one controller failover."""

    node: str
    partitions: int
    """The number of partitions in the controller's image when it becomes active."""
    requests: int
    """The number of requests that it sent or served."""
    bytes_read: int
    """ZooKeeper's responses, or the batches of the log that it still had to apply."""
    took_ms: int


def takeover_table(takeovers: Sequence[Takeover]) -> tuple[Table, ...]:
    rows = tuple(
        (takeover.node, f"{takeover.requests:,}", f"{takeover.bytes_read:,}", f"{takeover.took_ms:,} ms")
        for takeover in takeovers[-4:]
    )
    return (
        (Table("From elected to active", ("Controller", "Requests", "Bytes read", "Time"), rows),)
        if rows
        else ()
    )
