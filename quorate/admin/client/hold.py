"""The broker settings that delay compaction and deletion until an offline migration is verified (pure)."""

from typing import Final

HOLD_MS: Final = 3_600_000
HOLD: Final = {
    "log.cleaner.backoff.ms": "the first compaction waits an hour, for `verify`",
    "log.segment.delete.delay.ms": "a segment that retention removes stays on the disk for an hour, for `verify`",
}
"""The keys that `prepare` raises to `HOLD_MS`.

The cleaner's first pass finds nothing, because high watermarks are not loaded yet; then it backs off. Only
log.initial.task.delay.ms would delay the first retention check, and it delays flushes and checkpoints too. So retention
runs, and `undeletion` brings back what it has renamed.
"""
