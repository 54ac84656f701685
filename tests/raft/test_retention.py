"""What is let go, and when: the wish (`retention`), and what the core keeps in spite of it."""

import pytest

from quorate.metadata.ids import LOG_START, Epoch, NodeId, Offset, OffsetAndEpoch, ReplicaKey
from quorate.raft.core.effects import DropPrefix, SendResponse
from quorate.raft.core.events import RetentionReached, SnapshotCreated
from quorate.raft.core.flow_control.holds import (
    LOG_READER_TIMEOUT_MS,
    MAX_HELD_SNAPSHOTS,
    OFFER_LIMIT_MS,
    READER_LIMIT_MS,
    READER_TIMEOUT_MS,
)
from quorate.raft.core.log_interface import LogPart, LogUse, SnapshotUse
from quorate.raft.core.messages import (
    FetchRequest,
    FetchResponse,
    FetchSnapshotRequest,
    FetchSnapshotResponse,
    SnapshotRead,
)
from quorate.raft.retention import RetentionLimits, oldest_kept, reserve
from tests.paper.rig import KEYS, CoreRig

NO_LIMIT = RetentionLimits()


def snapshot(end: int, size: int = 10, time_ms: int = 0) -> SnapshotUse:
    return SnapshotUse(OffsetAndEpoch(Offset(end), Epoch(1)), size, time_ms)


def held(*snapshots: SnapshotUse, start: int = 0) -> LogUse:
    """Parts of 100 bytes that end at 10, 20, 30, 40."""
    parts = tuple(LogPart(Offset(end), 100) for end in (10, 20, 30, 40))
    return LogUse(start=Offset(start), parts=parts, snapshots=snapshots)


def end_of(use: LogUse, limits: RetentionLimits, wall_ms: int = 0) -> int | None:
    found = oldest_kept(use, limits, wall_ms)
    return None if found is None else found.offset


THREE = held(snapshot(10, time_ms=1_000), snapshot(20, time_ms=2_000), snapshot(30, time_ms=3_000))
"""430 bytes."""


@pytest.mark.parametrize(
    ("max_bytes", "kept"),
    [(430, None), (429, 20), (220, 20), (219, 30), (1, 30), (0, 30)],
)
def test_retention_by_size_deletes_the_oldest_snapshots_and_keeps_the_newest(
    max_bytes: int, kept: int | None
) -> None:
    assert end_of(THREE, RetentionLimits(max_bytes=max_bytes)) == kept


@pytest.mark.parametrize(
    ("count", "wall_ms", "kept"),
    [(2, 120_999, None), (2, 121_000, 20), (2, 999, 20), (3, 1_000, None), (4, 1_000, 20)],
)
def test_a_large_snapshot_replaces_the_log_after_the_time_to_fetch_it(
    count: int, wall_ms: int, kept: int | None
) -> None:
    use = held(*(snapshot(10 * number, 100_000_000, 1_000) for number in range(1, count + 1)))
    assert end_of(use, RetentionLimits(max_bytes=100_000_000), wall_ms) == kept


@pytest.mark.parametrize(("megabytes", "grace_s"), [(5, 15), (30, 90), (600, 120), (1_000, 200)])
def test_the_log_stays_for_as_long_as_kafkas_brokers_would_wait_for_the_snapshot(
    megabytes: int, grace_s: int
) -> None:
    use = held(*(snapshot(end, megabytes * 1_000_000, 0) for end in (10, 20)))
    assert end_of(use, RetentionLimits(max_bytes=0), 1_000 * grace_s - 1) is None
    assert end_of(use, RetentionLimits(max_bytes=0), 1_000 * grace_s) == 20


@pytest.mark.parametrize(("wall_ms", "kept"), [(11_000, None), (11_001, 20), (12_001, 30), (99_000, 30)])
def test_retention_by_age_deletes_snapshots_whose_last_record_is_too_old(
    wall_ms: int, kept: int | None
) -> None:
    assert end_of(THREE, RetentionLimits(max_age_ms=10_000), wall_ms) == kept


