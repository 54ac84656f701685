"""The client of SASL/OAUTHBEARER (shell; RFC 7628, KIP-768). It reads its token from a file, or gets one from an
issuer with its client credentials. Of a token, it reads only the expiry time.

An issuer or a broker may echo a secret in any encoding. So errors never quote them: they give only the HTTP status
and the standard error codes.

Network errors and the statuses 408, 429 and 5xx are retried within the command's timeout. A token is renewed by the
earlier of `expires_in` and its claim `exp`.
"""

import base64
import contextlib
import http.client
import json
import math
import pathlib
import re
import socket
import ssl
import threading
import time
from collections.abc import Callable
from typing import Final
from urllib.parse import quote_plus, unquote, urlencode

import attrs
import trio
import webencodings

from quorate.metadata.records.mechanism_names import OAUTHBEARER
from quorate.network.addresses import Address
from quorate.network.connection import AuthenticationFailed, NoCredentialsYet
from quorate.network.security.client_authentication import Account, AuthenticationAdvice
from quorate.network.security.oauth_settings import TOKEN_URL, OAuthSettings
from quorate.network.security.settings import TlsSettings
from quorate.network.security.tls import TlsConfigError, make_context, read_stores
from quorate.network.workers import run_blocking

_MAX_BYTES: Final = 256 * 1024
_RENEW_AT: Final = 0.8
_ASSUMED_LIFETIME_S: Final = 10.0
"""The lifetime of a token whose issuer states none."""
_HEAD_START_S: Final = 0.2
_PAUSE_S: Final = 1.0
"""How long a failed request is not repeated."""
_ATTEMPTS: Final = 10
"""The most token requests for one authentication. A command then connects again."""
_TOKEN: Final = re.compile(r"[A-Za-z0-9._~+/-]+=*")
_ERROR_CODE: Final = re.compile(
    r"invalid_(request|client|grant|scope|token)|unauthorized_client|unsupported_grant_type|insufficient_scope"
    r"|access_denied|extensions are invalid"
)
_CHECK_URL: Final = f"Check {TOKEN_URL}"
_ADVICE: Final = AuthenticationAdvice(
    closed="The listener may not use SASL. Check the port and security.protocol",
    unsupported="Change sasl.mechanism, or connect to a Kafka broker: Quorate's listeners do not accept tokens",
    rejected="Check the token's expiry, issuer, audience and scope. The server's log has the reason",
)


@attrs.frozen
class _Exchange:
    _message: bytes = attrs.field(repr=False)

    def first(self) -> bytes:
        return self._message

    def next(self, token: bytes) -> bytes | None:
        return b"\x01" if token else None  # A challenge is an error, which the client must acknowledge.


class IssuedTokens:
    """Gets tokens from an issuer, and caches each for most of its lifetime. Its methods may block."""

    def __init__(
        self, settings: OAuthSettings, tls: TlsSettings | None, clock: Callable[[], float] = time.time
    ) -> None:
        self._settings, self._tls, self._clock = settings, tls, clock
        self._what = f"cannot get a token from {settings.url.netloc}"
        self._lock = threading.Lock()
        self._token = ""
        self.failure: AuthenticationFailed | None = None
        self._due_s = self._expires_s = -math.inf

    def get(self) -> str:
        """Returns a token. If its renewal fails, it serves until it expires. Raises AuthenticationFailed."""
        with self._lock:
            if (now_s := self._clock()) >= self._due_s:
                try:
                    self._token, lifetime_s = self._parse(*self._post(), now_s)
                    self.failure = None
                    self._due_s, self._expires_s = now_s + _RENEW_AT * lifetime_s, now_s + lifetime_s
                except AuthenticationFailed as error:
                    self.failure, self._due_s = error, self._clock() + _PAUSE_S
            if (failure := self.failure) is not None and self._clock() >= self._expires_s:
                # A new error has no context, which might quote the issuer.
                raise type(failure)(failure.what, why=failure.why, remedy=failure.remedy)
            return self._token

    def renew_soon(self) -> None:
        """Has a rejected token replaced. It does not block."""
        self._due_s = min(self._due_s, self._clock() + _PAUSE_S)

    def _post(self) -> tuple[int, bytes]:
        """Returns the status and the body of the response. It follows no redirect, which would pass on the secret."""
        settings, url = self._settings, self._settings.url
        credentials = map(
            quote_plus if settings.encodes_header else str, (settings.client_id, settings.secret)
        )
        form = {"grant_type": "client_credentials"} | ({"scope": settings.scope} if settings.scope else {})
        target = (url.path or "/") + (f"?{url.query}" if url.query else "")
        try:
            headers = {
                "Authorization": f"Basic {base64.b64encode(':'.join(credentials).encode()).decode()}",
                "Accept": "application/json",
                "User-Agent": "quorate",
                "Content-Type": "application/x-www-form-urlencoded",
            }
            with contextlib.closing(self._connection()) as connection:
                connection.request("POST", target, urlencode(form), headers)
                return _response(connection, settings.read_timeout_s)
        except TlsConfigError as error:
            raise AuthenticationFailed(error.what, why=error.why, remedy=error.remedy) from None
        except ssl.SSLCertVerificationError as error:
            remedy = f'{_CHECK_URL}. A private authority needs ssl.truststore.location="..." inside sasl.jaas.config'
            raise AuthenticationFailed(self._what, why=error.verify_message, remedy=remedy) from None
        except (OSError, ValueError, http.client.HTTPException) as error:
            why = getattr(error, "strerror", None) or "there was no valid HTTP response in time"
            raise NoCredentialsYet(self._what, why=why, remedy=_CHECK_URL) from None

    def _connection(self) -> http.client.HTTPConnection:
        address, timeout_s = self._settings.url.netloc, self._settings.connect_timeout_s
        if self._tls is None:
            return http.client.HTTPConnection(address, timeout=timeout_s)
        context = make_context(self._tls, read_stores(self._tls), serves=False)
        return http.client.HTTPSConnection(address, timeout=timeout_s, context=context)

    def _parse(self, status: int, body: bytes, now_s: float) -> tuple[str, float]:
        if status not in (200, 201):
            failure = NoCredentialsYet if status >= 500 or status in (408, 429) else AuthenticationFailed
            why = f"it responded with HTTP status {status} {_error_code(body.decode(errors='replace'))}"
            raise failure(
                self._what, why=why.strip(), remedy=f"{_CHECK_URL}, the client id, its secret and the scope"
            )
        with contextlib.suppress(ValueError, TypeError, AttributeError, OverflowError, RecursionError):
            document = json.loads(body)
            token = (document.get("access_token") or document.get("id_token")).strip()
            lifetime_s = float(document.get("expires_in") or 0)
            if _TOKEN.fullmatch(token):
                known = [
                    life_s for life_s in (lifetime_s, _claimed_life_s(token, now_s)) if 0 < life_s < math.inf
                ]
                return token, min(known, default=_ASSUMED_LIFETIME_S)
        why = "its response is not JSON with a valid access_token and expires_in"
        raise AuthenticationFailed(self._what, why=why, remedy=_CHECK_URL)


