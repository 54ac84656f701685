"""The documentation site builds without warnings, and works offline in a browser."""

from __future__ import annotations

import html
import importlib
import inspect
import os
import pathlib
import re
import subprocess
import sys
import urllib.parse
from typing import TYPE_CHECKING, Final

import pytest

from tests import ROOT
from tools.pages import alerts

if TYPE_CHECKING:
    from playwright.sync_api import Page

pytestmark = pytest.mark.slow

_PUBLIC_MODULES: Final = (
    "quorate",
    "quorate.testing",
    "quorate.ensemble.child",
    "quorate.metadata.acls.authorizers",
    "quorate.controller.policies",
)
_PHONE_WIDTH: Final = 375


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> pathlib.Path:
    """The built site. CI builds it once for all workers, and names its folder in TESTS_SITE."""
    if built := os.environ.get("TESTS_SITE"):
        return pathlib.Path(built).resolve()
    pytest.importorskip("sphinx", reason="the site needs the `docs` extra")
    output = tmp_path_factory.mktemp("site")
    subprocess.run([sys.executable, "-m", "tools.manual", output], cwd=ROOT, check=True)
    return output


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("decommission", "moving-replicas"),
        pytest.param("graceful shutdown", "operations", marks=pytest.mark.full),
        pytest.param("throughput", "benchmarks", marks=pytest.mark.full),
        pytest.param("authentication", "security", marks=pytest.mark.full),
        pytest.param("backup", "operations", marks=pytest.mark.full),
        ("split brain", "concepts"),
    ],
)
def test_search_lists_the_right_page_among_the_first_three(
    site: pathlib.Path, page: Page, query: str, expected: str
) -> None:
    page.goto((site / "index.html").as_uri())
    page.get_by_placeholder("Search").fill(query)
    page.keyboard.press("Enter")
    page.get_by_text(re.compile("Search finished|did not match")).wait_for()

    paths = page.locator("ul.search > li > a").evaluate_all("links => links.map(link => link.pathname)")

    assert expected in [pathlib.PurePath(path).stem for path in paths[:3]]


@pytest.mark.parametrize(
    "name", ["ARCHITECTURE", "docs/configuration", "docs/python-api", "docs/transitions"]
)
def test_a_page_fits_a_phone_and_shows_its_diagrams_offline(
    site: pathlib.Path, page: Page, name: str
) -> None:
    requested: list[str] = []
    page.on("request", lambda request: requested.append(request.url))
    page.context.set_offline(True)
    page.set_viewport_size({"width": _PHONE_WIDTH, "height": 700})

    page.goto((site / f"{name}.html").as_uri())

    diagrams = re.findall(r"^(?:```mermaid|!\[)", (ROOT / f"{name}.md").read_text(), re.MULTILINE)
    assert page.evaluate("[...document.images].filter(image => image.naturalWidth).length") == len(diagrams)
    assert page.evaluate("document.documentElement.scrollWidth") <= _PHONE_WIDTH
    assert [url for url in requested if not url.startswith(site.as_uri())] == []


def test_every_relative_link_leads_to_a_file_of_the_site(site: pathlib.Path) -> None:
    links = {
        (file.parent, urllib.parse.unquote(link))
        for file in site.rglob("*.html")
        for link in re.findall(r'<\w+ [^<>]*?(?:href|src)="(?!\w+:)([^"#?]+)', file.read_text())
    }

    assert (site / "docs", "../files/examples.html") in links
    assert [folder / link for folder, link in links if not (folder / link).is_file()] == []


def test_a_linked_sample_file_is_shown_in_full(site: pathlib.Path) -> None:
    shown = (site / "files" / f"{alerts.RULES.relative_to(ROOT)}.html").read_text()

    assert alerts.RULES.read_text() in html.unescape(re.sub("<[^>]*>", "", shown))


def test_every_alert_links_to_its_runbook(site: pathlib.Path) -> None:
    runbooks = (site / "docs" / "alerts.html").read_text()
    for rule in alerts.rules():
        anchor = rule["alert"].lower()
        assert rule["annotations"]["runbook_url"] == f"docs/alerts.md#{anchor}"
        assert f'id="{anchor}"' in runbooks


@pytest.mark.parametrize("module_name", _PUBLIC_MODULES)
def test_the_api_reference_has_every_public_class_and_function(site: pathlib.Path, module_name: str) -> None:
    module = importlib.import_module(module_name)
    defined = [name for name, value in vars(module).items() if inspect.getmodule(value) is module]
    public = [name for name in getattr(module, "__all__", defined) if name[0] != "_" and not name.isupper()]
    reference = (site / "docs" / "python-api.html").read_text()

    assert public
    assert [name for name in public if f'id="{module_name}.{name}"' not in reference] == []
