"""The image cache gives back the image that was written, or nothing."""

import contextlib
import errno
import hashlib
import itertools
from collections.abc import Generator
from pathlib import Path
from typing import Any

import attrs
import pytest
import trio
from hypothesis import given, settings

from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.image.image import MetadataImage, Provenance
from quorate.metadata.image.packed import FORM, pack_image, unpack_image
from quorate.metadata.raft.core.log_interface import EpochStart, LogSummary
from quorate.metadata.raft.core.log_state import LogState
from quorate.metadata.raft.log.files import RealFile, RealFiles
from quorate.metadata.records import AnyDataRecord, FeatureLevelRecord
from quorate.metadata.server import image_cache
from quorate.metadata.server.image_cache import Cached, ImageCache
from quorate.metadata.server.image_machine import snapshot_source_of
from tests.metadata.image.test_row_codec import TOPIC, change, varied
from tests.metadata.raft.log.building import point, row
from tests.metadata.raft.node_rig import Clock, running
from tests.metadata.records.building import image_of
from tests.properties.strategies import histories

RECORDS = [
    FeatureLevelRecord(name="metadata.version", feature_level=25),
    TOPIC,
    varied(0),
    varied(130),
    change(0, (1, 300), leader=300),
]


def image_at(end: int, epoch: int = 2) -> MetadataImage:
    return attrs.evolve(
        image_of(RECORDS), provenance=Provenance(offset=end - 1, epoch=epoch, append_time_ms=5)
    )


def log_of(end: int = 20, epoch: int = 2, snapshot: int = 4) -> LogState:
    start = point(snapshot, epoch)
    return LogState.of(
        LogSummary(start.offset, point(end, epoch), (EpochStart(start.epoch, start.offset),), (start,), ())
    )


def result_of(steps: Generator[None, None, Any]) -> Any:
    try:
        while True:
            next(steps)
    except StopIteration as end:
        return end.value


@pytest.fixture
async def cache(tmp_path: Path) -> ImageCache:
    await ImageCache(RealFiles(), tmp_path, "mine").write(Cached(image_at(10), 77, 4))
    return ImageCache(RealFiles(), tmp_path, "mine")


@settings(max_examples=25)
@given(histories())
def test_an_unpacked_image_continues_like_the_original(history: list[AnyDataRecord]) -> None:
    half = (len(history) + 1) // 2
    original = image_of(history[:half])
    unpacked = result_of(unpack_image(pack_image(original), original.provenance))
    ends = []
    for image in (original, unpacked):
        delta = MetadataDelta(image)
        delta.replay_all(history[half:])
        end = delta.apply(image.provenance)
        ends.append((image, end, end.topics.names(), attrs.astuple(end.topics.index, recurse=False)))
    assert ends[0] == ends[1]


def test_the_packed_bytes_are_pinned_to_the_cache_format_version() -> None:
    assert (FORM, hashlib.sha256(b"".join(pack_image(image_at(10)))).hexdigest()[:12]) == (2, "6b4ede11cd1b")


@pytest.mark.parametrize("log", [log_of(), log_of(end=10), log_of(snapshot=10)])
async def test_the_cache_loads_if_the_log_has_its_last_record(cache: ImageCache, log: LogState) -> None:
    found = result_of(cache.load(log))
    assert found == Cached(image_at(10), 77, 4)
    assert found.image.provenance == image_at(10).provenance


@pytest.mark.parametrize(
    "log", [log_of(end=9), log_of(epoch=3), log_of(snapshot=11), log_of(epoch=1, snapshot=10)]
)
async def test_the_cache_is_deleted_if_the_log_does_not_match(
    cache: ImageCache, log: LogState, tmp_path: Path
) -> None:
    assert result_of(cache.load(log)) is None
    assert RealFiles().names(tmp_path) == []


async def test_the_cache_is_ignored_if_the_log_is_truncated_during_the_load(cache: ImageCache) -> None:
    log = log_of()
    steps = cache.load(log)
    next(steps)
    log.end = point(9, 2)
    assert result_of(steps) is None


async def test_the_cache_of_another_owner_is_ignored(cache: ImageCache, tmp_path: Path) -> None:
    assert result_of(ImageCache(RealFiles(), tmp_path, "recovered").load(log_of())) is None


async def test_a_damaged_cache_is_ignored(cache: ImageCache, tmp_path: Path) -> None:
    path = tmp_path / "image.cache"
    whole = path.read_bytes()
    for at, byte in [*enumerate(whole)][::3]:
        for rest in (b"", bytes([byte ^ 0x10]) + whole[at + 1 :], bytes(len(whole) - at)):
            path.write_bytes(whole[:at] + rest)
            assert result_of(cache.load(log_of())) is None, at


