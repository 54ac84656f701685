"""The tests. README.md lists the folders, says where a new test goes, and explains the split run and the fork server.

The tests cache bytecode even if `PYTHONDONTWRITEBYTECODE` is set, because they start thousands of processes.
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
