"""Which format a node writes, and which one it sends."""

import tarfile
import uuid
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.broker.state_machine import BrokerMachine
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.ids import ReplicaKey
from quorate.metadata.image.image import Provenance
from quorate.metadata.image.packed import format_block
from quorate.metadata.image.writer import packed_snapshot_records, snapshot_records
from quorate.metadata.records import (
    FeatureRange,
    KRaftVersionRecord,
    RegisterBrokerRecord,
    RegisterControllerRecord,
)
from quorate.metadata.records.batch import decode_batches
from quorate.metadata.records.features import LIGHTWEIGHT, UNREGISTERED
from quorate.raft.core.messages import FetchSnapshotRequest
from quorate.raft.core.voters import VoterSet, voter_entry
from quorate.raft.disk.free_space import FreeSpace
from quorate.raft.log.memory import MemoryLog
from quorate.raft.log.snapshot_format import SnapshotComposer
from quorate.raft.messages_codec import request_to_wire
from quorate.server.converted_snapshots import OlderReaderService
from quorate.server.image_machine import SNAPSHOT_FORMATS, nodes_without_packed_format
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.kafka_controllers.snapshots import SnapshotFromKafka
from quorate.server.snapshot_formats import stored_format
from tests.compatibility.releases import RELEASES, archive, since
from tests.completeness.sample_log import ADDITIONS
from tests.metadata.image.format_2 import in_format_2
from tests.metadata.image.snapshots import ID, LEVEL, SMALL, in_kafka_format, snapshot
from tests.metadata.records.building import image_of
from tests.metadata.records.kafka_logs import ARTEFACTS, load
from tests.paper.rig import CoreRig
from tests.server.kafka_brokers.fetch_rig import BROKER, Node, Sent, decided

NEW = SNAPSHOT_FORMATS
FORMAT_2 = attrs.evolve(NEW, max_supported_version=2)
OLD, KAFKA, LATER_KAFKA = (
    FeatureRange(name=LEVEL.name, min_supported_version=lowest, max_supported_version=highest)
    for lowest, highest in ((21, 33), (7, 33), (21, 40))
)
LIGHT, REMOVED = (
    FeatureRange(name=name, min_supported_version=1, max_supported_version=1)
    for name in (LIGHTWEIGHT, UNREGISTERED)
)


def controller(node_id, *features):
    return RegisterControllerRecord(
        controller_id=node_id,
        incarnation_id=uuid.UUID(int=9),
        zk_migration_ready=False,
        end_points=(),
        features=features,
    )


def broker(node_id, *features, **more):
    return RegisterBrokerRecord(
        version=3,
        broker_id=node_id,
        incarnation_id=uuid.UUID(int=9),
        broker_epoch=1,
        end_points=(),
        features=features,
        rack=None,
        **more,
    )


@pytest.mark.parametrize(
    ("records", "older"),
    [
        pytest.param([], ["controller 2"], id="a voter that is not registered"),
        pytest.param([controller(2, OLD)], ["controller 2"], id="an old voter"),
        pytest.param([controller(2, NEW), controller(3, OLD)], ["controller 3"], id="an old observer"),
        pytest.param([controller(2, OLD, FORMAT_2)], ["controller 2"], id="release 0.2"),
        pytest.param([controller(2, KAFKA)], [], id="a Kafka voter"),
        pytest.param([controller(2, LATER_KAFKA)], [], id="a Kafka that has dropped old levels"),
        pytest.param([controller(1, KAFKA)], [], id="not registered, beside a Kafka voter"),
        pytest.param([controller(3, KAFKA)], ["controller 2"], id="not registered, after Kafka has left"),
        pytest.param(
            [controller(2, NEW), controller(3, KAFKA), broker(7, LIGHT, NEW)], [], id="Kafka has left"
        ),
        pytest.param([controller(2, OLD), controller(3, KAFKA)], ["controller 2"], id="an old import"),
        pytest.param([controller(2, KAFKA), controller(2, OLD)], ["controller 2"], id="Kafka's id reused"),
        pytest.param([controller(2, OLD), controller(2, KAFKA)], [], id="an id reused by Kafka"),
        pytest.param([controller(2, NEW), controller(3, REMOVED)], [], id="an unregistered controller"),
        pytest.param([controller(2, NEW), broker(7, LIGHT)], ["broker 7"], id="an old broker"),
        pytest.param([controller(2, NEW), broker(7, LIGHT, NEW)], [], id="a new broker"),
        pytest.param([controller(2, NEW), broker(7)], [], id="a Kafka broker"),
        pytest.param(
            [controller(2, NEW), broker(7, LIGHT, is_migrating_zk_broker=True)], [], id="ZooKeeper mode"
        ),
    ],
)
def test_only_quorates_older_nodes_keep_format_1(records, older):
    assert nodes_without_packed_format(image_of([LEVEL, controller(1, NEW), *records]), (1, 2)) == older


@pytest.mark.parametrize(("level", "older"), [(7, []), (14, []), (20, []), (21, ["controller 1"])])
def test_voters_at_a_level_that_only_kafka_runs_need_no_registration(level, older):
    assert nodes_without_packed_format(image_of([attrs.evolve(LEVEL, feature_level=level)]), (1,)) == older


