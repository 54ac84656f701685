"""Errors at start, compared with `golden_errors/log-*.txt`, where DIR replaces the directory.

`python -m tests.raft.log.golden` rewrites the files; review the diff. A case is a function that prepares a
directory and returns the error of opening it.
"""

import pathlib
import re
import tempfile
from collections.abc import Callable, Mapping

GOLDEN = pathlib.Path(__file__).with_name("golden_errors")

Case = Callable[[pathlib.Path], str]


def error_text_of(case: Case, directory: pathlib.Path) -> str:
    text = case(directory).replace(str(directory), "DIR")
    return re.sub(r"held by process \d+", "held by process PID", text) + "\n"


def expected(name: str) -> str:
    return (GOLDEN / f"log-{name}.txt").read_text()


def rewrite(cases: Mapping[str, Case]) -> None:
    for name, case in cases.items():
        with tempfile.TemporaryDirectory() as directory:
            (GOLDEN / f"log-{name}.txt").write_text(error_text_of(case, pathlib.Path(directory)))


if __name__ == "__main__":
    from tests.raft.log import damaged_logs, directories

    rewrite(damaged_logs.REFUSALS)
    rewrite(directories.REFUSALS)
