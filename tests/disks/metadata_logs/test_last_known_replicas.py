"""A Kafka controller elects a last known leader only from a list of one, so it must never get a longer list."""

import random

import pytest

from quorate.disks.metadata_logs import kraft_export
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import NodeId, OffsetAndEpoch
from quorate.metadata.records import (
    NO_LEADER,
    ConfigRecord,
    FeatureLevelRecord,
    PartitionChangeRecord,
    PartitionRecord,
    TopicRecord,
)
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from quorate.metadata.records.kafka_format import decode_batches
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from tests.disks.metadata_logs.kraft_imports import VOTERS
from tests.disks.metadata_logs.swap_rig import DYNAMIC, HAND_BACK, ID, TAKE_OVER, Host

FIRST_ENTRIES = [(2,), (1,)]


@pytest.fixture
def host(tmp_path):
    """Partition 0 has its list from a snapshot's kind of record, and partition 1 from a change."""
    host = Host(tmp_path, DYNAMIC)
    host.swap(TAKE_OVER)
    offline = {"version": 2, "topic_id": ID, "replicas": (1, 2), "isr": (), "leader": NO_LEADER}
    offline |= {"directories": (ID, ID), "leader_epoch": 1, "partition_epoch": 1}
    host.append_in_quorate(
        FeatureLevelRecord(name=METADATA_VERSION, feature_level=33),
        FeatureLevelRecord(name=ELR_VERSION, feature_level=1),
        ConfigRecord(resource_type=4, resource_name="", name="min.insync.replicas", value="2"),
        TopicRecord(name="t", topic_id=ID),
        PartitionRecord(partition_id=0, last_known_elr=(2, 1), **offline),
        PartitionRecord(partition_id=1, **offline),
        PartitionChangeRecord(version=2, topic_id=ID, partition_id=1, last_known_elr=(1, 2)),
    )
    assert last_known_in(host.quorate) == [(2, 1), (1, 2)]
    return host


def last_known_in(directory):
    topic = LogFiles.at(directory).image().topics.by_name("t")
    return [partition.last_known_elr for _, partition in topic.partitions()]


def test_a_hand_back_keeps_only_the_last_leader(host):
    host.swap(HAND_BACK)

    assert last_known_in(host.kafka) == FIRST_ENTRIES


def test_an_export_keeps_only_the_last_leader(host, tmp_path):
    node = {"node_id": NodeId(12), "rng": random.Random(1)}

    kraft_export.export_dynamic(host.quorate, tmp_path / "dynamic", listener="C", initial=VOTERS, **node)
    kraft_export.export_static(host.quorate, tmp_path / "static", voter_ids=[NodeId(12)], **node)

    assert last_known_in(tmp_path / "dynamic") == last_known_in(tmp_path / "static") == FIRST_ENTRIES


def test_a_snapshot_for_a_kafka_node_has_only_the_last_leader(host):
    image = LogFiles.at(host.quorate).image()
    stored = sealed(OffsetAndEpoch(image.offset + 1, image.provenance.epoch), image, None)

    batches = decode_batches(b"".join(snapshot_in_kafka_format(stored)))

    partitions = [record for batch in batches for record in batch.records if type(record) is PartitionRecord]
    assert [partition.last_known_elr for partition in partitions] == FIRST_ENTRIES
