"""The rules of CONTRIBUTING.md as functions. Each takes a repository, and yields a line for each violation.

`test_house_rules.py` applies them to this repository, and `test_house_rule_violations.py` shows that each can fail.
"""

import ast
import builtins
import functools
import graphlib
import pathlib
import re
import tomllib
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

LINES_OF_A_FUNCTION: Final = 60
IMPLEMENTATION_LINES_OF_AN_INIT: Final = 20

PURE_MARK: Final = re.compile(r"\([^()]*\bpure\b[^()]*\)|^Pure:", re.MULTILINE)
"""In a module's docstring: `(pure)`, `(pure; KIP-595)`, or a paragraph that begins with `Pure:`."""
ALWAYS_PURE: Final = (
    "quorate.controller.engine",
    "quorate.controller.handlers",
    "quorate.metadata.image",
    "quorate.metadata.protocol",
    "quorate.raft.core",
    "quorate.metadata.records",
)
IMPURE_LIBRARIES: Final = (
    *("asyncio", "concurrent", "multiprocessing", "signal", "subprocess", "threading", "trio"),
    *("logging", "os", "pathlib", "select", "selectors", "shutil", "socket", "structlog", "tempfile", "time"),
)
SHELL_MODULES: Final = (
    "quorate.metadata.clock",
    "quorate.metadata.path_checks",
    "quorate.network.cluster_client",
    "quorate.network.listener",
    "quorate.raft.node",
)

_MAY_CATCH_NEEDS_BROKER: Final = ("quorate/admin/client/reader.py", "quorate/network/cluster_client.py")
"""The second raises it, and first tries the other addresses."""

_PLUGIN: Final = "quorate.testing.plugin"
_PACKAGE_OF_PLUGIN: Final = "quorate.testing"
"""The package exports the plugin's hook, and the plugin's fixtures use the package's public names, as a user does."""

PAPER_WORDS: Final = {"term": "epoch", "terms": "epochs", "commit_index": "high watermark"}
"""The Raft paper's words, each with the word that KRaft has for it."""
_PAPER_WORD: Final = re.compile(rf"(?:^|_)({'|'.join(PAPER_WORDS)})(?:_|$)")

PLACEHOLDERS: Final = ("one", "found", "words")
_JSON_FIELDS: Final = {("Lesson", "words"), ("Notice", "words"), ("Step", "words")}
"""These classes keep a field with such a name, because it is a key of their released JSON."""

_TREE_LINE: Final = re.compile(r"^    ( *)(\w+)/  +\S", re.MULTILINE)
"""A folder and what it holds, in an indented block. Each level adds two spaces."""
_TOP: Final = (".", "quorate")
"""ARCHITECTURE.md lists the source folders that are directly in these."""
_NAMED_FOLDER: Final = re.compile(r"(?<![\w/])(\w+)/(?!\w)")
_LISTED_FOLDER: Final = re.compile(r"^ *(\w+)/  +\S", re.MULTILINE)
"""A line of a docstring with a folder and what it holds."""
_ARROW: Final = re.compile(r"^ *([a-z_]+) --> ([a-z_]+)$", re.MULTILINE)
"""An arrow between two folders. Those between the roles of a replica have capital letters."""
_PART_LABEL: Final = re.compile(r"""(?:["']|\\n) +(where|why|what to do): """)

_MACHINE: Final = (
    re.compile(r"(?<![\w.{}])/(?:work|opt/venv|home/\w+|root|Users)/"),
    re.compile(
        r"https?://[^\s/\"')]*(?:pypi|pythonhosted|npmjs|crates\.io|proxy\.golang|registry)\.?[\w.:-]*", re.I
    ),
    re.compile(r"--?(?:extra-)?index[-]url"),
)
_BINARY: Final = frozenset({".bin", ".log", ".checkpoint", ".gz", ".png", ".pcap"})


