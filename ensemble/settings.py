"""What a member's decisions depend on, whichever file or flags it was read from (pure)."""

from collections.abc import Mapping
from typing import Final

import attrs

from quorate.ensemble.limits import ServerLimits
from quorate.metadata.ids import NodeId
from quorate.metadata.zookeeper.acls import SCHEMES
from quorate.metadata.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS, TICK_MS

LISTENER: Final = "QUORUM"
"""The name of the listener on which members reach each other."""


@attrs.frozen(kw_only=True)
class Server:
    """A `server.N` line."""

    host: str
    port: int
    """Raft uses this one."""
    election_port: int
    """It is only published."""
    is_observer: bool = False
    client_address: str | None = None
    """`HOST:PORT`, if the line has one. Curator connects to what is published, so nothing is guessed (CURATOR-384)."""

    def line(self, member_id: int) -> str:
        """As in the znode /zookeeper/config."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        role = "observer" if self.is_observer else "participant"
        clients = "" if self.client_address is None else f";{self.client_address}"
        return f"server.{member_id}={host}:{self.port}:{self.election_port}:{role}{clients}"


@attrs.frozen(kw_only=True)
class MemberSettings:
    servers: Mapping[NodeId, Server] = attrs.Factory(dict)
    """None for a standalone server."""
    min_timeout_ms: int = MIN_TIMEOUT_TICKS * TICK_MS
    max_timeout_ms: int = MAX_TIMEOUT_TICKS * TICK_MS
    lifetime_check_ms: int = 60_000
    """The interval at which the leader deletes containers and TTL nodes (znode.container.checkIntervalMs)."""
    super_digest: str | None = attrs.field(default=None, repr=False)
    """`name:hash` of the digest identity that has all permissions."""
    super_users: frozenset[tuple[str, str]] = frozenset()
    """(scheme, id) of other such identities."""
    sasl_users: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """The passwords for DIGEST-MD5."""
    schemes: frozenset[str] = SCHEMES
    """Those that a new ACL may have."""
    required_schemes: frozenset[str] = frozenset()
    """A client needs an identity of one of them (enforce.auth.schemes). Empty: it needs none."""
    limits: ServerLimits = attrs.Factory(ServerLimits)

    @property
    def voters(self) -> frozenset[NodeId]:
        """Those of the first start."""
        return frozenset(member_id for member_id, server in self.servers.items() if not server.is_observer)

    def server_lines(self) -> str:
        return "\n".join(server.line(member_id) for member_id, server in sorted(self.servers.items()))

    def granted_timeout_ms(self, requested_ms: int) -> int:
        return min(max(requested_ms, self.min_timeout_ms), self.max_timeout_ms)
