"""A short history to convert, and a disk with subdirectories whose power can fail."""

import random
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.storage.source import SourceTree
from quorate.metadata.files import Files, Mode
from quorate.metadata.ids import NodeId
from quorate.raft.log.directory import open_directory
from quorate.raft.log.identity import ENSEMBLE_FORMAT
from quorate.raft.log.segments import LogConfig
from quorate.zookeeper.acls import OPEN, READ_ONLY
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Created, SessionOpened, Transaction
from tests.raft.log.faulty_files import FaultyFile, FaultyFiles, ProcessEnds

HOME: Final = Path("/member")
CONFIG: Final = MemberConfig(directory=HOME)
HISTORY: Final = (
    Transaction(1, 5, 7, (SessionOpened(7, 4000, b"password"),)),
    Transaction(2, 5, 7, (Created("/a", bytes(range(256)) * 8, READ_ONLY, 0),)),
    Transaction(3, 6, 7, (Created("/a/mine", None, OPEN, 7),)),
)


class NestedFiles(FaultyFiles):
    """With subdirectories. `a/b` has the name `a:b`, and a directory is an entry too."""

    def open(self, path: Path, mode: Mode) -> FaultyFile:
        return super().open(_flat(path), mode)

    def names(self, directory: Path) -> list[str]:
        parts = [name.rpartition(":") for name in super().names(directory)]
        return [name for parent, _, name in parts if HOME / parent == directory]

    def make_directory(self, directory: Path) -> None:
        if directory != HOME:
            self.open(directory, "update")
            self.sync_directory(HOME)

    def remove(self, path: Path) -> None:
        super().remove(_flat(path))

    def rename(self, source: Path, target: Path) -> None:
        def change(names: dict[str, Any]) -> None:
            for name in [name for name in names if name == old or name.startswith(f"{old}:")]:
                names[new + name.removeprefix(old)] = names.pop(name)

        old, new = _flat(source).name, _flat(target).name
        self.step("rename", source)
        self._change(change)


def _flat(path: Path) -> Path:
    return Path(":".join(path.relative_to(HOME).parts))


def state_after(count: int = len(HISTORY)) -> ServerState[Any]:
    state: ServerState[Any] = ServerState()
    for one in HISTORY[:count]:
        state.replay(one)
    return state


def source() -> SourceTree:
    return SourceTree(state=state_after(), snapshot=None, replayed=0, notes=())


def finishes(disk: FaultyFiles, work: Callable[[], object], steps: int, rng: random.Random) -> bool:
    """The power fails at that step, or after the work."""
    disk.stop_at = disk.operations + steps
    try:
        work()
    except ProcessEnds:
        return False
    finally:
        disk.crash(rng)
    return True


def open_as_member(directory: Path, files: Files | None = None) -> None:
    small = LogConfig(preallocate_bytes=1024, reserve_bytes=1024)
    open_directory(
        directory, node_id=NodeId(1), is_controller=True, log_config=small, files=files, form=ENSEMBLE_FORMAT
    ).close()
