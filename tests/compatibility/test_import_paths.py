"""The import paths of 0.6.0 and later releases lead to the modules that have moved."""

import importlib
import subprocess
import sys

import pytest

from quorate._aliases import MOVED
from tests import ROOT
from tests.compatibility.releases import COMMITS, since

DELETED = {
    *(
        f"quorate.metadata.raft.core.{name}"
        for name in ("disk_health", "fitness", "second_leader", "takeover")
    ),
    "quorate.controller.engine.held_shrinks",
    *(
        f"quorate.controller.handlers.{name}"
        for name in ("complete_replicas", "delayed_steps", "isr_shrinks")
    ),
    *(f"quorate.controller.handlers.{name}" for name in ("last_isr_member", "later_successors")),
    *(f"quorate.controller.handlers.{name}" for name in ("replaced_leaders", "stuck_successors")),
}
"""Internal modules that no longer exist."""
_NOT_SOURCE = ("benchmarks/", "configs/", "docs/", "examples/", "tests/", "tools/", ".")


def modules_of(release: str) -> list[str]:
    command = ["git", "ls-tree", "-r", "--name-only", COMMITS[release]]
    return [
        "quorate."
        + file.removeprefix("quorate/").removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        for file in subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
        if file.endswith(".py") and "/" in file and not file.startswith(_NOT_SOURCE)
    ]


def has_file(name: str) -> bool:
    path = ROOT.joinpath(*name.split("."))
    return path.with_suffix(".py").exists() or (path / "__init__.py").exists()


def printed_by(program: str) -> list[str]:
    return subprocess.check_output([sys.executable, "-P", "-c", program], text=True).split()


@pytest.mark.parametrize("release", since("0.6.0"))
def test_every_module_of_a_release_is_in_its_place_or_gives_the_moved_module(release):
    names = modules_of(release)
    missing = set()
    for name in names:
        if has_file(name):
            continue
        try:
            module = importlib.import_module(name)
        except ModuleNotFoundError:
            missing.add(name)
        else:
            assert module.__spec__.name == module.__name__ != name
            assert sys.modules[module.__name__] is module

    assert len(names) > 1_000
    assert missing == DELETED.intersection(names)


def test_no_old_name_hides_a_module():
    assert [old for old in MOVED if has_file(f"quorate.{old}")] == []


@pytest.mark.sampled(2)
@pytest.mark.parametrize("package", sorted({old.partition(".")[0] for old in MOVED}))
def test_old_names_work_in_a_program_that_has_imported_only_their_package(package):
    old = next(old for old in MOVED if old.startswith(f"{package}."))

    assert printed_by(f"import quorate.{old}; print(quorate.{old}.__name__)") == [f"quorate.{MOVED[old]}"]


@pytest.mark.sampled(2)
@pytest.mark.parametrize(
    ("statement", "new_name"),
    [
        ("from quorate.metadata.raft.core import pacing as module", "quorate.raft.core.flow_control.pacing"),
        ("import quorate.metadata.raft.log.files as module", "quorate.metadata.files"),
        ("from quorate.metadata import raft as module", "quorate.raft"),
        (
            "import quorate.admin.directories; module = quorate.admin.directories",
            "quorate.admin.metadata_logs",
        ),
        ("import quorate.controller.migration.live_brokers as module", "quorate.controller.migration.driver"),
        ("import quorate.raft.core.core as module", "quorate.raft.core.core"),
        ("from quorate.raft.core import pacing as module", "quorate.raft.core.flow_control.pacing"),
        ("from quorate.lab import sim as module", "quorate.sim"),
        ("from quorate.lab.sim.mixed import worlds as module", "quorate.sim.mixed.worlds"),
        ("import quorate.lab.sim.disk; module = quorate.lab.sim.disk", "quorate.sim.disk"),
        ("import quorate.sim.disk, quorate.lab.sim.disk as module", "quorate.sim.disk"),
        ("from quorate.library import reporting as module", "quorate.metadata.reporting"),
        ("import quorate.library.cluster.refusals as module", "quorate.cluster.refusals"),
    ],
)
def test_each_form_of_import_works_first_and_loads_no_command_line(statement, new_name):
    program = f"{statement}; import sys; print(module.__name__, 'typer' in sys.modules)"

    assert printed_by(program) == [new_name, "False"]


@pytest.mark.slow
def test_a_pickle_with_an_old_path_gives_an_instance_of_the_moved_class():
    pickled = b"cquorate.library.reporting\nCollectedWarnings\n(tR."
    program = (
        f"import pickle; value = pickle.loads({pickled!r}); "
        "from quorate.metadata.reporting import CollectedWarnings; print(type(value) is CollectedWarnings)"
    )

    assert printed_by(program) == ["True"]
