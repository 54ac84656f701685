"""Rewrites the files that are generated from the code. Review the diff afterwards.

It needs the `test` extra and helm. tests/README.md lists the recordings that it leaves alone.
"""

import argparse
import ast
import os
import pathlib
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Final

ROOT: Final = pathlib.Path(__file__).resolve().parents[1]


def _run(module: str, *args: str, **variables: str) -> None:
    subprocess.run([sys.executable, "-m", module, *args], cwd=ROOT, env=os.environ | variables, check=True)


def _public_names() -> None:
    text = subprocess.check_output([sys.executable, "-m", "tests.compatibility.public_names"], cwd=ROOT)
    (ROOT / "tests/compatibility/public_names.txt").write_bytes(text)


def golden_tests() -> Iterator[str]:
    """Yields each test that calls `check_golden`, or its whole file if a shared function makes the call."""
    for path in sorted(ROOT.glob("tests/**/test_*.py")):
        text = path.read_text()
        if "check_golden(" in text:
            callers = [
                getattr(node, "name", "")
                for node in ast.parse(text).body
                if "check_golden(" in ast.unparse(node)
            ]
            if all(name.startswith("test_") for name in callers):
                yield from (f"{path}::{name}" for name in callers)
            else:
                yield str(path)


def _golden_texts() -> None:
    _run("pytest", "-q", *golden_tests(), REWRITE_GOLDEN="1", TESTS_NO_SKIP="1")


GENERATORS: Final[Mapping[str, Callable[[], None]]] = {
    "pages": partial(_run, "tools.pages"),
    "manifests": partial(_run, "tools.manifests"),
    "raft-transcripts": partial(_run, "tests.scenarios.runner", "--rewrite"),
    "broker-transcripts": partial(_run, "tests.broker.test_lifecycle_transcripts", "--rewrite"),
    "records": partial(_run, "tests.metadata.records.test_golden_records", "--rewrite"),
    "config-errors": partial(_run, "tests.server.config.test_config_errors"),
    "directory-errors": partial(_run, "tests.raft.log.golden"),
    "public-names": _public_names,
    "golden-texts": _golden_texts,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tools.regenerate", description=__doc__)
    parser.add_argument(
        "names", nargs="*", choices=GENERATORS, metavar="NAME", help="any of %(choices)s; the default is all"
    )
    names = parser.parse_args().names

    failed = []
    for name in names or GENERATORS:
        sys.stderr.write(f"== {name}\n")
        try:
            GENERATORS[name]()
        except subprocess.CalledProcessError:
            failed.append(name)
    if failed:
        sys.exit(f"error: these generators failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
