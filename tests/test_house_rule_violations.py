"""Each house rule accepts a small repository, and reports a violation that is added to it."""

import pathlib
from collections.abc import Mapping
from typing import Final, NamedTuple

import pytest

from tests import house_rules as rules

PURE: Final = '"""A module (pure)."""\n'
SHELL: Final = '"""A module."""\n'
LINKED: Final = ("controller", "metadata", "raft")
PROJECT: Final = """
[tool]
setuptools.package-data."*" = ["*.json"]
importlinter.contracts = [
    { name = "Layers", containers = ["quorate.metadata"], layers = ["protocol", "image | records"] },
    { name = "Rules", containers = ["quorate.raft.core"], layers = ["elections"] },
    { name = "Apart", modules = ["quorate.controller.engine"] },
]
"""
ARCHITECTURE: Final = """
See docs/work/notes.md and https://kafka.apache.org/protocol

    controller/    decides
    metadata/      is shared
    raft/          the log
    quorate/       the package
      network/     sockets

    controller --> metadata
    protocol --> image
    image --> records
"""


def function_of(lines: int) -> str:
    return "def build():\n" + "    pass\n" * (lines - 1)


def file_of(module: str, ending: str = ".py") -> str:
    path = module.replace(".", "/") + ending
    return path.removeprefix("quorate/") if module.split(".")[1] in LINKED else path


CLEAN: Final = {
    "pyproject.toml": PROJECT,
    "ARCHITECTURE.md": ARCHITECTURE,
    **{file_of(package, "/__init__.py"): PURE for package in rules.ALWAYS_PURE},
    **{file_of(module): SHELL + "import time\nasync def wait(): pass\n" for module in rules.SHELL_MODULES},
    **{f"{folder}/__init__.py": SHELL for folder in ("quorate", "quorate/network")},
    "controller/__init__.py": '"""The controller, with `engine/` and `handlers/`."""',
    "metadata/__init__.py": '"""Metadata.\n\nimage/  the state\nprotocol/  requests\nrecords/  changes\n"""',
    "raft/__init__.py": '"""Raft, with its algorithm in core/."""',
    **{f"metadata/image/part{number}.py": SHELL for number in range(10)},
    "raft/core/elections.py": SHELL,
    "metadata/protocol/topics.py": SHELL + "from quorate.metadata import image, records",
    "metadata/image/delta.py": SHELL + "from quorate.metadata import records",
    "tests/__init__.py": "NAME = 1\n" * 30 + function_of(20),
    "metadata/image/defaults.json": "{}",
    "controller/server.py": SHELL + "from quorate.metadata import clock\nterminal = 1\n" + function_of(60),
    "controller/steps.py": SHELL + "class Step:\n    words: str\nnot_found = Step(words='one').words",
    "quorate/network/cluster_client.py": SHELL + "try: call()\nexcept NeedsBroker: pass",
    "controller/refusing.py": SHELL + "raise NeedsBroker(address)",
    "tests/README.md": "`benchmarks/` and `paper/`",
    "tests/rig.py": "found = 1",
    "tests/test_first.py": "from tests.rig import test_data",
    "tests/paper/test_terms.py": "term = 1",
    "tests/benchmarks/test_load.py": "from benchmarks import load",
}
"""This repository goes up to each limit, and uses each exception."""

# These are in pieces, because the rules apply to this file too.
LOCAL_PATH: Final = "/home" + "/alice/"
INDEX: Final = "https://" + "pypi.example"
INDEX_OPTION: Final = "--index" + "-url"


class Violation(NamedTuple):
    rule: rules.Rule
    changes: Mapping[str, str | None]
    """The files that differ from the clean repository. None removes a file."""
    reported: list[str]


