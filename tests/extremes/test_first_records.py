"""Records that no request wrote: those of `storage format`, and those of an imported log."""

import uuid

from quorate.controller.engine.events import BootstrapRead
from quorate.controller.handlers.credentials import scram_record
from quorate.disks.metadata_logs.kraft_directory import KraftPlan, make_kraft_directory
from quorate.metadata.records import ConfigRecord
from quorate.metadata.records.batch import MAX_BATCH_RECORDS, decode_batches
from quorate.metadata.records.features import format_records
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch
from quorate.raft.log.directory import first_snapshot
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from tests.controller.stepped_controller import SteppedController
from tests.disks.directories import CLUSTER
from tests.extremes import routes


def test_first_records_beyond_one_batch_become_visible_together():
    users = [
        scram_record(f"{number}", 1, salt=bytes(100_000), salted_password=bytes(32), iterations=4096)
        for number in range(100)
    ]
    stored = decode_batches(first_snapshot(None, (*format_records(), *users)))
    node = SteppedController()
    node.step(
        BootstrapRead(tuple(record for batch in stored if not batch.is_control for record in batch.records()))
    )
    node.elect(1)
    node.commit()
    node.activate()
    node.turn()

    node.commit(1)
    assert not node.controller.committed_image.features.levels
    node.commit()
    assert len(node.controller.committed_image.credentials.users()) == 100


def test_a_kafka_batch_above_the_record_limit_is_imported(tmp_path):
    settings = [
        ConfigRecord(resource_type=4, resource_name="", name=f"{number}", value="v")
        for number in range(MAX_BATCH_RECORDS)
    ]
    batch = KafkaBatch(
        base_offset=0, epoch=1, append_time_ms=0, is_control=False, records=(*format_records(), *settings)
    )
    make_kraft_directory(
        KraftPlan(
            directory=tmp_path / "kafka",
            cluster_id=CLUSTER,
            node_id=routes.NODE,
            directory_id=uuid.UUID(int=2**100),
            bootstrap=b"".join(
                snapshot_in_kafka_format(decode_batches(first_snapshot(None, format_records())))
            ),
            snapshot=None,
            log_start=0,
            log=[encode_batch(batch)],
            epochs=((1, 0),),
            epoch=1,
            static_voters=(routes.NODE,),
        )
    )

    image = routes.imported(tmp_path / "kafka", tmp_path / "quorate")

    assert len(image.configs.of(4, "")) == MAX_BATCH_RECORDS
