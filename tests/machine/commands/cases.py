"""A command with its files, and the rules that hold for every command after a power cut."""

import abc
import contextlib
import enum
import os
import re
import shutil
import stat
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import ClassVar, Final

from quorate.metadata.ids import NodeId
from quorate.raft.log.directory import OpenDirectory, open_directory
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import FORMAT
from tests.machine.build import run
from tests.machine.commands import jobs
from tests.rigs.commands import call_main
from tests.rigs.ports import free_port

_NODE_USER: Final = (54321, 54322) if os.geteuid() == 0 else (os.geteuid(), os.getegid())


class State(enum.Enum):
    OLD = "old"
    UNFINISHED = "unfinished"
    """No node starts on the files that the command was changing."""
    NEW = "new"


class Case(abc.ABC):
    """Its constructor writes the old state below `root`."""

    command: ClassVar[str]
    is_refused_when_finished: ClassVar[bool] = False
    """Whether a repetition refuses to overwrite the new state."""
    args: Sequence[object]
    directory: Path
    """The directory that has the new state."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.resources = contextlib.ExitStack()
        self.finished_files: dict[str, bytes] = {}
        """The contents of `directory` after an uninterrupted run."""
        self._finished_access: dict[str, tuple[int, int, int]] = {}

    @abc.abstractmethod
    def state(self) -> State:
        """Returns the state of the files below `root`, and fails unless it is whole. It may change them."""

    def job(self) -> tuple[Callable[..., None], *tuple[object, ...]]:
        """Returns the job for the guest, and its arguments."""
        return jobs.run_command, self.root, [*map(str, self.args)]

    def load(self, files: Path, reports: Sequence[str] = ()) -> None:
        """Makes `root` a copy of `files`. `reports` has the kinds of events that the job had reported."""
        shutil.rmtree(self.root)
        run("cp", "-a", files, self.root)

    def rehearse(self, old_files: Path) -> None:
        """Gives the old state to a node's user, saves it as `old_files`, and runs the command without a cut."""
        for path in (self.root, *self.root.rglob("*")):
            os.chown(path, *_NODE_USER)
            path.chmod(0o700 if path.is_dir() else 0o600)
        run("cp", "-a", self.root, old_files)
        call_main(*self.args).checked()
        self.finished_files, self._finished_access = files_in(self.directory), _access_in(self.directory)
        assert self.state() is State.NEW
        self.load(old_files)
        assert self.state() is State.OLD

    def judge(self, files: Path, reports: Sequence[str]) -> State:
        """Checks the files that a cut has left, and that a repetition finishes them. Returns their state."""
        self.load(files, reports)
        state = self._state_with_access()
        assert state is State.NEW or jobs.EXITED not in reports, "the command had reported its success"
        self.load(files, reports)
        call_main(*self.args).checked(1 if state is State.NEW and self.is_refused_when_finished else 0)
        assert self._state_with_access() is State.NEW, "the repetition has not finished the command"
        return state

    def _state_with_access(self) -> State:
        access, state = _access_in(self.directory), self.state()
        if state is State.NEW:
            assert {name: access.get(name) for name in self._finished_access} == self._finished_access
        return state


def _visible_paths(directory: Path) -> dict[str, Path]:
    """Returns a directory's files and folders by relative path, without locks and the folders that keep old logs."""
    paths = {str(path.relative_to(directory)): path for path in directory.rglob("*")}
    return {name: path for name, path in paths.items() if not re.search(r"(^|/)(\.|before-)|\.lock$", name)}


def files_in(directory: Path) -> dict[str, bytes]:
    return {name: path.read_bytes() for name, path in _visible_paths(directory).items() if path.is_file()}


def _access_in(directory: Path) -> dict[str, tuple[int, int, int]]:
    """Returns the owners and modes. The names lose their offsets and epochs, which differ between two recoveries."""
    paths = {".": directory, **_visible_paths(directory)} if directory.exists() else {}
    return {
        re.sub(r"\d{10,}", "N", name): (stats.st_uid, stats.st_gid, stat.S_IMODE(stats.st_mode))
        for name, path in paths.items()
        for stats in [path.stat()]
    }


def start_on(directory: Path, node_id: int, form: str = FORMAT) -> OpenDirectory | None:
    """Opens and closes a directory as a starting voter does. Returns None if it is refused."""
    try:
        opened = open_directory(directory, node_id=NodeId(node_id), is_controller=True, form=form)
    except StorageRefused:
        return None
    opened.close()
    return opened


def write_config(directory: Path, node_id: int) -> tuple[Path, str]:
    """Writes a controller's configuration beside its directory. Returns that file, and the controller's address."""
    config, address = directory.with_suffix(".properties"), f"127.0.0.1:{free_port()}"
    config.write_text(
        f"process.roles=controller\nnode.id={node_id}\nlisteners=CONTROLLER://{address}\n"
        f"controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={address}\n"
        f"metadata.log.dir={directory}\n"
    )
    return config, address