VIOLATIONS: Final = [
    Violation(
        rules.functions_have_at_most_60_lines,
        {"tests/rig.py": function_of(61) + function_of(2)},  # a later function of that name must not hide it
        ["tests/rig.py:1: build has 61 lines"],
    ),
    Violation(
        rules.only_the_image_interprets_the_flag_of_a_controlled_shutdown,
        {"controller/placing.py": SHELL + "usable = not broker.in_controlled_shutdown"},
        ["controller/placing.py reads in_controlled_shutdown: ask the registration's `state`"],
    ),
    *(
        Violation(
            rules.only_the_cluster_reader_catches_needs_broker,
            {"controller/listing.py": code},
            ["controller/listing.py catches NeedsBroker: use ClusterReader"],
        )
        for code in (
            "try: read()\nexcept OSError, NeedsBroker: pass",
            "with contextlib.suppress(cluster_client.NeedsBroker): read()",
            "is_controller = isinstance(error, NeedsBroker)",
            "match error:\n    case NeedsBroker(): pass",
        )
    ),
    Violation(
        rules.no_init_file_holds_a_large_implementation,
        {"controller/__init__.py": function_of(18) + "if True:\n class A:\n  def run(self):\n   pass"},
        ["controller/__init__.py has 21 lines of functions and classes"],
    ),
    Violation(
        rules.the_cores_are_marked_pure,
        {"metadata/image/__init__.py": SHELL},
        ["quorate.metadata.image is not marked pure"],
    ),
    Violation(
        rules.pure_code_imports_no_task_clock_socket_file_or_log,
        {
            "controller/server.py": PURE + "import os.path",
            "metadata/image/part0.py": SHELL + "def now():\n    from quorate.metadata import clock",
            "raft/node.py": None,
        },
        [
            "SHELL_MODULES names quorate.raft.node, which does not exist",
            "controller/server.py imports os.path",
            "metadata/image/part0.py imports quorate.metadata.clock",
        ],
    ),
    Violation(
        rules.pure_code_never_waits,
        {"metadata/image/part0.py": "async def wait(): pass"},
        ["metadata/image/part0.py has async code"],
    ),
    *(
        Violation(
            rules.imports_form_no_cycle,
            {"metadata/clock.py": f"{hiding_place}\n    from quorate.controller.server import build"},
            ["these modules import each other: quorate.controller.server, quorate.metadata.clock"],
        )
        for hiding_place in ("if TYPE_CHECKING:", "def later():")
    ),
    Violation(
        rules.no_test_module_is_imported,
        {
            "tests/rig.py": "from tests import test_first",
            "tests/test_second.py": "from tests.test_first import x",
        },
        ["tests/rig.py imports tests.test_first", "tests/test_second.py imports tests.test_first.x"],
    ),
    Violation(
        rules.only_a_benchmarks_own_tests_import_it,
        {"tests/rig.py": "from benchmarks.load import write"},
        ["tests/rig.py imports benchmarks.load.write"],
    ),
    Violation(
        rules.import_contracts_name_folders,
        {"pyproject.toml": PROJECT.replace("| records", "| clock").replace(".engine", ".server")},
        [
            "the contract 'Layers' names the module quorate.metadata.clock",
            "the contract 'Apart' names the module quorate.controller.server",
        ],
    ),
    Violation(
        rules.every_source_folder_is_a_package,
        {"raft/__init__.py": None},
        ["raft has no __init__.py"],
    ),
    Violation(
        rules.package_data_patterns_cover_every_data_file,
        {"controller/page.html": ""},
        ["controller/page.html would not be installed"],
    ),
    Violation(
        rules.the_package_links_to_every_source_folder_at_the_top,
        {"broker/__init__.py": SHELL},
        [
            "tests.PACKAGES and the folders disagree about broker",
            "quorate/broker is no link to broker/",
        ],
    ),
    Violation(
        rules.no_path_check_hides_an_error,
        {"controller/server.py": "found = path.exists() or entry.is_dir()"},
        ["controller/server.py calls Path.exists: use exists of metadata/path_checks.py"],
    ),
    Violation(
        rules.every_module_has_a_docstring,
        {"controller/server.py": '""" """'},
        ["controller/server.py has no docstring"],
    ),
    Violation(
        rules.names_use_krafts_words_and_not_the_raft_papers,
        {"controller/terms.py": "class CommitIndex:\n    def vote(self, _current_term): pass"},
        [
            "controller/terms.py has CommitIndex: use high watermark",
            "controller/terms.py has _current_term: use epoch",
            "controller/terms.py has terms: use epochs",
        ],
    ),
    *(
        Violation(
            rules.no_name_is_a_placeholder, {path: code}, [f"{path}:2: rename {name} for what it holds"]
        )
        for path, name, code in (
            ("controller/steps.py", "words", "class Step:\n    def say(self, words): pass"),
            ("controller/steps.py", "found", "def search(self):\n    self.found = []"),
            ("tests/rigs/commands.py", "words", "class Ran:\n    words: str"),
            ("benchmarks/load.py", "one", "def ids():\n    return [one.id for one in brokers]"),
            ("benchmarks/load.py", "one", "match brokers:\n    case [one]: pass"),
        )
    ),
    Violation(
        rules.no_file_names_a_local_path_or_a_package_index,
        {"notes.md": f"See {LOCAL_PATH}notes.md, and pip install {INDEX_OPTION} {INDEX}/simple"},
        [f"notes.md names {LOCAL_PATH}", f"notes.md names {INDEX}", f"notes.md names {INDEX_OPTION}"],
    ),
    Violation(
        rules.the_architectures_tree_has_exactly_the_top_folders,
        {
            "quorate/work/__init__.py": SHELL,
            "ARCHITECTURE.md": ARCHITECTURE.replace("  network/", "network/"),
        },
        [
            "the tree in ARCHITECTURE.md lacks quorate/network/",
            "the tree in ARCHITECTURE.md lacks quorate/work/",
            "the tree in ARCHITECTURE.md has network/, which is no top source folder",
        ],
    ),
    Violation(
        rules.a_packages_docstring_names_its_subfolders,
        {"raft/__init__.py": '"""Raft, unlike other/core/ and core/x.py.\n\nlog/  the segments\n"""'},
        [
            "the docstring of raft/__init__.py does not name core/",
            "the docstring of raft/__init__.py lists log/, which is no subfolder",
        ],
    ),
    Violation(
        rules.the_architectures_picture_agrees_with_the_imports,
        {"metadata/image/delta.py": "from quorate.raft import core"},
        [
            "ARCHITECTURE.md has image --> records, but there is no such import",
            "metadata imports raft, but no arrows in ARCHITECTURE.md lead there",
        ],
    ),
    Violation(
        rules.only_the_base_error_lays_out_the_parts,
        {"controller/server.py": SHELL + r'lines = [f"No.\n  why: {1}", "  what to do: wait"]'},
        [
            "controller/server.py writes the label 'why' itself",
            "controller/server.py writes the label 'what to do' itself",
        ],
    ),
    Violation(
        rules.an_error_with_a_remedy_has_the_common_base,
        {"controller/server.py": SHELL + "class Full(OSError):\n    def __init__(self, remedy): pass"},
        ["controller/server.py: Full is no ExplainedError"],
    ),
    Violation(
        rules.the_tests_readme_names_every_folder,
        {"tests/soak/test_long.py": ""},
        ["tests/README.md does not name soak/"],
    ),
]


def repository_of(root: pathlib.Path, files: Mapping[str, str | None]) -> rules.Repository:
    texts = {name: text for name, text in files.items() if text is not None}
    for name, text in texts.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    for name in LINKED:
        (root / "quorate" / name).symlink_to(f"../{name}")
    return rules.Repository(root, (*LINKED, "quorate"), tracked=list(texts))


def test_every_rule_accepts_the_clean_repository(tmp_path: pathlib.Path) -> None:
    repository = repository_of(tmp_path, CLEAN)

    assert [line for rule in rules.RULES for line in rule(repository)] == []


@pytest.mark.parametrize("violation", VIOLATIONS, ids=lambda violation: violation.rule.__name__)
def test_a_rule_reports_its_violation(tmp_path: pathlib.Path, violation: Violation) -> None:
    repository = repository_of(tmp_path, {**CLEAN, **violation.changes})

    assert list(violation.rule(repository)) == violation.reported


def test_every_rule_is_shown_a_violation() -> None:
    assert {violation.rule for violation in VIOLATIONS} == set(rules.RULES)
