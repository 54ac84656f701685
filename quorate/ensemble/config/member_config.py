"""Defines the parsed configuration of a ZooKeeper server process: directories, addresses, timeouts and security.

It also derives the Raft configuration, and builds the configuration of a standalone server.
"""

import pathlib
import ssl
from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.ensemble.inspection import four_letter_words
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.peer_logins.settings import PeerSaslSettings
from quorate.ensemble.settings import LISTENER, NO_ENDPOINT, MemberSettings
from quorate.metadata.ids import Endpoint, NodeId
from quorate.network.addresses import Address, is_wildcard
from quorate.network.security.tls_contexts import TlsContexts
from quorate.server.config.quorum import QuorumSettings
from quorate.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS, TICK_MS

_MIB = 1024 * 1024
STANDALONE_ID: Final = NodeId(1)
"""The id of a server that has neither server lines nor a file myid."""


@attrs.frozen(kw_only=True)
class AdminSettings:
    """The AdminServer's listen address and the URL prefix of its commands."""

    address: Address
    command_url: str


@attrs.frozen(kw_only=True)
class MemberConfig:
    """The complete configuration of a member's process. `settings` is the part that the pure state machine needs."""

    directory: pathlib.Path
    """The directory of the log and the snapshots: zoo.cfg's dataLogDir if it has one, and otherwise its dataDir."""
    data_dir: pathlib.Path | None = None
    """The dataDir of zoo.cfg, which has the file myid. It is None for a server that was started without a zoo.cfg."""
    member_id: NodeId = STANDALONE_ID
    settings: MemberSettings = attrs.Factory(MemberSettings)
    tick_ms: int = TICK_MS
    """ZooKeeper's tickTime. It is only reported, because `settings` has the session timeout limits derived from it."""
    client_address: Address | None = None
    secure_client_address: Address | None = None
    quorum_listen_address: Address | None = None
    """Where the member listens for its peers. None stands for the address in its server line."""
    client_tls: Callable[[], ssl.SSLContext] | None = None
    """Returns the current TLS context for a connection to the secure client port."""
    unifies_client_port: bool = False
    """Whether the plain client port also accepts TLS connections."""
    metrics_address: Address | None = None
    further_metrics_address: Address | None = None
    """A second address for the metrics endpoint, used if its port is free. See `metrics_variable`."""
    admin: AdminSettings | None = None
    certificates: Mapping[str, TlsContexts] = attrs.Factory(dict)
    """The certificates by the name of their listener. If `LISTENER` is among them, members use mutual TLS."""
    peer_sasl: PeerSaslSettings | None = None
    """The SASL settings between members, or None if they do not use SASL."""
    max_connections_per_host: int = 0
    """The limit of connections from one client address, or 0 for none."""
    max_connections: int = 0
    """The limit of all clients' connections. With 0 or less, only the limit of open files applies."""
    tcp_keepalive: bool = True
    """Whether the connections between members use TCP keepalive."""
    client_tcp_keepalive: bool = True
    whitelist: frozenset[str] = four_letter_words.DEFAULT_WHITELIST
    """The four letter words that the member answers."""

    election_timeout_ms: int = 1000
    fetch_timeout_ms: int = 2000
    snapshot_after_bytes: int = 64 * _MIB
    retention_bytes: int = 256 * _MIB
    segment_bytes: int = 32 * _MIB
    free_space_floor_bytes: int = 128 * _MIB

    @property
    def is_standalone(self) -> bool:
        """Tells whether the server has no server lines. It then does not listen for peers."""
        return not self.settings.servers

    @property
    def is_observer(self) -> bool:
        return not self.is_standalone and self.settings.servers[self.member_id].is_observer

    @property
    def has_wildcard_host(self) -> bool:
        """Tells whether the member's own line has an address such as 0.0.0.0, to which no peer can connect."""
        return is_wildcard(self.address(self.member_id).host)

    def endpoint(self, member_id: NodeId) -> Endpoint:
        """Returns where a member's peers reach it, according to its server line."""
        if self.is_standalone:
            return NO_ENDPOINT
        server = self.settings.servers[member_id]
        return Endpoint(LISTENER, server.host, server.port)

    def address(self, member_id: NodeId) -> Address:
        endpoint = self.endpoint(member_id)
        return Address(endpoint.host, endpoint.port)

    def with_own_host(self, host: str) -> MemberConfig:
        """Returns a copy in which peers reach this member under `host`. The member still listens where it did."""
        own_line = attrs.evolve(self.settings.servers[self.member_id], host=host)
        servers = {**self.settings.servers, self.member_id: own_line}
        return attrs.evolve(
            self,
            settings=attrs.evolve(self.settings, servers=servers),
            quorum_listen_address=self.quorum_listen_address or self.address(self.member_id),
        )

    @property
    def peers(self) -> list[NodeId]:
        """The ids of all other listed members, observers included."""
        return sorted(self.settings.servers.keys() - {self.member_id})

    @property
    def quorum(self) -> QuorumSettings:
        """The settings of the member's Raft replica."""
        return QuorumSettings(
            node_id=self.member_id,
            listener_name=LISTENER,
            bootstrap_endpoints=tuple(map(self.endpoint, self.peers)),
            metadata_log_dir=self.directory,
            election_timeout_ms=self.election_timeout_ms,
            fetch_timeout_ms=self.fetch_timeout_ms,
            election_backoff_max_ms=self.election_timeout_ms,
            request_timeout_ms=self.fetch_timeout_ms,
            retry_backoff_ms=20,
            fetch_max_bytes=_MIB,
            fetch_snapshot_max_bytes=_MIB,
            snapshot_after_bytes=self.snapshot_after_bytes,
            snapshot_interval_ms=3_600_000,
            retention_bytes=self.retention_bytes,
            retention_ms=-1,
            free_space_floor_bytes=self.free_space_floor_bytes,
            slow_flush_ms=100,
        )


def standalone_config(
    directory: pathlib.Path, address: Address, tick_ms: int = TICK_MS, limits: ServerLimits | None = None
) -> MemberConfig:
    """Returns the configuration of a single server that is started without a zoo.cfg."""
    settings = MemberSettings(
        min_timeout_ms=MIN_TIMEOUT_TICKS * tick_ms,
        max_timeout_ms=MAX_TIMEOUT_TICKS * tick_ms,
        limits=limits or ServerLimits(),
    )
    return MemberConfig(directory=directory, settings=settings, tick_ms=tick_ms, client_address=address)
