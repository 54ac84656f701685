"""`import quorate` offers what was recorded, and costs a program nothing that it has not asked for."""

import ast
import pathlib
import re
import subprocess
import sys

import pytest

import quorate
from tests import ROOT
from tests.compatibility.public_names import promises

RECORDED = pathlib.Path(__file__).with_name("public_names.txt").read_text().splitlines()


def test_every_recorded_name_is_still_offered():
    assert set(RECORDED) - set(promises()) == set()


def test_every_offered_name_is_recorded():
    assert set(promises()) - set(RECORDED) == set(), "make it private, or record it as public_names.py says"


def test_type_checkers_see_the_public_names_and_no_others():
    tree = ast.parse(pathlib.Path(quorate.__file__).read_text())
    imports = [node for node in ast.walk(tree) if isinstance(node, ast.ImportFrom)]
    seen = {alias.name: node.module for node in imports for alias in node.names}

    assert seen == {name: getattr(quorate, name).__module__ for name in quorate.__all__}


def test_the_manual_has_every_public_name_and_argument():
    manual = (ROOT / "docs" / "python-api.md").read_text()
    sections = dict(re.findall(r"^### quorate\.(\w+)\n((?:(?!##).*\n)*)", manual, re.MULTILINE))
    # The last public word of a promise is a class, an attribute, a method, an argument or a base class.
    named = (re.findall(r"\b[A-Za-z]\w*", promise.partition("=")[0]) for promise in RECORDED)
    expected = {(words[0], words[-1]) for words in named if words[0] != words[-1] != "Exception"}

    assert sections.keys() == set(quorate.__all__)
    assert ("Coordinator", "close_timeout") in expected
    assert {
        (owner, name) for owner, name in expected if not re.search(rf"[`.]{name}\b", sections[owner])
    } == set()


_IMPORTING = """
import sys, threading
import quorate
print(*sys.modules)
from quorate import *
print(*sys.modules)
print(threading.active_count())
"""
_COMMAND_LINE = ("typer", "quorate.cli", "quorate.admin")
_SERVERS = ("quorate.controller", "quorate.broker", "quorate.ensemble", "quorate.server")
_SLOW = ("rich", "structlog", "kio", "cryptography")


@pytest.mark.slow
def test_importing_starts_no_thread_and_loads_neither_the_command_line_nor_a_server():
    printed = subprocess.check_output([sys.executable, "-P", "-c", _IMPORTING], text=True)
    at_first, with_all_names, threads = (line.split() for line in printed.splitlines())

    assert [name for name in at_first if name.startswith(("quorate.", "trio"))] == []
    assert [name for name in with_all_names if name.startswith((*_COMMAND_LINE, *_SERVERS, *_SLOW))] == []
    assert threads == ["1"]


@pytest.mark.slow
def test_importing_the_package_is_enough_to_use_quorate_testing():
    program = "import quorate; print(quorate.testing.cluster.__name__)"

    assert subprocess.check_output([sys.executable, "-P", "-c", program], text=True) == "cluster\n"
