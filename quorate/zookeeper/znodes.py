"""Defines the data types of the ZooKeeper API: znodes, stats, write ops, errors, watch events, session states (pure).

Null data and empty data differ, as in ZooKeeper: Kafka treats null as absent, and fails on empty data.
"""

import enum
from collections.abc import Mapping
from typing import Final

import attrs

from quorate.metadata.configs import zookeeper_keys
from quorate.metadata.explained import ErrorKind, ExplainedError
from quorate.metadata.values import value_class
from quorate.zookeeper.acls import OPEN, Acl

ANY_VERSION: Final = -1
JUTE_MAXBUFFER: Final = zookeeper_keys.JUTE_MAXBUFFER
MAX_ZNODE_BYTES: Final = 1_000_000
REQUEST_OVERHEAD: Final = JUTE_MAXBUFFER - MAX_ZNODE_BYTES
"""What a request keeps free beside its znodes, for version checks, ACLs and a chroot."""
CONTAINER: Final = -1
"""The `lifetime` of a znode that is deleted once it has had children, and has none. A positive one is a TTL: the znode
is deleted once it has no children and was not changed for so many milliseconds. 0: neither."""
MAX_TTL_MS: Final = 2**40 - 1
_OP_OVERHEAD: Final = 64
_SHOWN_CHARACTERS: Final = 300


@value_class
class Stat:
    """Metadata of a znode; fields in wire order."""

    czxid: int
    """The zxid that created the znode; Kafka's broker epoch in ZooKeeper mode."""
    mzxid: int
    """The zxid of the last change to its data."""
    ctime: int
    """The creation time, in milliseconds since the Unix epoch."""
    mtime: int
    version: int
    """Number of changes to its data; Kafka's partition epoch in ZooKeeper mode."""
    cversion: int
    """Number of changes to its list of children."""
    aversion: int
    ephemeral_owner: int
    """The session whose end removes it; 0: persistent."""
    data_length: int
    num_children: int
    pzxid: int
    """The zxid of the last change to its list of children."""


@attrs.frozen
class Znode:
    path: str
    data: bytes | None
    stat: Stat


Tree = Mapping[str, Znode]
"""A tree by absolute path, from a dump or a live ensemble."""


@value_class
class Create:
    path: str
    data: bytes | None = None
    ephemeral: bool = False
    sequential: bool = False
    acl: tuple[Acl, ...] = OPEN
    lifetime: int = 0
    """`CONTAINER` for a container, the TTL in ms for a TTL node, and otherwise 0."""


@value_class
class SetData:
    path: str
    data: bytes | None
    version: int = ANY_VERSION


@value_class
class Delete:
    path: str
    version: int = ANY_VERSION


@value_class
class Check:
    path: str
    version: int


Op = Create | SetData | Delete | Check
"""An op of an atomic multi."""

Result = str | Stat | None
"""The result of an op: the path of Create, the Stat of SetData, None of Delete and Check."""


def op_bytes(op: Op) -> int:
    """The approximate size of an op in a request."""
    data = op.data if isinstance(op, Create | SetData) else None
    return _OP_OVERHEAD + path_bytes(op.path) + len(data or b"")


def path_bytes(path: str) -> int:
    """The size of a path in a request, valid or not."""
    return len(path.encode(errors="surrogatepass"))


def shortened(name: str) -> str:
    """Truncates a long name or path for use in a message."""
    return name if len(name) <= _SHOWN_CHARACTERS else f"{name[:_SHOWN_CHARACTERS]}…"


class ErrorCode(enum.IntEnum):
    """ZooKeeper's error codes (KeeperException.Code)."""

    OK = 0
    RUNTIME_INCONSISTENCY = -2
    CONNECTION_LOSS = -4
    MARSHALLING_ERROR = -5
    UNIMPLEMENTED = -6
    OPERATION_TIMEOUT = -7
    BAD_ARGUMENTS = -8
    NO_NODE = -101
    NO_AUTH = -102
    BAD_VERSION = -103
    NO_CHILDREN_FOR_EPHEMERALS = -108
    NODE_EXISTS = -110
    NOT_EMPTY = -111
    SESSION_EXPIRED = -112
    INVALID_ACL = -114
    AUTH_FAILED = -115
    SESSION_MOVED = -118
    NOT_READ_ONLY = -119
    NO_WATCHER = -121
    REQUEST_TIMEOUT = -122
    RECONFIG_DISABLED = -123
    SESSION_CLOSED_REQUIRE_SASL = -124
    QUOTA_EXCEEDED = -125
    THROTTLED = -127


