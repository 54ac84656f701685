"""Snapshots in Kafka's form: what is in them, that their bytes stay the same, and what becomes of the files."""

import itertools
import os
import pathlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio
import trio.lowlevel
import trio.testing

from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records import (
    ConfigRecord,
    KRaftVersionRecord,
    SnapshotFooterRecord,
    SnapshotHeaderRecord,
    VotersRecord,
)
from quorate.metadata.records.kafka_format import decode_batches
from quorate.raft.core.flow_control.holds import MAX_HELD_SNAPSHOTS
from quorate.raft.disk.free_space import FreeSpace
from quorate.server.kafka_brokers.snapshots import KafkaSnapshots
from tests.raft.log.building import point
from tests.server.kafka_brokers.fetch_rig import CountingLog, holding

ID = point(8, 3)


class Reader:
    def __init__(self, snapshots: KafkaSnapshots) -> None:
        self.snapshots = snapshots

    async def ask(
        self, snapshot_id: OffsetAndEpoch = ID, position: int = 0, count: int = 10**6
    ) -> tuple[int, bytes]:
        sender, receiver = trio.open_memory_channel[tuple[int, bytes]](1)
        self.snapshots.read(snapshot_id, position, count, lambda size, data: sender.send_nowait((size, data)))
        return await receiver.receive()


@asynccontextmanager
async def serving(log: CountingLog, directory: pathlib.Path) -> AsyncIterator[Reader]:
    async with trio.open_nursery() as nursery:
        snapshots = KafkaSnapshots(log, directory, FreeSpace(log.free_bytes, 0))
        nursery.start_soon(snapshots.run)
        yield Reader(snapshots)
        nursery.cancel_scope.cancel()


async def test_a_converted_snapshot_holds_the_records_of_the_original(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock
) -> None:
    async with serving(holding(ID), tmp_path) as reader:
        size, data = await reader.ask()

    assert size == len(data)
    found = [*decode_batches(data)]
    assert [type(record) for one in found for record in one.records] == [
        SnapshotHeaderRecord,
        KRaftVersionRecord,
        VotersRecord,
        ConfigRecord,
        ConfigRecord,
        ConfigRecord,
        SnapshotFooterRecord,
    ]
    assert [one.base_offset for one in found] == [0, 3, 4, 5, 6]  # its own, from the beginning
    assert {one.epoch for one in found} == {3}


async def test_a_snapshot_read_in_parts_is_complete_and_converted_once(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock
) -> None:
    log = holding(ID)
    async with serving(log, tmp_path) as reader:
        size, whole = await reader.ask()
        parts = [(await reader.ask(position=at, count=7))[1] for at in range(0, size, 7)]

    assert b"".join(parts) == whole
    assert log.read == [ID]


async def test_snapshot_conversion_is_deterministic(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock
) -> None:
    made = []
    for _ in range(2):
        async with serving(holding(ID), tmp_path) as reader:
            made.append(await reader.ask())
    assert made[0] == made[1]


async def test_an_unknown_snapshot_or_position_returns_no_bytes(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock
) -> None:
    async with serving(holding(ID), tmp_path) as reader:
        assert await reader.ask(point(9, 3)) == (0, b"")
        size, _ = await reader.ask()
        assert await reader.ask(position=size) == (size, b"")
        assert await reader.ask(position=-1) == (size, b"")


async def test_snapshot_conversion_leaves_no_files_behind(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock
) -> None:
    async with serving(holding(ID), tmp_path) as reader:
        await reader.ask()
        assert os.listdir(tmp_path) == []


async def test_the_most_recently_read_conversions_are_kept(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock
) -> None:
    """As many as slow readers can hold, and the newest."""
    ids = [point(10 * number, 3) for number in range(1, MAX_HELD_SNAPSHOTS + 3)]
    log = holding(*ids)
    async with serving(log, tmp_path) as reader:
        for one in (*ids, *ids[:0:-1], ids[0], ids[1]):
            size, data = await reader.ask(one)
            assert size == len(data) > 0
    assert log.read == [*ids, ids[0]]


async def test_a_large_snapshot_is_converted_in_slices(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Whoever else is on the loop has its turn: elections must not notice."""
    monkeypatch.setattr("time.thread_time", itertools.count(step=0.01).__next__)
    async with serving(holding(ID, data=20), tmp_path) as reader:
        began = autojump_clock.current_time()
        told = trio.Event()
        reader.snapshots.read(ID, 0, 10, lambda size, data: told.set())
        turns = 0
        while not told.is_set() and turns < 1_000:
            turns += 1
            await trio.lowlevel.checkpoint()
        assert told.is_set()
        assert turns > 8
        assert autojump_clock.current_time() == began  # a broker waits, so it never rests


@pytest.mark.parametrize("fault", ["no room", "no file"])
async def test_a_failed_conversion_returns_no_bytes_and_is_retried(
    tmp_path: pathlib.Path, autojump_clock: trio.testing.MockClock, fault: str
) -> None:
    log, directory = holding(ID), tmp_path / "log"
    if fault == "no room":
        directory.mkdir()
        log.room = 10
    async with serving(log, directory) as reader:
        assert await reader.ask() == (0, b"")

        directory.mkdir(exist_ok=True)
        log.room = 10**9
        size, data = await reader.ask()
        assert size == len(data) > 0
