"""Serves a command's local web page, such as the console, until Ctrl-C. Prints its address and opens a browser."""

import os
import sys
import threading
import webbrowser

import trio

from quorate.metadata import system
from quorate.server.process import stop_signals
from quorate.web.server import entry_files, serving
from quorate.web.site import Site


async def show(site: Site, *, port: int = 0, browser: bool = True, fragment: str = "") -> None:
    """Serves the site and opens it. Returns at Ctrl-C, SIGTERM or, without nohup, SIGHUP."""
    with trio.open_signal_receiver(*stop_signals()) as signals:
        async with serving(site, port) as served:
            with entry_files(site, served, fragment) as (page, token):
                sys.stdout.write(
                    f"The {site.name} runs at {served.url} until Ctrl-C.\n"
                    f"  on this machine, open: {page.as_uri()}\n"
                    f"  if the page asks for its token: cat {token}\n"
                )
                sys.stdout.flush()
                if browser and _has_browser():
                    # Some browsers return only when their window is closed.
                    threading.Thread(target=webbrowser.open, args=[page.as_uri()], daemon=True).start()
                await anext(signals)


def _has_browser() -> bool:
    """Tells whether to open a browser. Without a display, `webbrowser` would start a text browser in the terminal."""
    return system.has_display() or bool(os.environ.get("BROWSER"))
