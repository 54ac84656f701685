"""The console shows the state from the newest snapshot first, and ends with the history of the whole log."""

import functools
import pathlib
import threading
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock

import pytest
import trio

from quorate.cluster.loaded_snapshot import LoadedSnapshot
from quorate.console import history_views, sources, state_views
from quorate.console.query import Query
from quorate.console.site import console_site
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.history.replay import History
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.replay import ReplayError
from quorate.network.cluster_client import NoResponse
from quorate.raft.log.layout import PREFIX_BYTES, pack_prefix, segment_base, segment_name, snapshot_name
from tests.history.logs import Log, config

BUDGET = 1 << 24


@pytest.fixture
def log():
    """A log with a snapshot, which is followed by one change."""
    log = Log()
    log.create("orders", 5)
    log.fence(101)
    id = OffsetAndEpoch(log.end, log.epoch)
    log.snapshot = LoadedSnapshot(id, tuple(sealed(id, log.history().ends().steps[-1].state.image, None)))
    log.write(config("orders", "retention.ms", "1"))
    return log


def stored(log, path, damage=b""):
    directory = pathlib.Path(log.save(path / "node"))
    data = b"".join(batch.data for batch in log.snapshot.batches)
    (directory / snapshot_name(log.snapshot.id)).write_bytes(data[:100] + damage + data[100:])
    return sources.StoredSource(directory, BUDGET)


def pages(history):
    query = Query(history.window(), {"topic": "orders"})
    views = state_views.overview, state_views.topic, history_views.history, history_views.quorum
    return [view(query) for view in views]


async def until(source, condition):
    with trio.fail_after(120):
        while not condition(source.status()):
            await source.wait_for_change()


def check_partial(source, log):
    (overview, *_), (expected, *_) = pages(source.history), pages(log.history())
    assert source.status()["loading_history"]
    assert source.status()["end"]["offset"] == log.end - 1
    assert overview == expected | {"leader": None, "steps": expected["steps"][: len(overview["steps"])]}
    assert overview["steps"]
    assert source.history.budget_bytes <= BUDGET // 16
    with pytest.raises(Refused, match="still loading"):
        source.history.window().index_at("3")


def check_whole(source, log):
    assert not any(source.status()[key] for key in ("loading", "loading_history", "error"))
    assert pages(source.history) == pages(log.history())


