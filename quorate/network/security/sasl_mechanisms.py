"""The SASL mechanisms, for clients and servers: they exchange tokens and authenticate the client (pure).

PLAIN is RFC 4616; SCRAM is RFC 5802, in Kafka's two variants (KIP-84). A client authenticates with a delegation token
by SCRAM: its id is the name, its HMAC the password, and the extension `tokenauth=true` marks it (KIP-48). The caller
supplies nonces.

Both sides of SCRAM follow Kafka's, which SCRAM libraries do not: a password is used as typed, and a message may have an
authorization id, long names of extensions, or a short salt.
"""

import base64
import hashlib
import hmac
import re
from collections.abc import Callable
from typing import Final, Protocol

import attrs

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.image.security import ScramCredential
from quorate.metadata.records.mechanism_names import PLAIN, SCRAM
from quorate.network.security.salted import HASHES, normalized, salted_password

_TOKEN_EXTENSION: Final = "tokenauth=true"
_ITERATIONS: Final = range(4096, 10_000_001)
"""The iteration counts that a client accepts. Fewer would weaken its proof, and more would stall it."""
_NAME: Final = r"(?![^\0,]*=(?!2C|3D))[^\0,]++"
_NONCE: Final = r"[\x21-\x2b\x2d-\x7e]++"
_EXTENSION: Final = r",[A-Za-z]++=[^\0,]++"
_BASE64: Final = r"[A-Za-z0-9+/]*+={0,2}"
_CLIENT_FIRST: Final = re.compile(
    rf"[ny],(?:a=(?P<authorization_id>{_NAME}))?,"
    rf"(?P<signed>(?:m=[^\0,]++,)?n=(?P<name>{_NAME}),r=(?P<nonce>{_NONCE})(?P<extensions>(?:{_EXTENSION})*))"
)
_SERVER_FIRST: Final = re.compile(
    rf"r=(?P<nonce>{_NONCE}),s=(?P<salt>{_BASE64}),i=(?P<iterations>[0-9]{{1,9}})(?:{_EXTENSION})*"
)
_CLIENT_FINAL: Final = re.compile(
    rf"(?P<signed>c={_BASE64},r=(?P<nonce>{_NONCE})(?:{_EXTENSION})*),p=(?P<proof>{_BASE64})"
)
"""Matches the client's final SCRAM message.

As in Kafka, `c=` is not compared with the first message: there is no channel binding, and an authorization id can
only name the user.
"""
_OLD_LIBRDKAFKA: Final = (
    "Authentication failed: the client repeated its nonce in the final SCRAM message, as librdkafka before 2.6.1 does "
    "(also in kcat and Confluent's clients). Upgrade to librdkafka 2.6.1 or newer, or use PLAIN over TLS"
)


class SaslAuthenticationError(Exception):
    """Authentication failed. The text may be sent to the client: it reveals nothing about the credentials."""


@attrs.frozen(kw_only=True)
class Identity:
    """The authenticated client. `expires_ms`: the expiry in wall clock ms; None: no expiry."""

    principal: str
    by_token: bool = False
    expires_ms: int | None = None


@attrs.frozen(kw_only=True)
class TokenCredential:
    """The principal of a delegation token, and the credential from its HMAC."""

    owner: str
    expires_ms: int
    credential: ScramCredential


class Credentials(Protocol):
    """The credentials of a listener."""

    def password_of(self, user: str) -> str | None:
        """Returns a user's PLAIN password, or None if the user is unknown."""
        ...

    def credential_of(self, user: str, mechanism: int) -> ScramCredential | None: ...

    def token(self, token_id: str, mechanism: int) -> TokenCredential | None:
        """Returns a delegation token's owner and credential, or None if the token is unknown or expired."""
        ...

    def is_loaded(self) -> bool:
        """Whether the node has caught up. Until then, SCRAM credentials and tokens may be missing or outdated."""
        ...


class ServerMechanism(Protocol):
    """The server's side of one authentication."""

    @property
    def identity(self) -> Identity | None:
        """The authenticated client, or None until the exchange is complete."""
        ...

    def respond(self, token: bytes) -> bytes:
        """The response to the client's next token.

        Raises:
            SaslAuthenticationError: authentication failed.
            RemoteProtocolError: it cannot be decided yet, and the connection must be closed.
        """
        ...


def server_mechanism(name: str, credentials: Credentials, nonce: Callable[[], str]) -> ServerMechanism:
    """Starts the server's side of the named mechanism, which must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512."""
    return PlainServer(credentials) if name == PLAIN else ScramServer(name, credentials, nonce())


