"""Hand-made metadata directories for the tests of offline commands."""

import random
import shutil
import uuid
from concurrent.futures import ThreadPoolExecutor

import trio

from quorate.history.moments import Moment
from quorate.history.reader import LogReader
from quorate.history.stored_log import StoredLog
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch
from quorate.metadata.records import (
    FeatureLevelRecord,
    LeaderChangeRecord,
    NoOpRecord,
    RecoveryStateRecord,
    TopicRecord,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.reporting import CollectedWarnings
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory, open_directory
from quorate.raft.log.segments import LogConfig
from quorate.raft.log.snapshot_format import SnapshotComposer

CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"
WALL_MS = 1_700_000_000_000


def topic(name):
    return TopicRecord(name=name, topic_id=uuid.uuid5(uuid.NAMESPACE_DNS, name))


def recovery_state(version):
    """The record of a finished recovery."""
    return RecoveryStateRecord(
        version=version,
        first_offset=1,
        former_voters=1,
        known_at_ms=WALL_MS,
        highest_epoch=0,
        highest_producer_id=0,
        highest_broker_epoch=0,
        first_epoch=10_000,
        is_raised=True,
    )


def image_at(path, offset):
    """The image that `quorate image --offset` shows. It runs in a thread, so that async tests can call it too."""
    reader = LogReader(StoredLog.at(path), CollectedWarnings())
    with ThreadPoolExecutor(1) as thread:
        return thread.submit(trio.run, reader.at, Moment(offset)).result().image


BATCHES = (
    (FeatureLevelRecord(name="metadata.version", feature_level=21),),
    (topic("a"), topic("b")),
    (NoOpRecord(),),
    (topic("c"),),
)
ENDS = (2, 4, 5, 6)
"""The end offset of each batch. Offset 0 has the LeaderChange record."""
_SMALL = LogConfig(preallocate_bytes=1 << 17, reserve_bytes=4096)
"""Each opening reads all preallocated bytes."""


class Disk:
    """A formatted directory with a log: one control batch, then `BATCHES`."""

    def __init__(self, path, *, batches=BATCHES, port=9093, cluster_id=CLUSTER):
        self.path = path
        self.epoch = Epoch(1)
        plan = FormatPlan(
            directory=path,
            cluster_id=cluster_id,
            node_id=NodeId(1),
            listener="CONTROLLER",
            is_controller=True,
            quorum=Quorum.STANDALONE,
            endpoint=Endpoint("CONTROLLER", "localhost", port),
        )
        format_directory(plan, random.Random(1))
        self.lead(1)
        for records in batches:
            self.write(records)

    @classmethod
    def copy_of(cls, other, path):
        """A copy of the directory, which can then diverge."""
        made = cls.__new__(cls)
        shutil.copytree(other.path, path)
        made.path, made.epoch = path, other.epoch
        return made

    def lead(self, epoch):
        """Makes the node the leader of an epoch: writes its election state and a LeaderChange record."""
        self.epoch = Epoch(epoch)
        opened = open_directory(self.path, node_id=NodeId(1), is_controller=True, log_config=_SMALL)
        opened.elections.write(ElectionState(self.epoch, leader_id=NodeId(1)))
        opened.close()
        leader = LeaderChangeRecord(version=1, leader_id=1, voters=(), granting_voters=())
        self.write([leader], control=True)

    def write(self, records, *, control=False):
        with self.opened() as log:
            self.append(log, records, control=control)

    def opened(self):
        return _Opened(self.path)

    def append(self, log, records, *, control=False):
        end = log.summary().end.offset
        batch = RecordBatch.seal(
            records, base_offset=end, epoch=self.epoch, append_time_ms=WALL_MS + end, is_control=control
        )
        log.append([batch], flushed_to=end)
        log.flush()

    def snapshot(self, log, end, records, **header):
        """A whole snapshot with these records, right or wrong."""
        snapshot_id = OffsetAndEpoch(Offset(end), Epoch(1))
        composer = SnapshotComposer(snapshot_id, wall_ms=WALL_MS)
        writer = log.new_snapshot(snapshot_id)
        writer.append(composer.header(last_contained_log_timestamp=WALL_MS + end - 1, **header))
        for batch in composer.data(records):
            writer.append(batch)
        writer.append(composer.footer())
        writer.finish()

    @property
    def segment(self):
        return self.path / "00000000000000000000.log"


class _Opened:
    def __init__(self, path):
        self._directory = open_directory(path, node_id=NodeId(1), is_controller=True, log_config=_SMALL)

    def __enter__(self):
        return self._directory.log

    def __exit__(self, *_):
        self._directory.close()
