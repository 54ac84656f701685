"""Protects a local web page from other websites and from other users of the machine: checks the Host and Origin
headers and the access token, and adds security headers to responses.
"""

import hmac
from collections.abc import Collection
from typing import Final

import attrs
from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import JSONResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorate.metadata.command_errors import Refused

TOKEN_HEADER: Final = "x-quorate-token"
RESPONSE_HEADERS: Final = {
    "content-security-policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; "
        "img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
    "x-content-type-options": "nosniff",
    "referrer-policy": "no-referrer",
    "cross-origin-resource-policy": "same-origin",
    "cache-control": "no-store",
}


@attrs.frozen
class GuardMiddleware:
    """An ASGI middleware that checks each request's host, origin and token, and adds security headers."""

    app: ASGIApp
    port: int
    token: str = attrs.field(repr=False)
    public_paths: Collection[str]
    """The page and its files. They hold no data, and a browser cannot add a header when it loads them."""

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message).update(RESPONSE_HEADERS)
            await send(message)

        rejection = None if scope["type"] == "lifespan" else self._rejection(scope)
        await (self.app if rejection is None else rejection)(scope, receive, send_with_headers)

    def _rejection(self, scope: Scope) -> Response | None:
        headers = Headers(scope=scope)
        host = headers.get("host")
        if host not in (f"127.0.0.1:{self.port}", f"localhost:{self.port}"):
            remedy = f"open http://127.0.0.1:{self.port}/; with ssh -L, use the same port on both sides"
            return _reject(403, "The page is not served under this address.", remedy)
        if headers.get("origin") not in (None, f"http://{host}"):
            return _reject(403, "The request comes from another site.")
        request_token = headers.get(TOKEN_HEADER, "").encode()
        if scope["path"] not in self.public_paths and not hmac.compare_digest(
            request_token, self.token.encode()
        ):
            return _reject(401, "The token is missing or wrong.", "open the file that the command printed")
        return None


def _reject(status: int, what: str, remedy: str | None = None) -> Response:
    return JSONResponse({"error": Refused(what, remedy=remedy).document()}, status)