class PlainServer:
    """The server's side of SASL/PLAIN, in which the client sends its name and password in one message."""

    def __init__(self, credentials: Credentials) -> None:
        self._credentials = credentials
        self.identity: Identity | None = None

    def respond(self, token: bytes) -> bytes:
        try:
            authorization_id, user, password = token.decode().split("\0")
        except ValueError:
            raise SaslAuthenticationError("Authentication failed: the PLAIN message is malformed") from None
        if not user or not password or authorization_id not in ("", user):
            raise SaslAuthenticationError("Authentication failed: Invalid username or password")
        expected = self._credentials.password_of(user)
        # Unknown names are compared too, so that the response time does not reveal which names exist.
        matches = hmac.compare_digest((expected or "\0").encode(), password.encode())
        if expected is None or not matches:
            raise SaslAuthenticationError("Authentication failed: Invalid username or password")
        self.identity = Identity(principal=f"User:{user}")
        return b""


class ScramServer:
    """The server's side of SCRAM, in two round trips. Unknown extensions are ignored, but the proof covers them."""

    def __init__(self, name: str, credentials: Credentials, nonce: str) -> None:
        self._name = name
        self._hash = HASHES[SCRAM[name]]
        self._credentials = credentials
        self._nonce = nonce
        self._challenge: _Challenge | None = None
        self.identity: Identity | None = None

    def respond(self, token: bytes) -> bytes:
        try:
            text = token.decode()
            response = (
                self._handle_client_first(text)
                if self._challenge is None
                else self._handle_client_final(text, self._challenge)
            )
        except ValueError:
            raise self._invalid_credentials() from None
        return response.encode()

    def _handle_client_first(self, text: str) -> str:
        message = _CLIENT_FIRST.fullmatch(text)
        if message is None:
            raise self._invalid_credentials()
        extensions = dict(extension.split("=", 1) for extension in message["extensions"].split(",")[1:])
        by_token = extensions.get("tokenauth", "").lower() == "true"
        identity, credential = self._look_up(_unescaped(message["name"]), by_token=by_token)
        salt = base64.b64encode(credential.salt).decode()
        response = f"r={message['nonce']}{self._nonce},s={salt},i={credential.iterations}"
        self._challenge = _Challenge(
            identity=identity,
            credential=credential,
            authorization_id=message["authorization_id"] and _unescaped(message["authorization_id"]),
            client_nonce=message["nonce"],
            signed=f"{message['signed']},{response}",
        )
        return response

    def _look_up(self, name: str, *, by_token: bool) -> tuple[Identity, ScramCredential]:
        mechanism = SCRAM[self._name]
        if by_token:
            if (token := self._credentials.token(name, mechanism)) is not None:
                return Identity(
                    principal=token.owner, by_token=True, expires_ms=token.expires_ms
                ), token.credential
        elif (credential := self._credentials.credential_of(name, mechanism)) is not None:
            return Identity(principal=f"User:{name}"), credential
        raise self._invalid_credentials()

    def _handle_client_final(self, text: str, challenge: _Challenge) -> str:
        message = _CLIENT_FINAL.fullmatch(text)
        if message is None:
            raise self._invalid_credentials()
        nonce = challenge.client_nonce + self._nonce
        if message["nonce"] == challenge.client_nonce + nonce:  # Kafka 3.9 accepts this, Kafka 4 does not
            raise SaslAuthenticationError(_OLD_LIBRDKAFKA)
        signed = f"{challenge.signed},{message['signed']}".encode()
        proof = base64.b64decode(message["proof"], validate=True)
        if message["nonce"] != nonce or not self._is_proven(challenge.credential, signed, proof):
            raise self._invalid_credentials()
        # Checked after the proof, or the error would tell an unauthenticated client who owns a token.
        if challenge.authorization_id not in (None, challenge.identity.principal.partition(":")[2]):
            raise SaslAuthenticationError(
                "Authentication failed: Client requested an authorization id that is different from username"
            )
        self.identity = challenge.identity
        return (
            "v=" + base64.b64encode(hmac.digest(challenge.credential.server_key, signed, self._hash)).decode()
        )

    def _is_proven(self, credential: ScramCredential, signed: bytes, proof: bytes) -> bool:
        """Verifies the client's proof (RFC 5802, section 3). Raises ValueError if it has the wrong length."""
        signature = hmac.digest(credential.stored_key, signed, self._hash)
        client_key = _xor(proof, signature)
        return hmac.compare_digest(hashlib.new(self._hash, client_key).digest(), credential.stored_key)

    def _invalid_credentials(self) -> SaslAuthenticationError | RemoteProtocolError:
        if not self._credentials.is_loaded():
            # Clients treat every authentication error as final, but they reconnect after a closed connection.
            return RemoteProtocolError("this node has not loaded the SCRAM credentials yet")
        return SaslAuthenticationError(
            f"Authentication failed during authentication due to invalid credentials with SASL mechanism {self._name}"
        )


