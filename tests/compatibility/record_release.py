"""Records the files that a release writes, for the compatibility tests.

Add the release to `releases.py` first. Its source comes from the git history, and runs on this Python's dependencies.
"""

import argparse
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from typing import Final

from tests import ROOT
from tests.compatibility.releases import COMMITS, archive, extract

HERE: Final = pathlib.Path(__file__).parent
RECORDERS: Final = {
    "release": "record_directories.py",
    "operations": "record_operations.py",
    "interrupted": "record_interrupted.py",
    "voters": "record_voters.py",
    "swaps": "record_swaps.py",
}
"""The recorders that run in the release's checkout, by the kind of archive that they write."""


def _run(checkout: pathlib.Path, recorder: str, *args: str | pathlib.Path) -> None:
    """Runs a current recorder on the code in the checkout."""
    sys.stderr.write(f"running {recorder}\n")
    environment = os.environ | {"PYTHONPATH": str(checkout)}
    subprocess.check_output([sys.executable, "-P", HERE / recorder, *args], cwd=checkout, env=environment)


def record(release: str) -> None:
    """Changes the repository only after all recorders have succeeded."""
    with tempfile.TemporaryDirectory() as folder:
        checkout, results = pathlib.Path(folder, "checkout"), pathlib.Path(folder, "results")
        results.mkdir()
        extract(COMMITS[release], checkout)
        for kind, recorder in RECORDERS.items():
            _run(checkout, recorder, results / archive(kind, release).name)
        _run(ROOT, "record_ensemble.py", release, results / archive("ensemble", release).name)
        shutil.copytree(results, archive("release", release).parent, dirs_exist_ok=True)


def main(args: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.compatibility.record_release", description=__doc__)
    parser.add_argument("release", help="its number")
    release = parser.parse_args(args).release
    if release not in COMMITS:
        parser.error(f"add {release} and its commit to COMMITS in tests/compatibility/releases.py first")
    if archive("release", release).exists():
        parser.error(f"{release} is already recorded, and its archives must not change")
    record(release)


if __name__ == "__main__":
    main(sys.argv[1:])