_OUTCOME_UNKNOWN: Final = frozenset(
    {
        ErrorCode.CONNECTION_LOSS,
        ErrorCode.OPERATION_TIMEOUT,
        ErrorCode.REQUEST_TIMEOUT,
        ErrorCode.SESSION_EXPIRED,
    }
)
_CREDENTIALS: Final = (
    "the file of --zookeeper-config (`quorate migrate`) or --command-config (`quorate zookeeper`)"
)
_REMEDIES: Final = {
    ErrorCode.NO_NODE: "list the znodes with `quorate zookeeper ls`; a chroot must exist",
    ErrorCode.NO_AUTH: f"set credentials (quorate.zookeeper.digest or .sasl) in {_CREDENTIALS}",
    ErrorCode.INVALID_ACL: "zookeeper.set.acl requires authentication (quorate.zookeeper.digest or .sasl)",
    ErrorCode.QUOTA_EXCEEDED: "see the leader's log: its disk may be below quorate.free.space.floor.bytes, or the "
    "tree at quorate.tree.max.bytes. On Apache's server, check the path's quota",
    ErrorCode.AUTH_FAILED: f"check the credentials in {_CREDENTIALS}",
}
_DEFAULT_REMEDY: Final = "look up this code in the documentation of ZooKeeper's KeeperException"


class ZooKeeperError(ExplainedError):
    """An operation that was rejected, or whose outcome is unknown."""

    def __init__(self, code: ErrorCode, path: str = "") -> None:
        self.code: Final = code
        self.path: Final = path
        name = code.name
        if self.outcome_unknown:
            self.kind = ErrorKind.NO_ANSWER
            what = f"The connection to ZooKeeper was lost ({name})."
            why, remedy = "the write may have succeeded", "check the znodes before you retry"
        else:
            what = f"ZooKeeper rejected the request: {name}."
            why, remedy = None, _REMEDIES.get(code, _DEFAULT_REMEDY)
        super().__init__(what, where=path or None, why=why, remedy=remedy, brief=f"{name} {path}".rstrip())

    @property
    def outcome_unknown(self) -> bool:
        """Whether the operation may have been applied."""
        return self.code in _OUTCOME_UNKNOWN


class ReadFailed(ZooKeeperError):
    """A request that changes nothing got no response."""

    def __init__(self, code: ErrorCode, path: str = "") -> None:
        super().__init__(code, path)
        self.why = "a read got no response"
        self.remedy = "check that the servers run, and try again"


class MultiFailed(ZooKeeperError):
    """A multi of which nothing was applied; `code`, `path` and `index` are those of the failed op."""

    def __init__(self, code: ErrorCode, path: str, index: int) -> None:
        super().__init__(code, path)
        self.index: Final = index


class EventType(enum.IntEnum):
    """The types of watch events, with ZooKeeper's numbers (Watcher.Event.EventType)."""

    CREATED = 1
    DELETED = 2
    DATA_CHANGED = 3
    CHILDREN_CHANGED = 4


@attrs.frozen
class WatchEvent:
    type: EventType
    path: str
    zxid: int = attrs.field(default=-1, eq=False, repr=False)
    """The zxid of the change. -1: unknown, as for a change that a client missed while it was disconnected."""


class SessionState(enum.Enum):
    """The state of a session, as seen by its client."""

    CONNECTED = "connected"
    SUSPENDED = "suspended"
    """Disconnected; the session and its ephemerals may still exist. A leader must stop leading."""
    LOST = "lost"
    """The session has ended, with its ephemerals."""
