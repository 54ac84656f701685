"""The judge of mixed quorums notices what it is there for."""

import pytest

from tests.e2e.mixed.judge import CommittedLog, faults_in
from tests.raft.log.building import batch


def test_logs_that_begin_later_or_have_an_uncommitted_tail_are_equal() -> None:
    log = CommittedLog()
    log.add("first", [batch(0), batch(2), batch(4)], end=4)

    log.add("second", [batch(2), batch(4, mark=1)], end=4)

    assert log.comparisons == 1


@pytest.mark.parametrize(
    ("batches", "verdict"),
    [
        ([batch(0), batch(2, mark=1), batch(4)], "second and first differ at offset 2"),
        ([batch(0), batch(2, epoch=2), batch(4)], "second and first differ at offset 2"),
        ([batch(0), batch(4)], "has a gap at offset 2"),
        ([batch(0), batch(2)], "ends at offset 4"),
        ([], "ends at offset None"),
    ],
)
def test_a_log_with_another_or_a_missing_batch_is_rejected(batches, verdict: str) -> None:
    log = CommittedLog()
    log.add("first", [batch(0), batch(2), batch(4)], end=6)

    with pytest.raises(AssertionError, match=verdict):
        log.add("second", batches, end=6)


def test_an_error_counter_above_zero_is_a_fault() -> None:
    lines = ["counter MetadataErrorCount 0", "INFO Replayed a record", "counter MetadataErrorCount 10"]

    assert faults_in(lines) == ["counter MetadataErrorCount 10"]
