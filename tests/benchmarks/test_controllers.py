"""`benchmarks controllers`: its phases run on real controllers and need the work, and its tables are right."""

import uuid

import pytest
import trio

from benchmarks import __main__ as command
from benchmarks.controllers import options, phases, report, requests, rounds
from benchmarks.controllers.brokers import Broker
from benchmarks.controllers.channel import prepare
from benchmarks.controllers.clusters import MIXED, UNIFORM, Cluster
from benchmarks.controllers.fetcher import Fetcher, whole_batches
from benchmarks.controllers.partitions import (
    PARTITION,
    PARTITION_CHANGE,
    Partition,
    Partitions,
    State,
    topic_name,
)
from benchmarks.controllers.quorums import Kafka, Quorate
from benchmarks.load import LoadFailed
from benchmarks.options import THIS_TREE, InvalidOptions
from quorate.metadata.records import PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord
from quorate.metadata.records.kafka_format import KafkaBatch, encode_batch

TOPIC = uuid.UUID(int=7)


def _batch(*records, offset=0):
    return encode_batch(
        KafkaBatch(base_offset=offset, epoch=3, append_time_ms=0, is_control=False, records=records)
    )


def _partition(number, replicas, **fields):
    return PartitionRecord(
        version=2,
        partition_id=number,
        topic_id=TOPIC,
        replicas=replicas,
        isr=replicas,
        leader=replicas[0],
        leader_epoch=4,
        partition_epoch=9,
        directories=(uuid.UUID(int=500),) * 3,
        **fields,
    )


def _change(number, **fields):
    return PartitionChangeRecord(version=2, partition_id=number, topic_id=TOPIC, **fields)


def _apply(partitions, *records):
    (batch,) = whole_batches(_batch(*records))
    partitions.apply(batch.records)
    return batch.records


def test_replay_follows_leaders_isrs_and_epochs_of_watched_brokers():
    partitions = Partitions(watched=[102])
    created = _apply(
        partitions,
        TopicRecord(name=topic_name("a"), topic_id=TOPIC),
        _partition(0, (102, 103, 104)),
        _partition(1, (103, 104, 102)),
        _partition(2, (103, 104, 105)),
    )
    assert (created.count(PARTITION), partitions.total, partitions.leaderships[102]) == (3, 3, 1)
    assert partitions.names == {TOPIC.bytes: topic_name("a")}

    changed = _apply(
        partitions,
        _change(0, isr=(103, 104), leader=103),
        _change(1, isr=(103,)),
        _change(0, leader=104),
        _change(2, leader=105),
    )
    assert (changed.count(PARTITION_CHANGE), partitions.leaderships[102]) == (4, 0)
    assert list(partitions) == [
        Partition(TOPIC.bytes, 0, State((102, 103, 104), (103, 104), 104), 6, 11),
        Partition(TOPIC.bytes, 1, State((103, 104, 102), (103,), 103), 4, 10),
    ]

    _apply(partitions, RemoveTopicRecord(topic_id=TOPIC))
    assert (partitions.total, partitions.names, list(partitions), partitions.leaderships.total()) == (
        0,
        {},
        [],
        0,
    )


def test_replay_follows_eligible_leader_replicas_of_a_broker_that_is_watched_later():
    partitions, replicas = Partitions(watched=[102]), (103, 104, 105)
    _apply(
        partitions,
        *(_partition(number, replicas, eligible_leader_replicas=(105,)) for number in (0, 256, 999)),
    )
    _apply(
        partitions,
        _change(0, isr=(103,)),
        _change(256, isr=(104,), leader=104, eligible_leader_replicas=(103, 105)),
        _change(999, eligible_leader_replicas=()),
    )
    assert list(partitions) == []

    partitions.watch([104])

    assert {one.number: one.state.eligible for one in partitions} == {0: (105,), 256: (103, 105), 999: ()}
    assert partitions.total == 3


@pytest.mark.parametrize(
    "wrong",
    [
        State((101, 102, 103), (101,), 101),
        State((101, 102, 103), (101,), 101, (102, 103)),
        State((101, 102, 103), (101,), 103, (103,)),
        State((101, 102, 103), (101, 103), 101),
        State((101, 105, 103), (101, 105), 101, (103,)),
        State((101, 104, 103), (101, 104), 101),
    ],
    ids=["none eligible", "too many eligible", "leader", "isr", "eligible at min isr", "racks"],
)
def test_check_rejects_a_wrong_partition(wrong):
    cluster, down = Cluster(MIXED, 6), {102, 103}
    phases.check_partitions([State((101, 102, 103), (101,), 101, (103,))], cluster, down)

    with pytest.raises(LoadFailed, match="a partition has"):
        phases.check_partitions([wrong], cluster, down)