@pytest.mark.parametrize("snapshots", [(), (snapshot(10),), (SnapshotUse(LOG_START, 1, 0), snapshot(10))])
def test_retention_never_deletes_the_only_snapshot(snapshots: tuple[SnapshotUse, ...]) -> None:
    assert end_of(held(*snapshots), RetentionLimits(max_bytes=0, max_age_ms=0), 1_000_000) is None


def test_a_retention_limit_of_minus_one_means_unlimited() -> None:
    assert RetentionLimits.of(-1, -1) == NO_LIMIT
    assert end_of(THREE, NO_LIMIT, 10**15) is None
    assert RetentionLimits.of(0, 5) == RetentionLimits(max_bytes=0, max_age_ms=5)


def test_retention_deletes_a_snapshot_that_ends_before_the_log_start() -> None:
    """Who has it could not go on from there. An installed snapshot leaves such ones behind."""
    assert end_of(held(snapshot(10), snapshot(30), start=20), NO_LIMIT) == 30


# ---- the core


def leading(count: int = 3) -> tuple[CoreRig, list[OffsetAndEpoch]]:
    """A leader with snapshots at 11, 12, 13 and so on, of a log that ends one record later."""
    rig = CoreRig()
    rig.become_leader()
    for _ in range(count):
        rig.propose()
    rig.flushed()
    rig.fetch(2)
    made = [OffsetAndEpoch(Offset(end), rig.epoch) for end in range(11, 11 + count)]
    for one in made:
        rig.step(SnapshotCreated(one))
        assert rig.last.drop_prefix is None
    return rig, made


def read_part(
    rig: CoreRig, snapshot_id: OffsetAndEpoch, max_bytes: int = 10, reader: ReplicaKey = KEYS[4]
) -> SnapshotRead:
    """What the reader of a part is answered with."""
    request = FetchSnapshotRequest(
        replica=reader, epoch=rig.epoch, snapshot_id=snapshot_id, position=0, max_bytes=max_bytes
    )
    answers = [one.response for one in rig.receive(request).send if isinstance(one, SendResponse)]
    (read,) = [one.read for one in answers if isinstance(one, FetchSnapshotResponse)]
    assert read is not None
    return read


def starts_after(rig: CoreRig, wish: OffsetAndEpoch, later_ms: int = 0) -> int:
    rig.step(RetentionReached(wish), later_ms)
    return rig.core.log.start


def test_the_log_begins_where_the_oldest_kept_snapshot_ends() -> None:
    rig, made = leading()
    assert starts_after(rig, made[1]) == 12

    dropped = rig.last.drop_prefix
    assert dropped is not None
    assert (dropped.start, dropped.snapshots) == (12, (made[0],))
    assert rig.core.log.snapshots == (made[1], made[2])


def test_retention_to_an_unknown_snapshot_changes_nothing() -> None:
    rig, made = leading()
    assert starts_after(rig, OffsetAndEpoch(Offset(14), rig.epoch)) == 0
    assert rig.core.log.snapshots == tuple(made)


def test_retention_keeps_a_snapshot_while_a_replica_fetches_it() -> None:
    rig, made = leading()
    read_part(rig, made[0])
    assert starts_after(rig, made[2], READER_TIMEOUT_MS - 1) == 11
    assert rig.core.log.snapshots == (made[0], made[2])

    assert starts_after(rig, made[2], 1) == 13
    assert rig.core.log.snapshots == (made[2],)


def test_retention_keeps_a_snapshot_from_its_offer_on() -> None:
    rig, made = leading()
    rig.fetch(4, offset=0, last_epoch=0)
    assert rig.answered(FetchResponse).snapshot_id == made[2]
    rig.propose()
    rig.flushed()
    rig.fetch(2)
    newer = OffsetAndEpoch(Offset(14), rig.epoch)
    rig.step(SnapshotCreated(newer))

    assert starts_after(rig, newer) == 13