class Module:
    """A Python file, which is read and parsed at most once."""

    def __init__(self, root: pathlib.Path, file: pathlib.Path) -> None:
        self._file = file
        self.path = pathlib.PurePosixPath(file.relative_to(root).as_posix())
        """The file's path from the root of the repository."""

    @functools.cached_property
    def text(self) -> str:
        return self._file.read_text(encoding="utf-8")

    @functools.cached_property
    def tree(self) -> ast.Module:
        return ast.parse(self.text, str(self.path))

    @functools.cached_property
    def imports(self) -> list[str]:
        """The dotted names that the code imports, also inside functions. `from a import b` gives `a.b`."""
        names = []
        for node in ast.walk(self.tree):
            if isinstance(node, ast.Import):
                names += [alias.name for alias in node.names]
            elif isinstance(node, ast.ImportFrom):
                names += [f"{node.module}.{alias.name}" for alias in node.names]
        return names

    @property
    def docstring(self) -> str:
        return ast.get_docstring(self.tree) or ""

    @property
    def import_name(self) -> str:
        """The name under which a module of the product is imported."""
        return _import_name(self.path.with_suffix("")).removesuffix(".__init__")


class Repository:
    """The files below a root. `packages` are its source folders, and `tracked` the files that git knows."""

    def __init__(self, root: pathlib.Path, packages: Sequence[str], tracked: Sequence[str]) -> None:
        self.root = root
        self.packages = packages
        self.tracked = tracked
        self.source = self._modules_in(*packages)
        self.tests = self._modules_in("tests")
        self.modules = [
            *self.source,
            *self.tests,
            *self._modules_in("benchmarks"),
            *self._modules_in("tools/manual", "tools/pages"),
        ]
        self.source_folders = sorted({module.path.parent for module in self.source})

    def _modules_in(self, *folders: str) -> list[Module]:
        files = sorted(file for folder in folders for file in (self.root / folder).rglob("*.py"))
        modules = [Module(self.root, file) for file in files]
        return [module for module in modules if "artefacts" not in module.path.parts]

    def text_of(self, path: str) -> str:
        return (self.root / path).read_text(encoding="utf-8")

    @functools.cached_property
    def tools(self) -> dict[str, Any]:
        """The settings of the tools in pyproject.toml."""
        return tomllib.loads(self.text_of("pyproject.toml"))["tool"]

    @functools.cached_property
    def pure(self) -> list[Module]:
        """The modules whose docstring has the mark, and all modules of a package that has it."""
        marked = [module.import_name for module in self.source if PURE_MARK.search(module.docstring)]
        return [module for module in self.source if _is_within(module.import_name, marked)]


Rule = Callable[[Repository], Iterator[str]]
RULES: Final[list[Rule]] = []


def rule(function: Rule) -> Rule:
    RULES.append(function)
    return function


def _import_name(path: pathlib.PurePosixPath) -> str:
    return ".".join(path.parts if path.is_relative_to("quorate") else ("quorate", *path.parts))


def _is_within(name: str, packages: Iterable[str]) -> bool:
    return any(f"{name}.".startswith(f"{package}.") for package in packages)


# --- sizes


@rule
def functions_have_at_most_60_lines(repository: Repository) -> Iterator[str]:
    for module in repository.modules:
        for node in ast.walk(module.tree):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                lines = (node.end_lineno or node.lineno) - node.lineno + 1
                if lines > LINES_OF_A_FUNCTION:
                    yield f"{module.path}:{node.lineno}: {node.name} has {lines} lines"


@rule
def no_init_file_holds_a_large_implementation(repository: Repository) -> Iterator[str]:
    """It says what its package is, and may list its names. Functions and classes belong in a module with a name."""
    for module in repository.modules:
        if module.path.name == "__init__.py":
            lines: set[int] = set()
            for node in ast.walk(module.tree):
                if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
                    lines.update(range(node.lineno, (node.end_lineno or node.lineno) + 1))
            if len(lines) > IMPLEMENTATION_LINES_OF_AN_INIT:
                yield f"{module.path} has {len(lines)} lines of functions and classes"


# --- purity


@rule
def the_cores_are_marked_pure(repository: Repository) -> Iterator[str]:
    pure = {module.import_name for module in repository.pure}
    for name in ALWAYS_PURE:
        if name not in pure:
            yield f"{name} is not marked pure"


@rule
def pure_code_imports_no_task_clock_socket_file_or_log(repository: Repository) -> Iterator[str]:
    existing = {module.import_name for module in repository.source}
    for name in SHELL_MODULES:
        if name not in existing:
            yield f"SHELL_MODULES names {name}, which does not exist"
    for module in repository.pure:
        for name in module.imports:
            if _is_within(name, (*IMPURE_LIBRARIES, *SHELL_MODULES)):
                yield f"{module.path} imports {name}"


