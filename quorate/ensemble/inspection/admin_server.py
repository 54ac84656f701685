"""Serves ZooKeeper's AdminServer, the HTTP endpoint that reports a server's status as JSON (shell).

It accepts GET and HEAD of /commands/NAME, with the same limits as the metrics listener.
"""

import html
import http
import json
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

import h11

from quorate.ensemble.inspection import admin_commands
from quorate.server.metrics.endpoint import HttpResponse, HttpServer, error_response, refuse_method

_JSON: Final = "application/json"


class AdminServer(HttpServer):
    def __init__(self, command_url: str, run: Callable[[str], Awaitable[Mapping[str, object]]]) -> None:
        """`run` returns the response to the command of that name."""
        super().__init__("ADMIN")
        self._prefix = command_url.rstrip("/")
        self._run = run

    def _refusal(self, request: h11.Request) -> HttpResponse | None:
        if not f"{_path(request)}/".startswith(f"{self._prefix}/"):
            return error_response(http.HTTPStatus.NOT_FOUND, f"The commands are below {self._prefix}/.")
        return refuse_method(request)

    async def _respond(self, request: h11.Request) -> HttpResponse:
        refusal = self._refusal(request)
        if refusal is not None:
            return refusal
        name = _path(request).removeprefix(self._prefix).removeprefix("/")
        if not name:
            return self._index()
        # Scripts search the text for `"error" : null`, so the spaces are those of Apache ZooKeeper. So is the status
        # 200 for a command that has failed.
        text = json.dumps(await self._run(name), indent=2, separators=(",", " : "), default=str)
        return HttpResponse(status=http.HTTPStatus.OK, body=text.encode(), content_type=_JSON)

    def _index(self) -> HttpResponse:
        prefix = html.escape(self._prefix)
        links = "".join(f'<a href="{prefix}/{name}">{name}</a>\n<br/>\n' for name in admin_commands.NAMES)
        return HttpResponse(status=http.HTTPStatus.OK, body=links.encode(), content_type="text/html")


def _path(request: h11.Request) -> str:
    path, _, _query = request.target.decode("latin-1").partition("?")
    return path
