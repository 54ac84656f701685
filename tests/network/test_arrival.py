"""Responses that take longer than their timeout to arrive."""

import pytest
import trio

from quorate.metadata.protocol.cluster import MetadataRequest, MetadataResponse, MetadataResponseBroker
from quorate.metadata.protocol.raft import (
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    FetchSnapshotResponsePartitionSnapshot,
    FetchSnapshotResponseTopicSnapshot,
)
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.connection import CallFailed, connect
from tests.network.names import NAME, Stub, names

__all__ = ["names"]

ADDRESS = Address(NAME, 9093)
CHUNK = FetchSnapshotResponse(
    topics=(
        FetchSnapshotResponseTopicSnapshot(
            name="t",
            partitions=(FetchSnapshotResponsePartitionSnapshot(index=0, unaligned_records=bytes(1_000_000)),),
        ),
    )
)
METADATA = MetadataResponse(brokers=(MetadataResponseBroker(node_id=1, host="h" * 25_000, port=1),) * 4)


def serve(names):
    names.serve(Stub(lambda request: METADATA if isinstance(request, MetadataRequest) else CHUNK))
    names.bytes_per_s = 100_000


async def opened(names, nursery):
    serve(names)
    connection = await connect(ADDRESS, timeout_ms=2_000)
    nursery.start_soon(connection.run)
    return connection


async def test_a_response_is_awaited_while_it_arrives_and_its_rate_is_reported(
    names, autojump_clock, nursery
):
    connection, responses, rates = await opened(names, nursery), [], []

    for on_arriving in (rates.append, None):  # the second waits behind the first
        connection.send(
            FetchSnapshotRequest(),
            responses.append,
            timeout_ms=1_000,
            longest_ms=60_000,
            on_arriving=on_arriving,
        )
    await trio.sleep(21)

    assert responses == [CHUNK, CHUNK]
    assert 50 < len(rates) <= 100
    assert rates == pytest.approx([100_000] * len(rates), rel=0.01)


@pytest.mark.parametrize(
    ("longest_ms", "bytes_per_s", "ends_s"),
    [(0, 100_000, 1), (4_000, 100_000, 4), (60_000, 100, 1)],
    ids=["without patience", "at the limit", "a few bytes are silence"],
)
async def test_a_request_times_out_although_bytes_arrive(
    names, autojump_clock, nursery, longest_ms, bytes_per_s, ends_s
):
    connection = await opened(names, nursery)
    names.bytes_per_s, began = bytes_per_s, trio.current_time()

    with pytest.raises(CallFailed, match="did not respond"):
        await connection.call(FetchSnapshotRequest(), 1_000, longest_ms=longest_ms)

    assert trio.current_time() - began == pytest.approx(ends_s, abs=0.1)


async def test_a_command_reads_a_snapshot_beyond_its_timeout(names, autojump_clock):
    serve(names)

    async with open_client([ADDRESS]) as client:
        assert await client.call_at(ADDRESS, FetchSnapshotRequest(), 3_000) == CHUNK


async def test_a_commands_other_reads_are_awaited_until_its_timeout_and_not_repeated(names, autojump_clock):
    serve(names)
    names.bytes_per_s = 10_000  # ten seconds

    async with open_client([ADDRESS]) as client:
        assert len((await client.call_any(MetadataRequest(), 15_000)).brokers) == 4
        assert len(names.hosts["10.0.0.1"].requests) == 1
        with pytest.raises(NoResponse):
            await client.call_any(MetadataRequest(), 8_000)
