"""Kerberos authentication on kazoo's connection, in kazoo's thread (shell).

kazoo's implementation needs the package pykerberos, which can neither use a keytab nor name the server's principal.
"""

import itertools
from collections.abc import Mapping
from typing import Any

from kazoo.exceptions import EXCEPTIONS, AuthFailedError, ConnectionDropped, SessionClosedRequireSaslError
from kazoo.protocol.serialization import SASL

from quorate.network.security.kerberos import sasl
from quorate.network.security.kerberos.library import LONG_WAIT_S, ClientKey
from quorate.network.security.kerberos.renewal import SHORT_WAIT_S


def client_key(options: Mapping[str, str] | None) -> ClientKey | None:
    """Returns the key that `ConnectSettings.sasl` describes, or None if that does not ask for Kerberos."""
    if options is None or options.get("mechanism") != sasl.MECHANISM:
        return None
    return ClientKey(
        keytab=options.get("keytab"),
        principal=options.get("principal"),
        server_principal=options.get("server.principal"),
    )


class KerberosAuthenticator:
    """Authenticates each connection of one kazoo client with Kerberos."""

    def __init__(self, key: ClientKey, connection: Any) -> None:
        self._key = key
        self._connection = connection
        self._kdc_wait_s = LONG_WAIT_S
        self._retries = 0
        """How many more rejections are retried. The server may have a new key, which a new ticket fixes."""

    def authenticate(self, host: str, timeout_s: float) -> None:
        """Takes the place of kazoo's `_authenticate_with_sasl`.

        Raises:
            AuthFailedError: its cause is a KerberosError if authentication has failed on this side.
            ConnectionDropped: a server has refused a ticket that is now being replaced.
        """
        try:
            context = self._key.new_context(host, self._kdc_wait_s)
            _exchange_tokens(self._key, context, self._connection, timeout_s)
            self._key.prepare(other for other, _port in self._connection.client.hosts)
        except (sasl.KerberosError, ConnectionDropped) as error:
            raise AuthFailedError(str(error)) from error
        except (AuthFailedError, SessionClosedRequireSaslError) as error:
            if not self._retries:
                raise
            self._retries -= 1
            raise ConnectionDropped("the server has refused the Kerberos ticket") from error
        if self._key.keytab is not None:
            self._retries = len(self._connection.client.hosts) + 1
        # From now on, a failed authentication is retried at another server, for which there may be a ticket.
        self._kdc_wait_s = SHORT_WAIT_S


def _exchange_tokens(
    key: ClientKey, context: sasl.SecurityContext, connection: Any, timeout_s: float
) -> None:
    xids = itertools.count(1)

    def exchange(token: bytes) -> bytes | None:
        xid = next(xids)
        connection._submit(SASL(token), timeout_s, xid)
        header, buffer, offset = connection._read_header(timeout_s)
        if header.err:
            key.drop_server_tickets()
            raise EXCEPTIONS[header.err]()
        if header.xid != xid:
            raise ConnectionDropped(f"the response to request {xid} has the number {header.xid}")
        response: bytes | None = SASL.deserialize(buffer, offset)[0]
        if xid == 1 and not response:  # This is the refusal of a server with allowSaslFailedClients.
            key.drop_server_tickets()
        return response

    sasl.authenticate(context, exchange)
