"""The invariants of a member's connections (pure). The simulator checks them after each turn of a member.

They say how the parts of a `Connection` relate. `quorate/sim/ensemble/safety_checks.py` has the invariants of a whole
ensemble, such as "no session expires while its client believes in it". Each one here is a step in the argument for
one of those.
"""

from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.connections import Connections
from quorate.ensemble.leases import Leases, close_deadline_ms, lease_duration_ms
from quorate.metadata.errors import check


def check_state(connections: Connections) -> None:
    """Checks every open connection.

    Raises:
        InvariantViolated: an invariant is violated.
    """
    for connection in connections.all():
        for invariant in CONNECTION_INVARIANTS:
            invariant(connection)
        timer_rings_in_time(connection, connections.leases)


# ---- the connection ----------------------------------------------------------------------------------


def is_open(connection: Connection) -> None:
    check(not connection.is_closed, "a closed connection is still listed")


def has_a_handshake_or_a_session(connection: Connection) -> None:
    check(
        (connection.handshake is None) == (connection.session != 0),
        "a connection has both a handshake and a session, or neither",
    )


# ---- its lease ---------------------------------------------------------------------------------------


def heartbeats_pass_their_stages_in_order(connection: Connection) -> None:
    lease = connection.lease
    check(
        lease.caught_up_ms <= lease.confirmed_ms <= lease.heard_ms,
        "a heartbeat is confirmed before it was heard, or caught up with before it was confirmed",
    )


def lease_counts_from_the_confirmed_heartbeat(connection: Connection) -> None:
    """Checks that the lease counts from the confirmed heartbeat, as the session does, and so ends long before it."""
    lease = connection.lease
    ends_ms = lease.confirmed_ms + lease_duration_ms(connection.timeout_ms) if connection.session else 0
    check(lease.ends_ms == ends_ms, "a lease does not count from the confirmed heartbeat")


def wait_for_the_leader_is_limited(connection: Connection) -> None:
    """Checks that a wait for the leader has a deadline, so that the client has time to try another member."""
    lease = connection.lease
    needs_leader = lease.confirmed_ms < lease.heard_ms or connection.is_gone
    check(
        not needs_leader or lease.awaits_leader_since_ms is not None,
        "a connection waits for the leader without a limit",
    )


def wait_for_records_is_limited(connection: Connection) -> None:
    """Checks that a wait for committed records has a deadline.

    Otherwise a lagging member could block reads forever.
    """
    lease = connection.lease
    check(
        lease.caught_up_ms == lease.confirmed_ms or lease.awaits_records_since_ms is not None,
        "a connection waits for committed records without a limit",
    )


def timer_rings_in_time(connection: Connection, leases: Leases) -> None:
    check(
        leases.timer_ms(connection) <= close_deadline_ms(connection),
        "the timer of a connection fires after it must be closed",
    )


# ---- its queues --------------------------------------------------------------------------------------


def forwarded_writes_have_consecutive_numbers(connection: Connection) -> None:
    """Checks that write numbers have no gaps.

    The forwarder finds a write by its number, and the leader accepts no gap.
    """
    queue = connection.requests
    first_number = queue.last_number - len(queue.forwarded) + 1
    check(
        [write.number for write in queue.forwarded] == list(range(first_number, queue.last_number + 1)),
        "the numbers of forwarded writes are not consecutive",
    )


def only_numbered_writes_are_sent(connection: Connection) -> None:
    """Checks that `sent_number` is not ahead of the queue. Otherwise the next write would never be sent."""
    check(
        connection.delivery.sent_number <= connection.requests.last_number,
        "a write counts as sent before it has its number",
    )


def request_bytes_are_counted(connection: Connection) -> None:
    """Checks the queue's byte count, on which the limits of a client's memory depend."""
    queue = connection.requests
    size_bytes = sum(map(len, queue.waiting)) + sum([len(write.frame) for write in queue.forwarded])
    size_bytes += sum([len(frame) for write in queue.forwarded for frame in write.passed.frames])
    if queue.next is not None:
        size_bytes += len(queue.next.frame)
    check(queue.size_bytes == size_bytes, "the bytes of unanswered requests are miscounted")


def passed_reads_are_counted(connection: Connection) -> None:
    """Checks the counts of passed reads, which bound those reads and get them answered before their write."""
    queue = connection.requests
    count = sum([len(write.passed.frames) for write in queue.forwarded])
    reserved_response_bytes = sum([write.passed.response_bytes for write in queue.forwarded])
    check(
        (queue.overtaken_read_count, queue.reserved_response_bytes) == (count, reserved_response_bytes),
        "passed reads are miscounted",
    )


def full_connection_has_requests(connection: Connection) -> None:
    """Checks that a full connection has a request, because only a response resumes reading its socket."""
    check(
        not connection.is_full or connection.requests.count > 0, "a connection without requests is not read"
    )


CONNECTION_INVARIANTS: Final = (
    is_open,
    has_a_handshake_or_a_session,
    heartbeats_pass_their_stages_in_order,
    lease_counts_from_the_confirmed_heartbeat,
    wait_for_the_leader_is_limited,
    wait_for_records_is_limited,
    forwarded_writes_have_consecutive_numbers,
    only_numbered_writes_are_sent,
    request_bytes_are_counted,
    passed_reads_are_counted,
    full_connection_has_requests,
)
