"""Kafka's snapshots are stored chunk by chunk, and a damaged one is discarded."""

import attrs
import pytest

from quorate.metadata.errors import CannotReplay
from quorate.metadata.image.loading import SnapshotLoad
from quorate.metadata.image.writer import digest
from quorate.metadata.records import kafka_records
from quorate.metadata.records.batch import MAX_BATCH_BYTES, CorruptBatch, decode_batches
from quorate.metadata.records.kafka_format import HEADER_BYTES, read_batches, seal_entries
from quorate.metadata.records.kafka_records import encode_entries
from quorate.raft.core.effects import SnapshotChunk
from quorate.raft.fetched_snapshot import FetchedSnapshot
from quorate.raft.log.layout import snapshot_id_of
from quorate.raft.log.memory import MemoryLog
from quorate.server.kafka_brokers.snapshots import snapshot_in_kafka_format
from quorate.server.kafka_controllers.snapshots import choose_converter
from tests.metadata.records.kafka_logs import ARTEFACTS, load
from tests.raft.log.building import snapshot_bytes

PATH = ARTEFACTS / "log-4.3.1" / "00000000000000000272-0000000002.checkpoint"
ID = snapshot_id_of(PATH.name)
KAFKAS = PATH.read_bytes()
HEADER, DATA, FOOTER = read_batches(KAFKAS)


def installed(*snapshots, chunk_bytes=100):
    """Fetches the snapshots one after the other, and installs the last."""
    log = MemoryLog()
    fetched = FetchedSnapshot(log, choose_converter)
    for data in snapshots:
        for position in range(0, len(data), chunk_bytes):
            fetched.write(SnapshotChunk(ID, position, data[position : position + chunk_bytes]))
    log.install_snapshot(ID)
    return log


def image_of(log):
    loading = SnapshotLoad(ID)
    list(loading.steps(log.snapshot_records(ID)))
    return loading.image()


@pytest.mark.parametrize("chunk_bytes", [61, 100, 1000, len(KAFKAS)])
def test_a_snapshot_has_the_same_image_in_chunks_of_any_size(chunk_bytes):
    log = installed(KAFKAS, chunk_bytes=chunk_bytes)

    assert digest(image_of(log)) == digest(load(PATH, ID.offset))
    assert list(snapshot_in_kafka_format(log.snapshot_records(ID)))[1:-1] == [DATA.data]


def test_a_batch_of_another_epoch_gets_that_of_the_snapshot():
    other = seal_entries(attrs.evolve(DATA, epoch=0), DATA.record_count, bytes(DATA.payload))

    assert digest(image_of(installed(HEADER.data + other + FOOTER.data))) == digest(load(PATH, ID.offset))


def test_a_transfer_can_begin_again_with_a_leader_of_the_other_kind():
    ours = snapshot_bytes(ID)

    assert b"".join(batch.data for batch in installed(KAFKAS[:900], ours).snapshot_records(ID)) == ours
    assert digest(image_of(installed(ours[:150], KAFKAS))) == digest(load(PATH, ID.offset))


@pytest.mark.parametrize(
    "damaged",
    [
        KAFKAS[:-1],
        KAFKAS + b"\0",
        KAFKAS + FOOTER.data,
        KAFKAS[:500] + b"?" + KAFKAS[501:],
        HEADER.data + FOOTER.data,
        DATA.data + FOOTER.data,
        HEADER.data + DATA.data[:8] + b"\x7f\xff\xff\xff" + DATA.data[12:],
    ],
    ids=["cut", "a byte more", "two footers", "changed", "a batch missing", "no header", "huge batch"],
)
@pytest.mark.parametrize("chunk_bytes", [100, len(KAFKAS)])
def test_a_damaged_snapshot_is_not_installed(damaged, chunk_bytes):
    with pytest.raises(CorruptBatch):
        installed(damaged, chunk_bytes=chunk_bytes)


def test_a_batch_with_an_unknown_record_is_stored_and_served_unchanged_but_not_replayed():
    unknown = seal_entries(
        DATA, DATA.record_count, encode_entries(0, [b"\x01\x7f\x00\x00"] * DATA.record_count)
    )
    log = installed(HEADER.data + unknown + FOOTER.data)

    assert unknown in list(snapshot_in_kafka_format(log.snapshot_records(ID)))
    with pytest.raises(CannotReplay, match="api key 127"):
        image_of(log)


def test_a_large_batch_is_stored_undecoded_and_only_when_it_is_complete(monkeypatch):
    decoded = []
    decode = kafka_records.decode_record
    monkeypatch.setattr(kafka_records, "decode_record", lambda value: decoded.append(value) or decode(value))
    large = seal_entries(DATA, 1_000, encode_entries(0, [b"\x01\x14\x00\x00"] * 1_000))
    converter = choose_converter(ID, HEADER.data)
    converter.convert(HEADER.data)

    for position in range(0, len(large), 1_200):
        stored = converter.convert(large[position : position + 1_200])
        assert not decoded
        assert bool(stored) == (position + 1_200 >= len(large))
    assert sum(batch.record_count for batch in decode_batches(stored)) == 1_000


@pytest.mark.parametrize("more", [-1, 1])
def test_a_batch_with_another_count_than_its_entries_is_not_replayed(more):
    entries = encode_entries(0, [b"\x01\x14\x00\x00"] * (DATA.record_count + more))
    log = installed(HEADER.data + seal_entries(DATA, DATA.record_count, entries) + FOOTER.data)

    with pytest.raises(CannotReplay):
        image_of(log)


def test_kafkas_largest_batch_is_stored_and_served():
    largest = seal_entries(DATA, DATA.record_count, bytes(MAX_BATCH_BYTES - HEADER_BYTES))

    log = installed(HEADER.data + largest + FOOTER.data, chunk_bytes=2**20)

    assert largest in snapshot_in_kafka_format(log.snapshot_records(ID))
