"""A snapshot that arrives between two slices."""

from itertools import count
from random import Random

from quorate.metadata.ids import Epoch, NodeId, Offset, ReplicaKey
from quorate.metadata.raft.applier import Applier
from quorate.metadata.raft.core.core import LogState, QuorumConfig, RaftCore
from quorate.metadata.raft.core.election_state import ElectionState
from quorate.metadata.raft.core.snapshots import SnapshotSchedule
from quorate.metadata.raft.log.memory import MemoryLog
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import RecordBatch
from tests.metadata.raft.log.building import fetch_snapshot, point, snapshot_bytes
from tests.metadata.raft.node_rig import Machine


def no_ops(base: int, records: int) -> RecordBatch:
    return RecordBatch.seal(
        [NoOpRecord()] * records, base_offset=Offset(base), epoch=Epoch(1), append_time_ms=0
    )


def test_a_fetched_snapshot_ends_the_replay_of_the_log_that_it_replaces() -> None:
    log, machine, snapshot_id = MemoryLog(), Machine(), point(500, 1)
    log.append([no_ops(0, 100)], Offset(0))
    config = QuorumConfig(replica=ReplicaKey(NodeId(1)), cluster_id="c")
    core = RaftCore(config, ElectionState.primordial(), log.summary(), Random(1))
    applier = Applier(core, log, machine, SnapshotSchedule(1, 0), None, count(step=100).__next__)
    applier.committed = Offset(100)
    assert applier.run_slice()

    fetch_snapshot(log, snapshot_id, snapshot_bytes(snapshot_id))
    log.install_snapshot(snapshot_id)
    log.append([no_ops(500, 1)], Offset(500))
    core.log, applier.committed = LogState.of(log.summary()), Offset(501)
    while applier.run_slice():
        pass

    assert machine.told == ["prepares 0..100", "loaded 500@1", "committed 500..501"]
