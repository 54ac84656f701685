"""The server's side of SASL DIGEST-MD5 (RFC 2831), as ZooKeeper uses it: for authentication only (pure).

    server ─▶ client    the challenge, with a random nonce
    client ─▶ server    the response: the user, a nonce of its own, and a hash of both nonces and the password
    server ─▶ client    rspauth: a similar hash, which proves that the server knows the password too

Each message is a list of directives, such as `username="bob",nc=00000001`. The password itself is never sent.
"""

import hashlib
import hmac
import re
from collections.abc import Mapping
from typing import Final

REALM: Final = b"zk-sasl-md5"
"""The SASL realm, which ZooKeeper clients also use as the server's name."""
_URI: Final = b"zookeeper/" + REALM
_MAX_RESPONSE_BYTES: Final = 4096
_DIRECTIVE: Final = re.compile(
    rb'[\s,]*(?P<name>[\w-]+)\s*=\s*(?:"(?P<quoted>(?:[^"\\]|\\.)*)"|(?P<bare>[^\s,"]*))[\s,]*', re.DOTALL
)
_ESCAPED: Final = re.compile(rb"\\(.)", re.DOTALL)
_REQUIRED_DIRECTIVES: Final = ("username", "nonce", "cnonce", "nc", "digest-uri", "response")
_FIRST_USE: Final = b"00000001"
"""The directive `nc` counts the uses of a nonce. Each challenge has a new one."""
_AUTHENTICATION_ONLY: Final = b"auth"
"""The only quality of protection (`qop`) that is offered: later messages are neither signed nor encrypted."""


class AuthenticationFailed(Exception):
    """The client failed to authenticate. The message is for the member's log, and is not sent to the client."""


class DigestChallenge:
    """One DIGEST-MD5 exchange: the member calls `challenge`, and then `verify` with the client's response."""

    def __init__(self, nonce: bytes, realm: bytes = REALM, uri: bytes = _URI) -> None:
        self._nonce = nonce
        self._realm = realm
        self._uri = uri

    def challenge(self) -> bytes:
        return b'realm="%b",nonce="%b",qop="auth",charset=utf-8,algorithm=md5-sess' % (
            self._realm,
            self._nonce,
        )

    def verify(self, response: bytes, users: Mapping[str, str]) -> tuple[str, bytes]:
        """Returns the user's name, and the server's proof that it knows the password too.

        As in ZooKeeper, a user who asks to act as another one (authzid) gets its own identity.

        Raises:
            AuthenticationFailed: the response is malformed or wrong.
        """
        directives = _parse_directives(response)
        self._check_answers_challenge(directives)
        charset = "utf-8" if "charset" in directives else "latin-1"
        user = directives["username"].decode(charset, "replace")
        # An unknown user costs the same hashes as a known one, so the time does not show which users exist.
        password = users.get(user, "")
        # RFC 2831, 2.1.2.1, asks for ISO 8859-1 where it can hold a text. Some clients hash UTF-8 anyway.
        for encode in (_latin_1_if_possible, str.encode):
            secret = b":".join((encode(user), self._realm, encode(password)))
            expected = _proof(secret, directives, b"AUTHENTICATE")
            is_right = hmac.compare_digest(expected, directives["response"])
            if is_right and user in users:
                return user, b"rspauth=" + _proof(secret, directives, b"")
        raise AuthenticationFailed(f"the user {user!r:.100} is unknown, or the password is wrong")

    def _check_answers_challenge(self, directives: Mapping[str, bytes]) -> None:
        """Raises AuthenticationFailed for a response that is incomplete, replayed, or meant for another service."""
        missing = [name for name in _REQUIRED_DIRECTIVES if name not in directives]
        if missing:
            raise AuthenticationFailed(f"the response lacks {', '.join(missing)}; only DIGEST-MD5 is offered")
        is_fresh = directives["nonce"] == self._nonce and directives["nc"] == _FIRST_USE
        protection = directives.get("qop", _AUTHENTICATION_ONLY)
        if not is_fresh or protection != _AUTHENTICATION_ONLY:
            raise AuthenticationFailed("the response does not answer this challenge")
        if directives.get("realm") != self._realm or directives["digest-uri"].lower() != self._uri:
            raise AuthenticationFailed(
                f"the realm must be {self._realm.decode()}, and service/host must be {self._uri.decode()}"
            )


class DigestExchange:
    """A `DigestChallenge` as a connection's `SaslExchange`: the first token gets the challenge, whatever it holds."""

    def __init__(self, nonce: bytes, users: Mapping[str, str]) -> None:
        self.user: str | None = None
        self._digest = DigestChallenge(nonce)
        self._users = users
        self._has_challenged = False

    def respond(self, token: bytes) -> bytes:
        if not self._has_challenged:
            self._has_challenged = True
            return self._digest.challenge()
        self.user, proof = self._digest.verify(token, self._users)
        return proof


def _parse_directives(response: bytes) -> dict[str, bytes]:
    """Returns the values by their names in lower case. A name that is given twice makes the response malformed."""
    if len(response) > _MAX_RESPONSE_BYTES:
        raise AuthenticationFailed(f"the response has more than {_MAX_RESPONSE_BYTES} bytes")
    directives: dict[str, bytes] = {}
    position = 0
    while position < len(response):
        match = _DIRECTIVE.match(response, position)
        if match is None:
            raise _malformed(position)
        name = match["name"].decode().lower()
        if name in directives:
            raise _malformed(position)
        if match["quoted"] is None:
            directives[name] = match["bare"]
        else:
            directives[name] = _ESCAPED.sub(rb"\1", match["quoted"])
        position = match.end()
    return directives


def _malformed(position: int) -> AuthenticationFailed:
    return AuthenticationFailed(f"the response is malformed at byte {position}; only DIGEST-MD5 is offered")


def _proof(secret: bytes, directives: Mapping[str, bytes], method: bytes) -> bytes:
    """Computes the response-value of RFC 2831, 2.1.2.1, which also defines A1 and A2.

    `method` is AUTHENTICATE in the client's proof, and empty in the server's.
    """
    nonce = directives["nonce"]
    client_nonce = directives["cnonce"]
    a1 = [hashlib.md5(secret).digest(), nonce, client_nonce]
    if "authzid" in directives:
        a1.append(directives["authzid"])
    a2 = [method, directives["digest-uri"]]
    return _md5(_md5(*a1), nonce, directives["nc"], client_nonce, _AUTHENTICATION_ONLY, _md5(*a2))


def _md5(*parts: bytes) -> bytes:
    """Joins the parts with colons, and returns their hash in hexadecimal digits."""
    return hashlib.md5(b":".join(parts)).hexdigest().encode()


def _latin_1_if_possible(text: str) -> bytes:
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()