def test_mixed_topics_are_mostly_small_and_the_same_for_all_sides():
    topics = Cluster(MIXED, 100).topics("a", 9_000)

    sizes = sorted(topic.partitions for topic in topics)
    assert (sum(sizes), set(sizes[:-2])) == (9_000, set(range(1, 13)))
    assert sizes[-2] >= 100
    assert 0.1 < sum(bool(topic.configs) for topic in topics) / len(topics) < 0.3
    assert topics == Cluster(MIXED, 100).topics("a", 9_000)


def test_requests_have_topics_with_at_most_5000_partitions():
    topics = Cluster(UNIFORM, 12).topics("a", 10_050)

    for prepared in (requests.create_topics(topics), requests.delete_topics(topics)):
        assert [one.frame.count(b"benchmark-a-") for one in prepared] == [100, 100, 1]


def test_fetcher_ignores_a_batch_that_is_cut_off():
    first = _batch(_change(0, leader=1), _change(1, leader=1), offset=10)
    second = _batch(_change(2, leader=1), offset=12)

    assert [batch[:2] for batch in whole_batches(first + second)] == [(12, 3), (13, 3)]
    for size in range(len(second)):
        assert [batch.end_offset for batch in whole_batches(first + second[:size])] == [12]


def _run(side, seconds, **more):
    figures = {"seconds": seconds, "cpu_s": 2 * seconds, "peak_mb": 1234.0, "longest_wait_s": 0.25}
    if side == "kafka":
        figures["cpu_s"] = seconds
    return {
        "round": 1,
        "cluster": UNIFORM,
        "brokers": 12,
        "side": side,
        "phases": {"create": figures},
        **more,
    }


def test_tables_have_medians_and_ratios_and_omit_phases_that_a_side_did_not_run():
    runs = [_run("quorate", 1.0), _run("kafka", 8.0), _run("quorate", 9.0, round=2)]
    runs.append(_run("quorate", 2.0, round=3))
    runs[0]["phases"]["fence"] = runs[0]["phases"]["create"] | {"leaders_moved_s": 0.5}
    runs.append(_run("kafka", 0.0, phases={}, error="it exited"))
    runs.append(_run("kafka", 3.0, cluster=MIXED))

    assert report.tables(report.medians(runs)).splitlines() == [
        "| seconds | brokers | quorate | kafka | quorate / kafka |",
        "|---|---|---|---|---|",
        "| create | 12 | 2.0 | 8.0 | 0.25 |",
        "| a broker is fenced | 12 | 1.0 |  |  |",
        "| … until its leaders have moved | 12 | 0.50 |  |  |",
        "| create | 12, mixed |  | 3.0 |  |",
        "",
        "| CPU seconds | brokers | quorate | kafka | quorate / kafka |",
        "|---|---|---|---|---|",
        "| create | 12 | 4.0 | 8.0 | 0.50 |",
        "| a broker is fenced | 12 | 2.0 |  |  |",
        "| create | 12, mixed |  | 3.0 |  |",
        "",
        "| peak MB / longest wait s | brokers | quorate | kafka |",
        "|---|---|---|---|",
        "| create | 12 | 1,234 / 0.25 | 1,234 / 0.25 |",
        "| a broker is fenced | 12 | 1,234 / 0.25 |  |",
        "| create | 12, mixed |  | 1,234 / 0.25 |",
    ]
    assert report.failures(runs) == ["round 1, uniform, 12 brokers, kafka failed: it exited"]


def _plan_of(words):
    return options.plan(command.parse(["controllers", *words.split()]))


@pytest.mark.parametrize(
    ("words", "clusters"),
    [
        ("", [(UNIFORM, 12), (UNIFORM, 100), (MIXED, 100)]),
        ("--brokers 100", [(UNIFORM, 100)]),
        ("--clusters mixed", [(MIXED, 100)]),
        ("--clusters mixed --brokers 6", [(MIXED, 6)]),
    ],
)
def test_options_select_the_clusters(words, clusters):
    assert _plan_of(f"--sides quorate {words}").clusters == [Cluster(*one) for one in clusters]


def test_chosen_phases_follow_the_creation_in_their_fixed_order():
    assert _plan_of("--sides quorate --phases delete fence").phases == ["create", "fence", "delete"]


def test_only_kafka_skips_metadata_and_the_phases_after_its_last_one():
    plan = _plan_of("--sides quorate --phases metadata failover delete --kafka-until failover")

    assert plan.phases_of(Kafka("", "1g")) == ["create", "failover"]
    assert plan.phases_of(plan.sides["quorate"]) == ["create", "metadata", "failover", "delete"]


