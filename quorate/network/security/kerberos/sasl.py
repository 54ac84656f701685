"""Implements the client's and the server's token exchange of SASL/GSSAPI (RFC 4752), as ZooKeeper uses it: for
authentication only (pure).

    client ─▶ server    its ticket for the server's principal
    server ─▶ client    a proof that it could read the ticket     only if the client has asked for one
    client ─▶ server    an empty token                            only after that proof
    server ─▶ client    the security layers that it offers, signed
    client ─▶ server    the layer that it has chosen, signed
    server ─▶ client    no token

The only layer here is none, so later messages are neither signed nor encrypted. Tickets and signatures are the work of
a `SecurityContext`, which the shell provides.
"""

from collections.abc import Callable
from typing import Final, Protocol

from quorate.network.security.kerberos_names import KafkaNames, NameMapping

MECHANISM: Final = "GSSAPI"
_NO_LAYER: Final = 1
"""A bit in the first byte of an offer or a choice. The next three bytes limit a message within a layer."""
_WITHOUT_LAYER: Final = bytes([_NO_LAYER, 0, 0, 0])


class KerberosError(Exception):
    """Kerberos authentication has failed, or cannot be set up. The text says why, and has no secret."""


class KdcUnreachable(KerberosError):
    """No KDC has answered, so a later attempt may succeed."""


class KeyRejected(KerberosError):
    """The KDC has rejected a client's key. It may lock the account if that repeats."""


class SecurityContext(Protocol):
    """One side of a GSSAPI exchange. Each method raises KerberosError."""

    @property
    def client_principal(self) -> str | None:
        """The client's principal, or None until the context is established."""
        ...

    def step(self, token: bytes) -> bytes:
        """Takes the other side's token, and returns the next one for it, which may be empty."""
        ...

    def wrap(self, message: bytes) -> bytes:
        """Returns the message with a signature."""
        ...

    def unwrap(self, token: bytes) -> bytes:
        """Checks the signature, and returns the message."""
        ...


class GssapiServer:
    """The server's side of one GSSAPI authentication. Call `respond` with each token, until `user` is known."""

    def __init__(self, context: SecurityContext, names: NameMapping | KafkaNames) -> None:
        self.user: str | None = None
        self._context = context
        self._names = names
        self._has_offered = False

    def respond(self, token: bytes) -> bytes | None:
        """Returns the next token. The last response has none, and Java's client waits for that.

        Raises:
            KerberosError: authentication has failed.
        """
        principal = self._context.client_principal
        if principal is None:
            return self._accept_ticket(token)
        if not self._has_offered:
            return self._offer_no_layer()
        # A name may follow the choice. As in ZooKeeper, a client that asks to act as another one gets its own identity.
        choice = self._context.unwrap(token)
        if len(choice) < len(_WITHOUT_LAYER) or choice[0] != _NO_LAYER:
            raise KerberosError("the client has chosen a security layer, and none is offered")
        try:
            self.user = self._names.identity(principal)
        except ValueError as error:
            raise KerberosError(str(error)) from None
        return None

    def _accept_ticket(self, token: bytes) -> bytes:
        if not token:
            raise KerberosError("the client has sent no ticket; only Kerberos is offered, and not DIGEST-MD5")
        proof = self._context.step(token)
        if proof or self._context.client_principal is None:
            return proof
        return self._offer_no_layer()

    def _offer_no_layer(self) -> bytes:
        self._has_offered = True
        return self._context.wrap(_WITHOUT_LAYER)


class GssapiClient:
    """The client's side of one GSSAPI authentication. It has made its last token when `has_chosen_layer` is true."""

    def __init__(self, context: SecurityContext) -> None:
        self.has_chosen_layer = False
        self._context = context

    def ticket(self) -> bytes:
        """Returns the first token. Only this step may wait for the KDC.

        Raises:
            KerberosError: there is no ticket.
        """
        return self._context.step(b"")

    def respond(self, challenge: bytes | None) -> bytes:
        """Returns the next token.

        Raises:
            KerberosError: the server has not proved who it is.
        """
        if not challenge:
            raise KerberosError(
                "the server does not offer Kerberos authentication, or has not accepted the ticket"
            )
        if self._context.client_principal is None:
            return self._context.step(challenge)
        offer = self._context.unwrap(challenge)
        if len(offer) != len(_WITHOUT_LAYER) or not offer[0] & _NO_LAYER:
            raise KerberosError("the server requires a SASL security layer, which is not offered")
        self.has_chosen_layer = True
        return self._context.wrap(_WITHOUT_LAYER)


def authenticate(context: SecurityContext, exchange: Callable[[bytes], bytes | None]) -> None:
    """Authenticates as the client. `exchange` sends a token to the server, and returns the server's token.

    Raises:
        KerberosError: there is no ticket, or the server has not proved who it is.
    """
    client = GssapiClient(context)
    challenge = exchange(client.ticket())
    while not client.has_chosen_layer:
        challenge = exchange(client.respond(challenge))
