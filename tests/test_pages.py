"""Each generated page equals the text of its generator, and `python -m tools.pages` rewrites those that do not."""

import pathlib

import pytest

from tests import ROOT
from tools.pages.__main__ import PAGES, Generators, main


@pytest.mark.parametrize("name", PAGES)
def test_a_page_equals_the_text_of_its_generator(name: str) -> None:
    for path, generate in PAGES[name].items():
        assert path.read_text() == generate(), f"run python -m tools.pages {name}, and review the diff"


def test_the_command_knows_every_generator() -> None:
    assert {path.stem for path in (ROOT / "tools" / "pages").glob("[!_]*.py")} == PAGES.keys()


@pytest.fixture
def pages(tmp_path: pathlib.Path) -> dict[str, Generators]:
    (tmp_path / "current.md").write_text("new")
    (tmp_path / "stale.md").write_text("old")
    return {name: {tmp_path / f"{name}.md": lambda: "new"} for name in ("current", "stale", "missing")}


def _texts(directory: pathlib.Path) -> dict[str, str]:
    return {path.stem: path.read_text() for path in directory.iterdir()}


def test_the_command_rewrites_all_pages_and_names_those_that_changed(pages, tmp_path, capsys) -> None:
    main([], pages)

    assert _texts(tmp_path) == {"current": "new", "stale": "new", "missing": "new"}
    assert capsys.readouterr().out == f"rewrote {tmp_path}/stale.md\nrewrote {tmp_path}/missing.md\n"


def test_the_command_rewrites_only_the_named_page(pages, tmp_path) -> None:
    main(["stale"], pages)

    assert _texts(tmp_path) == {"current": "new", "stale": "new"}


def test_the_command_rejects_an_unknown_name_before_it_writes(pages, tmp_path, capsys) -> None:
    with pytest.raises(SystemExit):
        main(["stale", "stael"], pages)

    assert "invalid choice: 'stael'" in capsys.readouterr().err
    assert _texts(tmp_path) == {"current": "new", "stale": "old"}
