"""What clients may cost the ZooKeeper server in memory; docs/zookeeper-mode.md has the table (pure).

The limits of ACLs are in `acls.py`. No limit applies to what is stored already.
"""

from typing import Final

import attrs

_MIB: Final = 1024 * 1024


@attrs.frozen(kw_only=True)
class ServerLimits:
    response_bytes: int = 64 * _MIB
    """Of a list of children, and of a MultiRead. Java's clients accept 1 MiB, Kafka's 4 MiB."""
    identities: int = 16
    """Of one connection, besides its address."""
    identity_bytes: int = 1024
    client_watch_bytes: int = 256 * _MIB
    """The watches of one connection; see `watches.watch_bytes`."""
    watch_bytes: int = 512 * _MIB
    """All watches. Above it, the connection with the most is closed."""
    client_queue_bytes: int = 16 * _MIB
    """Messages to one client that are not sent yet. Above it, its requests wait."""
    unflushed_bytes: int = 32 * _MIB
    """Transactions and messages that wait for a flush. Above it, all requests wait."""
    buffer_bytes: int = 256 * _MIB
    """Unsent messages and unhandled requests of all connections. Above it, the connection with the most is closed."""