@rule
def pure_code_never_waits(repository: Repository) -> Iterator[str]:
    waiting = (ast.AsyncFunctionDef, ast.Await, ast.AsyncFor, ast.AsyncWith)
    for module in repository.pure:
        if any(isinstance(node, waiting) for node in ast.walk(module.tree)):
            yield f"{module.path} has async code"


@rule
def no_path_check_hides_an_error(repository: Repository) -> Iterator[str]:
    """`entry` is the name for an `os.DirEntry`, whose methods raise such errors."""
    for module in repository.source:
        for name in sorted(set(re.findall(r"(?<!\bentry)\.(exists|is_dir|is_file)\(\)", module.text))):
            yield f"{module.path} calls Path.{name}: use {name} of metadata/path_checks.py"


# --- imports


@rule
def imports_form_no_cycle(repository: Repository) -> Iterator[str]:
    """An import inside a function, or only for type checkers, hides a cycle from Python but not from a reader."""
    modules = {module.import_name: module for module in repository.source}
    graph = {}
    for name, module in modules.items():
        imported = {target if target in modules else target.rpartition(".")[0] for target in module.imports}
        graph[name] = imported - {name}
    graph.pop("quorate", None)  # it lists the public names, and loads each on first use
    if _PLUGIN in graph:
        graph[_PLUGIN].discard(_PACKAGE_OF_PLUGIN)
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        _, cycle = error.args
        yield f"these modules import each other: {', '.join(sorted(set(cycle)))}"


@rule
def no_test_module_is_imported(repository: Repository) -> Iterator[str]:
    """Code that several tests share belongs in a module whose name does not begin with `test_`."""
    test_modules = [module for module in repository.tests if module.path.name.startswith("test_")]
    names = {".".join(module.path.with_suffix("").parts) for module in test_modules}
    for module in repository.modules:
        for name in module.imports:
            if name in names or name.rpartition(".")[0] in names:
                yield f"{module.path} imports {name}"


@rule
def only_a_benchmarks_own_tests_import_it(repository: Repository) -> Iterator[str]:
    for module in (*repository.source, *repository.tests):
        if not module.path.is_relative_to("tests/benchmarks"):
            for name in module.imports:
                if _is_within(name, ["benchmarks"]):
                    yield f"{module.path} imports {name}"


@rule
def import_contracts_name_folders(repository: Repository) -> Iterator[str]:
    """So a new module needs no entry. Only the rules of Raft are ordered module by module."""
    files = {module.import_name for module in repository.source if module.path.name != "__init__.py"}
    for contract in repository.tools["importlinter"]["contracts"]:
        for name in _names_in(contract):
            if name in files and not _is_within(name, ["quorate.raft.core"]):
                yield f"the contract {contract['name']!r} names the module {name}"


def _names_in(contract: dict[str, Any]) -> Iterator[str]:
    for key in ("modules", "source_modules", "forbidden_modules"):
        yield from contract.get(key, [])
    prefixes = [f"{container}." for container in contract.get("containers", [])]
    for name in re.findall(r"[\w.]+", " ".join(contract.get("layers", []))):
        for prefix in prefixes or [""]:
            yield prefix + name


# --- owners


@rule
def only_the_image_interprets_the_flag_of_a_controlled_shutdown(repository: Repository) -> Iterator[str]:
    """The flag outlasts the shutdown. Other modules may only copy it to a field of the same name."""
    for module in repository.source:
        if not module.path.is_relative_to("metadata/image"):
            for line in module.text.splitlines():
                if ".in_controlled_shutdown" in line and "in_controlled_shutdown=" not in line:
                    yield f"{module.path} reads in_controlled_shutdown: ask the registration's `state`"


@rule
def only_the_cluster_reader_catches_needs_broker(repository: Repository) -> Iterator[str]:
    """A command that chose its own source would not know that source's gaps."""
    for module in repository.source:
        if "NeedsBroker" in module.text and str(module.path) not in _MAY_CATCH_NEEDS_BROKER:
            for node in ast.walk(module.tree):
                if any(re.search(r"\bNeedsBroker\b", ast.unparse(kind)) for kind in _caught_types(node)):
                    yield f"{module.path} catches NeedsBroker: use ClusterReader"


def _caught_types(node: ast.AST) -> Sequence[ast.expr]:
    if isinstance(node, ast.ExceptHandler) and node.type:
        return [node.type]
    if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(("suppress", "isinstance")):
        return node.args
    return [node.cls] if isinstance(node, ast.MatchClass) else []


# --- packaging


