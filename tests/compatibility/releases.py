"""The source of an earlier release, from the git history."""

import io
import pathlib
import subprocess
import sys
import tarfile
from typing import Final

from tests import ROOT

_PACKAGES: Final = {
    "admin",
    "broker",
    "controller",
    "ensemble",
    "lab",
    "library",
    "metadata",
    "testing",
    "zookeeper_mode",
}


def _git(*words: str) -> bytes:
    return subprocess.run(["git", *words], cwd=ROOT, capture_output=True, check=True).stdout


def check_out(release: str, directory: pathlib.Path) -> pathlib.Path:
    """Returns the directory, for PYTHONPATH."""
    packages = _PACKAGES.intersection(_git("ls-tree", "--name-only", release).decode().split())
    for tree, paths in ((release, sorted(packages)), (f"{release}:tools/package", [])):
        with tarfile.open(fileobj=io.BytesIO(_git("archive", tree, *paths))) as files:
            files.extractall(directory / "quorate")
    return directory


def command_of(source: pathlib.Path, *words: str) -> list[str]:
    """Runs `quorate WORDS` of the release that `check_out` has put into `source`."""
    return ["env", f"PYTHONPATH={source}", sys.executable, "-P", "-m", "quorate.admin", *words]


def member_command(source: pathlib.Path, config: pathlib.Path) -> list[str]:
    return command_of(source, "zookeeper", "start", str(config), "--stop-at-eof")