async def test_a_failed_write_keeps_the_old_cache(
    cache: ImageCache, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_: RealFile) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(RealFile, "fdatasync", fail)
    await cache.write(Cached(image_at(15), 0))
    assert RealFiles().names(tmp_path) == ["image.cache"]
    assert result_of(cache.load(log_of())).image.offset == 9


@pytest.mark.parametrize(("records", "pause_s"), [(0, 2), (5, 14)])
async def test_the_cache_is_written_slowly_while_the_log_grows(
    cache: ImageCache, monkeypatch: pytest.MonkeyPatch, records: int, pause_s: int
) -> None:
    pauses = []

    async def sleep(seconds: float) -> None:
        pauses.append(seconds)

    monkeypatch.setattr(image_cache, "MAX_UNFLUSHED_BYTES", 1)
    monkeypatch.setattr("time.thread_time", itertools.count(step=1 / 128).__next__)
    monkeypatch.setattr(trio, "sleep", sleep)
    await cache.write(Cached(image_at(15), 0), itertools.count(step=records).__next__)
    assert set(pauses[1:]) == {pause_s / 128}


async def test_the_cache_is_deleted_on_a_full_disk(cache: ImageCache, tmp_path: Path) -> None:
    await ImageCache(RealFiles(), tmp_path, "mine", floor_bytes=2**60).write(Cached(image_at(15), 0))
    assert RealFiles().names(tmp_path) == []


@pytest.mark.parametrize(("least", "written"), [(3, []), (2, [10, 20_010, 20_020])])
async def test_a_large_image_is_written_after_many_records_and_after_a_fetched_snapshot(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    autojump_clock: trio.abc.Clock,
    least: int,
    written: list[int],
) -> None:
    monkeypatch.setattr(image_cache, "MIN_PARTITIONS", least)
    ends, found = [10, 20_009, 20_010, 20_015, 20_020, 20_030], []

    class Watched(ImageCache):
        async def write(self, cached: Cached, applied: Any = None) -> None:
            found.append(cached.image.offset + 1)
            await super().write(cached)

    with contextlib.suppress(IndexError):
        await Watched(RealFiles(), tmp_path, "mine").keep_current(
            lambda: Cached(image_at(ends.pop(0)), 0, 20_020 if len(ends) < 2 else 0)
        )
    assert found == written


@pytest.mark.parametrize(
    ("epoch", "loaded", "start"), [(1, "loaded the image at 6@1", 6), (7, "loaded 4@1", 4)]
)
async def test_a_node_replays_from_its_cache_or_else_from_its_snapshot(
    tmp_path: Path, mock_clock: Clock, epoch: int, loaded: str, start: int
) -> None:
    cache = ImageCache(RealFiles(), tmp_path, "mine")
    await trio.to_thread.run_sync(
        trio.run, cache.write, Cached(image_at(6, epoch), 3_000_000, snapshot_end=0)
    )  # a clock that runs
    async with running(mock_clock, written=row(8), snapshot_id=point(4, 1), cache=cache) as rig:
        await rig.until_leader()
        events = [one for one in rig.machine.told if not one.startswith("leader")]
        assert events[:2] == [loaded, f"committed {start}..{rig.log.end_offset}"]
        # The snapshot at 4 was finished after the cache: only two of its six records count for the next one.
        assert rig.node.snapshots.schedule.bytes_since // 100_000 == (10 if start == 6 else 0)


@pytest.mark.parametrize(("cached", "written"), [(None, []), (6, [(8, False)]), (8, [])])
async def test_an_older_cache_is_replaced_before_a_snapshot_outdates_it(
    tmp_path: Path, mock_clock: Clock, cached: int | None, written: list[tuple[int, bool]]
) -> None:
    found = []

    def is_finished() -> bool:
        return point(8, 1) in rig.log.summary().snapshots

    class Watched(ImageCache):
        async def write(self, cached: Cached, applied: Any = None) -> None:
            found.append((cached.image.offset + 1, is_finished()))
            await super().write(cached)

    cache = Watched(RealFiles(), tmp_path, "mine")
    if cached is not None:
        await trio.to_thread.run_sync(trio.run, ImageCache.write, cache, Cached(image_at(cached, 1), 0))
    async with running(mock_clock, written=row(8), snapshot_bytes=1, cache=cache) as rig:
        await rig.until_leader()
        rig.machine.image = image_at(8, 1)
        rig.machine.source = snapshot_source_of(rig.machine.image)
        await rig.pass_ms(1_000)
        rig.node.request_turn()
        await rig.passes_until(is_finished)
    assert found == written
