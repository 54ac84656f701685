"""The ZooKeeper client interface and its connection settings. `client` (kazoo) and `embedded` implement it.

Paths are relative to the chroot, and begin with /. Every call may raise `ZooKeeperError`; if its `outcome_unknown` is
true, a write may have been applied. Nothing is retried: a retried conditional write can fail because its first attempt
succeeded.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, Protocol

import attrs

from quorate.metadata.configs.connect_string import normalized
from quorate.zookeeper.acls import Acl
from quorate.zookeeper.znodes import ANY_VERSION, Op, Result, SessionState, Stat, WatchEvent, Znode

READS_PER_REQUEST: Final = 500
"""Reads per request, or in flight, in `get_many` and `children_many`."""

Watcher = Callable[[WatchEvent], None]
"""Called once, in the event loop's thread, when the watched znode changes; not called when the session is lost."""

AclRule = Callable[[str, tuple[Acl, ...]], tuple[Acl, ...]]
"""Takes the path of a new znode and its parent's ACL, and returns the new znode's ACL."""


@attrs.frozen(kw_only=True)
class ConnectSettings:
    """The settings of a connection to an ensemble: addresses, timeouts, credentials and TLS."""

    hosts: str = attrs.field(converter=normalized)
    """The connect string, in the form `HOST:PORT,HOST:PORT/chroot`."""
    session_timeout_ms: int = 18_000
    """The requested timeout; Kafka's zookeeper.session.timeout.ms."""
    connect_timeout_ms: int = 18_000
    digest: str | None = attrs.field(default=None, repr=False)
    """`name:password` for znodes with `digest` in their ACL."""
    sasl: Mapping[str, str] | None = attrs.field(default=None, repr=False)
    """kazoo's `sasl_options`: mechanism, username, password, service. Needs the package pure-sasl.

    The mechanism GSSAPI has keytab, principal and server.principal instead, and needs the package gssapi."""
    tls: bool = False
    ca_file: str | None = None
    ca_password: str | None = attrs.field(default=None, repr=False)
    cert_file: str | None = None
    """The keystore: a certificate with its key."""
    key_password: str | None = attrs.field(default=None, repr=False)
    read_passwords: Callable[[], Mapping[str, str]] | None = attrs.field(default=None, repr=False, eq=False)
    """Returns the keystore and truststore passwords by key, as their files have them now. It raises ValueError."""
    verify_host: bool = True
    """Whether the server's certificate must match its host name."""
    acl: AclRule | None = None
    """The ACL rule for new znodes. None gives all permissions to all clients."""
    requires_rising_zxids: bool = True
    """Whether a lock client gives up when its ensemble's zxid has gone backwards."""


class ZooKeeper(Protocol):
    """A ZooKeeper session, with its read and write operations."""

    @property
    def session_id(self) -> int:
        """The owner of this session's ephemerals; it may be 0 while there is no connection."""
        ...

    @property
    def state(self) -> SessionState: ...

    def on_state(self, listener: Callable[[SessionState], None]) -> None:
        """`listener` is called in the event loop's thread at each change of `state`."""
        ...

    async def get(self, path: str, watch: Watcher | None = None) -> Znode:
        """Returns a znode's data and stat. Raises NO_NODE, and then sets no watch."""
        ...

    async def exists(self, path: str, watch: Watcher | None = None) -> Stat | None:
        """Returns a znode's stat, or None if it is missing. The watch is set in either case."""
        ...

    async def children(self, path: str, watch: Watcher | None = None) -> list[str]:
        """Returns the names of a znode's children, in no particular order. Raises NO_NODE."""
        ...

    async def get_many(self, paths: Sequence[str]) -> list[Znode | None]:
        """Reads many znodes with pipelined requests. A missing znode gives None."""
        ...

    async def children_many(self, paths: Sequence[str]) -> list[list[str] | None]:
        """Lists the children of many znodes with pipelined requests. A missing znode gives None."""
        ...

    async def create(
        self, path: str, data: bytes | None = None, *, ephemeral: bool = False, sequential: bool = False
    ) -> str:
        """Creates a znode and returns its path, with its sequence number if `sequential`."""
        ...

    async def join_queue(self, prefix: str, data: bytes | None) -> Znode | None:
        """Creates an ephemeral sequential znode. None: it was deleted before its stat could be read."""
        ...

    async def set(self, path: str, data: bytes | None, version: int = ANY_VERSION) -> Stat: ...

    async def delete(self, path: str, version: int = ANY_VERSION) -> None: ...

    async def multi(self, ops: Sequence[Op]) -> list[Result]:
        """Applies the operations atomically, and returns the result of each.

        Raises:
            MultiFailed: nothing was applied.
        """
        ...

    async def sync(self, path: str = "/") -> None:
        """Syncs with the leader, so that later reads see at least the state at the time of this call."""
        ...
