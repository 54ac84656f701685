"""The tests. README.md lists the folders and says where a new test goes."""

import pathlib
from typing import Final

ROOT: Final = pathlib.Path(__file__).parents[1]
"""The root of the repository."""
SOURCE: Final = ROOT / "quorate"
"""The package. Each module is below it, some through links."""
PACKAGES: Final = ("raft", "metadata", "controller", "broker", "quorate")
"""The real source folders. `rglob` follows no links, so it finds each file in them once."""
