"""Builds what the guest installs of a release: its wheels with all dependencies, their bytecode, and its units."""

import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from tests import ROOT
from tests.compatibility.releases import COMMITS, PREVIOUS, extract
from tests.machine.build import kept, run, source_digest

_PIP = (sys.executable, "-m", "pip", "--quiet")


def previous_release() -> Path:
    """Returns a folder with `clone`, which has `wheels` and `configs`, and with `bytecode`."""
    commit = COMMITS[PREVIOUS]
    return kept("wheels", commit, lambda folder: _build(folder, lambda source: extract(commit, source)))


def current_release() -> Path:
    """Returns the same for the working tree."""
    files = [ROOT / "pyproject.toml", *sorted((ROOT / "configs/deploy/systemd").rglob("*.*"))]
    inputs = (source_digest(), [file.read_bytes() for file in files if file.is_file()])
    return kept("wheels", inputs, lambda folder: _build(folder, _copy_tree))


def _copy_tree(source: Path) -> None:
    """Copies the tree, because a build leaves files in its source."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", ":!tests"]
    for name in subprocess.check_output(command, cwd=ROOT, text=True).split("\0")[:-1]:
        if (ROOT / name).exists():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, source / name, follow_symlinks=False)


def _build(folder: Path, write_source: Callable[[Path], None]) -> None:
    source, wheels, bytecode = folder / "source", folder / "clone/wheels", folder / "bytecode"
    write_source(source)
    shutil.copytree(source / "configs/deploy/systemd", folder / "clone/configs/deploy/systemd")
    run(*_PIP, "wheel", "--wheel-dir", wheels, source)
    shutil.rmtree(source)
    run(*_PIP, "install", "--no-deps", "--no-compile", "--target", bytecode, *wheels.iterdir())
    # Python would reject bytecode with a timestamp, because the guest's pip gives each source file a new one.
    run(sys.executable, "-m", "compileall", "-q", "--invalidation-mode=unchecked-hash", bytecode)
    for path in list(bytecode.rglob("*")):
        if path.is_file() and path.suffix != ".pyc":
            path.unlink()