@pytest.mark.sampled(1)
@pytest.mark.parametrize("release", RELEASES)
def test_the_recorded_registration_of_each_release_is_quorates(release, tmp_path):
    with tarfile.open(archive("release", release)) as files:
        files.extractall(tmp_path)
    image = LogFiles.at(tmp_path / "controller-1").image()

    assert image.cluster.controllers[1].is_quorate
    assert ("controller 1" in nodes_without_packed_format(image, (1,))) == (release not in since("0.3.0"))


def own_snapshot(batches, voters):
    """Returns the snapshot that a node writes after it has loaded these batches."""
    machine = BrokerMachine(publish=lambda _: None, leader_changed=lambda _: None)
    machine.run_on(SimpleNamespace(voters=SimpleNamespace(last=SimpleNamespace(ids=voters)), note=[].append))
    list(machine.load_snapshot(ID, batches))
    return snapshot(machine.snapshot_source().records)


@pytest.mark.parametrize("cluster", ["log-3.9.2", "log-4.3.1", "upgraded-4.4.0", "migrated-4.4.0"])
def test_kafkas_recorded_registrations_allow_format_3_also_after_a_restart(cluster):
    image = load(max((ARTEFACTS / cluster).rglob("0*.checkpoint")), ID.offset)
    voters = tuple(image.cluster.controllers)
    in_format_1 = snapshot(snapshot_records(image))

    first = own_snapshot(in_format_1, voters)
    second = own_snapshot(first, voters)

    assert voters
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


def test_a_node_switches_the_format_in_both_directions_and_logs_it_once():
    notes, packed = [], []
    machine = BrokerMachine(publish=lambda _: None, leader_changed=lambda _: None)
    machine.run_on(SimpleNamespace(voters=SimpleNamespace(last=SimpleNamespace(ids=(1,))), note=notes.append))
    for features in ((OLD,), (OLD,), (NEW,), (NEW,), (OLD,)):
        image = image_of([LEVEL, controller(1, *features)])
        machine.load_image(
            ID, attrs.evolve(image, provenance=Provenance(offset=499, epoch=7, append_time_ms=0))
        )
        packed.append(next(machine.snapshot_source().records) == format_block(3))

    assert packed == [False, False, True, True, False]
    old = "writes snapshots in format 1: controller 1 did not register as reading format 3"
    assert notes == [old, "writes snapshots in format 3: no voter or registered node needs an older one", old]


def service_with(batches, directory):
    node = Node(CoreRig())
    node.log = MemoryLog()
    node.space = FreeSpace(node.log.free_bytes, 0)
    writer = node.log.new_snapshot(ID)
    for batch in batches:
        writer.append(batch)
    writer.finish()
    return node, OlderReaderService(node, directory)


def asking(**changes):
    request = FetchSnapshotRequest(replica=BROKER, epoch=7, snapshot_id=ID, position=0, max_bytes=100)
    return Sent(request_to_wire(attrs.evolve(request, **changes), "c"))


@pytest.mark.parametrize(
    ("records_of", "changes", "converted"),
    [
        (packed_snapshot_records, {}, True),
        (packed_snapshot_records, {"snapshot_format": 2}, True),
        (packed_snapshot_records, {"snapshot_format": 3}, False),
        (in_format_2, {}, True),
        (in_format_2, {"snapshot_format": 2}, False),
        (packed_snapshot_records, {"snapshot_id": attrs.evolve(ID, offset=1)}, False),
        (snapshot_records, {}, False),
    ],
)
def test_a_snapshot_is_converted_only_for_readers_of_an_earlier_format(
    tmp_path, records_of, changes, converted
):
    _, service = service_with(snapshot(records_of(SMALL)), tmp_path)
    assert service.handles(asking(**changes).call.request) == converted


def fetched_from_kafka(records):
    kafkas = b"".join(snapshot_in_kafka_format(snapshot(records)))
    return [*decode_batches(SnapshotFromKafka(ID).convert(kafkas))]


@pytest.mark.parametrize("asked", [1, 2, 3, 4])
def test_kafkas_batches_are_converted_for_every_earlier_release(tmp_path, asked):
    _, service = service_with(fetched_from_kafka(snapshot_records(SMALL)), tmp_path)
    assert service.handles(asking(snapshot_format=asked).call.request) == (asked < 4)


async def test_an_older_reader_fetches_kafkas_records_without_kafkas_batches(tmp_path):
    stored = fetched_from_kafka(snapshot_records(SMALL))
    log = MemoryLog()

    log.write_snapshot_chunk(ID, 0, await fetch_as_older_reader(stored, tmp_path))

    log.install_snapshot(ID)
    assert not any(batch.wraps_kafka_batch for batch in log.snapshot_records(ID))
    assert in_kafka_format(log.snapshot_records(ID)) == in_kafka_format(stored)


async def fetch_as_older_reader(batches, directory):
    node, service = service_with(batches, directory)
    fetched, size = b"", 1
    async with trio.open_nursery() as nursery:
        nursery.start_soon(service.run)
        while len(fetched) < size:
            sent = asking(position=len(fetched))
            service.handle(sent.call)
            request, _, reply = node.received[-1]
            reply(decided(request))
            await sent.answered.wait()
            part = sent.answer.topics[0].partitions[0]
            assert part.position == len(fetched)
            fetched, size = fetched + part.unaligned_records, part.size
        nursery.cancel_scope.cancel()
    return fetched


async def test_an_older_reader_fetches_the_bytes_of_format_1(tmp_path):
    fetched = await fetch_as_older_reader(snapshot(packed_snapshot_records(SMALL)), tmp_path)

    assert fetched == b"".join(batch.data for batch in snapshot(snapshot_records(SMALL)))
