"""A node's own snapshots: when they are written, at what pace, and what a failure costs."""

import math
from collections.abc import Iterable, Iterator

import pytest
import trio
import trio.testing
from structlog.testing import capture_logs

from quorate.metadata.clock import now_ms
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.records import AnyRecord, NoOpRecord
from quorate.metadata.records.batching import SNAPSHOT_BATCH
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.node import RaftNode
from quorate.raft.retention import RetentionLimits
from quorate.raft.snapshot_writer import SnapshotSchedule
from quorate.raft.state_machine import SnapshotSource
from tests.raft.log.building import point
from tests.raft.node_rig import Clock, NodeRig, in_real_time, running


def snapshot_of(rig: NodeRig, end: int, *, records: Iterable[AnyRecord] = (NoOpRecord(),)) -> OffsetAndEpoch:
    """The state machine is ready to be written down as it was there."""
    snapshot_id = point(end, rig.epoch)
    rig.machine.source = SnapshotSource(snapshot_id, 0, iter(records))
    return snapshot_id


async def until_held(rig: NodeRig, snapshot_id: OffsetAndEpoch) -> int:
    """How many turns of others fit in until it is there; its last flush is a thread's."""
    reads: list[bool] = []
    with in_real_time():
        while snapshot_id not in rig.log.summary().snapshots:
            rig.node.confirm_read(reads.append)
            await rig.pass_ms(20)
    return len(reads)


