"""Runs the loopback HTTP server of the console or the lab, generates its access token, and writes the private files
that pass the token to the browser.
"""

import contextlib
import os
import pathlib
import secrets
import socket
import tempfile
from collections.abc import AsyncIterator, Iterator
from typing import Any

import attrs
import hypercorn
import hypercorn.trio
import trio

from quorate.metadata.command_errors import Refused
from quorate.network.ports import LOOPBACK
from quorate.web.pages import render
from quorate.web.site import Site, application


@attrs.frozen
class Served:
    """Where a site is served."""

    host: str
    port: int
    token: str = attrs.field(repr=False)

    @property
    def url(self) -> str:
        return f"http://{self.host}:{self.port}/"

    def entry_url(self, fragment: str = "") -> str:
        """Returns the URL with the token, which must never be printed. The page keeps only `fragment`."""
        return f"{self.url}#token={self.token}&{fragment}"


@contextlib.contextmanager
def entry_files(site: Site, served: Served, fragment: str) -> Iterator[tuple[pathlib.Path, pathlib.Path]]:
    """Yields two private files: a page that redirects to the site, and the token.

    The token is not passed on the browser's command line, which every user could read.
    """
    with tempfile.TemporaryDirectory(prefix=f"quorate-{site.name}-") as directory:
        page, token = pathlib.Path(directory, "open.html"), pathlib.Path(directory, "token")
        redirect = render(site.folder, "open.html", url=served.entry_url(fragment))
        for path, text in ((page, redirect), (token, served.token + "\n")):
            path.touch(mode=0o600)
            path.write_text(text, encoding="utf-8")
        yield page, token


@contextlib.asynccontextmanager
async def serving(site: Site, port: int = 0) -> AsyncIterator[Served]:
    """Serves the site during the block.

    Raises:
        Refused: the port is not available.
    """
    with _listen(port) as listener:
        host, port = listener.getsockname()
        served = Served(host, port, secrets.token_urlsafe(32))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_serve, application(site, port, served.token), listener)
            yield served
            nursery.cancel_scope.cancel()


def _listen(port: int) -> socket.socket:
    try:
        return socket.create_server((LOOPBACK, port))
    except OSError as error:
        raise Refused(
            "The page's port is not available.",
            where=f"{LOOPBACK}:{port}",
            why=os.strerror(error.errno or 0).lower(),
            remedy="choose another --port, or omit it to get a free one",
        ) from error


async def _serve(app: Any, listener: socket.socket) -> None:
    config = hypercorn.Config()
    config.bind = [f"fd://{os.dup(listener.fileno())}"]
    config.errorlog = None
    config.include_server_header = False
    await hypercorn.trio.serve(app, config)
