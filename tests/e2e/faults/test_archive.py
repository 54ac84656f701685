"""Putting the log together from the batches that any node has or had."""

import pytest

from tests.e2e.faults.archive import Gap, whole_log
from tests.raft.log.building import batch


def copies(**logs):
    return [(name, one) for name, log in logs.items() for one in log]


def test_the_archive_joins_the_log_parts_of_several_nodes() -> None:
    log = [batch(0), batch(2), batch(4, 2), batch(6, 2)]

    assert whole_log(copies(one=log[2:], two=log[:1], three=log[1:3])) == log


def test_the_archive_omits_a_longer_tail_of_an_earlier_leader() -> None:
    log = [batch(0), batch(2, 2)]

    assert whole_log(copies(one=[batch(0), batch(2), batch(4)], two=log)) == log


def test_the_archive_omits_an_overwritten_batch_of_a_later_epoch() -> None:
    """Figure 8 of the Raft paper."""
    log = [batch(0), batch(2, 2), batch(4, 4)]

    assert whole_log(copies(one=log, two=log, three=[batch(0), batch(2, 3)])) == log


def test_a_missing_batch_is_reported() -> None:
    with pytest.raises(Gap, match="ends at offset 4"):
        whole_log(copies(one=[batch(0)], two=[batch(4)]))


def test_different_batches_of_one_offset_and_epoch_are_reported() -> None:
    with pytest.raises(Gap, match="two has another batch of epoch 1 at offset 0"):
        whole_log(copies(one=[batch(0)], two=[batch(0, mark=1)]))
