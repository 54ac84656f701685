"""Sets aside the damaged files that a node no longer needs, so that an operator can examine them.

Such a file gets the suffix `.damaged`, and no release reads a file with that name.
"""

import contextlib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorate.metadata.files import Files
from quorate.raft.log.layout import DAMAGED_SUFFIX

MAX_EARLIER_FILES: Final = 4
"""How many files from earlier damage are kept when further ones are set aside."""


def set_aside_files(files: Files, directory: Path, names: Sequence[str]) -> None:
    """Renames the files in this order, each durably. After a crash in between, the next start finds the rest again.

    Raises:
        OSError: the remaining files are unchanged.
    """
    if not names:
        return
    earlier = [name for name in files.names(directory) if name.endswith(DAMAGED_SUFFIX)]
    for name in earlier[:-MAX_EARLIER_FILES]:
        files.remove(directory / name)
    for name in names:
        with contextlib.suppress(FileNotFoundError):  # an operator may have removed it
            files.rename(directory / name, directory / (name + DAMAGED_SUFFIX))
            files.sync_directory(directory)
