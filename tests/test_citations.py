"""Every file, module, heading and test that the Markdown pages cite exists."""

import functools
import os
import pathlib
import re
from collections.abc import Iterator
from typing import Final

import pytest

from tests import ROOT

_FENCED: Final = re.compile(r"^```.*?^```", re.MULTILINE | re.DOTALL)
_LINK: Final = re.compile(r"\]\((?!https?:)([^)\s]*)\)")
_CODE: Final = re.compile(r"`([^`\n]+)`")
_PATH: Final = re.compile(r"(?<![\w/.:{}*$-])[\w.-]+(?:/[\w.@-]+)*(?:\.(?:py|md)|/)(?![\w/{*])")
_SHIPPED: Final = re.compile(r"(?<![\w/.-])(?:configs|docs|examples|tests|tools)/[\w/.@*-]*[\w*]")
"""A path from the root, of any kind of file. It counts in commands too, and may have wildcards."""
_MODULE: Final = re.compile(r"(?<![\w./-])(?:tests|benchmarks)(?:\.\w+)+(?![\w/])")
_TEST: Final = re.compile(r"(?<![\w./])test_\w+(?![\w./])")

EXAMPLES: Final = frozenset({"mine.py"})
"""Files that a reader is told to write."""


@functools.cache
def _paths() -> frozenset[str]:
    """Each file and folder as `/a/b.py` or `/a/`."""
    found = set()
    for folder, folders, files in os.walk(ROOT):
        folders[:] = [
            name
            for name in folders
            if name == ".ci" or not (name.startswith(".") or name in ("build", "__pycache__"))
        ]
        prefix = folder.removeprefix(str(ROOT))
        found |= {f"{prefix}/", *(f"{prefix}/{name}" for name in files)}
    return frozenset(found)


@functools.cache
def _tests() -> frozenset[str]:
    files = (ROOT / path[1:] for path in _paths() if re.search(r"/test_\w+\.py$", path))
    return frozenset(
        name for file in files for name in (file.stem, *re.findall(r"def (test_\w+)", file.read_text()))
    )


def _anchors(page: pathlib.Path) -> set[str]:
    headings = re.findall(r"^#+ (.*)$", _FENCED.sub("", page.read_text()), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def _is_tail_of_a_path(path: str) -> bool:
    return any(known.endswith(f"/{path}") for known in _paths())


def missing(page: pathlib.Path, text: str) -> Iterator[str]:
    """A cited path may omit its leading folders."""
    for path in _SHIPPED.findall(re.sub(r"\]\([^)]*\)", "", text)):
        if not any(ROOT.glob(path)):
            yield path
    text = _FENCED.sub("", text)
    for link in _LINK.findall(text):
        name, _, anchor = link.partition("#")
        target = page.parent / name if name else page
        if not target.exists() or (anchor and anchor not in _anchors(target)):
            yield link
    for module in _MODULE.findall(text):
        path = "/" + module.replace(".", "/")
        if not module.endswith(".md") and not {f"{path}.py", f"{path}/"} & _paths():
            yield module
    for code in _CODE.findall(text):
        for path in _PATH.findall(code):
            if not (path in EXAMPLES or (ROOT / path).exists() or _is_tail_of_a_path(path)):
                yield path
        yield from (name for name in _TEST.findall(code) if name not in _tests())


PAGES: Final = sorted(path[1:] for path in _paths() if path.endswith(".md"))


@pytest.mark.parametrize("page", PAGES)
def test_a_page_cites_only_existing_files_headings_and_tests(page: str) -> None:
    assert list(missing(ROOT / page, (ROOT / page).read_text())) == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[a](docs/lab.md#changing-a-run), `lessons/raft.py`, `lab/`, `python -m tests.full`", []),
        ("[a](docs/gone.md) [b](docs/lab.md#gone) [c](#gone)", ["docs/gone.md", "docs/lab.md#gone", "#gone"]),
        ("`lab/gone.py`, `gone/` and `lessons/state.py`", ["lab/gone.py", "gone/", "lessons/state.py"]),
        ("```sh\ncp configs/controller-*.toml configs/gone.toml .\n```", ["configs/gone.toml"]),
        ("    python -m tests.gone --rewrite", ["tests.gone"]),
        ("`tests/test_citations.py::test_gone`", ["test_gone"]),
    ],
)
def test_a_broken_citation_is_reported(text: str, expected: list[str]) -> None:
    assert list(missing(ROOT / "README.md", text)) == expected
