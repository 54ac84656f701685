"""The SASL mechanisms, for clients and servers: they exchange tokens and authenticate the client (pure).

PLAIN is RFC 4616; SCRAM is RFC 5802 by scramp, in Kafka's two variants (KIP-84). A client authenticates with a
delegation token by SCRAM: its id is the name, its HMAC the password, and the extension `tokenauth=true` marks it
(KIP-48). scramp rejects salts under 12 bytes, and Kafka accepts any: both sides replace the salt for scramp. The caller
supplies nonces.
"""

import base64
import hmac
import re
from collections.abc import Callable
from typing import Final, Protocol

import attrs
from scramp import ScramClient, ScramException, ScramMechanism  # type: ignore[import-untyped]

from quorate.metadata.image.security import ScramCredential
from quorate.metadata.records.mechanism_names import PLAIN, SCRAM, SCRAM_MECHANISMS

_TOKEN_EXTENSION: Final = "tokenauth=true"
_OTHER_SALT: Final = bytes(12)
_SALT: Final = re.compile(r"(?<=,s=)[^,]*")
"""In the server's first message."""


class SaslAuthenticationError(Exception):
    """Authentication failed. The text may be sent to the client: it does not reveal what was wrong."""


@attrs.frozen(kw_only=True)
class Identity:
    """The authenticated client. `expires_ms`: the expiry in wall clock ms; None: no expiry."""

    principal: str
    by_token: bool = False
    expires_ms: int | None = None


@attrs.frozen(kw_only=True)
class TokenLogin:
    """The principal of a delegation token, and the credential from its HMAC."""

    owner: str
    expires_ms: int
    credential: ScramCredential


class Credentials(Protocol):
    """The credentials of a listener."""

    def password_of(self, user: str) -> str | None:
        """For PLAIN."""
        ...

    def credential_of(self, user: str, mechanism: int) -> ScramCredential | None: ...

    def token(self, token_id: str, mechanism: int) -> TokenLogin | None:
        """None also for an expired one."""
        ...


class ServerMechanism(Protocol):
    """The server's side of one authentication."""

    @property
    def identity(self) -> Identity | None:
        """None: the exchange is not complete."""
        ...

    def respond(self, token: bytes) -> bytes:
        """The response to the client's next token.

        Raises:
            SaslAuthenticationError: authentication failed.
        """
        ...


def server_mechanism(name: str, credentials: Credentials, nonce: Callable[[], str]) -> ServerMechanism:
    """One of `MECHANISMS`."""
    return PlainServer(credentials) if name == PLAIN else ScramServer(name, credentials, nonce())


class PlainServer:
    """Name and password in one message."""

    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials
        self.identity: Identity | None = None

    def respond(self, token: bytes) -> bytes:
        try:
            authorize, user, password = token.decode().split("\0")
        except ValueError:
            raise SaslAuthenticationError("Authentication failed: the PLAIN message is malformed") from None
        if not user or not password or authorize not in ("", user):
            raise SaslAuthenticationError("Authentication failed: Invalid username or password")
        expected = self._credentials.password_of(user)
        # Unknown names are compared too, so that the response time does not reveal which names exist.
        matches = hmac.compare_digest((expected or "\0").encode(), password.encode())
        if expected is None or not matches:
            raise SaslAuthenticationError("Authentication failed: Invalid username or password")
        self.identity = Identity(principal=f"User:{user}")
        return b""


