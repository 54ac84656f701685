"""Each command that rewrites a directory, on ext4 and xfs, with a power cut at its flushes and after its end."""

import collections
import contextlib
import random
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio

from tests.machine import replay
from tests.machine.commands import jobs, kafka_start
from tests.machine.commands.cases import Case, State
from tests.machine.commands.kafka_cases import BOTH_START, SwapCase, TakeOver
from tests.machine.commands.quorate_cases import SetAsideController

pytestmark = pytest.mark.full

DISKS_AT_LEAST = 20
"""For each case and file system."""


def one_cut_for_each_flush(recording: replay.Recording) -> list[replay.Cut]:
    """Keeps a random part of the unflushed blocks at each flush, and none of them at the beginning and the end.

    It omits ext4's commit blocks, each of which is flushed alone. The cuts beside one lose it and keep it. A short
    command gets further cuts.
    """
    cuts, intervals = replay.choose_cuts(recording, at_least=DISKS_AT_LEAST), recording.intervals
    last_of_each = {cut.interval: cut for cut in cuts}
    chosen = {cuts[0], replay.Cut(len(intervals) - 1, ())} | {
        cut
        for number, cut in last_of_each.items()
        if recording.file_system != "ext4" or len(intervals[number].blocks) != 1
    }
    others = [cut for cut in cuts if cut not in chosen]
    random.Random(0).shuffle(others)
    return [*chosen, *others][: max(len(chosen), DISKS_AT_LEAST)]


def judged_crashes(disks, case: Case, recording: replay.Recording) -> Iterator[tuple[replay.Crash, State]]:
    """Yields each replayed disk with its state. Equal files are judged once."""
    states = {}
    with contextlib.closing(replay.crashes(disks, recording, one_cut_for_each_flush(recording))) as crashes:
        for crash in crashes:
            reports = tuple(kind for kind, _ in crash.reports)
            if (key := (crash.digest, reports)) not in states:
                try:
                    states[key] = case.judge(crash.folder, reports)
                except AssertionError as error:
                    error.add_note(f"after {crash.cut}, whose files are in {crash.folder}")
                    raise
            yield crash, states[key]


@pytest.fixture(scope="module")
def tried_with_kafka() -> set[tuple[str, frozenset[kafka_start.Obstacle]]]:
    """The kinds of directories on which a real Kafka controller has been started."""
    return set()


def compare_with_real_kafka(case: SwapCase, files: Path, tried: set, home: Path) -> Iterator[str]:
    """Starts a Kafka controller on the files if they are of a new kind, and yields the result."""
    obstacles = kafka_start.obstacles(files / case.host.kafka.relative_to(case.root))
    if (case.command, obstacles) not in tried:
        tried.add((case.command, obstacles))
        case.load(files)
        settings = case.host.settings | {"log.dirs": str(case.host.kafka)}
        starts = trio.run(kafka_start.controller_starts, settings, home / str(len(tried)))
        assert starts == (not obstacles), f"see {home}"
        invalid = ", ".join(sorted(obstacle.value for obstacle in obstacles))
        yield "a real Kafka controller " + ("starts" if starts else f"exits (unusable: {invalid})")


@pytest.mark.parametrize("file_system", replay.FILE_SYSTEMS)
def test_a_cut_leaves_a_whole_state_that_a_repetition_finishes(
    disks, case, old_files, file_system, tmp_path, tried_with_kafka, summary
):
    recording = replay.record(disks, tmp_path, file_system, *case.job(), files=old_files)
    states, kafka_results = collections.Counter(), []

    for crash, state in judged_crashes(disks, case, recording):
        states[state] += 1
        if isinstance(case, SwapCase):
            kafka_results += compare_with_real_kafka(case, crash.folder, tried_with_kafka, tmp_path / "kafka")

    counts = ", ".join(f"{states[state]} {state.value}" for state in State)
    title = f"{case.command} ({type(case).__name__}) on {file_system}"
    summary("\n    ".join([f"{title}: {states.total()} disks; {counts}", *kafka_results]))
    # On xfs, that case writes too few blocks for so many different disks. The command's other case has enough.
    assert states.total() >= DISKS_AT_LEAST or isinstance(case, SetAsideController)
    assert states[State.OLD]
    assert states[State.NEW]


@pytest.mark.parametrize("kind", [TakeOver])
def test_the_suite_fails_with_two_steps_of_a_take_over_exchanged(disks, case, old_files, tmp_path, summary):
    _, *arguments = case.job()
    recording = replay.record(
        disks, tmp_path, "ext4", jobs.run_with_exchanged_steps, *arguments, files=old_files
    )

    with pytest.raises(AssertionError, match=BOTH_START) as failure:
        list(judged_crashes(disks, case, recording))

    summary(f"take-over with steps 3 and 6 exchanged: fails with {str(failure.value).splitlines()[0]!r}")
