"""The search for one change describes few steps, and finds what the whole history has."""

import pytest

from quorate.history import replay
from quorate.history.replay import History
from quorate.history.single_change import ChangeSearch, note_later_step, single_change
from quorate.metadata import records as r
from tests.history.logs import Log, config


def eventful_log() -> Log:
    log = Log()
    for number in range(3):
        log.create("orders", 3)
        log.write(config("orders", "retention.ms", str(number)), config("orders", "retention.ms", "9"))
        log.acl("orders", f"User:app-{number}")
        log.create(f"other-{number}")
        log.write(config(f"other-{number}", "flush.ms", "1"))
        log.write(r.NoOpRecord())
        log.fence(101)
        log.write(r.BeginTransactionRecord(), config("orders", "flush.ms", str(number)))
        log.write(config("orders", "segment.ms", "100000"))
        log.write(r.AbortTransactionRecord() if number == 1 else r.EndTransactionRecord())
        log.elect(1 + number % 2, 2 - number % 2)
        log.quota("alice", 1.0 + number)
        log.start_broker(101)
        log.write(*(r.RemoveAccessControlEntryRecord(id=id) for id in log.image().acls.by_id))
        log.delete("orders")
    return log


def searched(log: Log, offset: int) -> ChangeSearch:
    search = ChangeSearch(offset)
    assert all(map(search.take, log.batches))
    return search


def test_every_offset_gives_the_change_of_the_whole_history():
    log, steps = eventful_log(), []
    history = History(0, on_step=lambda before, step: steps.append((before, step)))
    for batch in log.batches:
        history.add(batch)

    for offset in range(log.end):
        search = searched(log, offset)

        assert search.current.same_metadata(history.image())
        found = [index for index, (_, step) in enumerate(steps) if step.first <= offset <= step.last]
        if not found:
            assert search.change is None
            continue
        before, step = steps[found[0]]
        expected, change = single_change(before, step), search.change
        for later in steps[found[0] + 1 :]:
            note_later_step(expected, *later)
        assert (change.offset, change.subjects, change.acls) == (step.first, expected.subjects, expected.acls)
        assert (change.previous, change.changed_again) == (expected.previous, expected.changed_again)
        assert change.before.same_metadata(expected.before)
        before_batch = next(state for state, other in steps if other.batch_last == step.batch_last)
        assert search.earlier.same_metadata(before_batch.image)


@pytest.mark.parametrize("others", [1, 50])
def test_other_topics_add_no_described_step(monkeypatch, others):
    log = Log()

    def change_other_topics(prefix):
        for number in range(others):
            log.create(f"{prefix}-{number}")
            log.write(config(f"{prefix}-{number}", "flush.ms", "1"))
            log.write(log.change(f"{prefix}-{number}", 0, leader=102))

    log.create("orders")
    change_other_topics("earlier")
    offset = log.write(config("orders", "retention.ms", "1"))
    change_other_topics("later")
    again = log.write(config("orders", "retention.ms", "2"))
    described, changes_between = [], replay.changes_between

    def noting(before, after, *others):
        if after.image is not before.image:
            described.append(after.image.offset)
        return changes_between(before, after, *others)

    monkeypatch.setattr(replay, "changes_between", noting)
    searched(log, offset)

    assert described == [offset, again]