@rule
def every_source_folder_is_a_package(repository: Repository) -> Iterator[str]:
    for folder in repository.source_folders:
        if not (repository.root / folder / "__init__.py").exists():
            yield f"{folder} has no __init__.py"


@rule
def package_data_patterns_cover_every_data_file(repository: Repository) -> Iterator[str]:
    patterns = repository.tools["setuptools"]["package-data"]["*"]
    for package in repository.packages:
        for file in sorted((repository.root / package).rglob("*")):
            is_data = file.is_file() and file.suffix not in (".py", ".pyc")
            if is_data and not any(map(file.match, patterns)):
                yield f"{file.relative_to(repository.root).as_posix()} would not be installed"


@rule
def the_package_links_to_every_source_folder_at_the_top(repository: Repository) -> Iterator[str]:
    """An editable installation and the checkers see only what is below quorate/."""
    root = repository.root.resolve()
    folders = {file.parent.name for file in root.glob("*/__init__.py")} - {"benchmarks", "tests"}
    for name in sorted(folders.symmetric_difference(repository.packages)):
        yield f"tests.PACKAGES and the folders disagree about {name}"
    for name in sorted(folders - {"quorate"}):
        if (root / "quorate" / name).resolve() != root / name:
            yield f"quorate/{name} is no link to {name}/"


# --- text


@rule
def every_module_has_a_docstring(repository: Repository) -> Iterator[str]:
    for module in repository.source:
        if not module.docstring.strip():
            yield f"{module.path} has no docstring"


@rule
def names_use_krafts_words_and_not_the_raft_papers(repository: Repository) -> Iterator[str]:
    """Only the tests of the Raft paper use its words."""
    for module in repository.modules:
        if not module.path.is_relative_to("tests/paper"):
            for name in sorted({module.path.stem, *_identifiers(module.tree)}):
                snake_case = re.sub(r"(?<=[a-z])(?=[A-Z])", "_", name).lower()
                match = _PAPER_WORD.search(snake_case)
                if match:
                    yield f"{module.path} has {name}: use {PAPER_WORDS[match[1]]}"


def _identifiers(tree: ast.Module) -> Iterator[str]:
    for node in ast.walk(tree):
        match node:
            case ast.Name(id=name) | ast.Attribute(attr=name) | ast.arg(arg=name):
                yield name
            case ast.FunctionDef(name=name) | ast.AsyncFunctionDef(name=name) | ast.ClassDef(name=name):
                yield name
            case ast.keyword(arg=str(name)) | ast.alias(asname=str(name)):
                yield name
            case _:
                pass


@rule
def no_name_is_a_placeholder(repository: Repository) -> Iterator[str]:
    """Of the tests, only the rigs are checked."""
    rigs_and_benchmarks = [
        module for module in repository.modules if str(module.path).startswith(("tests/rigs/", "benchmarks/"))
    ]
    for module in (*repository.source, *rigs_and_benchmarks):
        for line, scope, name in _bindings(module.tree):
            if name in PLACEHOLDERS and (scope, name) not in _JSON_FIELDS:
                yield f"{module.path}:{line}: rename {name} for what it holds"


