"""What clients may cost a member; docs/limits.md has the table (pure).

The limits of ACLs and paths are in `metadata/zookeeper`. No limit applies to what is stored already.
"""

from typing import Final

import attrs

from quorate.metadata.zookeeper.znodes import JUTE_MAXBUFFER

_MIB: Final = 1024 * 1024
MAX_REQUEST_BYTES: Final = 11 * _MIB
"""The highest `request_bytes`: 10 MiB of data with any path and ACL.

Its record has up to 17 MiB, with sequence numbers and 4 MiB of expanded ACLs. That fits `MAX_STORED_BATCH_BYTES`.
"""


@attrs.frozen(kw_only=True)
class ServerLimits:
    request_bytes: int = JUTE_MAXBUFFER
    """Of this member's own clients (jute.maxbuffer). A leader takes what other members have admitted."""
    tree_bytes: int = 2048 * _MIB
    """See `ZnodeTree.size_bytes`. Above it, the tree may only shrink."""
    sessions: int = 100_000
    response_bytes: int = 64 * _MIB
    """Of a list of children, and of a MultiRead. Java's clients accept 1 MiB, Kafka's 4 MiB."""
    identities: int = 16
    """Of one connection, besides its address."""
    identity_bytes: int = 1024
    client_watch_bytes: int = 256 * _MIB
    """The watches of one connection; see `watches.watch_bytes`."""
    watch_bytes: int = 512 * _MIB
    """All watches. Above it, the connection with the most is closed."""
    transaction_events: int = 1_000_000
    """The watch events of one transaction on one member. A connection that would get a further one is closed."""
    client_requests: int = 1000
    client_request_bytes: int = 2 * _MIB
    """The unanswered requests of one connection. Above either, the member stops reading from it."""
    read_ahead_requests: int = 50_000
    """Replaces `client_requests` while memory is spare and the client takes its responses.

    A member that does not read cannot tell a dead client from a live one, and must keep its session.
    """
    client_queue_bytes: int = 16 * _MIB
    """Messages to one client that are not sent yet. Above it, its requests wait."""
    buffer_bytes: int = 256 * _MIB
    """Unsent messages and unanswered requests of all connections. Above it, the connection with the most is closed."""
    uncommitted_bytes: int = 16 * _MIB
    """The requests that a leader has queued, and as much for its uncommitted records. Above it, members wait."""
    uncommitted_changes: int = 2048
    """Those of a leader's records that it has not applied. Above it, writes wait, so every member can keep up."""

    # The work of one turn. The simulator draws small values.
    forward_requests: int = 1000
    """In one Forward, counted by `forward.work_of`. A leader takes no Forward while it has as many queued."""
    turn_requests: int = 256
    """That a leader validates, or that a member serves."""