def test_retention_waits_a_limited_time_for_a_replica_that_keeps_fetching() -> None:
    rig, made = leading()
    read_part(rig, made[0])
    role = rig.core.role
    began_ms = rig.now_ms
    while rig.now_ms < began_ms + READER_LIMIT_MS - 1_000:
        rig.now_ms += 1_000
        read_part(rig, made[0])
        rig.fetch(2)
        rig.fetch(3)
    assert rig.core.role is role  # else nothing would be remembered of anybody
    assert starts_after(rig, made[2]) == 11
    assert starts_after(rig, made[2], 1_000) == 13


COMMAND = ReplicaKey(NodeId(-1), None)
READERS = pytest.mark.parametrize("reader", [KEYS[3], KEYS[4], COMMAND], ids=["voter", "observer", "command"])


def wait(rig: CoreRig, duration_ms: int) -> None:
    """The leader keeps its majority meanwhile."""
    for _ in range(duration_ms // 1_000):
        rig.now_ms += 1_000
        rig.fetch(2)
    assert rig.role == "leader"


def read_log(rig: CoreRig, reader: ReplicaKey, offset: int) -> None:
    rig.receive(
        FetchRequest(
            replica=reader,
            epoch=rig.epoch,
            offset=Offset(offset),
            last_fetched_epoch=rig.epoch,
            max_wait_ms=0,
            max_bytes=1,
        )
    )


def kept_after_retention(rig: CoreRig) -> list[int]:
    """The limits leave only the newest snapshot. The log starts at the first one that is kept."""
    start = starts_after(rig, rig.core.log.snapshots[-1])
    kept: list[int] = [one.offset for one in rig.core.log.snapshots]
    assert start == kept[0]
    return kept


@READERS
def test_a_reader_holds_its_snapshot_and_the_log_after_it_and_no_other_snapshot(reader: ReplicaKey) -> None:
    rig, made = leading(6)
    read_part(rig, made[1], reader=reader)

    assert kept_after_retention(rig) == [12, 16]
    assert rig.last.drop_prefix == DropPrefix(Offset(12), (made[0], *made[2:5]))
    wait(rig, READER_TIMEOUT_MS)
    assert kept_after_retention(rig) == [16]


@READERS
def test_a_hold_lasts_while_its_reader_fetches_the_log_after_the_snapshot(reader: ReplicaKey) -> None:
    rig, made = leading(4)
    read_part(rig, made[0], reader=reader)
    for offset in (11, 12, 13):
        read_log(rig, reader, offset)
        wait(rig, LOG_READER_TIMEOUT_MS - 1_000)
        assert kept_after_retention(rig) == [11, 14]

    read_log(rig, reader, 14)
    wait(rig, 1_000)
    assert kept_after_retention(rig) == [14]


@READERS
def test_a_reader_that_has_passed_the_newest_snapshot_and_still_lags_holds_that_one(
    reader: ReplicaKey,
) -> None:
    rig, made = leading()
    read_part(rig, made[0], reader=reader)
    read_log(rig, reader, 13)
    rig.step(SnapshotCreated(rig.core.log.end))

    wait(rig, LOG_READER_TIMEOUT_MS - 1_000)
    assert kept_after_retention(rig) == [13, 14]
    wait(rig, 1_000)
    assert kept_after_retention(rig) == [14]


def test_a_replica_that_has_caught_up_holds_nothing() -> None:
    rig, made = leading()
    read_part(rig, made[0])
    rig.fetch(4)

    assert kept_after_retention(rig) == [13]


@READERS
def test_a_reader_of_the_log_alone_holds_nothing(reader: ReplicaKey) -> None:
    rig, _ = leading()
    read_log(rig, reader, 11)

    assert kept_after_retention(rig) == [13]


def test_a_replica_holds_one_snapshot_and_keeps_it_when_another_is_offered() -> None:
    rig, made = leading(4)
    read_part(rig, made[0])
    read_part(rig, made[1])
    rig.fetch(4, offset=0, last_epoch=0)

    assert kept_after_retention(rig) == [12, 14]


def test_of_too_many_held_snapshots_those_of_voters_and_the_oldest_are_kept() -> None:
    rig, made = leading(8)
    for one in made:
        read_part(rig, one, reader=COMMAND)
    read_part(rig, made[5], reader=KEYS[3])

    assert MAX_HELD_SNAPSHOTS == 3
    assert kept_after_retention(rig) == [11, 12, 16, 18]


def test_a_reader_that_changes_between_snapshots_does_not_prolong_their_holds() -> None:
    rig, made = leading()
    for turn in range(READER_LIMIT_MS // 20_000 + 2):
        read_part(rig, made[turn % 2])
        wait(rig, 20_000)

    assert kept_after_retention(rig) == [13]


def test_a_snapshot_response_is_capped_whatever_size_is_requested() -> None:
    rig, made = leading()
    assert read_part(rig, made[2], 100).max_bytes == 100
    rig, made = leading()
    assert read_part(rig, made[2], 2**31 - 1).max_bytes == rig.core.config.observer_response_max_bytes


def test_retention_first_responds_to_a_paced_fetch_of_the_deleted_records() -> None:
    rig, _ = leading()
    for _ in range(30):  # commits are frequent now, so observers are paced
        rig.propose()
        rig.flushed()
        rig.fetch(2)
    offset = rig.core.log.end.offset
    rig.fetch(4)
    rig.fetch(4)
    rig.propose()
    rig.flushed()
    rig.fetch(2)
    assert rig.core.role.progress[KEYS[4]].parked.request.offset == offset
    rig.step(SnapshotCreated(rig.core.log.end))

    assert starts_after(rig, rig.core.log.end) == offset + 1
    assert rig.answered(FetchResponse).read.start == offset
    assert rig.core.role.progress[KEYS[4]].parked is None


def test_a_local_snapshot_that_ends_before_the_log_start_is_deleted() -> None:
    """It was finished after a fetched snapshot had been installed."""
    installed, own = OffsetAndEpoch(Offset(8), Epoch(3)), OffsetAndEpoch(Offset(5), Epoch(3))
    rig = CoreRig(snapshots=(installed,))

    assert rig.step(SnapshotCreated(own)).drop_prefix == DropPrefix(Offset(8), (own,))
    assert rig.core.log.snapshots == (installed,)


def test_the_first_snapshot_offered_for_conversion_is_delivered_under_steady_changes() -> None:
    """Kafka's broker begins again with a Fetch whenever its FetchSnapshot times out."""
    rig, made = leading()
    first, began_ms = made[-1], rig.now_ms
    request = FetchSnapshotRequest(
        replica=KEYS[4], epoch=rig.epoch, snapshot_id=first, position=0, max_bytes=10, is_converted=True
    )
    while rig.now_ms < began_ms + OFFER_LIMIT_MS:
        rig.fetch(4, offset=0, last_epoch=0)
        assert rig.answered(FetchResponse).snapshot_id == first
        rig.receive(request)
        assert rig.answered(FetchSnapshotResponse).converted_read == SnapshotRead(first, 0, 10)
        rig.propose()
        rig.flushed()
        rig.fetch(2)
        newest = rig.core.log.end
        rig.step(SnapshotCreated(newest))
        assert starts_after(rig, newest, later_ms=1_000) == first.offset

    rig.fetch(4, offset=0, last_epoch=0)
    assert rig.answered(FetchResponse).snapshot_id == rig.core.log.newest_snapshot != first


def test_the_reserve_is_what_the_newest_snapshot_replaces_unless_retention_is_unlimited() -> None:
    assert reserve(THREE, RetentionLimits(max_age_ms=10**9)).byte_count == 320
    assert reserve(THREE, NO_LIMIT) is None
