"""Planted bugs in the file-based log, which the simulator's disks do not use. See `planted_bugs`."""

import random
from bisect import bisect_right
from collections.abc import Iterator
from typing import Final
from unittest.mock import patch

from quorate.metadata.ids import Offset
from quorate.raft.log.errors import CorruptLog
from quorate.raft.log.recovery import _Surveyor
from quorate.raft.log.segment import Segment
from tests.raft.log.crash_script import Expected, Script, check_log_is_usable, check_recovered_log
from tests.raft.log.faulty_files import FaultyFiles, ProcessEnds
from tests.sim.damage import damaged_files
from tests.sim.planted_bugs import planted

CRASHES: Final = 40
"""The number of crashes per seed. Each interrupts the same script at a random file operation."""
STEPS: Final = 30


def files_and_crashes(seed: int) -> str | None:
    """Runs the real log through simulated power failures, and describes the first incorrect recovery, if any."""
    whole = FaultyFiles()
    Script(seed, whole, Expected()).run(STEPS)
    rng = random.Random(f"cuts {seed}")
    for _ in range(CRASHES):
        files, known = FaultyFiles(), Expected()
        stop = files.stop_at = rng.randint(1, whole.operations)
        try:
            Script(seed, files, known).run(STEPS)
        except ProcessEnds:
            files.crash(rng)
        try:
            log = check_recovered_log(files, known)
            check_log_is_usable(files, known, log, seed)
        except (AssertionError, KeyError, CorruptLog) as wrong:
            return f"a crash at operation {stop} leaves a log that is not what was promised: {wrong!r}"
    return None


@planted(
    "Truncated records return after a restart (etcd#22442).",
    within=5,
    trial=files_and_crashes,
)
def truncated_tail_comes_back() -> Iterator[None]:
    def cut(segment: Segment, position: int, end: Offset) -> None:
        segment.size, segment.end_offset = position, end
        keep = bisect_right(segment._positions, position - 1)
        del segment._offsets[keep:]
        del segment._positions[keep:]

    with patch.object(Segment, "truncate", cut):
        yield


@planted(
    "A voter starts after damage in a record that its newest snapshot lacks.",
    within=10,
    trial=damaged_files,
)
def start_after_damage_in_a_needed_record() -> Iterator[None]:
    with patch.object(_Surveyor, "_refuse_lost", lambda surveyor, end: None):
        yield
