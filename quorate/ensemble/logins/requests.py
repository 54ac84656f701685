"""Handles the authentication requests of ZooKeeper clients: `addauth` and SASL (pure).

It also recognizes super users, and checks whether a client has the authentication that the server requires.
"""

import hmac
import random
from collections.abc import Collection
from functools import partial
from typing import Final, Protocol

from quorate.ensemble.connection import Connection, SaslExchange
from quorate.ensemble.logins.digest_md5 import AuthenticationFailed, DigestExchange
from quorate.ensemble.logins.kerberos import KerberosExchange
from quorate.ensemble.settings import MemberSettings
from quorate.network.security.kerberos.sasl import KerberosError
from quorate.zookeeper import messages
from quorate.zookeeper.acls import SUPER, Identity, digest_identity, sasl_alias
from quorate.zookeeper.messages import Auth
from quorate.zookeeper.znodes import ErrorCode

_MANY_IDENTITIES: Final = "a connection was closed, because it has too many or too long identities"
_AUTH_FAILED: Final = "a connection was closed after failed authentication"
_AUTH_IGNORED: Final = "a client continues without an identity after failed authentication"
_OTHER_ENSEMBLE: Final = "a connection was closed, because its client expects another ensemble"
_NO_SASL: Final = "a client tried to authenticate with SASL, but this member has no users for it"
_NONCE_BYTES: Final = 24


class Output(Protocol):
    """The part of `Connections` that reaches a client, and the member's log."""

    def send(self, connection: Connection, *pieces: bytes) -> None:
        """Queues one message."""
        ...

    def close(self, connection: Connection, last: bytes | None = None) -> None: ...

    def warn(self, event: str, connection: Connection, **details: object) -> None: ...