async def test_no_snapshot_is_written_while_the_replay_is_far_behind(
    mock_clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()
        monkeypatch.setattr(rig.node, "_report_replay", lambda: None)
        rig.core.replaying, records = True, iter([NoOpRecord()])
        snapshot_id = snapshot_of(rig, rig.log.end_offset, records=records)
        for _ in range(3):
            rig.node.request_turn()
            await rig.pass_ms(1_000)
        assert next(records, None) is not None

        rig.core.replaying = False
        await until_held(rig, snapshot_id)


@pytest.mark.parametrize(("bytes_per_ms", "slowdown"), [(0, 1.25), (1_000, 8)])
async def test_a_snapshot_rests_between_slices_and_longer_while_the_log_is_busy(
    mock_clock: Clock, monkeypatch: pytest.MonkeyPatch, bytes_per_ms: int, slowdown: float
) -> None:
    monkeypatch.setattr("time.thread_time", mock_clock.current_time)
    monkeypatch.setattr("quorate.metadata.slices.MAX_PAUSE_S", math.inf)
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()
        batch_ms = SNAPSHOT_BATCH.max_records
        times: list[int] = []

        def records() -> Iterator[AnyRecord]:
            for _ in range(5 * batch_ms):
                times.append(now_ms())
                rig.clock.jump(0.001)
                rig.node.snapshots.schedule.applied(bytes_per_ms)
                yield NoOpRecord()

        snapshot_id = snapshot_of(rig, rig.log.end_offset, records=records())
        await rig.pass_ms(1_000)  # it had been asked before there was anything to write
        turns = await until_held(rig, snapshot_id)

        assert times[4 * batch_ms + 1] - times[batch_ms + 1] == pytest.approx(
            3 * batch_ms * slowdown, rel=0.02
        )
        assert turns >= max(3, 3 * batch_ms * (slowdown - 2) // 20)


async def test_free_memory_is_released_once_for_a_snapshot(mock_clock: Clock, monkeypatch) -> None:
    released = []
    monkeypatch.setattr("quorate.metadata.system.release_free_memory", lambda: released.append(True))
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()
        await until_held(rig, snapshot_of(rig, rig.log.end_offset, records=iter([NoOpRecord()])))

    assert released == [True]


async def test_no_snapshot_includes_uncommitted_or_unflushed_records(mock_clock: Clock) -> None:
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()
        rig.log.hold()
        rig.write("a")
        await trio.testing.wait_all_tasks_blocked()
        snapshot_id = snapshot_of(rig, rig.log.end_offset)
        for _ in range(5):
            await rig.pass_ms(1_000)
            rig.node.confirm_read(lambda leads: None)
        await trio.testing.wait_all_tasks_blocked()
        assert snapshot_id not in rig.log.summary().snapshots

        rig.log.release()
        await until_held(rig, snapshot_id)  # still wanted, and possible now


async def until_failed(rig: NodeRig, failures: int) -> int:
    """The time at which the node has counted so many failures."""
    with in_real_time():
        while rig.node.snapshots.failures < failures:
            rig.node.request_turn()
            await rig.pass_ms(100)
    return now_ms()


@pytest.mark.parametrize(
    "error", [StorageFailed("the disk says no"), InvariantViolated("too large")], ids=str
)
async def test_a_snapshot_that_fails_is_reported_and_written_later(
    mock_clock: Clock, error: Exception
) -> None:
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()

        def records() -> Iterator[AnyRecord]:
            yield NoOpRecord()
            raise error

        before, times = rig.log.summary().snapshots, []
        with capture_logs() as lines:
            for failures in (1, 2, 3):
                snapshot_of(rig, rig.log.end_offset, records=records())
                times.append(await until_failed(rig, failures))

        assert [(one["why"], one["retry_ms"]) for one in lines] == [
            (str(error), ms) for ms in (1000, 2000, 4000)
        ]
        assert times[2] - times[1] >= 2_000
        assert rig.log.summary().snapshots == before
        end = rig.log.end_offset
        rig.write("a")
        await rig.hears_of_all_below(end + 1)
        await until_held(rig, snapshot_of(rig, end + 1))
        assert rig.fault is None


async def test_a_node_deletes_replaced_snapshots_before_it_stops_for_lack_of_space(mock_clock: Clock) -> None:
    async with running(mock_clock, snapshot_bytes=1, floor_bytes=10_000) as rig:
        await rig.until_leader()
        end = rig.log.end_offset
        await until_held(rig, snapshot_of(rig, end))
        rig.machine.source = None
        rig.write("a")
        await rig.hears_of_all_below(end + 1)
        await until_held(rig, newest := snapshot_of(rig, end + 1))
        with in_real_time():
            while newest not in rig.core.log.snapshots:
                await rig.pass_ms(20)
        rig.node._retention_limits = RetentionLimits(max_bytes=10**9)
        rig.node.space._measure = lambda: 10_000 if rig.log.summary().snapshots == (newest,) else 9_999
        with capture_logs() as lines, in_real_time():
            rig.node.check_space()
            while rig.log.summary().snapshots != (
                newest,
            ):  # a thread deletes them, so the clock stands still
                await rig.pass_ms(0)
            await rig.pass_ms(2_000)

        assert rig.log.summary().snapshots == (newest,)
        assert [one["event"] for one in lines if "floor" in str(one)] == []


def test_a_snapshot_is_due_early_if_space_is_short_and_it_replaces_much_log() -> None:
    def is_due(**state: int) -> bool:
        return SnapshotSchedule(max_bytes=8_000, max_interval_ms=0, bytes_since=1_000, **state).due(0)

    assert is_due(is_short_of_space=True, snapshot_bytes=250)
    assert not is_due(is_short_of_space=True, snapshot_bytes=251)
    assert not is_due(snapshot_bytes=250)


async def test_a_snapshot_waits_for_room_above_the_free_space_floor(mock_clock: Clock) -> None:
    async with running(mock_clock, snapshot_bytes=1, floor_bytes=10_000) as rig:
        await rig.until_leader()
        rig.log.room = 10_010
        snapshot_id = snapshot_of(rig, rig.log.end_offset)
        with capture_logs() as lines:
            await until_failed(rig, 1)

        assert "quorate.free.space.floor.bytes" in lines[0]["why"]
        assert not rig.core.disk_low
        rig.log.room = 20_000
        await until_held(rig, snapshot_id)


async def test_a_queued_snapshot_source_is_closed_when_the_node_is_cancelled(
    mock_clock: Clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(RaftNode, "_write_snapshots", lambda node: trio.Event().wait())
    closed: list[bool] = []
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()
        end = point(rig.log.end_offset, rig.epoch)
        rig.machine.source = SnapshotSource(end, 0, iter([NoOpRecord()]), lambda: closed.append(True))
        for _ in range(2):
            await rig.pass_ms(1_000)
            rig.node.request_turn()
        assert not closed
    assert closed == [True]


def first_due_ms(schedule: SnapshotSchedule, burst_bytes: int, bytes_per_s: int) -> int | None:
    schedule.applied(burst_bytes)
    for at_ms in range(0, 120_000, 100):
        if schedule.due(at_ms):
            return at_ms
        schedule.applied(bytes_per_s // 10)
    return None


@pytest.mark.parametrize(
    ("snapshot_bytes", "duration_ms", "burst_bytes", "bytes_per_s", "due_ms"),
    [
        pytest.param(4_000_000, 0, 0, 10_000_000, 2_000, id="small: after the configured bytes"),
        pytest.param(4_000_000, 0, 19_000_000, 0, None, id="small: not earlier"),
        pytest.param(20_000_000, 0, 0, 10_000_000, 30_100, id="large, busy: a burst goes first"),
        pytest.param(200_000_000, 0, 0, 10_000_000, 40_000, id="large, busy: in proportion to the size"),
        pytest.param(100_000_000, 15_000, 0, 10_000_000, 60_000, id="large, busy: and to the duration"),
        pytest.param(100_000_000, 0, 0, 100_000, 50_100, id="large, busy: after a quarter of the bytes"),
        pytest.param(100_000_000, 0, 1_300_000, 100, 2_500, id="large: soon after a burst"),
        pytest.param(100_000_000, 0, 1_200_000, 100, None, id="large: not after a small burst"),
    ],
)
def test_snapshots_of_a_large_state_follow_the_log_at_a_bounded_cost(
    snapshot_bytes: int, duration_ms: int, burst_bytes: int, bytes_per_s: int, due_ms: int | None
) -> None:
    schedule = SnapshotSchedule(20_000_000, 0, snapshot_bytes=snapshot_bytes, duration_ms=duration_ms)
    assert first_due_ms(schedule, burst_bytes, bytes_per_s) == due_ms


@pytest.mark.parametrize(("snapshot_bytes", "in_burst"), [(4_999_999, 7), (5_000_000, 50)])
def test_a_large_snapshot_makes_way_for_bursts_for_a_limited_time(snapshot_bytes, in_burst) -> None:
    schedule = SnapshotSchedule(20_000_000, 0, snapshot_bytes=snapshot_bytes)
    rests = []
    for second, size in enumerate([0, *[100_000] * 40, 0, 0, 100_000]):
        schedule.applied(size)
        rests.append(schedule.rest(second * 1_000))
    assert rests == [0.25, *[in_burst] * 30, *[7] * 11, 0.25, 7]
    schedule.taken(43_000)
    assert schedule.rest(43_000) == in_burst


def test_bursts_without_end_do_not_starve_a_large_snapshot() -> None:
    schedule = SnapshotSchedule(20_000_000, 0, snapshot_bytes=5_000_000, bytes_since=5_000_000)
    due = []
    for at_ms in range(1_500, 31_501, 1_500):
        schedule.applied(500_000)
        due.append(schedule.due(at_ms))
    assert due == [*[False] * 20, True]


def test_the_end_of_a_snapshot_neither_begins_nor_hides_a_burst() -> None:
    schedule = SnapshotSchedule(20_000_000, 0, snapshot_bytes=5_000_000)
    schedule.applied(2_000_000)
    assert [schedule.due(0), schedule.due(2_000)] == [False, True]
    schedule.taken(3_000)
    assert schedule.rest(3_000) == 0.25
    schedule.applied(100_000)
    assert schedule.rest(3_100) == 50


def test_the_gap_between_two_large_requests_does_not_end_a_burst() -> None:
    schedule = SnapshotSchedule(20_000_000, 0, snapshot_bytes=100_000_000)
    for at_ms in range(0, 20_000, 100):
        schedule.applied(0 if at_ms % 1_000 else 500_000)
        assert not schedule.due(at_ms)


async def test_the_schedule_knows_the_size_of_the_newest_snapshot(mock_clock: Clock) -> None:
    async with running(mock_clock, snapshot_bytes=1) as rig:
        await rig.until_leader()
        await until_held(rig, snapshot_of(rig, rig.log.end_offset, records=[NoOpRecord()] * 100))
        rig.node.check_retention()
        assert rig.node.snapshots.schedule.snapshot_bytes == rig.log.use().snapshots[-1].byte_count > 300
