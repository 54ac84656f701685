"""Corners of fetching that simulated worlds found: each test is what is left of a seed."""

import attrs

from quorate.metadata.ids import Offset, OffsetAndEpoch
from quorate.raft.core.events import RetentionReached, SnapshotCreated, TimePassed
from quorate.raft.core.messages import FetchResponse
from tests.paper.rig import LOG, CoreRig


def leader_with_a_late_start() -> CoreRig:
    """Epoch 3 up to 10, then epoch 4; two snapshots of epoch 4 made it forget everything below 12."""
    rig = CoreRig()
    rig.become_leader()
    rig.propose(1)
    rig.propose(1)
    rig.propose(1)
    rig.flushed()
    rig.fetch(2)
    for end in (12, 13):
        rig.step(SnapshotCreated(OffsetAndEpoch(Offset(end), rig.epoch)))
    rig.step(RetentionReached(rig.core.log.snapshots[0]))
    assert rig.core.log.start == 12
    return rig


def test_a_replica_that_diverged_before_the_log_start_gets_a_snapshot() -> None:
    """A leader of epoch 3 that wrote alone, beyond where our log starts: no diverging epoch could make it cut anything,
    so it would ask, and be told the same, for ever."""
    rig = leader_with_a_late_start()

    rig.fetch(3, offset=20, last_epoch=LOG.epoch)

    answer = rig.answered(FetchResponse)
    assert answer.snapshot_id == OffsetAndEpoch(Offset(13), rig.epoch)
    assert answer.diverging is None


def test_a_replica_in_the_epoch_of_the_log_start_gets_the_diverging_offset() -> None:
    rig = leader_with_a_late_start()
    end = rig.core.log.end

    rig.fetch(3, offset=end.offset + 5, last_epoch=end.epoch)

    answer = rig.answered(FetchResponse)
    assert answer.snapshot_id is None
    assert answer.diverging == end


def test_a_sole_voter_without_flushes_commits_on_append() -> None:
    """No flush will end that could tell it later."""
    rig = CoreRig(voters=(1,))
    rig.core.config = attrs.evolve(rig.core.config, durable=False)
    rig.step(TimePassed(), later_ms=10_000)
    assert rig.role == "leader"
    assert rig.core.high_watermark == rig.core.log.end.offset

    rig.propose(1)

    assert rig.last.committed == rig.core.log.end.offset
