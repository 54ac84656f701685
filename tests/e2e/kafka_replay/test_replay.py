"""Kafka's controller replays the logs of the controller's model, and notices planted faults in them."""

import pathlib
import uuid

import pytest

from quorate.metadata.records import PartitionChangeRecord, ProducerIdsRecord
from quorate.metadata.records.batch import RecordBatch
from tests.controller.model import histories
from tests.controller.stepped_controller import data_batch
from tests.e2e.conftest import needs
from tests.e2e.kafka_replay import judge, saved_logs
from tests.rigs.sizes import size

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

_HISTORIES = size(5, full=100)


def _with(log: list[RecordBatch], *records) -> list[RecordBatch]:
    return [*log, data_batch(log[-1].end_offset, log[-1].epoch, records)]


def _producer_ids(next_id: int) -> ProducerIdsRecord:
    return ProducerIdsRecord(broker_id=1, broker_epoch=1, next_producer_id=next_id)


def _plant_faults(log: list[RecordBatch], saved: pathlib.Path) -> None:
    saved_logs.save_log(_with(log, _producer_ids(2_000), _producer_ids(1_000)), saved / "ids-go-back")
    change = PartitionChangeRecord(partition_id=0, topic_id=uuid.UUID(int=77), leader=1)
    saved_logs.save_log(_with(log, change), saved / "unknown-topic")
    saved_logs.save(_with(log, _producer_ids(2_000)), saved / "wrong-snapshot")
    saved_logs.save_log(_with(log, _producer_ids(1_000)), saved / "wrong-snapshot")


def test_kafkas_controller_has_faults_only_where_they_are_planted(tmp_path: pathlib.Path) -> None:
    needs("javac")
    needs("mvn")
    for seed in range(_HISTORIES):
        saved_logs.save_history(seed, tmp_path)
    _plant_faults(histories.run(0), tmp_path)

    verdicts = judge.replay(tmp_path)

    ids_go_back = "\n".join(verdicts.pop("ids-go-back").faults)
    assert "controller: Unable to apply ProducerIdsRecord" in ids_go_back
    assert "loader" not in ids_go_back, "a broker accepts this record"
    unknown_topic = "\n".join(verdicts.pop("unknown-topic").faults)
    assert "controller: Unable to apply PartitionChangeRecord" in unknown_topic
    assert "loader: Error loading metadata log record" in unknown_topic
    assert "the image differs" in "\n".join(verdicts.pop("wrong-snapshot").faults)
    assert len(verdicts) == _HISTORIES
    assert all(verdict.records and verdict.snapshots for verdict in verdicts.values())
    assert not any(verdict.faults for verdict in verdicts.values()), judge.summary(verdicts)
