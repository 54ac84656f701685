"""What the end of a log of Kafka's broker shows, which is only an offset and an epoch."""

import pytest

from quorate.raft.core.epochs import EpochHistory
from quorate.raft.core.log_interface import EpochStart
from quorate.raft.core.safeguards.reverted_log import has_kept_its_voters, lacks_record
from quorate.raft.core.state import LogState
from quorate.raft.core.voters import VoterHistory
from tests.raft.log.building import point, voters


def log_with(voters_at=(), last_epoch=5, snapshots=((10, 2),)):
    """Epoch 2 ends at offset 20, epoch 3 at 30, and the log at 40."""
    return LogState(
        start=10,
        end=point(40, last_epoch),
        epochs=EpochHistory.of([EpochStart(2, 10), EpochStart(3, 20), EpochStart(last_epoch, 30)]),
        snapshots=tuple(point(*one) for one in snapshots),
        voters=VoterHistory.of((offset, voters(*ids)) for offset, ids in voters_at),
        flushed_end=40,
    )


@pytest.mark.parametrize("snapshots", [((10, 2),), ((25, 3),)])
@pytest.mark.parametrize("end", [(0, 0), (5, 1), (10, 2), (20, 2), (21, 3), (40, 5), (50, 5), (50, 6)])
def test_a_prefix_or_a_continuation_is_no_contradiction(end, snapshots):
    assert not lacks_record(log_with(snapshots=snapshots), 40, point(*end))


@pytest.mark.parametrize("end", [(21, 2), (900, 2), (20, 3), (31, 4), (5, 3), (15, 1)])
def test_another_epoch_at_an_offset_is_a_contradiction(end):
    assert lacks_record(log_with(), 40, point(*end))


def test_an_uncertain_end_of_the_log_contradicts_nothing():
    assert not lacks_record(log_with(), 30, point(35, 3))
    assert not lacks_record(log_with(), 0, point(35, 2))


def test_a_log_from_before_a_recovery_or_an_import_is_not_judged():
    assert not lacks_record(log_with(last_epoch=1003), 40, point(35, 3))


@pytest.mark.parametrize(
    ("voters_at", "has_kept"),
    [
        pytest.param([(9, [1]), (35, [1, 2])], True, id="grown"),
        pytest.param([(9, [1, 2]), (15, [1])], True, id="removed in an earlier epoch"),
        pytest.param([(9, [1, 2]), (28, [1])], False, id="a leader may have removed itself"),
        pytest.param([(9, [1, 2]), (35, [1])], False, id="removed later"),
        pytest.param([(35, [1])], False, id="Kafka's static quorum"),
    ],
)
def test_a_former_voter_may_have_been_kafkas_leader(voters_at, has_kept):
    assert has_kept_its_voters(log_with(voters_at), point(33, 3)) is has_kept
