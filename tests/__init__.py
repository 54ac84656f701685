"""The tests. README.md lists the folders and says where a new test goes.

With `--dist loadfile`, each worker collects and runs only its share of the files (`rigs/split_run.py`), so the first
results come early. With `--dist worksteal`, every worker collects all files and can take over another's tests, which
suits the long slow tests.

The tests cache bytecode even if `PYTHONDONTWRITEBYTECODE` is set, because they start thousands of processes. Except in
`tests.full`, they fork nodes from `rigs/fork_server.py`, which saves their imports.
"""

import os
import pathlib
import sys
from typing import Final

# The tests start thousands of processes. Without cached bytecode, each would spend seconds compiling its imports.
os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
sys.dont_write_bytecode = False

ROOT: Final = pathlib.Path(__file__).parents[1]
"""The root of the repository."""
SOURCE: Final = ROOT / "quorate"
"""The package. Each module is below it, some through links."""
PACKAGES: Final = ("raft", "metadata", "controller", "broker", "quorate")
"""The real source folders. `rglob` follows no links, so it finds each file in them once."""
