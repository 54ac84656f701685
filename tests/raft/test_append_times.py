"""The append time before an offset is the same in a log and in its snapshot, or it is unknown."""

import pytest

from quorate.metadata.ids import Epoch, Offset
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.append_times import INSIDE_A_BATCH, AppendTimes, append_time_before
from quorate.raft.core.messages import UNKNOWN_TIME
from quorate.raft.core.voters import VoterHistory
from quorate.raft.log.memory import MemoryLog
from quorate.raft.snapshot_writer import snapshot_batches
from quorate.raft.state_machine import SnapshotSource


def append(log: MemoryLog, time_ms: int) -> None:
    base = log.summary().end.offset
    log.append(
        [RecordBatch.seal([NoOpRecord()] * 2, base_offset=base, epoch=Epoch(1), append_time_ms=time_ms)],
        Offset(0),
    )
    log.flush()


@pytest.fixture
def log() -> MemoryLog:
    made = MemoryLog()
    append(made, 100)
    append(made, 200)
    return made


def test_only_the_end_of_a_batch_has_a_time(log):
    found = [append_time_before(log, Offset(offset)) for offset in range(-1, 6)]

    assert found == [UNKNOWN_TIME, UNKNOWN_TIME, INSIDE_A_BATCH, 100, INSIDE_A_BATCH, 200, UNKNOWN_TIME]


@pytest.mark.parametrize("appended_ms", [200, UNKNOWN_TIME], ids=["exact", "earlier release"])
def test_the_time_of_a_leaders_state_is_never_taken_for_that_of_the_batch(log, appended_ms):
    end = log.summary().end
    writer = log.new_snapshot(end)
    for batch in snapshot_batches(
        VoterHistory.of(()), SnapshotSource(end, 199, iter(())), appended_ms=appended_ms
    ):
        writer.append(batch)
    writer.finish()
    log.drop_prefix(end.offset, ())

    assert log.summary().start == end.offset
    assert append_time_before(log, end.offset) == appended_ms


def test_a_remembered_time_ends_with_a_truncation(log):
    times = AppendTimes(log)
    assert times.before(Offset(4), generation=0) == 200

    log.truncate_to(Offset(2))
    append(log, 300)

    assert times.before(Offset(4), generation=1) == 300
