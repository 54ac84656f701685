"""Performs the client side of the TLS handshake and of SASL authentication on outgoing connections (shell). It
implements `ClientSecurity` for `connection.connect`.

An expiring session is renewed on the open connection (KIP-368), so that connections between nodes stay open.
"""

import logging
import random
import secrets
from collections.abc import Awaitable, Callable
from typing import Any, Final

import attrs
import trio

from quorate.metadata.errors import ErrorCode, RemoteProtocolError
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.metadata.protocol.sasl import SaslAuthenticateRequest, SaslHandshakeRequest
from quorate.metadata.protocol.table import correlation_id_of, decode_response, encode_request
from quorate.metadata.records.redaction import redacted_id
from quorate.network.addresses import Address
from quorate.network.connection import (
    CLIENT_ID,
    AuthenticationFailed,
    Disconnected,
    FallsBack,
    SecuredStream,
    malformed_after_handshake,
)
from quorate.network.handshakes import closed_without_alert, explain_handshake, is_tls_refusal, is_wrong_host
from quorate.network.security.salted import normalized
from quorate.network.security.sasl_mechanisms import (
    ClientMechanism,
    SaslAuthenticationError,
    ScramClientSide,
    client_mechanism,
)
from quorate.network.security.settings import ClientSettings, SaslClientSettings, TlsUse
from quorate.network.security.tls_contexts import TlsContexts
from quorate.network.security.tls_stream import TlsStream

_HANDSHAKE_VERSION: Final = 1
_AUTHENTICATE_VERSION: Final = 1
"""The SaslAuthenticate version to send. Kafka supports it since 2.2, and v2 only changes the encoding."""
_READ_BYTES: Final = 16 * 1024
_RENEW_WITHIN: Final = (0.85, 0.95)
"""The part of a session's lifetime after which it is renewed: Kafka's bounds, random so that not all renew at once."""

_SendRequest = Callable[[Any], Awaitable[Any]]


@attrs.frozen(kw_only=True)
class AuthenticationAdvice:
    """The remedy for each kind of authentication failure, naming the keys of the operator's configuration."""

    closed: str
    """The remedy if the server closes the connection without a reason."""
    unsupported: str
    """The remedy if the server does not offer the mechanism."""
    rejected: str


@attrs.frozen(kw_only=True)
class Account:
    """The user and the SASL mechanism with which a client authenticates."""

    mechanism: str
    user: str
    """The name for messages."""
    begin: Callable[[Address], Awaitable[ClientMechanism]]
    """Prepares one SASL exchange with a server. It raises AuthenticationFailed."""
    advice: AuthenticationAdvice
    on_rejected: Callable[[], None] | None = None
    """Called when a server has rejected the credentials. It must not block."""
    fall_back: Callable[[ClientMechanism], bool] = lambda _rejected: False
    """Called with a rejected exchange. Returns whether another form of the credentials is worth a new connection."""
    quotable: Callable[[str], str] = str
    """Returns the part of a server's error message that may be shown."""


_CLIENT_ADVICE: Final = AuthenticationAdvice(
    closed="The listener may not use SASL, or the node has not loaded its SCRAM credentials yet. Check the port and "
    "security.protocol",
    unsupported="Change sasl.mechanism",
    rejected="Check the name and the password in sasl.jaas.config. A controller that has not caught up since its "
    "start may not know a SCRAM user yet",
)


class ClientAuthenticator:
    """Secures and authenticates outgoing connections with TLS and SASL. All connections share one instance."""

    def __init__(
        self,
        settings: ClientSettings,
        tls: TlsContexts | None = None,
        *,
        logger: logging.Logger | None = None,
        account: Account | None = None,
    ) -> None:
        """Uses a node's contexts in `tls`, or else loads the keystore and truststore and reports renewals to `logger`.

        `account` takes the place of the name and the password in the settings.

        Raises:
            TlsConfigError: its certificates are unusable.
        """
        if account is None and settings.sasl is not None:
            account = password_account(settings.sasl)
        self._account = account
        if tls is None and settings.tls is not None:
            tls = TlsContexts(settings.tls, TlsUse(name="client", connects=True), logger=logger)
        self.tls: Final = tls
        self.scram_user: Final = account.user if account and account.mechanism.startswith("SCRAM") else None

    async def handshake(
        self, stream: trio.abc.Stream, buffer: FrameBuffer, address: Address
    ) -> SecuredStream:
        """Performs the TLS handshake and the SASL exchange, each if it is configured."""
        if self.tls is not None:
            stream = await _secure(stream, self.tls, address)
        else:
            await trio.lowlevel.checkpoint()
        account = self._account
        if account is None:
            return SecuredStream(stream)
        correlation_id = 0

        async def ask(request: Any) -> Any:
            nonlocal correlation_id
            correlation_id += 1
            return await _round_trip(stream, buffer, request, correlation_id)

        try:
            lifetime_ms = await _authenticate(account, ask, address)
        except trio.BrokenResourceError as error:
            raise _disconnect_error(error, address, account.advice) from None
        return SecuredStream(stream, _renew_after_ms(lifetime_ms), is_authenticated=True)

    async def renew(self, call: _SendRequest, address: Address) -> int:
        """Reauthenticates, and returns the delay in ms until the next reauthentication (0: never)."""
        if self._account is None:
            return 0
        return _renew_after_ms(await _authenticate(self._account, call, address))


