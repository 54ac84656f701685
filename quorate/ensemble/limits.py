"""The limits on the resources that clients may use on a member; docs/limits.md has the table (pure).

The limits of ACLs and paths are in `zookeeper`. No limit applies to what is stored already.
"""

from typing import Final

import attrs

from quorate.zookeeper.znodes import JUTE_MAXBUFFER

_MIB: Final = 1024 * 1024
MESSAGE_OVERHEAD: Final = 200
"""The approximate memory of a queued message besides its data, in bytes."""
MAX_REQUEST_BYTES: Final = 11 * _MIB
"""`request_bytes` can be raised to this, which holds 10 MiB of data with any path and ACL.

Its record has up to 17 MiB, with sequence numbers and 4 MiB of expanded ACLs. That fits `MAX_STORED_BATCH_BYTES`.
"""


@attrs.frozen(kw_only=True)
class ServerLimits:
    """The resource limits of one member."""

    request_bytes: int = JUTE_MAXBUFFER
    """A client of this member may send requests up to this size (jute.maxbuffer). A leader takes what others admit."""
    tree_bytes: int = 2048 * _MIB
    """While `ZnodeTree.size_bytes` is above it, the tree may only shrink."""
    sessions: int = 100_000
    response_bytes: int = 64 * _MIB
    """The size limit of a list of children or a MultiRead response. Java clients accept 1 MiB, and Kafka's 4 MiB."""
    identities: int = 16
    """The most identities with which one connection may authenticate."""
    identity_bytes: int = 1024
    client_watch_bytes: int = 256 * _MIB
    """The limit on the watches of one connection, as `watches.watch_bytes` counts them."""
    watch_bytes: int = 512 * _MIB
    """The limit on all watches. Above it, the connection with the most is closed."""
    transaction_events: int = 1_000_000
    """The most watch events of one transaction on a member. A connection that would get another is closed."""
    client_requests: int = 1000
    client_request_bytes: int = 2 * _MIB
    """These two bound the unanswered requests of one connection. Above either, the member stops reading from it."""
    read_ahead_requests: int = 50_000
    """The limit that replaces `client_requests` while memory is available and the client reads its responses.

    A member that does not read cannot tell a dead client from a live one, and must keep its session.
    """
    client_queue_bytes: int = 16 * _MIB
    """The limit on unsent messages to one client. Above it, that client's requests wait."""
    buffer_bytes: int = 256 * _MIB
    """The limit on all unsent messages and unanswered requests. Above it, the connection with the most is closed."""
    uncommitted_bytes: int = 16 * _MIB
    """The limit on a leader's queued requests, and separately on its uncommitted records. Above it, members wait."""
    uncommitted_changes: int = 2048
    """The limit on a leader's unapplied changes. At the limit writes wait, so that every member can keep up."""

    # These bound the work of one turn. The simulator uses small values.
    forward_requests: int = 1000
    """The most writes in a Forward, weighted by `forward.write_cost`. A leader takes none while as many are queued."""
    turn_requests: int = 256
    """The most requests that a leader validates, or a member serves, in one turn."""
