"""The console's bounds: memory of the history and of caches, size of responses, work in the event loop."""

import gc
import json
import threading
import tracemalloc
import types
import weakref

import pytest
import trio
import trio.testing

from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.cluster import log_leader
from quorate.console import history_views, state_views
from quorate.console.query import Query
from quorate.console.site import console_site
from quorate.console.sources import StoredSource
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.history.replay import History
from quorate.metadata import records as r
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records.nodes import FeatureRange
from tests.history.logs import Log, config

BUDGET = 1 << 19
WIDE = "\U0001f600" * 5_000
THROTTLED = "leader.replication.throttled.replicas"


def wide_values(log, step):
    log.write(config("orders", THROTTLED, f"{step}{WIDE}"))


def long_keys(log, step):
    for value in ("1", None):
        log.write(config("", f"{step}{'k' * 20_000}", value, BROKER))


def wide_acls(log, step):
    log.acl(f"{step}{WIDE}", "User:a")
    log.write(r.RemoveAccessControlEntryRecord(id=log.batches[-1].records()[0].id))


def long_quota_entities(log, step):
    log.quota(WIDE, step + 1.0)


def many_features(log, step):
    ranges = {"min_supported_version": 0, "max_supported_version": 1}
    features = tuple(FeatureRange(name=f"{step}-{index}{'f' * 1_000}", **ranges) for index in range(20))
    process = log.process("b7") | {"features": features}
    log.write(r.RegisterBrokerRecord(version=1, broker_id=7, broker_epoch=log.end, rack=None, **process))


def many_brokers(log, step):
    replicas = tuple(range(1_000 * (step + 1), 1_000 * (step + 1) + 60))
    log.write(log.change("orders", 0, replicas=replicas, isr=replicas, leader=replicas[0]))


def allocated(make):
    """The bytes that the result of `make` keeps."""
    tracemalloc.start()
    try:
        kept = make()  # noqa: F841
        gc.collect()
        return tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()


@pytest.fixture
def log():
    made = Log()
    made.create("orders")
    return made


@pytest.mark.slow
@pytest.mark.parametrize(
    "write", [wide_values, long_keys, wide_acls, long_quota_entities, many_features, many_brokers]
)
def test_history_stays_within_its_budget_with_large_records(log, write):
    for step in range(60):
        write(log, step)
    newest_state_only = allocated(lambda: log.history(1))

    used = allocated(lambda: log.history(BUDGET)) - newest_state_only

    assert 0.3 < used / BUDGET < 1.2


def test_views_keep_nothing_of_a_state_that_the_history_has_dropped(log):
    log.write(config("orders", THROTTLED, "1"), log.change("orders", 0, leader=-1))
    history, search = log.history(1), state_views.Search()
    query = Query(history.window(), {"view": "configs"})
    search.topics(query)
    search.table(query)
    image = query.state.image
    references = [weakref.ref(one) for one in (query.state, image.configs, image.topics.table.pages[0])]
    del query, image

    log.delete("orders")
    history.add(log.batches[-1])
    gc.collect()

    assert [reference() for reference in references] == [None] * 3


def test_a_searched_table_keeps_no_copy_of_its_values(log):
    for index in range(50):
        log.write(config(f"topic-{index}", THROTTLED, f"{index}{WIDE}"))
    query, search = Query(log.history().window(), {"view": "configs", "q": "TOPIC-49"}), state_views.Search()

    assert allocated(lambda: search.table(query)["page"]) < 5 * len(WIDE.encode())
    assert [row["value"] for row in search.table(query)["rows"]] == [f"49{WIDE}"]


@pytest.mark.parametrize("view", [history_views.history, history_views.compare, state_views.overview])
def test_a_change_of_many_long_values_is_shortened(log, view):
    log.write(
        *(config("", f"listener.name.l{index}.max.connections", "1" * 30_000, BROKER) for index in range(100))
    )
    log.acl(WIDE, f"User:{WIDE}")

    text = json.dumps(view(Query(log.history().window(), {})), ensure_ascii=False)

    assert len(text) < 40_000
    assert "1… (30,000 characters)" in text
    assert '"more_fields": 80' in text


async def test_requests_copy_the_history_outside_the_event_loop(log, tmp_path, monkeypatch):
    source = StoredSource(tmp_path.joinpath(log.save(tmp_path / "node")), BUDGET)
    await source.run()
    threads, window = [], History.window
    monkeypatch.setattr(
        History, "window", lambda self: threads.append(threading.current_thread()) or window(self)
    )

    for name, read in console_site([source], None).reads.items():
        await read({"view": "brokers", "topic": "orders", "broker": "101"} if name != "status" else {})

    assert threads
    assert threading.current_thread() not in threads


async def test_slow_views_do_not_take_the_threads_of_the_replay(log, tmp_path, monkeypatch):
    release = threading.Event()
    monkeypatch.setattr(state_views, "overview", lambda _query: release.wait())
    source = StoredSource(tmp_path.joinpath(log.save(tmp_path / "node")), BUDGET)
    overview = console_site([source], None).reads["overview"]

    async with trio.open_nursery() as nursery:
        for _ in range(50):
            nursery.start_soon(overview, {})
        await trio.testing.wait_all_tasks_blocked()
        available = trio.to_thread.current_default_thread_limiter().available_tokens
        release.set()

    assert available > 0


async def test_a_fetched_snapshot_is_decoded_outside_the_event_loop(log, monkeypatch):
    id = OffsetAndEpoch(log.end, log.epoch)
    batches = tuple(sealed(id, log.history().window().steps[-1].state.image, None))
    data = b"".join(batch.data for batch in batches)
    threads, decode = [], log_leader.decode_batches

    async def send(*_, **__):
        return types.SimpleNamespace(error=ErrorCode.none, data=data, size=len(data))

    monkeypatch.setattr(log_leader.Leader, "_send", send)
    monkeypatch.setattr(log_leader, "response_from_wire", lambda response, _: response)
    monkeypatch.setattr(
        log_leader, "decode_batches", lambda data: threads.append(threading.current_thread()) or decode(data)
    )
    session = types.SimpleNamespace(reporter=Printer(OutputFormat.JSON))
    leader = log_leader.Leader(
        session=session,
        address=None,
        epoch=log.epoch,
        cluster_id="",
        is_kafka=False,
        high_watermark=0,
        voters=(),
    )

    assert (await leader.snapshot(id)).batches == batches
    assert threads
    assert threading.current_thread() not in threads
