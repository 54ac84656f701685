"""Transactions: the changes of committed writes, as stored in the log (pure).

They contain all results of validation, such as sequence numbers, versions and owners. So replay needs no validation,
and is deterministic.
"""

import attrs

from quorate.metadata.values import value_class
from quorate.zookeeper.acls import Acl


@value_class
class Created:
    path: str
    data: bytes | None
    acl: tuple[Acl, ...]
    owner: int
    """The session whose end removes it; 0: persistent."""
    lifetime: int = 0
    """`znodes.CONTAINER` for a container, the TTL in ms for a TTL node, and otherwise 0."""


@value_class
class Deleted:
    path: str


@value_class
class DataSet:
    path: str
    data: bytes | None
    version: int
    """The new data version."""


@attrs.frozen
class AclSet:
    path: str
    acl: tuple[Acl, ...]
    version: int
    """The new ACL version."""


@value_class
class Checked:
    """A successful version check; changes nothing."""

    path: str


@attrs.frozen
class SessionOpened:
    session: int
    timeout_ms: int
    password: bytes = attrs.field(repr=False)


@attrs.frozen
class SessionResumed:
    """Another connection has taken the session."""

    session: int
    timeout_ms: int


@attrs.frozen
class SessionClosed:
    """A session was closed or has expired, which deletes its ephemerals.

    They are not listed, because their list could outgrow a record (ZOOKEEPER-4306).
    """

    session: int


@attrs.frozen
class EnsembleBootstrapped:
    """Enough members have joined a new ensemble: it serves clients from here on."""


Change = (
    Created
    | Deleted
    | DataSet
    | AclSet
    | Checked
    | SessionOpened
    | SessionResumed
    | SessionClosed
    | EnsembleBootstrapped
)


@value_class
class Transaction:
    """The changes of one write, which are applied atomically under one zxid."""

    zxid: int
    time_ms: int
    """Milliseconds since 1970: the ctime and mtime of what it touches."""
    session: int
    """The session of the write; 0: none."""
    changes: tuple[Change, ...]
