"""Replaces the damaged records and snapshots that a running replica's reads have found (pure).

The replica has the state in memory, so it writes a new snapshot unless it has an intact one beyond the damage. Then it
drops the damaged part, and offers that snapshot to the readers. Nothing searches for damage: it is found by the reads
that serve other replicas.
"""

from collections.abc import Callable

from quorate.metadata.ids import LOG_START, Offset
from quorate.raft.core.damage import Damage, DamagedRecords
from quorate.raft.core.events import DamageReplaced, Event
from quorate.raft.core.log_interface import Log
from quorate.raft.core.state import CoreState


class DamageRepair:
    """Reports the damage of a replica's log, and decides what replaces it."""

    def __init__(
        self, core: CoreState, log: Log, submit: Callable[[Event], None], warn: Callable[[str], None]
    ) -> None:
        self._core = core
        self._log = log
        self._submit = submit
        self._warn = warn
        self._reported: tuple[Damage, ...] = ()

    def warn_of_skipped_damage(self) -> None:
        for damage in self._log.damage.at_start:
            self._warn(
                f"{damage}. Nothing is lost: this node starts from a later snapshot, and its log begins at offset "
                f"{self._core.log.start}. Check the disk"
            )

    def advance(self, applied: Offset) -> bool:
        """Asks the core to drop the damage that a snapshot replaces. Returns whether the rest needs a new snapshot.

        Raises:
            DamagedRecords: the state lacks a damaged record, so nothing here can replace it. The node must exit,
                because as the leader it would keep the other voters waiting for that record for ever.
        """
        known, needs_snapshot = self._log.damage, False
        unrepaired = known.unrepaired
        intact = [snapshot for snapshot in self._log.summary().snapshots if not known.has_snapshot(snapshot)]
        state_end = max(applied, (self._core.log.newest_snapshot or LOG_START).offset)
        for damage in unrepaired:
            if damage.snapshot_id is None and damage.offset >= state_end:
                raise DamagedRecords(str(damage))
            if not any(damage is reported for reported in self._reported):
                self._warn(f"{damage}. This node replaces it with a snapshot of its state. Check the disk")
            replacement = next((snapshot for snapshot in intact if snapshot.offset > damage.offset), None)
            if replacement is None:
                needs_snapshot = True
            elif replacement in self._core.log.snapshots:  # otherwise the core is about to hear of it
                self._submit(DamageReplaced(replacement, damage.snapshot_id))
        self._reported = unrepaired
        return needs_snapshot
