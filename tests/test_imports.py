"""Imports that happen on first use, by `lazy import` or inside a function, and the modules that the fuzzer imports."""

import ast
import functools
import json
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

import pytest

from tests import PACKAGES, ROOT
from tests.rigs.commands import environment

pytestmark = pytest.mark.slow

type Import = ast.Import | ast.ImportFrom


@functools.cache
def file_of(module: str) -> Path | None:
    """Returns the real path of a module of this repository."""
    path = ROOT.joinpath(*module.split("."))
    candidates = path / "__init__.py", path.with_suffix(".py")
    return next((file.resolve() for file in candidates if file.is_file()), None)


def imports_in(node: ast.AST, *, in_function: bool = False) -> Iterator[tuple[Import, bool]]:
    """Yields each import statement that can run, and whether it waits for a first use."""
    for child in ast.iter_child_nodes(node):
        if isinstance(child, ast.Import | ast.ImportFrom):
            yield child, in_function or bool(child.is_lazy)
        elif isinstance(child, ast.If) and ast.unparse(child.test) == "TYPE_CHECKING":
            yield from imports_in(ast.Module(child.orelse), in_function=in_function)
        elif not isinstance(child, ast.expr):
            is_function = isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef)
            yield from imports_in(child, in_function=in_function or is_function)


def modules_of(statement: Import) -> list[str]:
    if isinstance(statement, ast.Import):
        return [alias.name for alias in statement.names]
    submodules = [f"{statement.module}.{alias.name}" for alias in statement.names]
    return [statement.module, *filter(file_of, submodules)]


def run(program: str, *args: str) -> Any:
    """Runs a program in a new interpreter, and returns the JSON that it prints."""
    start = "import importlib, json, sys; sys.modules['hypothesis'] = None\n"
    command = [sys.executable, "-P", "-c", start + program, *args]
    return json.loads(subprocess.run(command, env=environment(), stdout=subprocess.PIPE, check=True).stdout)


# --- the fuzzer


def files_of_the_fuzzer() -> set[Path]:
    targets = [f"tests.fuzz.targets.{file.stem}" for file in ROOT.glob("tests/fuzz/targets/[a-z]*.py")]
    waiting = ["tests.fuzz.__main__", "tests.fuzz.worker", *targets]
    files = set()
    while waiting:
        module = waiting.pop()
        file = file_of(module)
        if file is None or file in files:
            continue
        files.add(file)
        waiting.append(module.rpartition(".")[0] or module)
        for statement, _ in imports_in(ast.parse(file.read_bytes())):
            waiting += modules_of(statement)
    return files


def test_ruff_checks_every_module_of_the_fuzzer_against_python_3_14() -> None:
    versions = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["ruff"]["per-file-target-version"]
    patterns = [pattern for pattern, version in versions.items() if version == "py314"]
    paths = sorted(file.relative_to(ROOT.resolve()).as_posix() for file in files_of_the_fuzzer())

    assert [path for path in paths if not any(fnmatchcase(path, pattern) for pattern in patterns)] == []
    assert [pattern for pattern in patterns if not any(fnmatchcase(path, pattern) for path in paths)] == []


# --- nodes

_WITH_SETTINGS: Final = {
    "quorate.controller.jmx.mbeans",
    "quorate.controller.jmx.rule_file",
    "quorate.controller.migration.attachment",
    "quorate.ensemble.inspection.admin_server",
    "quorate.ensemble.metrics",
    "quorate.network.security.certificates",
    "quorate.network.security.kerberos.nodes",
    "quorate.network.security.tls_checks",
    "quorate.server.metrics.endpoint",
    "quorate.server.metrics.serving",
    "quorate.zookeeper.client.connect_settings",
    "quorate.zookeeper.client.tls_settings",
}
"""A node imports these during its start if its settings need them, and otherwise never."""