def _bindings(parent: ast.AST, scope: str = "") -> Iterator[tuple[int, str, str]]:
    """Yields (line, enclosing class or function, name) for each name that the code binds."""
    if isinstance(parent, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        scope = parent.name
    for node in ast.iter_child_nodes(parent):
        match node:
            case (
                ast.Name(id=name, ctx=ast.Store())
                | ast.Attribute(attr=name, ctx=ast.Store())
                | ast.arg(arg=name)
                | ast.FunctionDef(name=name)
                | ast.AsyncFunctionDef(name=name)
                | ast.alias(asname=str(name))
                | ast.ExceptHandler(name=str(name))
                | ast.MatchAs(name=str(name))
                | ast.MatchStar(name=str(name))
                | ast.MatchMapping(rest=str(name))
            ):
                yield node.lineno, scope, name
            case _:
                pass
        yield from _bindings(node, scope)


@rule
def no_file_names_a_local_path_or_a_package_index(repository: Repository) -> Iterator[str]:
    for name in repository.tracked:
        file = repository.root / name
        if file.is_symlink() or not file.is_file():
            continue
        if file.suffix in _BINARY or "artefacts" in name.split("/"):
            continue
        try:
            text = repository.text_of(name)
        except UnicodeDecodeError:
            continue
        for pattern in _MACHINE:
            for found in pattern.finditer(text):
                yield f"{name} names {found.group()}"


@rule
def the_architectures_tree_has_exactly_the_top_folders(repository: Repository) -> Iterator[str]:
    """These are the source folders in the root and in `quorate/`."""
    real = {folder for folder in repository.source_folders if str(folder.parent) in _TOP}
    shown = set()
    parts: list[str] = []
    for indent, name in _TREE_LINE.findall(repository.text_of("ARCHITECTURE.md")):
        parts[len(indent) // 2 :] = [name]
        shown.add(pathlib.PurePosixPath(*parts))
    for folder in sorted(real - shown):
        yield f"the tree in ARCHITECTURE.md lacks {folder}/"
    for folder in sorted(shown - real):
        yield f"the tree in ARCHITECTURE.md has {folder}/, which is no top source folder"


@rule
def a_packages_docstring_names_its_subfolders(repository: Repository) -> Iterator[str]:
    """ARCHITECTURE.md has the top folders, and the groups of commands are left out."""
    for module in repository.source:
        package = module.path.parent
        if module.path.name != "__init__.py" or str(package) in _TOP:
            continue
        if package.is_relative_to("quorate/cli/commands"):
            continue
        real = {folder.name for folder in repository.source_folders if folder.parent == package}
        for name in sorted(real - set(_NAMED_FOLDER.findall(module.docstring))):
            yield f"the docstring of {module.path} does not name {name}/"
        for name in sorted(set(_LISTED_FOLDER.findall(module.docstring)) - real):
            yield f"the docstring of {module.path} lists {name}/, which is no subfolder"


@rule
def the_architectures_picture_agrees_with_the_imports(repository: Repository) -> Iterator[str]:
    """Each arrow is an import, and each import between packages or between folders of `metadata/` follows arrows."""
    arrows = set(_ARROW.findall(repository.text_of("ARCHITECTURE.md")))
    imports = _imports_between_folders(repository, "quorate")
    imports |= _imports_between_folders(repository, "quorate.metadata")
    for upper, lower in sorted(arrows - imports):
        yield f"ARCHITECTURE.md has {upper} --> {lower}, but there is no such import"
    for upper, lower in sorted(imports):
        if lower not in _reached_from(upper, arrows):
            yield f"{upper} imports {lower}, but no arrows in ARCHITECTURE.md lead there"


def _imports_between_folders(repository: Repository, parent: str) -> set[tuple[str, str]]:
    names = [_import_name(folder).rpartition(".") for folder in repository.source_folders]
    folders = {name for package, _, name in names if package == parent}
    inside = re.compile(rf"{re.escape(parent)}\.({'|'.join(folders)})\b")
    pairs = set()
    for module in repository.source:
        upper = inside.match(module.import_name)
        for lower in map(inside.match, module.imports):
            if upper and lower and upper[1] != lower[1]:
                pairs.add((upper[1], lower[1]))
    return pairs


def _reached_from(start: str, arrows: set[tuple[str, str]]) -> set[str]:
    reached = {start}
    while further := {lower for upper, lower in arrows if upper in reached} - reached:
        reached |= further
    return reached


@rule
def only_the_base_error_lays_out_the_parts(repository: Repository) -> Iterator[str]:
    """Parts that are written into one text are missing from the JSON. `error_text` lays out a finding."""
    for module in repository.source:
        for label in _PART_LABEL.finditer(module.text):
            yield f"{module.path} writes the label {label[1]!r} itself"


@rule
def an_error_with_a_remedy_has_the_common_base(repository: Repository) -> Iterator[str]:
    """The command would report any other as a bug."""
    for module in repository.source:
        for node in module.tree.body:
            if not isinstance(node, ast.ClassDef) or node.name == "ExplainedError":
                continue
            is_plain_error = node.bases and all(hasattr(builtins, ast.unparse(base)) for base in node.bases)
            if is_plain_error and "remedy" in ast.unparse(node):
                yield f"{module.path}: {node.name} is no ExplainedError"


@rule
def the_tests_readme_names_every_folder(repository: Repository) -> Iterator[str]:
    text = repository.text_of("tests/README.md")
    tests = repository.root / "tests"
    for folder in sorted({file.relative_to(tests).parts[0] for file in tests.glob("*/**/*.py")}):
        if not re.search(rf"[` ]{folder}/[` ]", text):
            yield f"tests/README.md does not name {folder}/"
