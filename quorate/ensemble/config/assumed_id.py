"""Holds the id from a container's ZOO_MY_ID until the start's checks have passed, and then writes `myid` (shell)."""

from pathlib import Path
from typing import Final

from quorate.metadata.files import failing_storage

ASSUMED_IDS: Final[dict[Path, str]] = {}
"""The id that this process uses for each `myid` file that has not been written yet."""


def write_assumed_id() -> None:
    while ASSUMED_IDS:
        path, text = ASSUMED_IDS.popitem()
        with failing_storage("Writing the file myid", path.parent):
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(f"{text}\n")