@attrs.frozen(kw_only=True)
class _Challenge:
    """What a SCRAM server knows after the client's first message."""

    identity: Identity
    """The identity that the client claims, and has not proven yet."""
    credential: ScramCredential
    authorization_id: str | None
    client_nonce: str
    signed: str
    """The first two messages, as the proof covers them."""


def _xor(first: bytes, second: bytes) -> bytes:
    return bytes(left ^ right for left, right in zip(first, second, strict=True))


def _prepared_name(name: str) -> str:
    """Normalizes a SCRAM name. Raises ValueError if SASLprep leaves nothing of it."""
    if not (prepared := normalized(name)):
        raise ValueError("the user's name is empty, or has a character that SCRAM forbids")
    return prepared


def _unescaped(name: str) -> str:
    return _prepared_name(name.replace("=2C", ",").replace("=3D", "="))


def _keys(mechanism: int, password: str, salt: bytes, iterations: int) -> tuple[bytes, bytes, bytes]:
    """Returns the client key, the stored key and the server key (RFC 5802, section 3)."""
    algorithm, salted = HASHES[mechanism], salted_password(mechanism, password, salt, iterations)
    client_key = hmac.digest(salted, b"Client Key", algorithm)
    stored_key = hashlib.new(algorithm, client_key).digest()
    return client_key, stored_key, hmac.digest(salted, b"Server Key", algorithm)


def scram_credential(mechanism: int, password: str, salt: bytes, iterations: int) -> ScramCredential:
    """The server's credential for a password."""
    _, stored_key, server_key = _keys(mechanism, password, salt, iterations)
    return ScramCredential(salt=salt, stored_key=stored_key, server_key=server_key, iterations=iterations)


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
    """Starts the client's side of the named mechanism, which must be PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512.

    Raises:
        ValueError: the name or password cannot be encoded.
    """
    return (
        PlainClient(user, password)
        if name == PLAIN
        else ScramClientSide(name, user, password, nonce(), by_token)
    )


class PlainClient:
    """The client's side of SASL/PLAIN, which sends the name and the password in one message."""

    def __init__(self, user: str, password: str) -> None:
        if "\0" in user + password:
            raise ValueError("PLAIN cannot send a name or password that contains a zero byte")
        self._token = f"\0{user}\0{password}".encode()

    def first(self) -> bytes:
        return self._token

    def next(self, token: bytes) -> bytes | None:
        return None


class ScramClientSide:
    """The client's side of SCRAM. The server must prove that it knows the password too."""

    def __init__(self, name: str, user: str, password: str, nonce: str, by_token: bool) -> None:
        self.password: Final = password
        self._mechanism = SCRAM[name]
        self._nonce = nonce
        escaped = _prepared_name(user).replace("=", "=3D").replace(",", "=2C")
        self._first = f"n={escaped},r={nonce}" + (f",{_TOKEN_EXTENSION}" if by_token else "")
        self._server_proof: bytes | None = None

    def first(self) -> bytes:
        return f"n,,{self._first}".encode()

    def next(self, token: bytes) -> bytes | None:
        try:
            if self._server_proof is None:
                return self._final(token.decode())
            if not hmac.compare_digest(token.partition(b",")[0], self._server_proof):
                raise ValueError("its signature does not match")
        except ValueError as error:
            raise SaslAuthenticationError(f"the server's SCRAM message is invalid: {error}") from None
        return None

    def _final(self, text: str) -> bytes:
        message = _SERVER_FIRST.fullmatch(text)
        if message is None or not message["salt"]:
            raise ValueError("it lacks a nonce, a salt or the iterations")
        if not message["nonce"].startswith(self._nonce) or message["nonce"] == self._nonce:
            raise ValueError("its nonce does not extend the client's")
        iterations = int(message["iterations"])
        if iterations not in _ITERATIONS:
            raise ValueError(f"it asks for {iterations} iterations")
        salt = base64.b64decode(message["salt"], validate=True)
        client_key, stored_key, server_key = _keys(self._mechanism, self.password, salt, iterations)
        final = f"c=biws,r={message['nonce']}"  # "n,," in base64
        signed, algorithm = f"{self._first},{text},{final}".encode(), HASHES[self._mechanism]
        self._server_proof = b"v=" + base64.b64encode(hmac.digest(server_key, signed, algorithm))
        proof = _xor(client_key, hmac.digest(stored_key, signed, algorithm))
        return f"{final},p=".encode() + base64.b64encode(proof)
