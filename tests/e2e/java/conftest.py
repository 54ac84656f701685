"""Which chapters are run in which cell."""

import pytest

from tests.e2e.java.differences import ELSEWHERE

_WITH_OLDER_TOOLS = frozenset({"configs", "quorum", "cluster", "features"})
"""The gate runs these chapters with the tools of 3.9 too, and `tests.full` all."""


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves out what is compared in another cell; a parameter list that did so would start a cluster for each test."""
    left_out = [item for item in items if isinstance(item, pytest.Function) and _is_elsewhere(item)]
    if left_out:
        config.hook.pytest_deselected(items=left_out)
        items[:] = [item for item in items if item not in left_out]
    for item in items:
        chapter, cell = _chapter_and_cell(item)
        if chapter is not None and "3.9.2" in cell and chapter not in _WITH_OLDER_TOOLS:
            item.add_marker("full")


def _is_elsewhere(item: pytest.Function) -> bool:
    chapter, cell = _chapter_and_cell(item)
    return any((chapter, part) in ELSEWHERE for part in cell)


def _chapter_and_cell(item: pytest.Item) -> tuple[str | None, tuple[str, ...]]:
    params = item.callspec.params if hasattr(item, "callspec") else {}
    chapter = getattr(params.get("chapter"), "name", None)
    return chapter, () if chapter is None else params.get("cell", ())
