"""README.md, which maps rules to tests, agrees with the tests."""

import ast
import collections
import functools
import pathlib
import re
from collections.abc import Iterator
from typing import NamedTuple

import pytest

from tests import ROOT

HERE = pathlib.Path(__file__).parent
_NOT_OURS = "does not apply: "


class Row(NamedTuple):
    rule: str
    held_by: str
    """The tests that check the rule, or the reason why there is none."""


def rows_of(folder: pathlib.Path) -> list[Row]:
    rows = []
    for line in (folder / "README.md").read_text(encoding="utf-8").splitlines():
        cells = [cell.strip() for cell in line.strip().strip("|").split("|")]
        if line.startswith("|") and cells not in (["rule", "held by"], ["---", "---"]):
            rows.append(Row(*cells))
    return rows


@functools.cache
def names_in(path: pathlib.Path) -> set[str]:
    """Returns the tests that pytest would find in a file."""
    names = set()
    for node in ast.parse(path.read_text(encoding="utf-8")).body:
        if isinstance(node, ast.FunctionDef | ast.ClassDef) and node.name.lower().startswith("test"):
            names.add(node.name)
        elif isinstance(node, ast.Assign):
            assigned = [target.id for target in node.targets if isinstance(target, ast.Name)]
            names.update(name for name in assigned if name.startswith("Test"))
    return names


def disagreements(folder: pathlib.Path) -> Iterator[str]:
    """Yields a line for each fault of the table in a folder's README.md."""
    paths = [path for path in folder.glob("test_*.py") if path.name != pathlib.Path(__file__).name]
    tests = collections.Counter(name for path in paths for name in names_in(path))
    cited = set()
    for row in rows_of(folder):
        if "`" not in row.held_by and not row.held_by.startswith(_NOT_OURS):
            yield f"{row.rule} has neither a test nor a reason"
        for scenario, name in re.findall(r"(scenario )?`([^`]+)`", row.held_by):
            cited.add(name)
            path, separator, test = name.rpartition("::")
            if scenario:
                exists = (ROOT / "tests" / "scenarios" / f"{name}.txt").exists()
            elif separator:
                exists = (ROOT / path).exists() and test in names_in(ROOT / path)
            else:
                exists = name in tests or (ROOT / name).exists()
            if not exists:
                yield f"{name} does not exist"
    for name, count in sorted(tests.items()):
        if name not in cited:
            yield f"{name} is in no row"
        if count > 1:
            yield f"{name} is ambiguous"


def test_the_table_agrees_with_the_tests() -> None:
    assert len(rows_of(HERE)) > 80
    assert list(disagreements(HERE)) == []


@pytest.mark.parametrize(
    ("held_by", "second_file", "reported"),
    [
        ("does not apply: no clients", "", []),
        ("some day", "", ["5.2 has neither a test nor a reason"]),
        ("`test_gone`, scenario `gone`", "", ["test_gone does not exist", "gone does not exist"]),
        ("`tests/rigs/sizes.py::test_gone`", "", ["tests/rigs/sizes.py::test_gone does not exist"]),
        ("scenario `first_election`", "def test_new(): pass", ["test_new is in no row"]),
        ("`test_vote`", "def test_vote(): pass", ["test_vote is ambiguous"]),
    ],
)
def test_a_fault_of_the_table_is_reported(
    tmp_path: pathlib.Path, held_by: str, second_file: str, reported: list[str]
) -> None:
    (tmp_path / "README.md").write_text(f"| 5.1 | `test_vote` |\n| 5.2 | {held_by} |\n")
    (tmp_path / "test_first.py").write_text("def test_vote(): pass")
    (tmp_path / "test_second.py").write_text(second_file)

    assert list(disagreements(tmp_path)) == reported
