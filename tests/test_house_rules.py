"""The rules of CONTRIBUTING.md that apply to every file of the repository."""

import ast
import functools
import graphlib
import pathlib
import re
import subprocess
import tomllib
from collections.abc import Iterable, Iterator
from typing import Any, Final

import pytest

from tests import PACKAGES, ROOT

LINES_OF_A_FUNCTION: Final = 60
LINES_OF_A_FILE: Final = 660
FILES_OF_A_FOLDER: Final = 30
LONGER: Final[dict[str, int]] = {}
"""Functions that were longer when the rule came, or are mostly the options of a command. This list only shrinks."""

PURE_MARK: Final = re.compile(r"\([^()]*\bpure\b[^()]*\)|^Pure:", re.MULTILINE)
"""In a module's docstring: `(pure)`, `(pure; KIP-595)`, or a paragraph that begins with `Pure:`."""
ALWAYS_PURE: Final = (
    "quorate.controller.engine",
    "quorate.controller.handlers",
    "quorate.metadata.image",
    "quorate.metadata.protocol",
    "quorate.metadata.raft.core",
    "quorate.metadata.records",
)
IMPURE_LIBRARIES: Final = (
    *("asyncio", "concurrent", "multiprocessing", "signal", "subprocess", "threading", "trio"),
    *("logging", "os", "pathlib", "select", "selectors", "shutil", "socket", "structlog", "tempfile", "time"),
)
SHELL_MODULES: Final = (
    "quorate.metadata.clock",
    "quorate.metadata.network.cluster_client",
    "quorate.metadata.network.listener",
    "quorate.metadata.raft.node",
)

CYCLES_ALLOWED: Final = ("quorate.lab.sim",)
"""The parts of the simulator refer to the `World` that holds them. This list only shrinks."""

PAPER_WORDS: Final = {"term": "epoch", "terms": "epochs", "commit_index": "high watermark"}
RETIRED_WORDS: Final = PAPER_WORDS | {
    "allowance": "budget",
    "doubts": "warnings",
    "foresight": "dry run",
    "habits": "aliases",
    "is_meant": "matches",
    "lean_on": "depend on",
    "let_go": "delete or release",
    "let_in": "authenticated",
    "letting_go": "deleting",
    "says_moved": "has a new address",
    "somebody": "the node, client or user",
    "standstill": "downtime",
    "tally": "counters",
    "twin": "duplicate replica",
    "twins": "duplicate replicas",
    "unheeded": "ignored",
}
"""Each with its replacement; see GLOSSARY.md."""
_RETIRED: Final = re.compile(rf"(?:^|_)({'|'.join(RETIRED_WORDS)})(?:_|$)")

_MACHINE: Final = (
    re.compile(r"(?<![\w.{}])/(?:work|opt/venv|home/\w+|root|Users)/"),
    re.compile(
        r"https?://[^\s/\"')]*(?:pypi|pythonhosted|npmjs|crates\.io|proxy\.golang|registry)\.?[\w.:-]*", re.I
    ),
    re.compile(r"--?(?:extra-)?index-url"),
)
_BINARY: Final = frozenset({".bin", ".log", ".checkpoint", ".gz", ".png", ".pcap"})


def _project() -> dict[str, Any]:
    return tomllib.loads((ROOT / "pyproject.toml").read_text())


def _modules(*tops: str) -> list[pathlib.Path]:
    return sorted(path for top in tops for path in (ROOT / top).rglob("*.py"))


def _name(path: pathlib.Path) -> str:
    return path.relative_to(ROOT).as_posix()


@functools.cache
def _tree(path: pathlib.Path) -> ast.Module:
    return ast.parse(path.read_text(encoding="utf-8"), str(path))


def _tracked() -> list[pathlib.Path]:
    if not (ROOT / ".git").exists():
        pytest.skip("this is not a git clone, so the tracked files are unknown")
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=True)
    paths = [ROOT / name for name in listed.stdout.split("\0") if name]
    return [path for path in paths if path.is_file() and not path.is_symlink()]


OURS: Final = _modules(*PACKAGES)
ALL: Final = [
    *OURS,
    *_modules("benchmarks"),
    *(path for path in _modules("tests") if "artefacts" not in path.parts),
]


def test_every_source_folder_is_a_package() -> None:
    assert {_name(path.parent) for path in OURS if not path.with_name("__init__.py").exists()} == set()


def test_package_data_patterns_cover_every_data_file() -> None:
    patterns = _project()["tool"]["setuptools"]["package-data"]["*"]
    data = [
        path
        for top in PACKAGES
        for path in (ROOT / top).rglob("*")
        if path.is_file() and path.suffix not in (".py", ".pyc")
    ]

    assert data
    assert [_name(path) for path in data if not any(map(path.match, patterns))] == []


