"""The server's side of SASL DIGEST-MD5 (RFC 2831), as ZooKeeper uses it: authentication only (pure)."""

import hashlib
import hmac
import re
from collections.abc import Mapping
from typing import Final

REALM: Final = b"zk-sasl-md5"
"""ZooKeeper's clients use it as the server's name."""
_URI: Final = b"zookeeper/" + REALM
_MAX_RESPONSE_BYTES: Final = 4096
_DIRECTIVE: Final = re.compile(rb'[\s,]*([\w-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^\s,"]*))[\s,]*', re.DOTALL)
_ESCAPED: Final = re.compile(rb"\\(.)", re.DOTALL)


class LoginFailed(Exception):
    """The text is for the member's log."""


class DigestLogin:
    """One attempt: `challenge`, then `verify`."""

    def __init__(self, nonce: bytes, realm: bytes = REALM, uri: bytes = _URI) -> None:
        self._nonce, self._realm, self._uri = nonce, realm, uri

    def challenge(self) -> bytes:
        return b'realm="%b",nonce="%b",qop="auth",charset=utf-8,algorithm=md5-sess' % (
            self._realm,
            self._nonce,
        )

    def verify(self, response: bytes, users: Mapping[str, str]) -> tuple[str, bytes]:
        """The user, and the server's proof that it knows the password too.

        As in ZooKeeper, a user who asks to act as another one (authzid) gets its own identity.

        Raises:
            LoginFailed: the response is malformed or wrong.
        """
        found = _directives(response)
        missing = [
            name
            for name in ("username", "nonce", "cnonce", "nc", "digest-uri", "response")
            if name not in found
        ]
        if missing:
            raise LoginFailed(f"the response lacks {', '.join(missing)}; only DIGEST-MD5 is offered")
        if (found["nonce"], found["nc"], found.get("qop", b"auth")) != (self._nonce, b"00000001", b"auth"):
            raise LoginFailed("the response does not answer this challenge")
        user = found["username"].decode("utf-8" if "charset" in found else "latin-1", "replace")
        if (found.get("realm"), found["digest-uri"].lower()) != (self._realm, self._uri):
            raise LoginFailed(
                f"the realm must be {self._realm.decode()}, and service/host must be {self._uri.decode()}"
            )
        # RFC 2831, 2.1.2.1, asks for ISO 8859-1 where it can hold a text. Some clients hash UTF-8 anyway.
        for encode in (_latin_1_if_possible, str.encode):
            secret = b":".join((encode(user), self._realm, encode(users.get(user, ""))))
            is_right = hmac.compare_digest(_proof(secret, found, b"AUTHENTICATE"), found["response"])
            if is_right and user in users:
                return user, b"rspauth=" + _proof(secret, found, b"")
        raise LoginFailed(f"the user {user!r:.100} is unknown, or the password is wrong")


def _directives(response: bytes) -> dict[str, bytes]:
    if len(response) > _MAX_RESPONSE_BYTES:
        raise LoginFailed(f"the response has more than {_MAX_RESPONSE_BYTES} bytes")
    found: dict[str, bytes] = {}
    at = 0
    while at < len(response):
        match = _DIRECTIVE.match(response, at)
        if match is None or (name := match[1].decode().lower()) in found:
            raise LoginFailed(f"the response is malformed at byte {at}; only DIGEST-MD5 is offered")
        found[name], at = match[3] if match[2] is None else _ESCAPED.sub(rb"\1", match[2]), match.end()
    return found


def _proof(secret: bytes, found: Mapping[str, bytes], method: bytes) -> bytes:
    acting = (found["authzid"],) if "authzid" in found else ()
    first = _md5(hashlib.md5(secret).digest(), found["nonce"], found["cnonce"], *acting)
    return _md5(
        first, found["nonce"], found["nc"], found["cnonce"], b"auth", _md5(method, found["digest-uri"])
    )


def _md5(*parts: bytes) -> bytes:
    return hashlib.md5(b":".join(parts)).hexdigest().encode()


def _latin_1_if_possible(text: str) -> bytes:
    try:
        return text.encode("latin-1")
    except UnicodeEncodeError:
        return text.encode()
