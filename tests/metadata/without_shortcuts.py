"""The `quorate` command, without the shortcuts that concern a whole process. `test_shortcuts.py` runs it."""

import gc
import sys
from unittest.mock import patch

from quorate.cli import entry

_set_threshold = gc.set_threshold
_DEFAULT_THRESHOLDS = gc.get_threshold()[:2]


def _keep_default_thresholds(*wanted: int) -> None:
    """Sets only the third threshold, which is no shortcut: worker threads postpone full collections with it."""
    _set_threshold(*_DEFAULT_THRESHOLDS, *wanted[2:])


if __name__ == "__main__":
    with (
        patch("quorate.raft.core.replication.is_paced", lambda core, request: False),
        patch("quorate.metadata.system.use_one_malloc_arena", lambda: None),
        patch("quorate.server.old_objects._is_large", lambda image: False),
        patch("gc.set_threshold", _keep_default_thresholds),
    ):
        sys.exit(entry.main())
