"""Each rule module of the core says which fields of `CoreState` it writes; this compares that with its code."""

import ast
import re
from pathlib import Path

import pytest

from quorate.raft.core import state

FOLDER = Path(state.__file__).parent
RULE_MODULES = [path for path in sorted(FOLDER.rglob("*.py")) if "state import CoreState" in path.read_text()]
MUTATORS = {"add", "append", "clear", "discard", "intersection_update", "pop", "setdefault", "update"}
MUTATORS |= {"on_arriving", "on_commit", "on_complete", "wake_by"}
PART_OF = {
    **dict.fromkeys(
        ("role", "leader", "progress", "parked", "current", "trial", "change", "fetching"), "role"
    ),
    "resend_at_ms": "role",
    "effects": "effects",
    "log": "log",
    "fresh": "log",
    "addresses": "addresses",
    "search": "duplicate",
    "move": "handover",
}
"""The field that a local variable is a part of."""
LOCAL = {"by_name", "deadlines", "ends", "peers", "taken"}
"""Neither the state nor a part of it."""


def field_of(target):
    path = []
    while isinstance(target, ast.Attribute | ast.Subscript):
        path[:0] = [target.attr] if isinstance(target, ast.Attribute) else []
        target = target.value
    if isinstance(target, ast.IfExp):
        return field_of(target.body)
    if target.id in ("core", "self"):
        return path[0]
    return None if target.id in LOCAL or target.id == "replication" else PART_OF[target.id]


def written(tree):
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load):
            yield field_of(node)
        elif isinstance(node, ast.Call) and getattr(node.func, "attr", None) in MUTATORS:
            yield field_of(node.func.value)


@pytest.mark.parametrize("path", RULE_MODULES, ids=lambda path: path.stem)
def test_rule_module_lists_exactly_the_fields_that_it_writes(path):
    tree = ast.parse(path.read_text())
    listed = re.search(r"\nWrites: ([^.]*)\.", ast.get_docstring(tree))[1]

    assert set(re.findall(r"\w+", listed)) - {"nothing"} == set(written(tree)) - {None, "effects"}


def test_every_module_with_rules_is_checked():
    with_rules = [path for path in FOLDER.rglob("*.py") if "core: CoreState" in path.read_text()]

    assert len(with_rules) >= 14
    assert set(with_rules) <= set(RULE_MODULES)
