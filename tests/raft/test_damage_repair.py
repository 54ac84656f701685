"""A node with damaged files, on a real log: what it sets aside at its start, and what it replaces while it leads."""

import os
import random
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import attrs
import pytest
import trio

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.metadata.records import KRaftVersionRecord
from quorate.metadata.records.batch import RecordBatch
from quorate.raft.core.core import RaftCore
from quorate.raft.core.damage import Damage, DamagedRecords
from quorate.raft.core.election_state import ElectionState
from quorate.raft.core.messages import FetchRequest, FetchSnapshotRequest, Request
from quorate.raft.core.state import QuorumConfig
from quorate.raft.damage_repair import DamageRepair
from quorate.raft.log.layout import snapshot_name
from quorate.raft.node import RaftNode
from quorate.raft.snapshot_writer import SnapshotSchedule
from quorate.raft.state_machine import SnapshotSource
from quorate.server.kafka_brokers.snapshots import KafkaSnapshots
from tests.paper.rig import KEYS
from tests.raft.log.building import control, point, row, voters, write_snapshot
from tests.raft.log.damaged_logs import ONE_EACH, flip, open_log, segment
from tests.raft.node_rig import Elections, Machine, Peers
from tests.rigs.waiting import until

pytestmark = pytest.mark.trio

OLDER, NEWEST = point(4, 1), point(8, 1)


def prepare(directory: Path) -> None:
    """Writes the log of a single voter: offsets 0 to 12, in one segment for each batch, and two snapshots."""
    with closing(open_log(directory, ONE_EACH)[0]) as log:
        log.append(
            [control(0, 1, KRaftVersionRecord(k_raft_version=1), voters(1)), *row(5, base=2)], Offset(0)
        )
        log.flush()
        write_snapshot(log, OLDER, 1)
        write_snapshot(log, NEWEST, 1)


class CountingMachine(Machine):
    """A state machine without records, which can take a snapshot wherever it is."""

    def on_committed(self, batches, high_watermark: Offset) -> None:
        self.source = SnapshotSource(batches[-1].end, 1, iter(()))


def node_on(directory: Path, machine: Machine) -> RaftNode:
    log, _ = open_log(directory, ONE_EACH)
    config = QuorumConfig(
        replica=ReplicaKey(NodeId(1), voters(1).voters[0].voter_directory_id),
        cluster_id="c",
        election_timeout_ms=10,
    )
    return RaftNode(
        core=RaftCore(config, ElectionState(Epoch(1)), log.summary(), random.Random(1)),
        log=log,
        elections=Elections(),
        transport=Peers(),
        machine=machine,
        schedule=SnapshotSchedule(max_bytes=1 << 30, max_interval_ms=0),
    )


@asynccontextmanager
async def leading(directory: Path) -> AsyncIterator[RaftNode]:
    node = node_on(directory, CountingMachine())
    with closing(node.log):
        async with trio.open_nursery() as nursery:
            await nursery.start(node.run)
            await until(lambda: node.active_epoch is not None)
            node.log._older.clear()  # as if the replay had been long ago
            yield node
            node.stop()


async def ask(node: RaftNode, request: Request):
    responses = []
    node.receive(request, "c", responses.append)
    await until(lambda: bool(responses))
    return responses[0]


async def fetch(node: RaftNode, offset: int):
    request = FetchRequest(
        replica=KEYS[2],
        epoch=node.election.epoch,
        offset=Offset(offset),
        last_fetched_epoch=Epoch(1 if offset else 0),
        max_wait_ms=0,
        max_bytes=1 << 20,
    )
    return await ask(node, request)


async def fetch_snapshot(node: RaftNode, snapshot_id: OffsetAndEpoch):
    request = FetchSnapshotRequest(
        replica=KEYS[2], epoch=node.election.epoch, snapshot_id=snapshot_id, position=0, max_bytes=1 << 20
    )
    return await ask(node, request)


def names(directory: Path, pattern: str = "*") -> set[str]:
    return {path.name for path in directory.glob(pattern)}


def is_repaired(node: RaftNode) -> Callable[[], bool]:
    return lambda: bool(node.log.damage.file_names) and not node.log.damage.unrepaired


async def test_a_start_sets_damaged_files_aside_after_the_snapshot_has_loaded(tmp_path: Path) -> None:
    prepare(tmp_path)
    flip(tmp_path / snapshot_name(OLDER), 60)
    flip(segment(tmp_path, 2), 40)
    async with leading(tmp_path) as node:
        assert (node.log_state.start, len(node.log.damage.file_names)) == (8, 2)
    assert len(names(tmp_path, "*.damaged")) == 3


