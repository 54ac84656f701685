"""Implements the client and the server of SASL/GSSAPI for the quorum port, on which the servers (members) of a
ZooKeeper ensemble speak the Kafka protocol (shell). Admin commands use the same client.

The tokens are those of `sasl`. A client may wait for the KDC, so it gets its ticket in a thread.
"""

from collections.abc import Set
from functools import partial
from typing import Final

import trio

from quorate.metadata.network.addresses import Address
from quorate.metadata.network.connection import AuthenticationFailed
from quorate.metadata.network.security.client_authentication import Account, AuthenticationAdvice
from quorate.metadata.network.security.kerberos import sasl
from quorate.metadata.network.security.kerberos.library import ClientKey
from quorate.metadata.network.security.kerberos.names import NameMapping
from quorate.metadata.network.security.sasl_mechanisms import Identity, SaslAuthenticationError
from quorate.metadata.network.security.settings import SaslClientSettings
from quorate.metadata.network.workers import run_blocking

THREADS: Final = 20
"""How many authentications may wait for the KDC at once, by default."""
_COMMAND_WAIT_S: Final = 10.0
"""How long a command waits before it reports an unresponsive KDC. Its own timeout would blame the member."""
_WHOLE_NAMES: Final = NameMapping(default_realm="", rules=())
"""Without a rule, the identity of a principal is its whole name."""
_CHECK_KDC: Final = "Check that the KDC runs, and its address in krb5.conf"
_CLIENT_ADVICE: Final = AuthenticationAdvice(
    closed="The listener may not use SASL. Check the port and security.protocol",
    unsupported="Change sasl.mechanism",
    rejected="Check the principal and the keytab in sasl.jaas.config, and sasl.kerberos.service.name",
)


class KerberosServer:
    """An ensemble member's `ServerMechanism`. As in ZooKeeper, it accepts any principal whose host is a member's."""

    def __init__(self, context: sasl.SecurityContext, hosts: Set[str]) -> None:
        """`hosts` are the hosts of the `server.N` settings, in lower case."""
        self.identity: Identity | None = None
        self._gssapi = sasl.GssapiServer(context, _WHOLE_NAMES)
        self._hosts = hosts

    def respond(self, token: bytes) -> bytes:
        try:
            response = self._gssapi.respond(token)
        except sasl.KerberosError as error:
            raise SaslAuthenticationError(str(error)) from None
        principal = self._gssapi.user
        if principal is not None:
            self._check_host(principal)
            self.identity = Identity(principal=f"User:{principal}")
        return response or b""

    def _check_host(self, principal: str) -> None:
        """Requires the principal's host to be a member's. The KDC gives a ticket to any user of the realm."""
        name, _, _realm = principal.partition("@")
        _service, _, host = name.partition("/")
        if host.lower() not in self._hosts:
            raise SaslAuthenticationError(
                f"the principal {principal:.200} is not NAME/HOST@REALM with the host of a server line"
            )


class _KerberosClient:
    """The `ClientMechanism` of one Kerberos exchange. Creating it may wait for the KDC, and raises KerberosError."""

    def __init__(self, key: ClientKey, host: str, patience_s: float) -> None:
        self._gssapi = sasl.GssapiClient(key.new_context(host, patience_s))
        self._ticket = self._gssapi.ticket()

    def first(self) -> bytes:
        return self._ticket

    def next(self, token: bytes) -> bytes | None:
        if self._gssapi.has_chosen_layer:
            return None
        try:
            return self._gssapi.respond(token)
        except sasl.KerberosError as error:
            raise SaslAuthenticationError(str(error)) from None


def kerberos_account(
    key: ClientKey, advice: AuthenticationAdvice, patience_s: float, threads: int = THREADS
) -> Account:
    """Returns the account that authenticates with this key. A ticket that arrives too late serves the next attempt."""
    limiter = trio.CapacityLimiter(threads)

    async def begin(address: Address) -> _KerberosClient:
        get_ticket = partial(_KerberosClient, key, address.host, patience_s)
        try:
            return await run_blocking(get_ticket, limiter=limiter, abandon_on_cancel=True)
        except sasl.KerberosError as error:
            remedy = _CHECK_KDC if isinstance(error, sasl.KdcUnreachable) else advice.rejected
            raise AuthenticationFailed(
                f"cannot authenticate to {address}", why=str(error), remedy=remedy
            ) from None

    user = key.principal or "of the ticket cache"
    return Account(
        mechanism=sasl.MECHANISM, user=user, begin=begin, advice=advice, on_rejected=key.drop_server_tickets
    )


def client_account(settings: SaslClientSettings) -> Account:
    """Returns the account of a command whose `--command-config` has `sasl.mechanism=GSSAPI`."""
    jaas_entry = settings.login
    key = ClientKey(
        keytab=jaas_entry.keytab, principal=jaas_entry.principal, server_principal=settings.server_principal
    )
    return kerberos_account(key, _CLIENT_ADVICE, _COMMAND_WAIT_S)
