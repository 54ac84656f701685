"""Implements the client and the server of SASL/GSSAPI in the Kafka protocol (shell). Controllers, brokers and
commands speak it, and so do the members of a ZooKeeper ensemble on their quorum port.

The tokens are those of `sasl`. A client may wait for the KDC, so it gets its ticket in a thread.
"""

import contextlib
import re
import socket
from collections.abc import Callable, Set
from functools import lru_cache, partial
from typing import Final

import trio

from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed, Disconnected
from quorate.network.security.client_authentication import Account, AuthenticationAdvice
from quorate.network.security.kerberos import sasl, selection
from quorate.network.security.kerberos.library import ClientKey
from quorate.network.security.kerberos_names import KafkaNames, NameMapping
from quorate.network.security.sasl_mechanisms import Identity, SaslAuthenticationError
from quorate.network.security.settings import SaslClientSettings
from quorate.network.workers import run_blocking

THREADS: Final = 20
"""How many authentications may wait for the KDC at once, by default."""
_COMMAND_WAIT_S: Final = 10.0
"""How long a command waits before it reports an unresponsive KDC. Its own timeout would blame the member."""
_REFUSAL_PAUSE_S: Final = 0.5
"""The pause after a failed attempt. Raft retries within milliseconds, and each attempt may query the KDC."""
_WHOLE_NAMES: Final = NameMapping(default_realm="", rules=())
"""Without a rule, the identity of a principal is its whole name."""
_CHECK_KDC: Final = "Check that the KDC runs, and its address in krb5.conf"
CLIENT_ADVICE: Final = AuthenticationAdvice(
    closed="The listener may not use SASL. Check the port and security.protocol",
    unsupported="Change sasl.mechanism",
    rejected="Check the principal and the keytab in sasl.jaas.config, and sasl.kerberos.service.name",
)


class KerberosServer:
    """The `ServerMechanism` of one Kerberos exchange. Its first step reads the keytab."""

    def __init__(
        self,
        context: sasl.SecurityContext,
        hosts: Set[str] | None,
        names: NameMapping | KafkaNames = _WHOLE_NAMES,
    ) -> None:
        """An ensemble member accepts only principals of `hosts`: those of the `server.N` settings, in lower case."""
        self.identity: Identity | None = None
        self._gssapi = sasl.GssapiServer(context, names)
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
        if self._hosts is not None and host.lower() not in self._hosts:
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
    key: ClientKey,
    advice: AuthenticationAdvice,
    patience_s: float,
    threads: int = THREADS,
    *,
    tries_full_name: bool = False,
    is_retried: bool = False,
    server_name: Callable[[str], str] = str,
) -> Account:
    """Returns the account that authenticates with this key. A ticket that arrives too late serves the next attempt.

    With `tries_full_name`, a host that the KDC does not know is looked up in the DNS. With `is_retried`, a KDC that
    does not respond counts as a lost connection. `server_name` may add a realm to a host.
    """
    limiter = trio.CapacityLimiter(threads)
    full_names: dict[str, str] = {}

    def get_ticket(host: str) -> _KerberosClient:
        tried = full_names.get(host, host)
        try:
            return _KerberosClient(key, server_name(tried), patience_s)
        except sasl.KerberosError as error:
            if not tries_full_name or (isinstance(error, sasl.KdcUnreachable) and not is_retried):
                raise
            other = full_name(host) if tried == host else host
            with contextlib.suppress(sasl.KerberosError):
                if other != tried:
                    client = _KerberosClient(key, server_name(other), patience_s)
                    full_names[host] = other
                    return client
            raise

    async def begin(address: Address) -> _KerberosClient:
        try:
            return await run_blocking(
                partial(get_ticket, address.host), limiter=limiter, abandon_on_cancel=True
            )
        except sasl.KerberosError as error:
            is_outage = isinstance(error, sasl.KdcUnreachable)
            if is_retried and not is_outage:
                await trio.sleep(_REFUSAL_PAUSE_S)
            failure = Disconnected if is_outage and is_retried else AuthenticationFailed
            remedy = _CHECK_KDC if is_outage else advice.rejected
            raise failure(f"cannot authenticate to {address}", why=str(error), remedy=remedy) from None

    user = key.principal or "of the ticket cache"
    return Account(
        mechanism=sasl.MECHANISM,
        user=user,
        begin=begin,
        advice=advice,
        on_rejected=key.drop_server_tickets,
    )


def full_name(host: str) -> str:
    """Returns the host as Kafka puts it into a principal: the name of an IP address, or a short name's full one."""
    name = socket.getfqdn(host).lower()
    is_address = re.fullmatch(r"[0-9.]+|.*:.*", host) is not None
    return name if is_address or name.startswith(f"{host.lower()}.") else host


def client_account(settings: SaslClientSettings) -> Account:
    """Returns the account of a command with `sasl.mechanism=GSSAPI`. Raises TlsConfigError."""
    with selection.as_config_error("this client"):
        key = selection.client_key(settings)
    server_name = lru_cache(partial(selection.unambiguous_name, key, _COMMAND_WAIT_S))
    return kerberos_account(
        key, CLIENT_ADVICE, _COMMAND_WAIT_S, tries_full_name=True, server_name=server_name
    )
