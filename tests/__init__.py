"""The tests. README.md lists the folders and says where a new test goes."""

import pathlib
import tarfile
from typing import Final

ROOT: Final = pathlib.Path(__file__).parents[1]
"""The root of the repository."""
SOURCE: Final = ROOT / "quorate"
"""The package. Each module is below it, some through links."""
PACKAGES: Final = ("raft", "metadata", "controller", "broker", "quorate")
"""The real source folders. `rglob` follows no links, so it finds each file in them once."""


def unpack(archive: pathlib.Path, into: pathlib.Path) -> None:
    """Extracts an archive of `artefacts/`."""
    with tarfile.open(archive) as opened:
        if hasattr(tarfile, "data_filter"):  # Python 3.11 has it since 3.11.4, and later ones ask for it
            opened.extractall(into, filter="data")
        else:
            opened.extractall(into)
