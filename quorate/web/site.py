"""Defines a local site, with one page, its static files and JSON handlers, and builds its ASGI application."""

import contextlib
import json
import pathlib
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import attrs
from starlette.applications import Starlette
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.routing import Route
from starlette.types import ASGIApp

from quorate.admin.error_translation import as_explained
from quorate.metadata.command_errors import Fault, WrongUsage
from quorate.web.guards import GuardMiddleware
from quorate.web.pages import MEDIA_TYPES, render, static_files

MAX_BODY_BYTES: Final = 1 << 20

Handler = Callable[[dict[str, Any]], Awaitable[object]]
"""Takes the query of a GET or the JSON object of a POST. The page shows an `ExplainedError` that it raises."""


@attrs.frozen(kw_only=True)
class Site:
    """A local web page with its static files and JSON handlers."""

    name: str
    folder: pathlib.Path
    """Holds the template and the .css, .js and .svg files."""
    template: str
    context: Mapping[str, Any] = attrs.field(factory=dict)
    """The template's variables. They are served without the token, so they must hold no data."""
    reads: Mapping[str, Handler] = attrs.field(factory=dict)
    """The handlers of GET /api/NAME, by name."""
    changes: Mapping[str, Handler] = attrs.field(factory=dict)
    """The handlers of POST /api/NAME, by name."""


def application(site: Site, port: int, token: str) -> ASGIApp:
    """Builds the site's ASGI application, with checks of the host, origin and token."""
    public = [_file_route("/", render(site.folder, site.template, **site.context).encode(), "text/html")]
    for name, path in static_files(site.folder).items():
        public.append(_file_route(f"/{name}", path.read_bytes(), MEDIA_TYPES[path.suffix]))
    routes = [
        *public,
        *(_api_route("GET", name, handler) for name, handler in site.reads.items()),
        *(_api_route("POST", name, handler) for name, handler in site.changes.items()),
    ]
    return GuardMiddleware(Starlette(routes=routes), port, token, {route.path for route in public})


def _file_route(path: str, content: bytes, media_type: str) -> Route:
    async def endpoint(_: Request) -> Response:
        return Response(content, media_type=media_type)

    return Route(path, endpoint)


def _api_route(method: str, name: str, handler: Handler) -> Route:
    async def endpoint(request: Request) -> Response:
        try:
            arguments = await _body(request) if method == "POST" else dict(request.query_params)
            return _json(await handler(arguments), 200)
        except Exception as error:  # noqa: BLE001 - it fails one request, not the server
            explained = as_explained(error)
            return _json({"error": explained.document()}, 500 if isinstance(explained, Fault) else 400)

    return Route(f"/api/{name}", endpoint, methods=[method])


def _json(value: object, status: int) -> Response:
    return Response(json.dumps(value, separators=(",", ":")), status, media_type="application/json")


async def _body(request: Request) -> dict[str, Any]:
    data = bytearray()
    try:
        async with contextlib.aclosing(request.stream()) as chunks:
            async for chunk in chunks:
                data += chunk
                if len(data) > MAX_BODY_BYTES:
                    raise WrongUsage(
                        "The request is too large.", why=f"the limit is {MAX_BODY_BYTES:,} bytes"
                    )
        value = json.loads(data)
    except ValueError, RecursionError, ClientDisconnect:
        value = None
    if not isinstance(value, dict):
        raise WrongUsage("The request is not a JSON object.")
    return value
