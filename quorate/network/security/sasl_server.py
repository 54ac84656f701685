"""The server's side of SASL authentication: handshake, tokens, identity (pure; KIP-43, KIP-152, KIP-368).

SaslHandshake v1, SaslAuthenticate ...      every current client
SaslHandshake v0, then bare tokens          clients of 0.10 and 0.11, and some others
"""

from collections.abc import Callable, Mapping
from enum import Enum, auto
from typing import Final

import attrs

from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.protocol.sasl import (
    SaslAuthenticateRequest,
    SaslAuthenticateResponse,
    SaslHandshakeRequest,
    SaslHandshakeResponse,
)
from quorate.metadata.records.mechanism_names import GSSAPI
from quorate.network.security.sasl_mechanisms import (
    Identity,
    SaslAuthenticationError,
    ServerMechanism,
)

SASL_KEYS: Final = frozenset({SaslHandshakeRequest.api_key, SaslAuthenticateRequest.api_key})

Mechanisms = Mapping[str, Callable[[], ServerMechanism]]
"""The enabled mechanisms, and how to start each."""


class _State(Enum):
    BEGINNING = auto()
    TOKENS = auto()
    BARE_TOKENS = auto()
    ENDED = auto()


class SaslServer:
    """The server's state machine for one SASL authentication. A reauthentication uses a new instance."""

    def __init__(
        self,
        mechanisms: Mechanisms,
        *,
        lifetime_ms: Callable[[str, Identity], int],
        before: SaslSession | None = None,
    ) -> None:
        """Starts an authentication.

        `lifetime_ms` returns the lifetime of a session, or 0 if it never expires. `before` is the current session
        in a reauthentication, which may change neither the principal nor the mechanism.
        """
        self._mechanisms = mechanisms
        self._lifetime_ms = lifetime_ms
        self._previous_session = before
        self._state = _State.BEGINNING
        self._name = ""
        self._mechanism: ServerMechanism | None = None
        self.session: SaslSession | None = None
        """Set when authentication has succeeded."""
        self.failure: str | None = None
        """Why authentication failed, for the log. Once it is set, nothing more may be read from the client."""

    @property
    def takes_bare_tokens(self) -> bool:
        """Whether the next frame is a SASL token without a request header."""
        return self._state is _State.BARE_TOKENS

    @property
    def may_block(self) -> bool:
        """Whether the next step may wait for a disk: Kerberos reads its keytab and writes its replay cache."""
        return self._name == GSSAPI

    def handshake(self, request: SaslHandshakeRequest, version: int) -> SaslHandshakeResponse:
        names = tuple(self._mechanisms)
        if self._state is not _State.BEGINNING:
            self._fail("the client sent a second SaslHandshake during one authentication")
            return SaslHandshakeResponse(error_code=ErrorCode.illegal_sasl_state, mechanisms=names)
        if self._previous_session is not None and request.mechanism != self._previous_session.mechanism:
            self._fail(
                f"the client may not change the mechanism from {self._previous_session.mechanism} "
                f"to {request.mechanism[:100]!r}"
            )
            return SaslHandshakeResponse(error_code=ErrorCode.unsupported_sasl_mechanism, mechanisms=names)
        begin = self._mechanisms.get(request.mechanism)
        if begin is None:
            self._fail(
                f"the mechanism {request.mechanism[:100]!r} is not enabled; the enabled ones are {', '.join(names)}"
            )
            return SaslHandshakeResponse(error_code=ErrorCode.unsupported_sasl_mechanism, mechanisms=names)
        self._name, self._mechanism = request.mechanism, begin()
        self._state = _State.TOKENS if version >= 1 else _State.BARE_TOKENS
        return SaslHandshakeResponse(mechanisms=names)

    def authenticate(self, request: SaslAuthenticateRequest) -> SaslAuthenticateResponse:
        if self._state is not _State.TOKENS:
            self._fail("the client sent SaslAuthenticate without a SaslHandshake before it")
            return SaslAuthenticateResponse(
                error_code=ErrorCode.illegal_sasl_state,
                error_message="SaslAuthenticate request received without SaslHandshake before it",
            )
        try:
            response = self._respond(request.auth_bytes)
        except SaslAuthenticationError as error:
            return SaslAuthenticateResponse(
                error_code=ErrorCode.sasl_authentication_failed, error_message=str(error)
            )
        lifetime = 0 if self.session is None else self.session.lifetime_ms
        return SaslAuthenticateResponse(auth_bytes=response, session_lifetime_ms=lifetime)

    def bare_token(self, token: bytes) -> bytes | None:
        """The response to a bare token; None: authentication failed, or it was GSSAPI's last, which gets none."""
        try:
            response = self._respond(token)
        except SaslAuthenticationError:
            return None
        return None if self._name == GSSAPI and self.session is not None else response

    def _respond(self, token: bytes) -> bytes:
        if self._mechanism is None or self._state not in (_State.TOKENS, _State.BARE_TOKENS):
            raise InvariantViolated("a token outside of a SASL exchange")
        try:
            response = self._mechanism.respond(token)
            if self._mechanism.identity is not None:
                self._complete(self._mechanism.identity)
        except SaslAuthenticationError as error:
            self._fail(f"mechanism {self._name}: {error}")
            raise
        return response

    def _complete(self, identity: Identity) -> None:
        if (
            self._previous_session is not None
            and identity.principal != self._previous_session.identity.principal
        ):
            raise SaslAuthenticationError("Cannot change principals during re-authentication")
        self._state = _State.ENDED
        lifetime_ms = self._lifetime_ms(self._name, identity)
        self.session = SaslSession(identity=identity, mechanism=self._name, lifetime_ms=lifetime_ms)

    def _fail(self, why: str) -> None:
        self._state = _State.ENDED
        self.failure = why


@attrs.frozen(kw_only=True)
class SaslSession:
    """A connection's identity, its mechanism, and the session's lifetime in ms (0: no expiry)."""

    identity: Identity
    mechanism: str
    lifetime_ms: int
