"""Disks of real nodes that are small, fill up, are slow to flush, or cannot flush at all."""

import contextlib
import os
import pathlib
import shutil
import subprocess
from typing import Final

import attrs

from quorate.local.cluster_files import NodeFiles

MEBIBYTE: Final = 1024 * 1024
SNAPSHOT_STEPS: Final = ("open", "write", "flush", "rename")
_FILLER: Final = "somebody-elses-file"


class Impossible(Exception):
    """This machine cannot inject the fault; the message says why."""


class SmallDisks:
    """Puts directories of nodes on file systems of their own. `unmount` takes them away again."""

    def __init__(self, size_mib: int) -> None:
        self._size_mib = size_mib
        self._mounted: list[pathlib.Path] = []

    @staticmethod
    def check() -> None:
        """Raises Impossible if mounting is certain to fail."""
        if shutil.which("mount") is None:
            raise Impossible("mount is not installed")
        if os.geteuid() != 0:
            raise Impossible("only root may mount a small file system")

    def put(self, node: NodeFiles) -> None:
        """Mounts a small file system for a node that has not started yet.

        Raises:
            Impossible: the system does not allow it.
        """
        self.check()
        aside = node.data.with_name(node.data.name + ".aside")
        node.data.rename(aside)
        node.data.mkdir()
        options = ["-t", "tmpfs", "-o", f"size={self._size_mib}m", "quorate-test", str(node.data)]
        made = subprocess.run(["mount", *options], capture_output=True, text=True, check=False)
        if made.returncode != 0:
            node.data.rmdir()
            aside.rename(node.data)
            raise Impossible(f"no file system can be mounted here: {made.stderr.strip()}")
        self._mounted.append(node.data)
        for file in aside.iterdir():
            (node.data / file.name).write_bytes(file.read_bytes())
        shutil.rmtree(aside)

    def unmount(self, *, keep: bool = False) -> None:
        """`keep`: moves their contents to the directories under the mounts."""
        for path in self._mounted:
            aside = path.with_name(path.name + ".kept")
            if keep:
                empty(path)
                shutil.copytree(path, aside)
            subprocess.run(["umount", str(path)], check=True)
            if keep:
                path.rmdir()
                aside.rename(path)
        self._mounted.clear()


def fill(directory: pathlib.Path, left_bytes: int) -> pathlib.Path:
    """Fills a node's disk with a foreign file until only this much space is left."""
    found = os.statvfs(directory)
    wanted = found.f_bavail * found.f_frsize - left_bytes
    path = directory / _FILLER
    if wanted > 0:
        with path.open("wb") as file, contextlib.suppress(OSError):  # the node may use the last free bytes
            os.posix_fallocate(file.fileno(), 0, wanted)
    return path


def empty(directory: pathlib.Path) -> None:
    """Removes the file of `fill`, if it exists."""
    (directory / _FILLER).unlink(missing_ok=True)


@attrs.frozen(kw_only=True)
class FaultyFsync:
    """A preloaded library that injects disk faults, and the directory that lists the faults of each process."""

    library: pathlib.Path
    told: pathlib.Path

    @classmethod
    def build(cls, directory: pathlib.Path) -> FaultyFsync:
        """Compiles it.

        Raises:
            Impossible: there is no compiler.
        """
        if shutil.which("gcc") is None:
            raise Impossible("gcc is not installed")
        library, told = directory / "faulty_fsync.so", directory / "faulty"
        source = pathlib.Path(__file__).parent / "faulty_fsync.c"
        subprocess.run(
            ["gcc", "-std=c23", "-shared", "-fPIC", "-O1", "-o", library, source, "-ldl"], check=True
        )
        told.mkdir()
        return cls(library=library, told=told)

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that load the library."""
        return {"LD_PRELOAD": str(self.library), "FAULTY_FSYNC": str(self.told)}

    def fail(self, pid: int) -> None:
        """Every further flush of that process fails."""
        (self.told / f"{pid}.fails").touch()

    def slow(self, pid: int, ms: int) -> None:
        """Delays every further flush of that process by this much."""
        self._tell(pid, "slow", ms)

    def hang(self, pid: int) -> None:
        """No flush of that process returns until `heal`."""
        (self.told / f"{pid}.hangs").touch()

    def fail_snapshots(self, pid: int, step: str) -> None:
        """One of `SNAPSHOT_STEPS` fails for every further snapshot that this process writes."""
        self._tell(pid, "snapshots", SNAPSHOT_STEPS.index(step))

    def heal(self, pid: int) -> None:
        for what in ("fails", "slow", "hangs", "snapshots"):
            (self.told / f"{pid}.{what}").unlink(missing_ok=True)

    def keep_deleted_segments(self) -> pathlib.Path:
        """From now on the returned directory gets a copy of every segment that a node deletes."""
        (self.told / "deleted").mkdir()
        return self.told / "deleted"

    def _tell(self, pid: int, what: str, number: int) -> None:
        aside = self.told / f"{pid}.aside"
        aside.write_text(str(number))
        aside.rename(self.told / f"{pid}.{what}")
