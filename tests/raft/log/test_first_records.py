"""The records that the caller of a format passes, and the records of another state machine."""

import os
import random
from pathlib import Path

import attrs

from quorate.metadata.ids import Epoch, OffsetAndEpoch
from quorate.metadata.records import FeatureLevelRecord, OpaqueRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import format_records
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log.directory import (
    Quorum,
    format_directory,
)
from quorate.raft.log.layout import (
    BOOTSTRAP,
)
from quorate.raft.log.snapshot_format import SnapshotComposer
from tests.raft.log.directories import VERSION, opened, plan


def test_format_stores_the_first_records_for_bootstrap(tmp_path: Path) -> None:
    others = (("group.version", 1), ("eligible.leader.replicas.version", 0))
    format_directory(
        attrs.evolve(plan(tmp_path), first_records=format_records(21, dict(others))), random.Random(1)
    )
    found = opened(tmp_path)

    assert found.bootstrap == (VERSION, FeatureLevelRecord(name="group.version", feature_level=1))
    found.close()


def test_a_broker_has_no_bootstrap_records(tmp_path: Path) -> None:
    broker = attrs.evolve(plan(tmp_path, Quorum.NONE), is_controller=False, endpoint=None)
    format_directory(broker, random.Random(1))
    found = opened(tmp_path, is_controller=False)

    assert found.bootstrap == ()
    assert BOOTSTRAP not in os.listdir(tmp_path)
    found.close()


def test_opaque_records_survive_a_restart_as_first_records_in_the_log_and_in_a_snapshot(tmp_path):
    first, logged, saved = (OpaqueRecord(data=data) for data in (b"first", b"\x00\xff", b""))
    format_directory(attrs.evolve(plan(tmp_path), first_records=(first,)), random.Random(1))
    before = opened(tmp_path)
    before.elections.write(ElectionState(Epoch(1)))
    before.log.append(
        [RecordBatch.seal([logged], base_offset=at, epoch=Epoch(1), append_time_ms=0) for at in (0, 1)], 0
    )
    before.log.flush()
    snapshot_id = OffsetAndEpoch(1, 1)
    composer, writer = SnapshotComposer(snapshot_id, wall_ms=0), before.log.new_snapshot(snapshot_id)
    for batch in (
        composer.header(last_contained_log_timestamp=0),
        *composer.data([saved]),
        composer.footer(),
    ):
        writer.append(batch)
    writer.finish()
    before.close()

    after = opened(tmp_path)
    in_log = [batch.records() for batch in after.log.read(1, 2, 1000)]
    in_snapshot = [
        batch.records() for batch in after.log.snapshot_records(snapshot_id) if not batch.is_control
    ]
    after.close()

    assert (after.bootstrap, in_log, in_snapshot) == ((first,), [(logged,)], [(saved,)])
