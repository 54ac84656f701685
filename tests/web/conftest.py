import pathlib
from collections.abc import Iterator
from typing import Any

import pytest

from quorate.web.server import Served
from quorate.web.site import Site
from tests.rigs.browser import served_site

TEMPLATE = """{% extends "base.html" %}{% set stylesheet = "notes.css" %}{% set script = "notes.js" %}
{% block body %}<h1>{{ heading }}</h1>{% endblock %}"""
SCRIPT = """import { el, embeddedData, get } from "./base.js";
const notes = embeddedData() ?? await get("notes").catch(() => []);
document.body.append(el("main", {}, notes.map((note) => el("p", {}, note))));"""


@pytest.fixture
def notes() -> list[str]:
    return ["<!--<script></script><img src=x>"]


@pytest.fixture
def site(tmp_path: pathlib.Path, notes: list[str]) -> Site:
    async def read(_: dict[str, Any]) -> object:
        return notes

    async def add(body: dict[str, Any]) -> None:
        notes.append(body["text"])

    for name, text in {"notes.html": TEMPLATE, "notes.js": SCRIPT, "notes.css": ""}.items():
        (tmp_path / name).write_text(text)
    return Site(
        name="notes",
        folder=tmp_path,
        template="notes.html",
        context={"heading": "<i>Notes"},
        reads={"notes": read},
        changes={"add": add},
    )


@pytest.fixture
def served(site: Site) -> Iterator[Served]:
    with served_site(site) as running:
        yield running