class ScramServer:
    """Two messages from the client, two responses."""

    def __init__(self, name: str, credentials: Credentials, nonce: str) -> None:
        self._name = name
        self._credentials = credentials
        self._candidate: Identity | None = None
        self._by_token = False
        self._begun = False
        self._salt = b""
        self._scram = ScramMechanism(name).make_server(self._credential, s_nonce=nonce)
        self.identity: Identity | None = None

    def respond(self, token: bytes) -> bytes:
        try:
            text = token.decode()
            response = self._last(text) if self._begun else self._first(text)
        except (ScramException, ValueError):
            raise SaslAuthenticationError(
                "Authentication failed during authentication due to invalid credentials with SASL mechanism "
                f"{self._name}"
            ) from None
        return response.encode()

    def _first(self, text: str) -> str:
        self._begun = True
        message, self._by_token = _without_token_extension(text)
        self._scram.set_client_first(message)
        if self._by_token:  # the signature covers the original message
            self._scram.client_first_bare = text.split(",", 2)[2]
        response = _with_salt(str(self._scram.get_server_first()), self._salt)
        self._scram.server_first = response  # the signature covers it
        return response

    def _last(self, text: str) -> str:
        self._scram.set_client_final(text)
        response = str(self._scram.get_server_final())
        self.identity = self._candidate
        return response

    def _credential(self, user: str) -> tuple[bytes, bytes, bytes, int] | None:
        mechanism = SCRAM[self._name]
        if self._by_token:
            login = self._credentials.token(user, mechanism)
            if login is None:
                return None
            self._candidate = Identity(principal=login.owner, by_token=True, expires_ms=login.expires_ms)
            return self._fields(login.credential)
        credential = self._credentials.credential_of(user, mechanism)
        self._candidate = Identity(principal=f"User:{user}")
        return None if credential is None else self._fields(credential)

    def _fields(self, credential: ScramCredential) -> tuple[bytes, bytes, bytes, int]:
        self._salt = credential.salt
        return _OTHER_SALT, credential.stored_key, credential.server_key, credential.iterations


def _with_salt(server_first: str, salt: bytes) -> str:
    return _SALT.sub(base64.b64encode(salt).decode(), server_first, count=1)


def _without_token_extension(text: str) -> tuple[str, bool]:
    """The first message without the extension that scramp does not support, and whether it had it."""
    suffix = "," + _TOKEN_EXTENSION
    return (text.removesuffix(suffix), True) if text.endswith(suffix) else (text, False)


def scram_credential(mechanism: int, password: str, salt: bytes, iterations: int) -> ScramCredential:
    """The server's credential for a password."""
    made = ScramMechanism(SCRAM_MECHANISMS[mechanism]).make_auth_info(password, iterations, salt)
    return ScramCredential(salt=made[0], stored_key=made[1], server_key=made[2], iterations=made[3])


# ---- the client's side


class ClientMechanism(Protocol):
    """The client's side of one authentication."""

    def first(self) -> bytes:
        """The first token."""
        ...

    def next(self, token: bytes) -> bytes | None:
        """The next token after the server's; None: authentication succeeded.

        Raises:
            SaslAuthenticationError: the server does not know the password, or violates the mechanism's rules.
        """
        ...


def client_mechanism(
    name: str, user: str, password: str, nonce: Callable[[], str], *, by_token: bool = False
) -> ClientMechanism:
    """One of `MECHANISMS`.

    Raises:
        ValueError: the name or password cannot be encoded.
    """
    return (
        PlainClient(user, password)
        if name == PLAIN
        else ScramClientSide(name, user, password, nonce(), by_token)
    )


class PlainClient:
    """See `PlainServer`."""

    def __init__(self, user: str, password: str) -> None:
        if "\0" in user + password:
            raise ValueError("PLAIN cannot send a name or password that contains a zero byte")
        self._token = f"\0{user}\0{password}".encode()

    def first(self) -> bytes:
        return self._token

    def next(self, token: bytes) -> bytes | None:
        return None


class ScramClientSide:
    """See `ScramServer`. The server must prove that it knows the password too."""

    def __init__(self, name: str, user: str, password: str, nonce: str, by_token: bool) -> None:
        try:
            self._scram = ScramClient([name], user, password, c_nonce=nonce)
        except ScramException as error:
            raise ValueError(str(error)) from None
        self._by_token = by_token
        self._finished = False

    def first(self) -> bytes:
        message = str(self._scram.get_client_first())
        if self._by_token:
            self._scram.client_first_bare += "," + _TOKEN_EXTENSION
            message += "," + _TOKEN_EXTENSION
        return message.encode()

    def next(self, token: bytes) -> bytes | None:
        try:
            if self._finished:
                self._scram.set_server_final(token.decode())
                return None
            self._finished = True
            self._take_server_first(token.decode())
            return str(self._scram.get_client_final()).encode()
        except (ScramException, ValueError) as error:
            raise SaslAuthenticationError(f"the server's SCRAM message is invalid: {error}") from None

    def _take_server_first(self, text: str) -> None:
        found = _SALT.search(text)
        salt = base64.b64decode(found[0], validate=True) if found else b""
        if not salt:
            self._scram.set_server_first(text)  # which says what is wrong
            return
        self._scram.set_server_first(_with_salt(text, _OTHER_SALT))
        self._scram.server_first, self._scram.salt = text, salt
