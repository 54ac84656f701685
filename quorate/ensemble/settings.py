"""Defines the settings of a ZooKeeper server's state machine: servers, session timeouts, security and limits (pure).

Paths, listening addresses and certificates concern only the process, and are in `config.member_config`.
"""

from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.ensemble.limits import ServerLimits
from quorate.metadata.ids import Endpoint, NodeId
from quorate.network.security.kerberos.sasl import SecurityContext
from quorate.network.security.kerberos_names import NameMapping
from quorate.zookeeper.acls import SCHEMES
from quorate.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS, TICK_MS

LISTENER: Final = "QUORUM"
"""The name of the listener on which members reach each other."""
NO_ENDPOINT: Final = Endpoint(LISTENER, "standalone.invalid", 2888)
"""The placeholder in the log for a voter without a known address, such as a standalone server. Nothing connects to
it.
"""


@attrs.frozen(kw_only=True)
class Server:
    """A `server.N` line."""

    host: str
    port: int
    """The quorum port. All traffic between members uses it."""
    election_port: int
    """Apache ZooKeeper needs this second port. Here it is only published, and nothing listens on it."""
    is_observer: bool = False
    client_address: str | None = None
    """`HOST:PORT` for clients, if the line has one. It is never guessed, because Curator connects to whatever is
    published (CURATOR-384)."""

    @property
    def address(self) -> str:
        """The quorum port as `HOST:PORT`."""
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{host}:{self.port}"

    def line(self, member_id: int) -> str:
        """Returns the line as the znode /zookeeper/config has it."""
        role = "observer" if self.is_observer else "participant"
        clients = "" if self.client_address is None else f";{self.client_address}"
        return f"server.{member_id}={self.address}:{self.election_port}:{role}{clients}"


@attrs.frozen(kw_only=True)
class KerberosSettings:
    """What a member needs to authenticate clients with Kerberos."""

    new_context: Callable[[], SecurityContext]
    """Creates the context for one authentication. The shell provides it, because a context reads the keytab."""
    names: NameMapping


@attrs.frozen(kw_only=True)
class MemberSettings:
    """The part of a member's configuration that its state machine reads."""

    servers: Mapping[NodeId, Server] = attrs.Factory(dict)
    """The server lines by member id. A standalone server has none."""
    min_timeout_ms: int = MIN_TIMEOUT_TICKS * TICK_MS
    max_timeout_ms: int = MAX_TIMEOUT_TICKS * TICK_MS
    """The timeout that a client asks for its session is raised or lowered into this range."""
    lifetime_check_ms: int = 60_000
    """The interval at which the leader deletes containers and TTL nodes (znode.container.checkIntervalMs)."""
    super_digest: str | None = attrs.field(default=None, repr=False)
    """The `name:hash` of the digest identity that has all permissions."""
    super_users: frozenset[tuple[str, str]] = frozenset()
    """The scheme and the id of each other identity that has all permissions."""
    sasl_users: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    """The password of each user that may authenticate with DIGEST-MD5."""
    kerberos: KerberosSettings | None = None
    """If it is set, SASL has the mechanism GSSAPI in place of DIGEST-MD5."""
    any_sasl_user: str | None = None
    """An ACL entry for the SASL user of this name applies to every SASL user (letAnySaslUserDoX)."""
    allows_failed_sasl: bool = False
    """A client that fails SASL keeps its connection, unless SASL is required (allowSaslFailedClients)."""
    ensemble_names: frozenset[str] | None = None
    """The names that a client may expect with `addauth ensemble`; if empty, any. With None that scheme is unknown."""
    schemes: frozenset[str] = SCHEMES
    """The schemes that a new ACL may name. Without `digest`, clients cannot authenticate with it either."""
    required_schemes: frozenset[str] = frozenset()
    """A client needs an identity of one of these schemes (enforce.auth.schemes). If the set is empty, it needs none."""
    skips_acls: bool = False
    """No ACL is checked for the reads of this member's clients, nor for any write while it leads (skipACL)."""
    limits: ServerLimits = attrs.Factory(ServerLimits)

    @property
    def voters(self) -> frozenset[NodeId]:
        """The members that are listed as participants. They are meant to vote, but the log decides who does."""
        return frozenset(member_id for member_id, server in self.servers.items() if not server.is_observer)

    def server_lines(self) -> str:
        return "\n".join(server.line(member_id) for member_id, server in sorted(self.servers.items()))

    def granted_timeout_ms(self, requested_ms: int) -> int:
        """Returns the session timeout that a client gets if it asks for this one."""
        return min(max(requested_ms, self.min_timeout_ms), self.max_timeout_ms)
