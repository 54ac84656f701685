"""Which format a node writes, and which one it sends to Kafka nodes."""

import tarfile
import uuid

import pytest

from quorate.broker.state_machine import BrokerMachine
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.image.writer import packed_snapshot_records, snapshot_records
from quorate.metadata.records import (
    KRaftVersionRecord,
)
from quorate.metadata.records.batch import decode_batches
from quorate.raft.core.voters import VoterSet, voter_entry
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.kafka_controllers.snapshots import SnapshotFromKafka
from quorate.server.snapshot_formats import in_small_batches, stored_format
from tests.compatibility.releases import RELEASES, archive
from tests.completeness.sample_log import ADDITIONS
from tests.metadata.image.snapshots import ID, SMALL, in_kafka_format, snapshot
from tests.metadata.records.building import image_of
from tests.metadata.records.kafka_logs import ARTEFACTS, load


@pytest.mark.sampled(1)
@pytest.mark.parametrize("release", RELEASES)
def test_the_recorded_registration_of_each_release_is_quorates(release, tmp_path):
    with tarfile.open(archive("release", release)) as files:
        files.extractall(tmp_path)
    image = LogFiles.at(tmp_path / "controller-1").image()

    assert image.cluster.controllers[1].is_quorate


def own_snapshot(batches):
    """Returns the snapshot that a node writes after it has loaded these batches."""
    machine = BrokerMachine(publish=lambda _: None, leader_changed=lambda _: None)
    list(machine.load_snapshot(ID, batches))
    return snapshot(machine.snapshot_source().records)


@pytest.mark.parametrize("cluster", ["log-3.9.2", "log-4.3.1", "upgraded-4.4.0", "migrated-4.4.0"])
def test_node_rewrites_kafkas_recorded_metadata_in_format_3(cluster):
    image = load(max((ARTEFACTS / cluster).rglob("0*.checkpoint")), ID.offset)
    in_format_1 = snapshot(snapshot_records(image))

    first = own_snapshot(in_format_1)
    second = own_snapshot(first)

    assert stored_format(first) == stored_format(second) == 3
    assert in_kafka_format(second) == in_kafka_format(in_format_1)


def test_kafka_gets_the_voters_and_every_type_of_record_from_format_3():
    image = image_of(ADDITIONS)
    version = KRaftVersionRecord(k_raft_version=1)
    voters = VoterSet.of([voter_entry(ReplicaKey(1, uuid.UUID(int=1_001)), (), (0, 1))]).record()

    def converted(records):
        composer = SnapshotComposer(ID, wall_ms=5)
        header = composer.header(last_contained_log_timestamp=5, kraft_version=version, voters=voters)
        return in_kafka_format([header, *composer.data(records), composer.footer()])

    from_format_3 = converted(packed_snapshot_records(image))

    assert from_format_3 == converted(snapshot_records(image))
    assert [record for _, _, record in from_format_3[1:3]] == [version, voters]


def test_small_batches_have_kafkas_records_without_kafkas_batches():
    from_kafka = b"".join(snapshot_in_kafka_format(snapshot(snapshot_records(SMALL))))
    stored = [*decode_batches(SnapshotFromKafka(ID).convert(from_kafka))]

    converted = [*in_small_batches(stored)]

    assert any(batch.wraps_kafka_batch for batch in stored)
    assert not any(batch.wraps_kafka_batch for batch in converted)
    assert in_kafka_format(converted) == in_kafka_format(stored)
