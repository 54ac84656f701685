"""Defines `ClientSettings`, a parsed client configuration that builds TLS and SASL credentials, and `Access`, which
bundles the bootstrap servers, client, credentials and timeouts that a command or a metadata feed uses to reach a
cluster.
"""

import logging
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

import attrs

from quorate.cluster.node_client import CLIENT_ID, PROBE_MS, RequestOptions
from quorate.metadata.clock import wall_ms
from quorate.metadata.reporting import Reporter, Warn, ignore
from quorate.network.addresses import Address
from quorate.network.cluster_client import ClusterClient
from quorate.network.connection import ClientSecurity, Plaintext
from quorate.network.sides import Side, Sides
lazy from quorate.metadata.records.mechanism_names import GSSAPI
lazy from quorate.network.security.client_authentication import ClientAuthenticator
lazy from quorate.network.security.kerberos.quorum_port import client_account
lazy from quorate.network.security.oauth import oauth_account
lazy from quorate.network.security.tls import make_context, read_stores

if TYPE_CHECKING:
    from quorate.metadata.image.image import MetadataImage
    from quorate.network.security.settings import ClientSettings as SecuritySettings


@attrs.frozen(kw_only=True)
class ClientSettings:
    """The settings of a client, as `client_settings` reads them from a file. None: the file does not set it."""

    servers: tuple[Address, ...] | None = None
    timeout_ms: int | None = None
    client_id: str = CLIENT_ID
    security: SecuritySettings | None = None
    by_side: Mapping[Side, ClientSettings] = attrs.field(factory=dict)
    """The settings of each side that has its own. Only their TLS and SASL settings apply."""

    def client_security(
        self, warn: Warn = ignore, *, renewals: logging.Logger | None = None
    ) -> ClientSecurity:
        """Returns the credentials for connections. Warns of a client certificate that is not valid now.

        `renewals` is told when certificates are read again. By default structlog is.

        Raises:
            TlsConfigError: its certificates are unusable.
        """
        if self.security is None:
            return Plaintext()
        account = None
        if self.security.sasl is not None and self.security.sasl.mechanism == GSSAPI:
            account = client_account(self.security.sasl)
        elif self.security.sasl is not None and self.security.sasl.oauth is not None:
            account = oauth_account(self.security.sasl.oauth, self.security.sasl.issuer_tls)
            if (issuer_tls := self.security.sasl.issuer_tls) and issuer_tls.identity:
                make_context(
                    issuer_tls, read_stores(issuer_tls), serves=False
                )  # fails before the first request
        credentials = ClientAuthenticator(self.security, logger=renewals, account=account)
        if (
            credentials.tls is not None
            and self.security.tls is not None
            and self.security.tls.identity is not None
        ):
            warn(fault.why for fault in credentials.tls.faults(wall_ms() / 1000))
        return credentials

    def side_securities(self, warn: Warn = ignore) -> dict[Side, ClientSecurity]:
        """Returns `client_security` of each side that has its own settings."""
        return {side: settings.client_security(warn) for side, settings in self.by_side.items()}


@attrs.frozen(kw_only=True)
class Access:
    """What a command or a feed needs to reach a cluster: its servers, client, credentials, timeout and reporter."""

    servers: tuple[Address, ...]
    timeout_ms: int
    client_id: str
    security: ClientSecurity
    """The credentials for the bootstrap servers."""
    sides: Sides[ClientSecurity] | None = None
    """Chooses the credentials for other nodes. Without it, `security` serves them all."""
    client: ClusterClient
    reporter: Reporter
    probe_ms: int = PROBE_MS

    @property
    def request_options(self) -> RequestOptions:
        """The settings of requests to single nodes."""
        return RequestOptions(
            timeout_ms=self.timeout_ms,
            lookup_ms=self.timeout_ms,
            probe_ms=self.probe_ms,
            client_id=self.client_id,
            security=self.sides or self.security,
        )

    @property
    def probe_options(self) -> RequestOptions:
        """The settings of requests to addresses that may well be unreachable."""
        return attrs.evolve(self.request_options, timeout_ms=min(self.probe_ms, self.timeout_ms))

    @property
    def broker_security(self) -> ClientSecurity:
        return self.sides.security_of(Side.BROKERS) if self.sides else self.security

    def has_own_settings(self, side: Side) -> bool:
        return self.sides is not None and side in self.sides.own

    def note_side(self, side: Side, addresses: Iterable[Address]) -> None:
        """Gives these addresses the settings of this side. That is automatic for the nodes that a response lists."""
        if self.sides is not None:
            self.sides.note(side, addresses)

    def note_logged_brokers(self, image: MetadataImage) -> None:
        """Gives all listeners of the registered brokers the brokers' settings."""
        listeners = (listener for broker in image.cluster.brokers.values() for listener in broker.listeners)
        self.note_side(Side.BROKERS, (Address(listener.host, listener.port) for listener in listeners))

    async def cluster_id(self) -> str | None:
        return (await self.client.describe(self.timeout_ms)).cluster_id or None