async def test_every_second_round_has_the_sides_in_reverse(tmp_path, monkeypatch):
    async def run_side(directory, plan, name, cluster, number):
        return _run(name, 1.0, round=number)

    monkeypatch.setattr(rounds, "run_side", run_side)
    monkeypatch.setattr(rounds.machine, "describe", lambda directory: {})

    found = await rounds.run(tmp_path, plan=_plan_of("--sides quorate old=sh --brokers 12"))

    assert [run["side"] for run in found["runs"]] == ["quorate", "old", "old", "quorate", "quorate", "old"]


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--brokers 2", "at least 3"),
        ("--phases return", "return needs shutdown"),
        ("--sides quorate quorate", "a name of its own"),
        ("--sides other=/nonexistent/quorate", "an executable"),
        ("--partitions 70", "a multiple of 50"),
        ("--brokers 12 --phases rack", "rack needs --clusters mixed"),
        ("--set key", "KEY=VALUE"),
        ("--sides quorate --guardrails", "--phases among"),
    ],
)
def test_invalid_options_are_rejected(words, message):
    with pytest.raises(InvalidOptions, match=message):
        _plan_of(words)


@pytest.mark.slow
async def test_every_phase_completes_on_real_controllers_after_another_side_has_failed(tmp_path, monkeypatch):
    before_fence = []

    async def fence(run):
        before_fence[:] = run._partitions
        return await run.fence()

    monkeypatch.setattr(phases, "_WRITES", 10)
    monkeypatch.setattr(phases, "_WRITES_PER_CLIENT", 2)
    monkeypatch.setitem(phases.PHASES, "fence", fence)
    plan = rounds.Plan(
        sides={"broken": Quorate(["false"]), "quorate": Quorate(THIS_TREE)},
        phases=list(phases.PHASES),
        settings={"metadata.log.max.snapshot.interval.ms": "500"},
        partitions=200,
        warm_up_partitions=50,
        clusters=[Cluster(MIXED, 6)],
        times=1,
    )

    broken, found = (await rounds.run(tmp_path, plan=plan))["runs"]

    assert "could not be formatted" in broken["error"]
    assert "error" not in found
    figures = found["phases"]
    assert list(figures) == list(phases.PHASES)
    assert figures["create"]["records"] == figures["rack"]["records"] == 200
    assert figures["delete"]["records"] == len(plan.clusters[0].topics("a", 200))
    assert 50 < figures["shutdown"]["records"] < figures["return"]["records"]
    assert 0 < figures["fence"]["leaders_moved_s"] <= figures["fence"]["seconds"]
    assert len({one.leader_epoch for one in before_fence}) >= 2
    assert len({one.partition_epoch for one in before_fence}) >= 5
    assert figures["failover"]["new_epochs"] >= 1
    assert figures["metadata"]["response_bytes"] > 200 * 30
    assert figures["restart"]["cpu_s"] > 0
    assert all(one["peak_mb"] > 10 for one in figures.values())


@pytest.mark.full
async def test_a_broker_is_fenced_with_and_without_guardrails(tmp_path):
    plan = _plan_of("--sides quorate --guardrails --brokers 4 --phases fence --partitions 100 --times 1")

    runs = (await rounds.run(tmp_path, plan=plan))["runs"]

    assert [(run["side"], run.get("error")) for run in runs] == [
        ("quorate+guardrails", None),
        ("quorate", None),
    ]


@pytest.mark.slow
async def test_a_fence_that_changes_no_partition_fails(tmp_path, monkeypatch):
    async with phases.started(Quorate(THIS_TREE), Cluster(UNIFORM, 3), tmp_path, {}) as run:
        run.plan_topics("a", 50)
        await run.measure("create")
        monkeypatch.setattr(Broker, "fence", Broker.heartbeat)
        monkeypatch.setattr(phases, "_RECORDS_WITHIN_S", 0.2)

        with pytest.raises(LoadFailed, match="records are missing"):
            await run.measure("fence")


@pytest.mark.slow
@pytest.mark.full
async def test_phases_complete_when_the_broker_has_to_fetch_a_snapshot(tmp_path, monkeypatch):
    fetch, lagging = Fetcher._fetch, []

    async def fetch_only_a_snapshot(fetcher):
        if lagging:
            lagging[0].set()
            request = prepare(fetcher._request())
            response = request.decode(await fetcher._channel.send(request))
            if response.responses[0].partitions[0].snapshot_id.end_offset < 0:
                return False
            lagging.clear()
        return await fetch(fetcher)

    monkeypatch.setattr(Fetcher, "_fetch", fetch_only_a_snapshot)
    settings = {
        "metadata.log.max.record.bytes.between.snapshots": "8000",
        "metadata.log.segment.ms": "1",
        "metadata.max.retention.bytes": "0",
    }
    async with phases.started(Quorate(THIS_TREE), Cluster(UNIFORM, 3), tmp_path, settings) as run:
        run.plan_topics("a", 200)
        lagging.append(trio.Event())
        await lagging[0].wait()

        created = await run.create()
        fenced = await run.measure("fence")

    assert created["snapshots_fetched"] >= 1
    assert created["records"] == fenced["records"] == 200