def _claimed_life_s(token: str, now_s: float) -> float:
    """Returns the seconds until a JWT's `exp` claim, or infinity if it has none.

    The result is at least `_PAUSE_S`, so that the server decides about a token that seems to have expired.
    """
    with contextlib.suppress(ValueError, TypeError, LookupError, OverflowError, RecursionError):
        claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
        return max(_PAUSE_S, float(claims["exp"]) - now_s)
    return math.inf


def _response(connection: http.client.HTTPConnection, timeout_s: float) -> tuple[int, bytes]:
    """Reads the response. A socket's timeout applies to each read, so a timer limits the whole."""
    sock = connection.sock

    def interrupt() -> None:
        with contextlib.suppress(OSError):
            socket.socket.shutdown(sock, socket.SHUT_RDWR)

    sock.settimeout(timeout_s)
    timer = threading.Timer(timeout_s, interrupt)
    timer.start()
    try:
        with connection.getresponse() as response:
            body = response.read(_MAX_BYTES)
            if response.length and len(body) < _MAX_BYTES:
                raise http.client.IncompleteRead(b"")
            return response.status, body
    finally:
        timer.cancel()


def _read_token(path: pathlib.Path) -> str:
    try:
        with path.open("rb") as file:
            content = file.read(_MAX_BYTES + 1)
    except OSError as error:
        raise AuthenticationFailed(f"cannot read {path}", why=error.strerror, remedy=_CHECK_URL) from None
    token = webencodings.decode(content, "utf-8")[0].strip()
    if len(content) > _MAX_BYTES or not _TOKEN.fullmatch(token):
        remedy = "Write only the access token into it, as one line of UTF-8, without JSON, quotation marks or Bearer"
        raise AuthenticationFailed(f"{path} does not contain a token", remedy=remedy)
    return token


def _error_code(text: str) -> str:
    match = _ERROR_CODE.search(text)
    return match[0] if match else ""


def oauth_account(settings: OAuthSettings, tls: TlsSettings | None) -> Account:
    """Returns the account that authenticates with tokens. A token file is read for each authentication."""
    issued = IssuedTokens(settings, tls)
    limiter = trio.CapacityLimiter(1)
    extensions = "".join(f"{name}={value}\x01" for name, value in settings.extensions.items())
    is_file = settings.url.scheme == "file"

    def get_token() -> str:
        return _read_token(pathlib.Path(unquote(settings.url.path))) if is_file else issued.get()

    async def begin(_address: Address) -> _Exchange:
        # Gives up just before the caller, whose timeout would blame the broker. A late token serves the next attempt.
        with trio.move_on_at(trio.current_effective_deadline() - _HEAD_START_S):
            for _ in range(_ATTEMPTS):
                with contextlib.suppress(NoCredentialsYet):
                    token = await run_blocking(get_token, limiter=limiter, abandon_on_cancel=True)
                    return _Exchange(f"n,,\x01auth=Bearer {token}\x01{extensions}\x01".encode())
                await trio.sleep(_PAUSE_S)
        if (failure := issued.failure) is not None:
            raise NoCredentialsYet(failure.what, why=failure.why, remedy=failure.remedy)
        source = settings.url.path if is_file else settings.url.netloc
        raise NoCredentialsYet(f"no token has arrived from {source} in time", remedy=_CHECK_URL)

    return Account(
        mechanism=OAUTHBEARER,
        user="of the token file" if is_file else settings.client_id,
        begin=begin,
        advice=_ADVICE,
        on_rejected=issued.renew_soon,
        quotable=_error_code,
    )
