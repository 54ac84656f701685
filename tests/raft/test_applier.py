"""What the applier tells a state machine that is behind."""

from itertools import count
from random import Random

import pytest

from quorate.metadata.errors import CannotReplay
from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.applier import Applier
from quorate.raft.core.core import RaftCore
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.events import ResponseReceived
from quorate.raft.core.messages import FetchRequest, FetchResponse, LeaderAndEpoch
from quorate.raft.core.state import LogState, QuorumConfig
from quorate.raft.limits import ReplicaLimits
from quorate.raft.log.memory import MemoryLog
from quorate.raft.snapshot_writer import SnapshotSchedule
from tests.paper.rig import CoreRig
from tests.raft.log.building import fetch_snapshot, point, snapshot_bytes
from tests.raft.node_rig import Machine


def no_ops(base: int, records: int) -> RecordBatch:
    return RecordBatch.seal(
        [NoOpRecord()] * records, base_offset=Offset(base), epoch=Epoch(1), append_time_ms=0
    )


def test_a_fetched_snapshot_ends_the_replay_of_the_log_that_it_replaces() -> None:
    log, machine, snapshot_id = MemoryLog(), Machine(), point(500, 1)
    log.append([no_ops(0, 100)], Offset(0))
    config = QuorumConfig(replica=ReplicaKey(NodeId(1)), cluster_id="c")
    core = RaftCore(config, ElectionState.primordial(), log.summary(), Random(1))
    applier = Applier(core, log, machine, SnapshotSchedule(1, 0), ReplicaLimits(), count(step=100).__next__)
    applier.committed = Offset(100)
    assert applier.run_slice()

    fetch_snapshot(log, snapshot_id, snapshot_bytes(snapshot_id))
    log.install_snapshot(snapshot_id)
    log.append([no_ops(500, 1)], Offset(500))
    core.log, applier.committed = LogState.of(log.summary()), Offset(501)
    while applier.run_slice():
        pass

    assert machine.told == ["prepares 0..100", "loaded 500@1", "committed 500..501"]


@pytest.mark.parametrize(
    ("committed", "at_the_leader", "is_current"),
    [(500, 500, True), (500, 501, False), (None, 0, False), (500, 0, False)],
    ids=["idle log", "longer log", "nothing known", "only the own snapshot is known to be committed"],
)
@pytest.mark.parametrize("is_loaded_before", [False, True])
def test_the_state_machine_is_told_when_a_snapshot_reaches_the_high_watermark(
    committed, at_the_leader, is_current, is_loaded_before
) -> None:
    log, machine, snapshot_id = MemoryLog(), Machine(), point(500, 1)
    fetch_snapshot(log, snapshot_id, snapshot_bytes(snapshot_id))
    log.install_snapshot(snapshot_id)
    config = QuorumConfig(replica=ReplicaKey(NodeId(1)), cluster_id="c")
    core = RaftCore(config, ElectionState.primordial(), log.summary(), Random(1))
    applier = Applier(core, log, machine, SnapshotSchedule(1, 0), ReplicaLimits(), lambda: 0)
    if is_loaded_before:  # A restarted node loads its own snapshot before it hears of a leader.
        applier.run_slice()
    applier.committed, core.leader_high_watermark = committed, at_the_leader

    applier.run_slice()
    applier.run_slice()

    assert (machine.told, machine.current_snapshots) == (["loaded 500@1"], is_current)


def test_the_state_machine_is_told_the_leaders_high_watermark_beyond_the_own_log() -> None:
    """Otherwise it would count as caught up after its first Fetch."""
    rig, log, told = CoreRig(election=ElectionState(Epoch(1), NodeId(2)), log=point(0, 0)), MemoryLog(), []
    machine = Machine()
    machine.on_committed = lambda batches, high_watermark: told.append(high_watermark)
    applier = Applier(rig.core, log, machine, SnapshotSchedule(1, 0), ReplicaLimits(), lambda: 0)
    ((sent, _),) = rig.sent(FetchRequest)
    leader = LeaderAndEpoch(Epoch(1), NodeId(2))
    response = FetchResponse(leader=leader, high_watermark=Offset(500), batches=(no_ops(0, 10),))

    effects = rig.step(ResponseReceived(sent.correlation, response))
    log.append(effects.append, Offset(0))
    applier.committed = effects.committed
    applier.run_slice()

    assert (applier.applied, told) == (10, [500])


def applier_before_an_unknown_record(rig, **limits):
    def cannot_replay(batches, high_watermark):
        raise CannotReplay("an unknown record")

    log, machine = MemoryLog(), Machine()
    log.append([no_ops(0, 10)], Offset(0))
    machine.on_committed = cannot_replay
    applier = Applier(rig.core, log, machine, SnapshotSchedule(1, 0), ReplicaLimits(**limits), lambda: 0)
    applier.committed = Offset(10)
    return applier


@pytest.mark.parametrize(("me", "outlives"), [(1, True), (4, False)], ids=["a voter", "a broker"])
def test_a_record_that_cannot_be_replayed_ends_the_node(me, outlives) -> None:
    applier = applier_before_an_unknown_record(CoreRig(me=me), observer_outlives_replay=outlives)

    with pytest.raises(CannotReplay):
        applier.run_slice()


def test_a_standby_outlives_such_a_record_until_it_becomes_a_voter() -> None:
    rig = CoreRig(me=4)
    applier = applier_before_an_unknown_record(rig, observer_outlives_replay=True)

    assert not applier.run_slice()
    assert (applier.applied, str(applier.halted_by)) == (0, "an unknown record")
    rig.core.log = CoreRig(me=4, voters=(1, 2, 3, 4)).core.log
    with pytest.raises(CannotReplay):
        applier.run_slice()
