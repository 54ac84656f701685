"""Which format a node writes, and which one it sends."""

import uuid
from types import SimpleNamespace

import attrs
import pytest
import trio

from quorate.broker.state_machine import BrokerMachine
from quorate.metadata.image.image import Provenance
from quorate.metadata.image.packed import format_block
from quorate.metadata.image.writer import packed_snapshot_records, snapshot_records
from quorate.metadata.raft.core.messages import FetchSnapshotRequest
from quorate.metadata.raft.disk.free_space import FreeSpace
from quorate.metadata.raft.log.memory import MemoryLog
from quorate.metadata.raft.messages_codec import request_to_wire
from quorate.metadata.records import FeatureRange, RegisterBrokerRecord, RegisterControllerRecord
from quorate.metadata.records.features import LIGHTWEIGHT, UNREGISTERED
from quorate.metadata.server.converted_snapshots import OlderReaderService
from quorate.metadata.server.image_machine import SNAPSHOT_FORMATS, nodes_without_packed_format
from tests.metadata.image.format_2 import in_format_2
from tests.metadata.image.snapshots import ID, LEVEL, SMALL, snapshot
from tests.metadata.records.building import image_of
from tests.metadata.server.kafka_brokers.fetch_rig import BROKER, Node, Sent, decided
from tests.paper.rig import CoreRig

NEW = SNAPSHOT_FORMATS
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
        pytest.param([controller(2)], ["controller 2"], id="an old voter"),
        pytest.param([controller(2, NEW), controller(3)], ["controller 3"], id="an old observer"),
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


def test_a_node_switches_the_format_in_both_directions_and_logs_it_once():
    notes, packed = [], []
    machine = BrokerMachine(publish=lambda _: None, leader_changed=lambda _: None)
    machine.run_on(SimpleNamespace(voters=SimpleNamespace(last=SimpleNamespace(ids=(1,))), note=notes.append))
    for features in ((), (), (NEW,), (NEW,), ()):
        image = image_of([LEVEL, controller(1, *features)])
        machine.load_image(
            ID, attrs.evolve(image, provenance=Provenance(offset=499, epoch=7, append_time_ms=0))
        )
        packed.append(next(machine.snapshot_source().records) == format_block(3))

    assert packed == [False, False, True, True, False]
    old = "writes snapshots in format 1: controller 1 did not register as reading format 3"
    assert notes == [old, "writes snapshots in format 3: all voters and registered nodes read it", old]


def service_with(records, directory):
    node = Node(CoreRig())
    node.log = MemoryLog()
    node.space = FreeSpace(node.log.free_bytes, 0)
    writer = node.log.new_snapshot(ID)
    for batch in snapshot(records):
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
    _, service = service_with(records_of(SMALL), tmp_path)
    assert service.handles(asking(**changes).call.request) == converted


async def test_an_older_reader_fetches_the_bytes_of_format_1(tmp_path):
    node, service = service_with(packed_snapshot_records(SMALL), tmp_path)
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

    assert fetched == b"".join(batch.data for batch in snapshot(snapshot_records(SMALL)))
