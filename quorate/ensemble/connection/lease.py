"""Defines a client connection's lease: the period in which a ZooKeeper server may respond to the client, because
the leader has confirmed the client's session (pure).

A lease ends before the leader can expire the client's session. `ensemble/leases.py` renews it from heartbeats.
"""

from typing import Final

import attrs

NEVER: Final = -1
"""A time before any reading of the member's clock."""


@attrs.define
class Lease:
    """The lease of one connection.

    A client's heartbeat, which is any sign of activity, passes three stages: the member receives it, the leader
    confirms it, and the tree catches up. Each of the first three fields is the time at which the member *received*
    the latest heartbeat that has reached that stage. So `caught_up_ms <= confirmed_ms <= heard_ms` always holds.
    """

    heard_ms: int = 0
    """The time of the client's latest heartbeat."""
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
    """The bytes waiting in the socket at the last check. They show that a client is alive while it is not read."""