async def test_a_directory_is_shown_before_its_history_is_loaded(log, tmp_path, monkeypatch):
    release, add = threading.Event(), History.add

    def slow_add(history, batch):
        if history.budget_bytes == BUDGET:
            release.wait()
        add(history, batch)

    monkeypatch.setattr(History, "add", slow_add)
    source = stored(log, tmp_path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(source.run)
        try:
            await until(source, lambda status: not status["loading"])
            check_partial(source, log)
        finally:
            release.set()

    check_whole(source, log)
    assert source.status()["snapshot_error"] is None


async def test_a_damaged_newest_snapshot_does_not_hide_an_intact_log(log, tmp_path):
    source = stored(log, tmp_path, damage=b"damage")
    await source.run()

    check_whole(source, log)
    assert source.status()["snapshot_error"]["where"].endswith(snapshot_name(log.snapshot.id))


def check_without_early_history(source, log):
    status = source.status()
    assert (status["loading"], status["loading_history"], status["error"]) == (False, False, None)
    assert (status["start"]["offset"], status["end"]["offset"]) == (log.snapshot.id.offset - 1, log.end - 1)
    assert "before the newest snapshot" in status["history_error"]["what"]
    assert source.history.budget_bytes == BUDGET


def fail_before_snapshot(log, monkeypatch):
    add = History.add

    def failing_add(history, batch):
        if batch.end_offset == log.snapshot.id.offset:
            raise ReplayError("no such topic")
        add(history, batch)

    monkeypatch.setattr(History, "add", failing_add)


async def test_an_old_record_that_cannot_be_replayed_does_not_hide_the_current_state(
    log, tmp_path, monkeypatch
):
    source = stored(log, tmp_path)
    fail_before_snapshot(log, monkeypatch)
    await source.run()

    check_without_early_history(source, log)
    assert "no such topic" in source.status()["history_error"]["why"]


@pytest.mark.parametrize("loss", ["damaged", "deleted", "damaged, without meta.properties"])
async def test_a_lost_old_segment_does_not_hide_the_current_state(log, tmp_path, loss):
    stored(log, tmp_path)
    directory, last = tmp_path / "node", log.batches[-1]
    (old,) = (path for path in directory.iterdir() if segment_base(path.name) is not None)
    data = old.read_bytes()
    base, split = last.base_offset, data.index(last.data) - PREFIX_BYTES
    (directory / segment_name(base)).write_bytes(pack_prefix(base, 0, base, last.data) + last.data)
    old.write_bytes(data[: split - 1] + bytes([data[split - 1] ^ 1]))
    if "without" in loss:
        (directory / "meta.properties").unlink()
    source = sources.StoredSource(directory, BUDGET)
    if loss == "deleted":
        old.unlink()
    await source.run()

    check_without_early_history(source, log)


@pytest.mark.parametrize("has_identity", [True, False])
@pytest.mark.parametrize("batch", [3, -2])
async def test_damage_in_the_only_segment_does_not_hide_the_current_state(log, tmp_path, batch, has_identity):
    stored(log, tmp_path)
    damage(tmp_path / "node", log.batches[batch])
    if not has_identity:
        (tmp_path / "node" / "meta.properties").unlink()
    source = sources.StoredSource(tmp_path / "node", BUDGET)
    await source.run()

    status = source.status()
    assert (status["end"]["offset"], status["error"]) == (log.end - 1, None)
    assert pages(source.history)[1]["configs"] == pages(log.history())[1]["configs"]
    assert "before the newest snapshot" in status["history_error"]["what"]


async def test_damage_on_both_sides_of_the_newest_snapshot_does_not_hide_it(log, tmp_path):
    log.create("later")
    stored(log, tmp_path)
    for batch in (log.batches[3], log.batches[-2]):
        damage(tmp_path / "node", batch)
    source = sources.StoredSource(tmp_path / "node", BUDGET)
    await source.run()

    assert pages(source.history)[0]["partition_count"] == 5
    status = source.status()
    assert f"offset {log.batches[-2].base_offset}" in status["error"]["where"]
    assert "has stopped" not in status["error"]["why"]
    assert f"has stopped at offset {log.batches[3].base_offset}:" in status["history_error"]["why"]
    assert status["snapshot_error"] is None


def damage(directory, batch):
    segment = directory / segment_name(0)
    segment.write_bytes(
        segment.read_bytes().replace(batch.data, batch.data[:-1] + bytes([batch.data[-1] ^ 1]))
    )


class Cluster:
    """Serves a log to a live source. The reader from the oldest state gets only the offsets below `released`."""

    def __init__(self, log, monkeypatch, log_start=0):
        self.log, self.released, self.failure, self.readers = log, 0, None, []
        self._is_released, self.polled_at_end = trio.Event(), trio.Event()
        self.has_failed = trio.Event()
        monkeypatch.setattr(sources, "_FETCH_INTERVAL_S", 0)
        monkeypatch.setattr(sources, "_RETRY_INTERVAL_S", 0)
        response = SimpleNamespace(snapshot_id=log.snapshot.id, log_start=log_start)
        leader = SimpleNamespace(fetch=AsyncMock(return_value=response))
        monkeypatch.setattr(sources, "find_leader", AsyncMock(return_value=leader))
        monkeypatch.setattr(sources, "LiveLog", self._reader)
        for name in ("_sample_quorum", "_sample_brokers", "_sample_settings"):
            monkeypatch.setattr(sources.LiveSource, name, AsyncMock())
        self.source = sources.LiveSource(MagicMock(), BUDGET)

    def release(self, offset):
        self.released = offset
        self._is_released.set()

    def _reader(self, session, *, oldest=False):
        reader = SimpleNamespace(oldest=oldest, offset=0, high_watermark=None, log_start=0, is_kafka=False)
        reader.next = functools.partial(self._next, reader)
        self.readers.append(reader)
        return reader

    async def _next(self, reader, wait):
        if reader.oldest:
            await self._is_released.wait()
        if not reader.oldest and self.failure:
            self.has_failed.set()
            raise self.failure
        if not reader.oldest and reader.offset == 0:
            reader.offset = self.log.snapshot.id.offset
            return self.log.snapshot
        reader.high_watermark = self.released if reader.oldest else self.log.end
        if reader.offset >= reader.high_watermark:
            if reader.oldest:
                self.polled_at_end.set()
            return None
        batch = next(batch for batch in self.log.batches if batch.base_offset == reader.offset)
        reader.offset = batch.end_offset
        return batch


async def test_the_page_is_told_when_the_leader_deletes_the_start_of_its_log(log, monkeypatch):
    cluster = Cluster(log, monkeypatch)
    source = cluster.source
    cluster.release(log.end)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(source.run)
        await cluster.polled_at_end.wait()
        version = source.status()["settings_version"]
        cluster.readers[0].log_start = log.end
        with trio.fail_after(60):
            while source.status()["settings_version"] == version:
                await source.wait_for_change()
        nursery.cancel_scope.cancel()

    page = await console_site([source], None).reads["history"]({"kind": "config"})
    change = page["steps"][0]["changes"][0]
    assert (change["restore"], "no longer retain" in change["restore_notes"][0]) == (None, True)


async def test_a_cluster_is_followed_while_its_history_loads(log, monkeypatch):
    cluster = Cluster(log, monkeypatch)
    source = cluster.source
    async with trio.open_nursery() as nursery:
        nursery.start_soon(source.run)
        await until(source, lambda status: not status["loading"])
        earlier = log.end
        log.create("later")
        await until(source, lambda status: status["end"]["offset"] == log.end - 1)
        check_partial(source, log)

        cluster.release(earlier)
        await cluster.polled_at_end.wait()
        check_partial(source, log)  # it has not gone back to the earlier offset

        log.delete("later")
        cluster.release(log.end)
        await until(source, lambda status: not status["loading_history"])
        check_whole(source, log)
        nursery.cancel_scope.cancel()


async def test_a_partial_history_that_fails_is_no_longer_shown_as_current(log, monkeypatch):
    cluster = Cluster(log, monkeypatch)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.source.run)
        await until(cluster.source, lambda status: not status["loading"])
        cluster.failure = Refused("not authorized")
        await until(cluster.source, lambda status: status["loading"])
        cluster.release(log.end)
        await until(cluster.source, lambda status: not status["loading"])
        check_whole(cluster.source, log)
        nursery.cancel_scope.cancel()