@pytest.mark.slow
def test_every_module_has_a_docstring() -> None:
    assert [_name(path) for path in OURS if not (ast.get_docstring(_tree(path)) or "").strip()] == []


def _functions(tree: ast.Module) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    for node in ast.walk(tree):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            yield node


@pytest.mark.slow
def test_functions_have_at_most_60_lines() -> None:
    lengths = {
        f"{_name(path)} {function.name}": (function.end_lineno or 0) - function.lineno + 1
        for path in ALL
        for function in _functions(_tree(path))
    }

    long = {name: length for name, length in lengths.items() if length > LINES_OF_A_FUNCTION}
    assert {name: length for name, length in long.items() if length > LONGER.get(name, 0)} == {}
    assert LONGER.keys() <= long.keys(), "remove the functions that are short now from LONGER"


def test_files_have_at_most_660_lines() -> None:
    lengths = {_name(path): len(path.read_text(encoding="utf-8").splitlines()) for path in ALL}

    assert {name: length for name, length in lengths.items() if length > LINES_OF_A_FILE} == {}


def test_no_pattern_repeats_a_group_possessively() -> None:
    """Before 3.11.5, Python keeps what the last, failed repetition has matched. Debian 12 has 3.11.2."""
    possessive = re.compile(r"\)[*+?]\+")

    assert [_name(path) for path in ALL if possessive.search(path.read_text(encoding="utf-8"))] == []


def _module(path: pathlib.Path) -> str:
    return ".".join(("quorate", *path.relative_to(ROOT).with_suffix("").parts)).removesuffix(".__init__")


def _imports(node: ast.AST) -> Iterator[str]:
    """The dotted names that the code imports; `from a import b` gives `a.b`."""
    for child in ast.walk(node):
        if isinstance(child, ast.Import):
            yield from (alias.name for alias in child.names)
        elif isinstance(child, ast.ImportFrom):
            yield from (f"{child.module}.{alias.name}" for alias in child.names)


def _is_within(name: str, packages: Iterable[str]) -> bool:
    return any(f"{name}.".startswith(f"{package}.") for package in packages)


def _pure() -> list[pathlib.Path]:
    """The modules whose docstring has the mark, and all modules of a package that has it."""
    marked = [_module(path) for path in OURS if PURE_MARK.search(ast.get_docstring(_tree(path)) or "")]
    return [path for path in OURS if _is_within(_module(path), marked)]


def test_the_cores_are_marked_pure() -> None:
    pure = _pure()

    assert len(pure) > len(OURS) // 3
    assert set(ALWAYS_PURE) <= {_module(path) for path in pure}


def test_pure_code_imports_no_task_clock_socket_file_or_log() -> None:
    assert set(SHELL_MODULES) <= {_module(path) for path in OURS}, "update the name of a renamed module"
    assert [
        f"{_name(path)} imports {name}"
        for path in _pure()
        for name in _imports(_tree(path))
        if _is_within(name, (*IMPURE_LIBRARIES, *SHELL_MODULES))
    ] == []


def test_pure_code_never_waits() -> None:
    waiting = (ast.AsyncFunctionDef, ast.Await, ast.AsyncFor, ast.AsyncWith)

    assert [_name(p) for p in _pure() if any(isinstance(n, waiting) for n in ast.walk(_tree(p)))] == []


def _identifiers(tree: ast.Module) -> Iterator[str]:
    for node in ast.walk(tree):
        match node:
            case (
                ast.Name(id=name) | ast.Attribute(attr=name) | ast.arg(arg=name) | ast.alias(asname=str(name))
            ):
                yield name
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                yield name
            case ast.keyword(arg=str(name)):
                yield name
            case _:
                pass


@functools.cache
def _retired_word(name: str) -> str | None:
    words = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()
    found = _RETIRED.search(words)
    return found[1] if found else None


@pytest.mark.slow
def test_words_are_krafts() -> None:
    """No module or identifier has a retired word. Only the tests of the Raft paper use the paper's terms."""
    found = {
        f"{_name(path)} {name}: use {RETIRED_WORDS[word]}"
        for path in ALL
        for name in {path.stem, *_identifiers(_tree(path))}
        if (word := _retired_word(name)) and not (word in PAPER_WORDS and "paper" in path.parts)
    }

    assert sorted(found) == []


@pytest.mark.parametrize(
    ("name", "word"),
    [("NotLetIn", "let_in"), ("_current_term", "term"), ("HABITS", "habits"), ("terminal", None)],
)
def test_retired_words_are_found_as_whole_words_in_any_case(name: str, word: str | None) -> None:
    assert _retired_word(name) == word


