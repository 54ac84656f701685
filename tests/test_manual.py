"""The documentation site builds without warnings, and works offline in a browser."""

import html
import importlib
import inspect
import json
import os
import pathlib
import re
import subprocess
import sys
import urllib.parse
from typing import TYPE_CHECKING, Final

import pytest

from quorate.cli.terminal.manual_search import Entry, Index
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


_SEARCHES: Final = {
    "system requirements memory": "limits.html#sizing",
    "uninstall go back to kafka": "mixed-quorum.html#go-back-to-kafka",
    "consumer lag": "troubleshooting.html#consumer-lag",
    "port already in use": "troubleshooting.html#port-already-in-use",
    "rack awareness": "moving-replicas.html#missing-racks",
    "add broker": "nodes.html#add-a-broker",
    "delete topic": "daily-tasks.html#delete-.*topic",
    "change retention": "daily-tasks.html#.*retention",
    "under replicated partitions": "#.*under-?replicated",
    "protect topic": "guardrails.html#protect",
    "static quorum": "static-quorums.html",
    "how do I remove a broker?": "#.*decommission.*broker",
    "increase partitions": "daily-tasks.html#.*partitions",
    "rotating certificates": "certificates.html",
    "graceful shutdown": "operations.html#.*shut",
    "shut down a broker safely": "operations.html#graceful-shutdown",
    "change log level": "operations.html#change-the-log-level",
    "move partitions to another broker": "moving-replicas.html#move",
    "run as a systemd service": "deploy.html#run",
    "back up": "operations.html#back",
    "authentication": "/security.html",
    "throughput": "benchmarks.html",
    "split-brain": "concepts.html#split-brain",
    "who deleted a topic": "audit-log.html#audit-log",
    "upgrade metadata.version": "upgrading.html#upgrade-metadata",
    "There is no metadata directory yet": "troubleshooting.html.row=There",
    "Coordinator.election": "python-api.html.*#quorate.Coordinator.election",
}
"""Queries, each with a pattern for the link that answers it."""


def _search_index(site: pathlib.Path) -> list[dict]:
    return json.loads((site / "sections.js").read_text().partition("=")[2].rstrip(";\n"))["entries"]


def _results(page: Page, query: str) -> list[str]:
    page.get_by_label("Search the manual").fill(query)
    return page.locator("#results a").evaluate_all("links => links.map(link => link.getAttribute('href'))")


def test_search_lists_the_right_section_among_the_first_three(site: pathlib.Path, page: Page) -> None:
    page.context.set_offline(True)
    page.goto((site / "search.html").as_uri())

    results = {query: "\n".join(_results(page, query)[:3]) for query in _SEARCHES}

    assert {query: links for query, links in results.items() if not re.search(_SEARCHES[query], links)} == {}


def test_the_browser_ranks_as_the_command_does(site: pathlib.Path, page: Page) -> None:
    rows = _search_index(site)
    index = Index([Entry(*(row[field] for field in Entry._fields)) for row in rows])
    links = {(row["page"], row["anchor"]): row["link"] for row in rows}
    page.goto((site / "search.html").as_uri())

    for query in (
        "removing ACLs",
        "won't roll back",
        "NotControllerException",
        "kuber",
        "dataLogDir",
        "restore an ensemble",
        "recover lightweight brokers",
        "constructor",
        "<zzz>",
    ):
        expected = [links[entry.page, entry.anchor] for entry in index.search(query)]
        assert [re.sub(r"\?.*#", "#", link) for link in _results(page, query)[:10]] == expected[:10]


def test_every_search_result_links_to_an_element(site: pathlib.Path) -> None:
    targets = {
        f"{file.relative_to(site)}#{html_id}"
        for file in site.rglob("*.html")
        for html_id in re.findall(r' id="([^"]+)"', file.read_text())
    }

    assert {row["link"] for row in _search_index(site)} - targets == set()


def test_a_search_for_a_key_leads_from_the_front_page_to_its_row(site: pathlib.Path, page: Page) -> None:
    from playwright.sync_api import expect

    page.goto((site / "index.html").as_uri())
    page.get_by_placeholder("Search").fill("controller.quorum.fetch.timeout.ms")
    page.keyboard.press("Enter")
    page.locator("#results a").first.click()
    row = page.locator("tr.search-result", has_text="controller.quorum.fetch.timeout.ms")
    row.wait_for()

    expect(row).to_be_in_viewport()


@pytest.mark.parametrize("name", ["troubleshooting", "concepts"])
def test_a_phone_shows_every_column_of_a_wide_table(site: pathlib.Path, page: Page, name: str) -> None:
    page.set_viewport_size({"width": _PHONE_WIDTH, "height": 700})
    page.goto((site / f"docs/{name}.html").as_uri())

    edges = page.locator("td").evaluate_all("cells => cells.map(cell => cell.getBoundingClientRect().right)")

    assert 0 < max(edges) <= _PHONE_WIDTH


@pytest.mark.parametrize("name", ["ARCHITECTURE", "docs/configuration", "docs/python-api"])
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