async def test_a_cluster_is_still_followed_if_an_old_record_cannot_be_replayed(log, monkeypatch):
    cluster = Cluster(log, monkeypatch)
    fail_before_snapshot(log, monkeypatch)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.source.run)
        cluster.release(log.end)
        await until(cluster.source, lambda status: not status["loading"] and not status["loading_history"])
        check_without_early_history(cluster.source, log)

        log.create("later")
        await until(cluster.source, lambda status: status["end"]["offset"] == log.end - 1)
        nursery.cancel_scope.cancel()


async def test_a_partial_history_stays_on_the_page_while_the_cluster_has_no_leader(log, monkeypatch):
    cluster = Cluster(log, monkeypatch)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.source.run)
        await until(cluster.source, lambda status: not status["loading"])
        cluster.failure = NoResponse("No leader", {})
        await cluster.has_failed.wait()
        check_partial(cluster.source, log)

        cluster.failure = None
        log.create("later")
        await until(cluster.source, lambda status: status["end"]["offset"] == log.end - 1)
        nursery.cancel_scope.cancel()


async def test_a_log_that_begins_at_its_newest_snapshot_is_read_once(log, monkeypatch):
    cluster = Cluster(log, monkeypatch, log_start=log.snapshot.id.offset)
    cluster.release(log.end)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cluster.source.run)
        await until(cluster.source, lambda status: not status["loading"])
        nursery.cancel_scope.cancel()

    assert [reader.oldest for reader in cluster.readers] == [True]