@pytest.mark.slow
def test_test_names_begin_with_an_operation_or_a_subject() -> None:
    vague = re.compile(r"test_(?:what|whatever|who|whoever|to)_")

    names = [(path, function.name) for path in ALL for function in _functions(_tree(path))]
    assert [f"{_name(path)} {name}" for path, name in names if vague.match(name)] == []


def test_rigs_are_named_for_their_content() -> None:
    assert [
        f"{_name(path)} {node.name}"
        for path in ALL
        if path.is_relative_to(ROOT / "tests")
        for node in _tree(path).body
        if isinstance(node, ast.ClassDef) and node.name.lstrip("_") in ("Bench", "Desk", "World")
    ] == []


def test_no_import_for_type_checking_hides_a_cycle() -> None:
    paths = {_module(path): path for path in OURS if not _is_within(_module(path), CYCLES_ALLOWED)}
    graph = {}
    for module, path in paths.items():
        statements = [
            node for node in _tree(path).body if isinstance(node, ast.Import | ast.ImportFrom | ast.If)
        ]
        names = [name for node in statements for name in _imports(node)]
        graph[module] = {name if name in paths else name.rpartition(".")[0] for name in names} - {module}

    graphlib.TopologicalSorter(graph).prepare()  # CycleError names the modules


def test_no_file_names_a_local_path_or_a_package_index() -> None:
    """No file names a local path or a package index."""
    here = pathlib.Path(__file__)
    found = []
    for path in _tracked():
        if path == here or path.suffix in _BINARY or "artefacts" in path.parts:
            continue
        try:
            text = path.read_text(encoding="utf-8")
        except UnicodeDecodeError:
            continue
        found += [f"{_name(path)}: {hit.group()}" for pattern in _MACHINE for hit in pattern.finditer(text)]
    assert found == []


@pytest.mark.parametrize(
    ("line", "is_found"),
    [
        ("see /" + "work/notes.md", True),
        ("see docs/work/notes.md", False),
        ('index = "https://' + "pypi" + '.org/simple"', True),
        ("https://kafka.apache.org/protocol", False),
        ("pip install --index-url x", True),
    ],
)
def test_the_patterns_match_local_paths_and_package_indexes_only(line: str, is_found: bool) -> None:
    assert any(pattern.search(line) for pattern in _MACHINE) is is_found


def test_the_architecture_names_every_folder() -> None:
    text = (ROOT / "ARCHITECTURE.md").read_text()
    folders = {path.parent.relative_to(ROOT).as_posix() for path in OURS} - {"metadata"}

    unnamed = [
        folder
        for folder in sorted(folders)
        if f"`{folder}/`" not in text
        and not re.search(rf"(?<!\w){re.escape(pathlib.Path(folder).name)}/`", text)
    ]
    assert [folder for folder in unnamed if not folder.startswith("admin/commands/")] == []


def test_folders_have_at_most_30_modules() -> None:
    folders = {path.parent for path in OURS}

    counts = {_name(folder): len([*folder.glob("[!_]*.py")]) for folder in folders}
    assert {name: count for name, count in counts.items() if count > FILES_OF_A_FOLDER} == {}
    assert sorted(path.stem for path in (ROOT / "metadata").glob("[!_]*.py")) == [
        "clock",
        "errors",
        "ids",
        "memo",
        "slices",
        "steps",
        "system",
        "topic_names",
        "values",
        "varints",
    ]


def test_every_folder_with_subfolders_has_exhaustive_layers() -> None:
    contracts = _project()["tool"]["importlinter"]["contracts"]
    layered = {name for one in contracts if one.get("exhaustive") for name in one["containers"]}
    parents = {path.parent.parent for path in OURS} - {ROOT}

    assert layered == {f"quorate.{_name(folder).replace('/', '.')}" for folder in parents} - {*CYCLES_ALLOWED}


def test_setuptools_and_every_checker_cover_every_package() -> None:
    tool = _project()["tool"]
    names = [f"quorate.{package}" for package in PACKAGES]

    assert {path.parent.relative_to(ROOT).parts[0] for path in ROOT.glob("*/__init__.py")} == {
        *PACKAGES,
        "benchmarks",
        "tests",
    }
    assert sorted(tool["setuptools"]["package-dir"]) == sorted(["quorate", *names])
    assert sorted(tool["mypy"]["packages"]) == sorted(names)
    assert sorted(tool["pyright"]["include"]) == sorted(f"tools/{name.replace('.', '/')}" for name in names)
    assert sorted(tool["importlinter"]["root_packages"]) == sorted(names)


def test_the_tests_readme_names_every_folder() -> None:
    text = (ROOT / "tests/README.md").read_text()
    folders = {path.relative_to(ROOT / "tests").parts[0] for path in (ROOT / "tests").glob("*/**/*.py")}

    assert [folder for folder in sorted(folders) if not re.search(rf"[` ]{folder}/[` ]", text)] == []
