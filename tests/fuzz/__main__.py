"""Fuzzes the parsers with atheris, one target after the other.

Any exception but a parser's own error is a fault, and so is much time or memory for a small input. A run goes on
after a fault. Exit code 1: a fault was found; 2: atheris is missing.
"""

import argparse
import importlib.util
import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests import ROOT
from tests.fuzz import findings
from tests.fuzz.target import NAMES


def fuzz(name: str, seconds: float, directory: Path) -> bool:
    """Prints the result of one target. False: it found a fault."""
    directory.mkdir(parents=True, exist_ok=True)
    (directory / "counts.json").unlink(missing_ok=True)
    with (directory / "libfuzzer.log").open("wb") as log:
        words = [sys.executable, "-m", "tests.fuzz.worker", name, str(seconds), str(directory)]
        code = subprocess.run(words, cwd=ROOT, stdout=log, stderr=log, check=False).returncode
    if not (directory / "counts.json").exists():
        print(f"{name}: the fuzzer ended early with exit code {code}; see {log.name}", flush=True)
        return False
    counts = json.loads((directory / "counts.json").read_text())
    found = findings.read(directory / "findings.txt")
    print(
        f"{name}: {counts['inputs']:,} inputs ({counts['accepted']:,} accepted) in {counts['seconds']:.0f} s "
        f"({counts['cpu']:.0f} s of CPU), faults: {len(found)}",
        *(f"  {one.parser}: {one.fault}" for one in found),
        *([f"  see tracebacks.txt and findings.txt in {directory}"] if found else []),
        sep="\n",
        flush=True,
    )
    return not found


def main(words: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=f"{', '.join(NAMES)} (default: all)")
    parser.add_argument("--seconds", type=float, default=60, help="for each target (default 60)")
    parser.add_argument("--directory", type=Path, help="keeps the corpus, from which a later run continues")
    arguments = parser.parse_args(words)
    if unknown := [name for name in arguments.targets if name not in NAMES]:
        parser.error(f"there is no target {unknown[0]}; there are {', '.join(NAMES)}")
    if importlib.util.find_spec("atheris") is None:
        install = "pip install --ignore-requires-python -e '.[test,fuzz]'"
        print(
            f"Fuzzing needs atheris, and so Python 3.14. In such an environment, run: {install}",
            file=sys.stderr,
        )
        return 2
    directory = (arguments.directory or Path(tempfile.mkdtemp(prefix="quorate-fuzz-"))).absolute()
    passed = [fuzz(name, arguments.seconds, directory / name) for name in arguments.targets or NAMES]
    if all(passed) and arguments.directory is None:
        shutil.rmtree(directory)
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
