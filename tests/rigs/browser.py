"""Chromium for tests of pages, and servers for those pages. conftest.py offers `browser` and `page` to every test.

Playwright keeps an asyncio loop running in the main thread, so the browser lives for one module.
"""

import contextlib
import os
import pathlib
import re
import subprocess
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

import pytest

if TYPE_CHECKING:
    from playwright.sync_api import Browser, Page

    from quorate.web.server import Served
    from quorate.web.site import Site

CHROMIUM: Final = "/usr/bin/chromium"
PATIENCE_MS: Final = 120_000


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    from playwright.sync_api import expect, sync_playwright

    if not os.path.exists(CHROMIUM):
        (pytest.fail if os.environ.get("TESTS_NO_SKIP") else pytest.skip)(f"{CHROMIUM} is not installed")
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as driver, driver.chromium.launch(executable_path=CHROMIUM) as launched:
        yield launched


@pytest.fixture
def page(browser: Browser) -> Iterator[Page]:
    """A fresh window. An uncaught exception or a violation of the content security policy fails the test."""
    errors: list[object] = []
    with browser.new_context(viewport={"width": 1360, "height": 900}, timezone_id="UTC") as context:
        context.set_default_timeout(PATIENCE_MS)
        window = context.new_page()
        window.on("pageerror", lambda error: errors.append(error))
        window.on(
            "console", lambda line: errors.append(line.text) if "Security Policy" in line.text else None
        )
        yield window
    assert errors == []


@contextlib.contextmanager
def served_site(site: Site) -> Iterator[Served]:
    """Serves the site on trio in another thread."""
    from anyio.from_thread import start_blocking_portal

    from quorate.web.server import serving

    with start_blocking_portal("trio") as portal, portal.wrap_async_context_manager(serving(site)) as served:
        yield served


@contextlib.contextmanager
def served_command(*args: str) -> Iterator[Served]:
    """Runs `quorate ARGS --no-browser` as a process, which must end with code 0 at SIGTERM."""
    from quorate.local.cluster import QUORATE
    from quorate.web.server import Served

    command = [*QUORATE, *args, "--no-browser"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            printed = "".join(process.stdout.readline() for _ in range(3))
            match = re.search(r"http://([\d.]+):(\d+)/.* cat ([^\n]+)", printed, re.DOTALL)
            assert match, printed
            yield Served(match[1], int(match[2]), pathlib.Path(match[3]).read_text().strip())
        finally:
            process.terminate()
    assert process.returncode == 0
