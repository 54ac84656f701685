"""`storage hand-back` on a log that Quorate cannot replay."""

import uuid

import pytest

from quorate.disks.metadata_logs import kraft_log
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.image import builder
from quorate.metadata.records import (
    FeatureLevelRecord,
    FeatureRange,
    PartitionChangeRecord,
    PartitionRecord,
    RemoveTopicRecord,
    TopicRecord,
    UnregisterBrokerRecord,
    codec,
)
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import LIGHTWEIGHT
from quorate.metadata.records.kafka_format import decode_batches
from quorate.raft.log.retired import TAKE_OVER
from tests.disks.metadata_logs.swap_rig import DYNAMIC, ID, STATIC, Host, assert_refused, broker, contents

ACCEPT = "--accept-unchecked-records"
INCONSISTENT = RemoveTopicRecord(topic_id=uuid.UUID(int=404))
UNKNOWN_TYPE = bytes([1, 99, 0, 0])
LIGHTWEIGHT_BROKER = broker(
    9, FeatureRange(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1)
)
FAILURES = {
    "an unknown record": lambda host: host.append_in_quorate(kafka_entry=UNKNOWN_TYPE),
    "an unknown level": lambda host: host.append_in_quorate(
        FeatureLevelRecord(name="metadata.version", feature_level=99), by_kafka=True
    ),
    "an inconsistent record of Kafka": lambda host: host.append_in_quorate(INCONSISTENT, by_kafka=True),
    "an inconsistent record of Quorate": lambda host: host.append_in_quorate(INCONSISTENT),
}


def taken_over(tmp_path, recording=STATIC):
    host = Host(tmp_path, recording)
    host.swap(TAKE_OVER)
    return host


def assert_handed_back(host, *options):
    records = contents(host.quorate)
    ran = host.hand_back("--offline", *options).checked()
    assert "cannot replay" in ran.err
    assert contents(host.kafka) == records
    return ran


@pytest.mark.parametrize("failure", FAILURES)
def test_the_whole_log_and_the_vote_are_copied(tmp_path, failure):
    host = Host(tmp_path)
    vote = host.kafka_vote()
    host.swap(TAKE_OVER)
    FAILURES[failure](host)
    host.append_in_quorate(TopicRecord(name="later", topic_id=ID))

    assert "offset 305" in assert_handed_back(host).err
    assert (kraft_log.describe(host.partition).log.end.offset, host.kafka_vote()) == (307, vote)


@pytest.mark.parametrize("step", ["load_snapshot", "add_records", "image"])
def test_a_bug_in_any_step_of_the_replay_needs_at_most_the_option(tmp_path, monkeypatch, step):
    host = taken_over(tmp_path)
    monkeypatch.setattr(builder.ImageBuilder, step, lambda *_: {}["bug"])
    if step == "add_records":
        assert_handed_back(host)
        return
    assert_refused(host, host.hand_back, ACCEPT)
    assert "may have records that only Quorate supports" in assert_handed_back(host, ACCEPT).err
    batches = decode_batches((host.kafka / "bootstrap.checkpoint").read_bytes())
    assert FeatureLevelRecord(name="metadata.version", feature_level=21) in [
        record for batch in batches for record in batch.records
    ]


@pytest.mark.parametrize("is_earlier", [True, False])
def test_a_lightweight_broker_is_refused_on_either_side_of_the_failure(tmp_path, is_earlier):
    host = taken_over(tmp_path)
    for record in (INCONSISTENT, LIGHTWEIGHT_BROKER)[:: -1 if is_earlier else 1]:
        host.append_in_quorate(record)
    assert_refused(host, lambda: host.hand_back(ACCEPT), "broker 9 is lightweight")

    host.append_in_quorate(UnregisterBrokerRecord(broker_id=9, broker_epoch=1))
    assert_handed_back(host)


def test_a_recovered_quorum_is_refused_without_any_image(tmp_path, monkeypatch):
    host = taken_over(tmp_path)
    with (host.quorate / "meta.properties").open("a") as file:
        file.write("quorate.recovery.id=AbcdefghijklmnopqrstuA\n")
    monkeypatch.setattr(builder.ImageBuilder, "load_snapshot", lambda *_: {}["bug"])
    assert_refused(host, lambda: host.hand_back(ACCEPT), "export-kraft")


def test_a_known_level_after_the_failure_is_still_compared_with_the_release(tmp_path):
    host = taken_over(tmp_path)
    host.append_in_quorate(INCONSISTENT)
    host.append_in_quorate(FeatureLevelRecord(name="metadata.version", feature_level=22))
    assert_refused(host, lambda: host.hand_back(ACCEPT), "--kafka-release")
    assert_handed_back(host, "--kafka-release", "4.0")


def test_a_feature_that_only_kafka_knows_is_a_warning(tmp_path):
    host = taken_over(tmp_path)
    host.append_in_quorate(FeatureLevelRecord(name="x.version", feature_level=1), by_kafka=True)
    assert "x.version 1" in host.hand_back().checked().err


def test_an_unfinished_job_is_refused_unless_a_later_batch_may_have_finished_it(tmp_path):
    host = taken_over(tmp_path, DYNAMIC)
    partition = PartitionRecord(
        partition_id=0, topic_id=ID, replicas=(9,), isr=(9,), leader=9, leader_epoch=0, partition_epoch=0
    )
    host.append_in_quorate(broker(9), TopicRecord(name="half", topic_id=ID), partition)
    host.append_in_quorate(INCONSISTENT)
    assert_refused(host, lambda: host.hand_back("--offline", ACCEPT), "broker 9 are only partly updated")

    host.append_in_quorate(PartitionChangeRecord(topic_id=ID, partition_id=0, leader=-1))
    assert_refused(host, lambda: host.hand_back("--offline"), ACCEPT)
    assert_handed_back(host, ACCEPT)


@pytest.mark.parametrize("by_kafka", [True, False])
def test_only_a_quorate_leader_may_have_begun_a_job_after_the_failure(tmp_path, by_kafka):
    host = taken_over(tmp_path, DYNAMIC)
    host.append_in_quorate(INCONSISTENT, by_kafka=by_kafka)
    if not by_kafka:
        assert_refused(host, lambda: host.hand_back("--offline"), ACCEPT)
    assert_handed_back(host, *[ACCEPT] * (not by_kafka))


def test_a_record_of_a_later_release_cannot_be_converted(tmp_path, monkeypatch):
    host = taken_over(tmp_path)
    host.append_in_quorate(INCONSISTENT)
    records = RecordBatch.records

    def without_the_last(batch):
        if batch.base_offset == 305:
            raise codec.MalformedRecord("unknown type")
        return records(batch)

    monkeypatch.setattr(RecordBatch, "records", without_the_last)
    assert "the release that wrote it" in host.hand_back("--dry-run").err
    assert "the release that wrote it" in host.hand_back().err
    monkeypatch.undo()
    host.open_quorate().close()
    assert LogFiles.at(host.quorate).segments