_STARTING_NODE: Final = """
importlib.import_module(sys.argv[1])
from quorate.cli.terminal.serving import serve
async def run(stop): pass
serve(run, stop_at_eof=False)
started = list(sys.modules)
for name in sys.argv[2:]:
    importlib.import_module(name)
print(json.dumps([started, list(sys.modules)]))
"""


@functools.cache
def deferred_modules(file: Path) -> list[str]:
    source = file.read_text()
    if not re.search(r"^(lazy | +)(from \S+ )?import ", source, re.MULTILINE):  # parsing takes long
        return []
    statements = [statement for statement, is_deferred in imports_in(ast.parse(source)) if is_deferred]
    return [module for statement in statements for module in modules_of(statement)]


def pending_imports(loaded: list[str]) -> set[tuple[str, str]]:
    """Returns the imports that may still happen, each with its importer. The command line only starts a node."""
    return {
        (importer, module)
        for importer in loaded
        if not importer.startswith("quorate.cli.") and (file := file_of(importer))
        for module in deferred_modules(file)
        if module not in loaded and module not in _WITH_SETTINGS
    }


@pytest.mark.parametrize("main", ["controller.main", "broker.main", "ensemble.main", "zookeeper_mode.node"])
def test_a_started_node_has_imported_what_it_may_need_in_an_incident(main: str) -> None:
    started, with_settings = run(_STARTING_NODE, f"quorate.{main}", *sorted(_WITH_SETTINGS))

    # Only a node with TLS reads stores and certificates, and one of the modules for that setting imports these.
    tls = {
        ("quorate.network.security.tls", "quorate.network.security.store_decoding"),
        ("quorate.network.security.listener_security", "quorate.network.security.trust_anchors"),
    }
    assert pending_imports(started) <= tls
    assert pending_imports(with_settings) == set()
    assert {
        "kio.schema.vote.v0.request",
        "kio.schema.fetch_snapshot.v1.response",
        "kio.schema.remove_raft_voter.v0.request",
        "kio.schema.api_versions.v3.request",
        "kio.schema.sasl_authenticate.v2.request",
    } <= set(started)


_NODE_WITHOUT_DESCRIPTORS: Final = """
import resource, traceback
from quorate.cli.terminal.serving import serve
async def run(stop):
    resource.setrlimit(resource.RLIMIT_NOFILE, (0, 0))
    texts = []
    for bug in lambda: {}["key"], lambda: sys.arg, lambda: undefined:
        try:
            bug()
        except Exception:
            texts.append(traceback.format_exc().splitlines()[-1].partition(":")[0])
    print(json.dumps(texts))
serve(run, stop_at_eof=False)
"""


def test_a_node_without_a_free_file_descriptor_can_format_the_error_that_it_survives() -> None:
    assert run(_NODE_WITHOUT_DESCRIPTORS) == ["KeyError", "AttributeError", "NameError"]


# --- `lazy import`


def test_no_field_has_a_lazy_name_in_its_annotation() -> None:
    """attrs evaluates the annotations of fields, and would import the name when it builds the class."""
    files = [file for package in PACKAGES for file in (ROOT / package).rglob("*.py")]
    trees = {file: ast.parse(source) for file in files if b"\nlazy " in (source := file.read_bytes())}

    assert trees
    assert [
        (file, name) for file, tree in trees.items() for name in lazy_names(tree) & names_in_fields(tree)
    ] == []


def lazy_names(tree: ast.Module) -> set[str]:
    aliases = [alias for statement, _ in imports_in(tree) if statement.is_lazy for alias in statement.names]
    return {alias.asname or alias.name.partition(".")[0] for alias in aliases}


def names_in_fields(tree: ast.Module) -> set[str]:
    classes = [node for node in ast.walk(tree) if isinstance(node, ast.ClassDef)]
    fields = [node for owner in classes for node in owner.body if isinstance(node, ast.AnnAssign)]
    return {node.id for field in fields for node in ast.walk(field.annotation) if isinstance(node, ast.Name)}