async def test_nothing_is_set_aside_or_deleted_if_the_snapshot_does_not_load(tmp_path: Path) -> None:
    class Unloadable(Machine):
        def load_snapshot(
            self, snapshot_id: OffsetAndEpoch, batches: Iterable[RecordBatch]
        ) -> Iterator[None]:
            for _ in range(20):
                node.check_retention()
                yield
            raise ValueError("an unknown record")

    prepare(tmp_path)
    flip(segment(tmp_path, 6), 40)
    before = names(tmp_path)
    node = node_on(tmp_path, Unloadable())
    node._applier._limits = attrs.evolve(node._limits, apply_ms=0)
    with closing(node.log), pytest.RaisesGroup(ValueError, flatten_subgroups=True):
        await node.run()
    assert before <= names(tmp_path)


@pytest.mark.parametrize(("offset", "replacement"), [(4, NEWEST), (10, point(13, 2))])
async def test_a_leader_offers_a_snapshot_in_place_of_a_damaged_record(
    tmp_path: Path, offset: int, replacement: OffsetAndEpoch
) -> None:
    prepare(tmp_path)
    async with leading(tmp_path) as node:
        await fetch_snapshot(node, OLDER)  # its reader holds the log after it
        flip(segment(tmp_path, offset), 3)
        assert (await fetch(node, offset)).batches == ()
        await until(is_repaired(node))
        assert (await fetch(node, offset)).snapshot_id == replacement
        assert node.leads


async def test_a_leader_replaces_the_damaged_snapshot_that_it_serves(tmp_path: Path) -> None:
    prepare(tmp_path)
    async with leading(tmp_path) as node:
        for damaged in (NEWEST, point(13, 2)):  # the second is at the end of the log, so its id stays
            flip(tmp_path / snapshot_name(damaged), 60)
            assert (await fetch_snapshot(node, damaged)).error is ErrorCode.snapshot_not_found
            await until(is_repaired(node))
            offered = (await fetch(node, 0)).snapshot_id
            assert (offered, (await fetch_snapshot(node, offered)).error) == (point(13, 2), ErrorCode.none)
    assert names(tmp_path, "*.damaged") == {f"{snapshot_name(NEWEST)}.damaged"}


@pytest.mark.parametrize("size", [0, 100])
async def test_a_node_replaces_its_truncated_newest_snapshot_and_can_restart(
    tmp_path: Path, size: int
) -> None:
    prepare(tmp_path)
    async with leading(tmp_path) as node:
        os.truncate(tmp_path / snapshot_name(NEWEST), size)
        node.log.check_files()
        await fetch(node, 0)
        await until(is_repaired(node))
    log, report = open_log(tmp_path, ONE_EACH)
    with closing(log):
        assert (report.snapshots, report.damage) == ((OLDER, point(13, 2)), ())


async def test_retention_keeps_the_log_that_a_damaged_snapshot_would_replace(tmp_path: Path) -> None:
    prepare(tmp_path)
    async with leading(tmp_path) as node:
        os.truncate(tmp_path / snapshot_name(NEWEST), 100)
        node.log.check_files()
        node._retention_limits = attrs.evolve(node._retention_limits, max_bytes=0)
        start, events = node.log_state.start, []
        node.submit, submit = events.append, node.submit

        node.check_retention()

        node.submit = submit
        assert (start, events) == (0, [])
        await fetch(node, 0)
        await until(lambda: node.log_state.start > NEWEST.offset)


async def test_a_leader_replaces_a_snapshot_that_it_cannot_convert_for_a_kafka_broker(tmp_path: Path) -> None:
    prepare(tmp_path)
    async with leading(tmp_path) as node, trio.open_nursery() as nursery:
        flip(tmp_path / snapshot_name(NEWEST), -1)
        snapshots, sizes = KafkaSnapshots(node.log, tmp_path, node.space), []
        nursery.start_soon(snapshots.run)
        snapshots.read(NEWEST, 0, 100, lambda size, _: sizes.append(size))
        await until(lambda: sizes == [0])
        await fetch(node, 0)
        await until(is_repaired(node))
        assert (await fetch(node, 0)).snapshot_id == point(13, 2)
        nursery.cancel_scope.cancel()


async def test_damage_in_a_record_that_the_state_lacks_is_fatal(tmp_path: Path) -> None:
    prepare(tmp_path)
    node = node_on(tmp_path, Machine())
    with closing(node.log):
        node.log.damage.unrepaired = (Damage(file_name="10.log", why="a bit", offset=Offset(10)),)
        repair = DamageRepair(node._core, node.log, lambda event: None, lambda text: None)
        assert repair.advance(applied=Offset(12))
        with pytest.raises(DamagedRecords):
            repair.advance(applied=Offset(10))