class Authenticator:
    """Authenticates clients, and adds their identities to their connections.

    A request handler returns the pieces of its response, or none if it has closed the connection.
    """

    def __init__(self, settings: MemberSettings, output: Output, rng: random.Random) -> None:
        self._settings = settings
        self._limits = settings.limits
        self._output = output
        self._rng = rng

    def admits(self, connection: Connection) -> bool:
        """Tells whether the client may do more than authenticate.

        If not, any other request, even a ping, disconnects it.
        """
        required = self._settings.required_schemes
        return not required or _has_scheme(connection, required)

    def add_auth(self, connection: Connection, xid: int, auth: Auth) -> list[bytes]:
        """Answers `addauth`. Any password is valid for `digest`: a wrong one gives an identity that no ACL names."""
        ensemble_names = self._settings.ensemble_names
        if auth.scheme == "ensemble" and ensemble_names is not None:
            return self._compare_ensemble(connection, xid, auth.credential, ensemble_names)
        if auth.scheme == "digest" and auth.credential is not None and "digest" in self._settings.schemes:
            is_valid = self._add_identity(connection, digest_identity(auth.credential))
        elif auth.scheme == "x509":
            is_valid = _has_scheme(connection, ["x509"])
        else:
            is_valid = auth.scheme == "ip"  # Every connection has that identity already.
        if is_valid:
            return [messages.write_ok(xid, 0)]
        self._output.close(connection, messages.write_error(xid, 0, ErrorCode.AUTH_FAILED))
        return []

    def _compare_ensemble(
        self, connection: Connection, xid: int, credential: bytes | None, names: frozenset[str]
    ) -> list[bytes]:
        """Closes the connection of a client that has reached the wrong ensemble.

        It gets no response, as with ZooKeeper: after AUTH_FAILED it would give up, and not try its next server.
        """
        expected = (credential or b"").decode(errors="replace")
        if not expected or not names or expected in names:
            return [messages.write_ok(xid, 0)]
        self._output.warn(_OTHER_ENSEMBLE, connection, expected=f"{expected!r:.100}")
        self._output.close(connection)
        return []

    def prepare_sasl(self, connection: Connection, token: bytes) -> None:
        """Starts checking the Kerberos ticket, if any, in the SASL message that is the connection's next request."""
        if self._settings.kerberos is None or connection.is_gone or _has_scheme(connection, ["sasl"]):
            return
        exchange = connection.sasl_exchange or self._begin_sasl()
        connection.sasl_exchange = exchange
        if isinstance(exchange, KerberosExchange) and exchange.needs_ticket:
            exchange.is_being_checked = True
            connection.link.run_in_thread(partial(exchange.check, token))

    def continue_sasl(self, connection: Connection, xid: int, token: bytes) -> list[bytes]:
        """Answers one message of a SASL exchange. The last one gives the connection its identity."""
        if not self._settings.sasl_users and self._settings.kerberos is None:
            # As with ZooKeeper, the client decides whether it continues unauthenticated.
            self._output.warn(_NO_SASL, connection)
            return [messages.write_token(xid, 0, None)]
        exchange = connection.sasl_exchange or self._begin_sasl()
        connection.sasl_exchange = None  # A challenge is good for one attempt.
        try:
            if _has_scheme(connection, ["sasl"]):
                raise AuthenticationFailed("it has already authenticated")
            reply = exchange.respond(token)
        except (AuthenticationFailed, KerberosError) as error:
            if self._settings.allows_failed_sasl and "sasl" not in self._settings.required_schemes:
                self._output.warn(_AUTH_IGNORED, connection, why=str(error))
                return [messages.write_token(xid, 0, None)]
            self._output.warn(_AUTH_FAILED, connection, why=str(error))
            return self._refuse_sasl(connection, xid)
        if exchange.user is None:
            connection.sasl_exchange = exchange
        elif not self._add_identity(connection, Identity("sasl", exchange.user)):
            return self._refuse_sasl(connection, xid)
        return [messages.write_token(xid, 0, reply)]

    def _begin_sasl(self) -> SaslExchange:
        kerberos = self._settings.kerberos
        if kerberos is not None:
            return KerberosExchange(kerberos)
        nonce = self._rng.randbytes(_NONCE_BYTES).hex().encode()
        return DigestExchange(nonce, self._settings.sasl_users)

    def _refuse_sasl(self, connection: Connection, xid: int) -> list[bytes]:
        is_required = "sasl" in self._settings.required_schemes
        code = ErrorCode.SESSION_CLOSED_REQUIRE_SASL if is_required else ErrorCode.AUTH_FAILED
        self._output.close(connection, messages.write_auth_failure(xid, code))
        return []

    def _add_identity(self, connection: Connection, identity: Identity) -> bool:
        """Adds the identity and returns True, unless that exceeds a limit."""
        if identity in connection.identities:
            return True
        count = sum(existing.scheme in ("digest", "sasl") for existing in connection.identities)
        if count >= self._limits.identities or len(identity.id.encode()) > self._limits.identity_bytes:
            self._output.warn(_MANY_IDENTITIES, connection, limit=self._limits.identities)
            return False
        connection.identities = (*connection.identities, identity)
        if identity.scheme == "sasl" and self._settings.any_sasl_user is not None:
            connection.identities = (*connection.identities, sasl_alias(self._settings.any_sasl_user))
        self.grant_super(connection)
        return True

    def grant_super(self, connection: Connection) -> None:
        """Adds `SUPER`, which passes every ACL, if the settings give it to one of the connection's identities."""
        if SUPER not in connection.identities and any(map(self._is_super_user, connection.identities)):
            connection.identities = (*connection.identities, SUPER)

    def _is_super_user(self, identity: Identity) -> bool:
        super_digest = self._settings.super_digest
        if identity.scheme == "digest" and super_digest is not None:
            return hmac.compare_digest(identity.id.encode(), super_digest.encode())
        return (identity.scheme, identity.id) in self._settings.super_users


def awaits_ticket_check(connection: Connection) -> bool:
    """Tells whether the connection's next request is a ticket that cannot be answered yet."""
    return (
        isinstance(connection.sasl_exchange, KerberosExchange) and connection.sasl_exchange.is_being_checked
    )


def _has_scheme(connection: Connection, schemes: Collection[str]) -> bool:
    return any(identity.scheme in schemes for identity in connection.identities)
