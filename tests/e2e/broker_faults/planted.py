"""`python planted.py BUG WORD…` is `quorate WORD…` with a bug that the suite must notice."""

import sys
from typing import Final
from unittest import mock

from quorate.cli.entry import main
from quorate.controller.engine.early_fencing import evidence
from quorate.controller.handlers import partition_change

SEEDS: Final = {"refilled-isr": 4680, "no-proof": 2366}
"""For each bug, a seed whose first round shows it, and passes without it."""
_STILL_IN_SYNC: Final = partition_change._still_in_sync


def launcher(bug: str) -> tuple[str, ...]:
    return (sys.executable, "-P", __file__, bug)


def _refilled_isr(partition, target, may_lead, served_until):
    """When a leader fails, every running replica counts as in sync."""
    if may_lead(partition.leader):
        return _STILL_IN_SYNC(partition, target, may_lead, served_until)
    return tuple(filter(may_lead, partition.replicas))


_PATCHES: Final = {
    "refilled-isr": mock.patch.object(partition_change, "_still_in_sync", _refilled_isr),
    "no-proof": mock.patch.object(evidence, "is_proven", return_value=True),
}

if __name__ == "__main__":
    with _PATCHES[sys.argv.pop(1)]:
        sys.exit(main())
