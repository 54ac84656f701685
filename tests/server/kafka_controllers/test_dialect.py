"""Kafka's batches inside ours: what is kept, and what is rejected before it reaches the log."""

import pytest
from crc32c import crc32c

from quorate.metadata.errors import RemoteProtocolError
from quorate.metadata.image.runs import Run, records_and_runs
from quorate.metadata.records.batch import HEADER_BYTES, CorruptBatch, RecordBatch
from quorate.metadata.records.kafka_format import read_batches, seal_entries
from quorate.metadata.records.kafka_records import encode_entries
from quorate.server.kafka_controllers.dialect import wrapped_batches
from tests.metadata.records.kafka_logs import ARTEFACTS

LOG = (ARTEFACTS / "log-4.3.1" / f"{0:020}.log").read_bytes()
KAFKAS = list(read_batches(LOG))


def test_a_wrapped_batch_has_the_bytes_the_header_and_the_records_of_kafkas():
    for ours, kafkas in zip(wrapped_batches(LOG), KAFKAS, strict=True):
        assert RecordBatch.decode(ours.data) == ours
        assert bytes(ours.payload) == kafkas.data
        assert (ours.end, ours.append_time_ms, ours.is_control) == (
            kafkas.end,
            kafkas.append_time_ms,
            kafkas.is_control,
        )
        parts = [part.records() if isinstance(part, Run) else [part] for part in records_and_runs(ours)]
        assert tuple(record for part in parts for record in part) == ours.records() == kafkas.records()


@pytest.mark.parametrize("position", [7, 11, 15, 60], ids=["offset", "length", "epoch", "count"])
def test_a_wrapped_batch_whose_headers_disagree_is_corrupt(position):
    data = bytearray(RecordBatch.wrap(KAFKAS[3]).data)
    data[HEADER_BYTES + position] ^= 1
    data[4:8] = crc32c(data[8:]).to_bytes(4)

    with pytest.raises(CorruptBatch, match="impossible batch header"):
        RecordBatch.decode(bytes(data))


@pytest.mark.parametrize(
    "records",
    [
        LOG[:70] + b"?" + LOG[71:],
        LOG[:70],
        seal_entries(KAFKAS[0], 1, encode_entries(0, [b"\0\0\0"], key=b"\x08\0\0\0\x63")),
        seal_entries(KAFKAS[3], 2**31 - 1, b"\0"),
    ],
    ids=["changed", "only a part", "unknown control record", "more records than bytes"],
)
def test_a_response_that_cannot_be_stored_costs_only_that_response(records):
    with pytest.raises(RemoteProtocolError, match="cannot be stored"):
        wrapped_batches(records)
