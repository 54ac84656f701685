"""The configuration of a member's process: its directory, its addresses, its timeouts."""

import pathlib
import ssl
from collections.abc import Callable, Mapping
from typing import Final

import attrs

from quorate.ensemble import four_letter_words
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.settings import LISTENER, MemberSettings
from quorate.metadata.ids import Endpoint, NodeId
from quorate.metadata.network.addresses import Address
from quorate.metadata.network.security.tls_contexts import TlsContexts
from quorate.metadata.server.config.quorum import QuorumSettings
from quorate.metadata.zookeeper.sessions import MAX_TIMEOUT_TICKS, MIN_TIMEOUT_TICKS, TICK_MS

_MIB = 1024 * 1024
STANDALONE_ID: Final = NodeId(1)
NO_ENDPOINT: Final = Endpoint(LISTENER, "standalone.invalid", 2888)
"""In the voter's entry of a standalone server. Nothing connects to it."""


@attrs.frozen(kw_only=True)
class MemberConfig:
    directory: pathlib.Path
    data_dir: pathlib.Path | None = None
    """Of a zoo.cfg. `directory` is its dataLogDir, if it has one."""
    member_id: NodeId = STANDALONE_ID
    settings: MemberSettings = attrs.Factory(MemberSettings)
    tick_ms: int = TICK_MS
    """It is only reported: `settings` has the limits of timeouts."""
    client_address: Address | None = None
    secure_client_address: Address | None = None
    quorum_listen_address: Address | None = None
    """Where it listens for its peers. None: at the address of its server line."""
    client_tls: Callable[[], ssl.SSLContext] | None = None
    metrics_address: Address | None = None
    certificates: Mapping[str, TlsContexts] = attrs.Factory(dict)
    """By listener. With `LISTENER` among them, members use mutual TLS."""
    max_connections_per_host: int = 0
    """0: no limit."""
    max_connections: int = 0
    """Of clients. 0 or less: only the limit of open files applies."""
    whitelist: frozenset[str] = four_letter_words.OFFERED

    election_timeout_ms: int = 1000
    fetch_timeout_ms: int = 2000
    snapshot_after_bytes: int = 64 * _MIB
    retention_bytes: int = 256 * _MIB
    segment_bytes: int = 32 * _MIB
    free_space_floor_bytes: int = 128 * _MIB

    @property
    def is_standalone(self) -> bool:
        """Without server lines it listens for no peers."""
        return not self.settings.servers

    @property
    def is_observer(self) -> bool:
        return not self.is_standalone and self.settings.servers[self.member_id].is_observer

    def endpoint(self, member_id: NodeId) -> Endpoint:
        """Where its peers reach a member."""
        if self.is_standalone:
            return NO_ENDPOINT
        server = self.settings.servers[member_id]
        return Endpoint(LISTENER, server.host, server.port)

    def address(self, member_id: NodeId) -> Address:
        endpoint = self.endpoint(member_id)
        return Address(endpoint.host, endpoint.port)

    def with_own_host(self, host: str) -> "MemberConfig":
        """Its peers reach it under this name. It listens where it did."""
        own = attrs.evolve(self.settings.servers[self.member_id], host=host)
        return attrs.evolve(
            self,
            settings=attrs.evolve(self.settings, servers={**self.settings.servers, self.member_id: own}),
            quorum_listen_address=self.quorum_listen_address or self.address(self.member_id),
        )

    @property
    def peers(self) -> list[NodeId]:
        return sorted(self.settings.servers.keys() - {self.member_id})

    @property
    def quorum(self) -> QuorumSettings:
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
    settings = MemberSettings(
        min_timeout_ms=MIN_TIMEOUT_TICKS * tick_ms,
        max_timeout_ms=MAX_TIMEOUT_TICKS * tick_ms,
        limits=limits or ServerLimits(),
    )
    return MemberConfig(directory=directory, settings=settings, tick_ms=tick_ms, client_address=address)