def _renew_after_ms(lifetime_ms: int) -> int:
    return int(lifetime_ms * random.uniform(*_RENEW_WITHIN))


async def _secure(stream: trio.abc.Stream, tls: TlsContexts, address: Address) -> trio.abc.Stream:
    # The name in SNI has no final dot (RFC 6066, section 3); Java's servers end a handshake that has one.
    secured = TlsStream(stream, tls.client(), server_hostname=address.host.removesuffix("."))
    try:
        await secured.do_handshake()
    except trio.BrokenResourceError as error:
        failure = AuthenticationFailed if is_tls_refusal(error) else Disconnected
        remedy = "Check the port, security.protocol, and ssl.truststore.location"
        if is_wrong_host(error.__cause__):
            remedy = "Connect to a host that it names, or add this one to its subject alternative names"
        raise failure(
            f"cannot connect to {address} over TLS", why=explain_handshake(error), remedy=remedy
        ) from None
    tls.reached(address)
    return secured


def _disconnect_error(
    error: BaseException, address: Address, advice: AuthenticationAdvice
) -> AuthenticationFailed:
    summary = f"{address} closed the connection during authentication"
    if is_tls_refusal(error):  # TLS 1.3 rejects a client's certificate late
        return AuthenticationFailed(
            summary, why=explain_handshake(error), remedy="Check this side's keystore"
        )
    why = None if closed_without_alert(error) else explain_handshake(error)
    return Disconnected(summary, why=why, remedy=advice.closed)


async def _authenticate(account: Account, send_request: _SendRequest, address: Address) -> int:
    """Runs the SASL exchange, and returns the session's lifetime in ms, or 0 if it does not expire."""
    handshake = await send_request(SaslHandshakeRequest(mechanism=account.mechanism))
    if handshake.error_code is not ErrorCode.none:
        raise AuthenticationFailed(
            f"{address} does not support {account.mechanism}; it supports {', '.join(handshake.mechanisms) or 'none'}",
            remedy=account.advice.unsupported,
        )
    mechanism = await account.begin(address)
    token: bytes | None = mechanism.first()
    lifetime_ms = 0
    while token is not None:
        try:
            response = await send_request(SaslAuthenticateRequest(auth_bytes=token))
        except RemoteProtocolError:
            if account.on_rejected is not None:
                account.on_rejected()
            raise malformed_after_handshake(address) from None
        if response.error_code is not ErrorCode.none:
            if account.on_rejected is not None:
                account.on_rejected()
            why = account.quotable(response.error_message or "") or response.error_code.name.upper()
            is_retried = account.fall_back(mechanism)
            raise (FallsBack if is_retried else AuthenticationFailed)(
                f"{address} rejected the user {account.user}",
                why=why,
                remedy=account.advice.rejected,
                rejected_user=account.user,
            )
        lifetime_ms = response.session_lifetime_ms
        try:
            token = mechanism.next(response.auth_bytes)
        except SaslAuthenticationError as error:
            raise AuthenticationFailed(
                f"{address} could not be verified",
                why=f"{error}. It does not know this password, or it is an impostor",
            ) from None
    return lifetime_ms


def password_account(sasl: SaslClientSettings, advice: AuthenticationAdvice = _CLIENT_ADVICE) -> Account:
    """Returns the account that authenticates with PLAIN or SCRAM.

    SCRAM tries the password as typed, and then its normalized form, which releases before 0.9.0 stored.
    """
    jaas_entry = sasl.login
    user = jaas_entry.username or ""
    password = typed = jaas_entry.password or ""

    def fall_back(rejected: ClientMechanism) -> bool:
        nonlocal password
        if not isinstance(rejected, ScramClientSide):
            return False
        password = (normalized(typed) or typed) if rejected.password == typed else typed
        return password != rejected.password

    async def begin(address: Address) -> ClientMechanism:
        try:
            return client_mechanism(
                sasl.mechanism,
                user,
                password,
                lambda: secrets.token_hex(16),
                by_token=jaas_entry.by_token,
            )
        except ValueError as error:
            raise AuthenticationFailed(
                f"{address} cannot be sent these credentials", why=str(error)
            ) from None

    display_name = redacted_id(user) if jaas_entry.by_token else user
    return Account(
        mechanism=sasl.mechanism, user=display_name, begin=begin, advice=advice, fall_back=fall_back
    )


async def _round_trip(stream: trio.abc.Stream, buffer: FrameBuffer, request: Any, correlation_id: int) -> Any:
    version = _HANDSHAKE_VERSION if isinstance(request, SaslHandshakeRequest) else _AUTHENTICATE_VERSION
    await stream.send_all(encode_request(request, version, correlation_id, CLIENT_ID))
    while (frame := buffer.next_frame()) is None:
        data = await stream.receive_some(_READ_BYTES)
        if not data:
            raise trio.BrokenResourceError("end of stream")
        buffer.feed(data)
    if correlation_id_of(frame) != correlation_id:
        raise RemoteProtocolError(
            f"the response has the correlation id {correlation_id_of(frame)}, not {correlation_id}"
        )
    return decode_response(request.api_key, version, frame)
