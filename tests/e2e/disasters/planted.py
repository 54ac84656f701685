"""`python planted.py BUG WORD…` is `quorate WORD…` with a bug in its recovery, which the judge must notice.

Commands and controllers all start this way, because both take part in a recovery.
"""

import inspect
import sys
from collections.abc import Callable
from typing import Any, Final
from unittest import mock

import attrs

from quorate.cli.entry import main
from quorate.controller.handlers import absence, former_isr, recovery
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.records import PartitionRecord
from quorate.procedures.recovery import disks_comparison, outdated
from quorate.raft.core.safeguards import recovery_ids


@attrs.frozen(kw_only=True)
class Bug:
    patches: tuple[Any, ...]
    seed: int
    """It passes without the bug."""
    verdict: str
    """A pattern of what the judge then says. Which client is harmed first depends on the timing."""


def _after_comparison(change: Callable[[PartitionRecord, PartitionRegistration], PartitionRecord]) -> Any:
    """A patch for what the comparison with the disks makes of each partition that the backup has."""
    compare = disks_comparison._Comparison._partition
    # If the parameter is renamed, the import fails, and so the gate notices it.
    position = list(inspect.signature(compare).parameters).index("before")

    def changed(*arguments: Any) -> PartitionRecord:
        compared, before = compare(*arguments), arguments[position]
        return compared if before is None else change(compared, before)

    return mock.patch.object(disks_comparison._Comparison, "_partition", changed)


def _with_old_epoch(compared: PartitionRecord, in_backup: PartitionRegistration) -> PartitionRecord:
    return attrs.evolve(compared, leader_epoch=in_backup.leader_epoch)


def _with_old_isr(compared: PartitionRecord, in_backup: PartitionRegistration) -> PartitionRecord:
    still_replicas = tuple(one for one in in_backup.isr if one in compared.replicas)
    return attrs.evolve(compared, isr=still_replicas or compared.isr)


BUGS: Final = {
    "producer-ids": Bug(
        patches=(mock.patch.object(recovery, "skipped_producer_ids", return_value=[]),),
        seed=2,
        verdict="new messages were acknowledged and not stored|InvalidProducerEpoch|OutOfOrderSequence",
    ),
    "leader-epochs": Bug(
        patches=(
            mock.patch.object(recovery, "raised_partitions", return_value=[]),
            _after_comparison(_with_old_epoch),
        ),
        seed=2,
        verdict="orders-1",
    ),
    "backup-isr": Bug(
        patches=(_after_comparison(_with_old_isr),),
        seed=12,
        verdict="acknowledged messages that a disk held are lost",
    ),
    "no-successor-rule": Bug(
        patches=(mock.patch.object(recovery_ids, "is_successor", return_value=False),),
        seed=13,
        verdict="old controllers run beside their successor",
    ),
    "outdated-inventory": Bug(
        patches=(mock.patch.object(outdated, "check_inventories"),),
        seed=0,
        verdict="new messages were acknowledged and not stored, in .*pair-0",
    ),
    "lost-isr-change": Bug(
        patches=(mock.patch.object(absence, "with_safe_isr", lambda image, partition: partition),),
        seed=3,
        verdict="acknowledged messages that a disk held are lost, in .*pair-0",
    ),
    "rebooted-leader": Bug(
        patches=(mock.patch.object(former_isr, "must_hold", return_value=False),),
        seed=24,
        verdict="acknowledged messages that a disk held are lost, in .*pair-0",
    ),
}


def launcher(bug: str) -> tuple[str, ...]:
    return sys.executable, "-P", __file__, bug


if __name__ == "__main__":
    for _patch in BUGS[sys.argv.pop(1)].patches:
        _patch.start()
    sys.exit(main())
