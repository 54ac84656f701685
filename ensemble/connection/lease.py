"""The times that decide what a member may tell one client (pure). `ensemble/leases.py` explains them, and owns them."""

from typing import Final

import attrs

NEVER: Final = -1
"""It is before every time of the member's clock."""


@attrs.define
class Lease:
    """A client's sign of life passes three stages: the member hears it, the leader confirms it, the tree catches up.

    Each of the first three fields names the latest sign of life that has reached its stage, by the time at which the
    member *heard* it. So `caught_up_ms <= confirmed_ms <= heard_ms` always holds.
    """

    heard_ms: int = 0
    """The client last showed at this time that it lives."""
    confirmed_ms: int = NEVER
    """The leader has extended the session from this time, so it cannot expire within a timeout after it."""
    caught_up_ms: int = NEVER
    """The member's tree has every record that was committed before this time."""

    ends_ms: int = 0
    """The member may send until this time. On an open connection, it is a lease's duration after `confirmed_ms`."""

    awaits_leader_since_ms: int | None = None
    """The connection has waited for an answer of the leader since this time. It is None if none is due."""
    awaits_records_since_ms: int | None = None
    """The tree has lacked committed records since this time. It is None if `caught_up_ms` equals `confirmed_ms`."""

    unread_bytes: int = 0
    """So many bytes waited in the socket at the last check. They show that a client lives while it is not read."""
