"""The import paths of 0.6.0 lead to the modules that have moved."""

import importlib
import subprocess
import sys

import pytest

from tests import ROOT
from tests.compatibility.releases import COMMITS

DELETED = {
    f"quorate.metadata.raft.core.{name}" for name in ("disk_health", "fitness", "second_leader", "takeover")
}
"""Internal modules that no longer exist."""
FOLDERS = [*(f"metadata/{name}" for name in ("raft", "network", "server", "zookeeper")), "admin/directories"]
FILES = [
    *(f"admin/recovery/{name}.py" for name in ("backup_source", "member_backup", "rotation")),
    *(f"controller/migration/{name}.py" for name in ("finalize_request", "live_brokers")),
]


def test_every_old_path_gives_the_module_of_the_new_path():
    command = ["git", "ls-tree", "-r", "--name-only", COMMITS["0.6.0"], *FOLDERS, *FILES]
    files = [
        name for name in subprocess.check_output(command, cwd=ROOT, text=True).split() if name.endswith(".py")
    ]
    missing = set()
    for file in files:
        name = "quorate." + file.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        try:
            module = importlib.import_module(name)
        except ModuleNotFoundError as error:
            missing.add(error.name)
        else:
            assert module.__spec__.name == module.__name__ != name
            assert sys.modules[module.__name__] is module

    assert missing == DELETED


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
    ],
)
def test_each_form_of_import_works_first_and_loads_no_command_line(statement, new_name):
    program = f"{statement}; import sys; print(module.__name__, 'typer' in sys.modules)"

    assert subprocess.check_output([sys.executable, "-P", "-c", program], text=True).split() == [
        new_name,
        "False",
    ]
