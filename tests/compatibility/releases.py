"""The earlier releases by number: their commits, their recorded files, and their source from the git history."""

import io
import pathlib
import subprocess
import sys
import tarfile
import tomllib
from typing import Final

from tests import PACKAGES, ROOT

COMMITS: Final = {
    "0.1.0-first": "0491d6f",
    "0.1.0": "2c718cc",
    "0.2.0": "7ec3180",
    "0.3.0": "2ff1c58",
    "0.4.0": "4263cba",
    "0.5.0": "57de777",
    "0.6.0": "0378281",
    "0.7.0": "9e7bcc3",
    "0.8.0": "ea72297",
    "0.9.0": "c2a6581",
    "0.10.0": "e7f0b92",
}
"""Oldest first. Two releases had the number 0.1.0."""
RELEASES: Final = tuple(COMMITS)
PREVIOUS: Final = RELEASES[-1]
"""The only release whose interfaces are promised, and whose nodes run beside today's."""
REMOVED: Final = tomllib.loads(pathlib.Path(__file__).with_name("removed.toml").read_text())
"""Its interfaces that are gone on purpose, by kind."""

_FOLDERS_BEFORE_0_7: Final = {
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


def since(release: str) -> tuple[str, ...]:
    """Returns this release and all later ones."""
    return RELEASES[RELEASES.index(release) :]


def archive(kind: str, release: str) -> pathlib.Path:
    """Returns the files that a release has written: `release`, `ensemble`, `operations`, `interrupted` or `voters`."""
    return ROOT / f"tests/artefacts/quorate/{kind}-{release}.tar.xz"


def extract(tree: str, directory: pathlib.Path, *paths: str) -> None:
    """Writes the files of a commit, or of `COMMIT:FOLDER`, into the directory."""
    with tarfile.open(fileobj=io.BytesIO(_git("archive", tree, *paths))) as files:
        files.extractall(directory)


def check_out(release: str, directory: pathlib.Path) -> pathlib.Path:
    """Takes a release's number or a commit, and returns the directory, for PYTHONPATH."""
    commit = COMMITS.get(release, release)
    if _git("ls-tree", commit, "raft"):
        extract(commit, directory, *PACKAGES, "docs")
        return directory
    packages = _FOLDERS_BEFORE_0_7.intersection(_git("ls-tree", "--name-only", commit).decode().split())
    extract(commit, directory / "quorate", *sorted(packages))
    if _git("ls-tree", commit, "tools/package"):
        # tarfile refuses to extract the link to the manual, which points outside the directory.
        extract(f"{commit}:tools/package", directory / "quorate", "*.py", "py.typed")
    else:  # the first release was a namespace package, which the installed one would hide
        (directory / "quorate" / "__init__.py").touch()
    return directory


def command_of(source: pathlib.Path, *words: str) -> list[str]:
    """Runs `quorate WORDS` of the release that `check_out` has put into `source`."""
    return ["env", f"PYTHONPATH={source}", sys.executable, "-P", "-m", "quorate", *words]


def member_command(source: pathlib.Path, config: pathlib.Path) -> list[str]:
    return command_of(source, "zookeeper", "start", str(config), "--stop-at-eof")
