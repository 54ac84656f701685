"""The console's lists of partitions, topics and config keys: what they select, and in which order."""

import pathlib
import random
import tracemalloc

import pytest

from quorate.admin.client.cluster_values import Partition
from quorate.console import config_views, partition_list, state_views
from quorate.console.query import Query
from quorate.console.sources import StoredSource
from quorate.history.state import Health
from quorate.metadata import records as r
from quorate.metadata.command_errors import WrongUsage
from quorate.metadata.configs.codes import Scope
from quorate.metadata.configs.releases import KAFKA_3_9, KAFKA_4
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.procedures.health.topic_health import Condition, TopicHealth
from tests.history.logs import MIN_ISR, Log, config


@pytest.fixture(scope="module")
def window():
    log, rng = Log(), random.Random(3)
    log.create("deleted", 20)
    for name, count in (("b", 100), ("c", 9), ("a", 30)):
        log.create(name, count)
        for index in range(count):
            replicas = tuple(rng.sample([9, 10, 101, 102], rng.randint(1, 4)))
            isr = replicas[rng.randrange(len(replicas)) :]
            fields = {"leader": rng.choice([*isr, -1]), "adding_replicas": replicas[3:]}
            log.write(log.change(name, index, replicas=replicas, isr=isr, **fields))
    log.delete("deleted")
    log.write(config("", MIN_ISR, "2", BROKER))
    log.write(*(config(name, "retention.ms", ms) for name, ms in (("a", "100"), ("b", "-1"), ("c", "20"))))
    return log.history().window()


def all_partitions(window):
    topics = window.steps[-1].state.image.topics
    return {(topic.name, index): partition for topic in topics for index, partition in topic.partitions()}


def listed(window, **parameters):
    names = []
    while True:
        view = partition_list.partitions(Query(window, {**parameters, "start": str(len(names))}))
        names += [(row["topic"], row["partition"]) for row in view["rows"]]
        if len(names) >= view["page"]["total"]:
            return names


@pytest.mark.parametrize("sign", ["", "-"])
@pytest.mark.parametrize("column", ["topic", "partition", "leader", "replicas", "ISR", "adding"])
def test_the_pages_of_partitions_make_one_sorted_list(window, monkeypatch, column, sign):
    monkeypatch.setattr(partition_list, "_SORTED_AT_ONCE", 4)
    partitions = all_partitions(window)

    def key(name):
        others = {"topic": name, "partition": name[1], "adding": partitions[name].adding_replicas}
        return others[column] if column in others else getattr(partitions[name], column.lower())

    assert listed(window, sort=sign + column) == sorted(partitions, key=key, reverse=bool(sign))


@pytest.mark.parametrize(("health", "condition"), [*zip(Health._fields, Condition, strict=False)])
def test_a_tile_and_its_list_have_the_partitions_that_cluster_health_counts(window, health, condition):
    expected = []
    for name, partition in all_partitions(window).items():
        topic, adding = TopicHealth(name="", id=None), partition.adding_replicas
        topic.add(Partition("", 0, partition.leader, partition.replicas, partition.isr, adding=adding), 2)
        expected += [name] * topic.counts.get(condition, 0)

    assert listed(window, health=health, sort="topic") == expected
    assert getattr(state_views.overview(Query(window, {}))["health"], health) == len(expected) > 0


@pytest.mark.parametrize(
    ("configs", "minimum", "count"),
    [
        ([], None, None),
        ([("t", "2", TOPIC)], 2, 1),
        ([("", "1", BROKER)], 1, 0),
        ([("", "1", BROKER), ("101", "2", BROKER)], None, None),
        ([("t", "1", TOPIC), ("101", "2", BROKER)], 1, 0),
    ],
)
def test_a_count_that_depends_on_a_brokers_own_min_isr_is_unknown(configs, minimum, count):
    def below_min_isr():
        window = log.history().window()
        topic = state_views.topic(Query(window, {"topic": "t"}))
        assert topic["min_isr"] == minimum
        documents = state_views.overview(Query(window, {})), topic, topic["rows"][0]
        return {document["health"][1] for document in documents}, len(listed(window, health="below_min_isr"))

    log = Log()
    log.create("t", 2)
    for name, value, kind in configs:
        log.write(config(name, MIN_ISR, value, kind))
    assert below_min_isr() == ({0}, 0)

    log.write(log.change("t", 1, replicas=(101, 102), isr=(101,), leader=101))
    assert below_min_isr() == ({count}, int(count != 0))

    log.write(log.change("t", 1, leader=-1))
    assert below_min_isr() == ({1}, 1)


def test_a_brokers_counts_are_the_lengths_of_its_lists(window):
    held = {name: partition for name, partition in all_partitions(window).items() if 9 in partition.replicas}
    facts = state_views.broker(Query(window, {"broker": "9"}))["facts"]
    for role, count, expected in (
        ("", "replicas", [*held]),
        ("leader", "leaders", [name for name in held if held[name].leader == 9]),
        ("out_of_sync", "out of sync", [name for name in held if 9 not in held[name].isr]),
    ):
        assert listed(window, broker="9", role=role, sort="topic") == expected
        assert facts[count] == str(len(expected))
    assert facts["state"] == "not registered"
    assert listed(window, broker="9", q="C", sort="topic") == [name for name in held if name[0] == "c"]
    assert listed(window, broker=str(2**40)) == []


@pytest.mark.parametrize("name", ["sort", "health", "role", "broker", "start"])
def test_an_unknown_filter_is_refused(window, name):
    with pytest.raises(WrongUsage, match=name):
        partition_list.partitions(Query(window, {"broker": "9", name: "count"}))


def test_a_sorted_list_makes_no_object_for_each_partition():
    log = Log()
    log.create("wide", 8_000)
    query = Query(log.history().window(), {"sort": "replicas", "start": "5000"})
    tracemalloc.start()
    try:
        partition_list.partitions(query)
        assert tracemalloc.get_traced_memory()[1] < 25 * 8_000
    finally:
        tracemalloc.stop()


def test_tables_sort_numbers_by_value(window):
    search = state_views.Search()
    for order, names in (("partitions", "cab"), ("-partitions", "bac"), ("-topic", "cba")):
        assert [topic["name"] for topic in search.topics(Query(window, {"sort": order}))["topics"]] == [
            *names
        ]
    rows = search.table(Query(window, {"view": "configs", "sort": "value"}))["rows"]
    assert [row["value"] for row in rows] == ["-1", "2", "20", "100"]
    rows = [{"x": text} for text in ("", "0.25", "0.5", "999", "1,000", "broker 9", "Broker 10")]
    assert Query(window, {"sort": "x"}).sorted_rows(rows[::-1]) == rows


def test_the_editor_suggests_only_keys_that_it_can_set_on_the_resource(window):
    keys = {
        "retention.ms",
        "log.retention.ms",
        "listeners",
        "log.dirs",
        "sasl.jaas.config",
        "ssl.keystore.type",
    }
    for resource, expected in (
        ({"topic": ""}, {"retention.ms"}),
        ({}, {"log.retention.ms"}),
        ({"broker": "101"}, {"log.retention.ms", "listeners"}),
    ):
        suggested = config_views.editable_keys(Query(window, resource))["keys"]
        assert keys & {entry["key"] for entry in suggested} == expected


def test_a_broker_key_without_its_own_default_shows_the_one_in_effect(window):
    query = Query(window, {"broker": "101"})
    suggested = {entry["key"]: entry["default"] for entry in config_views.editable_keys(query)["keys"]}
    shown = {row["key"]: row["value"] for row in state_views.broker(query)["configs"]}
    for key, default in {
        "log.retention.ms": "604800000",
        "log.roll.jitter.ms": "0",
        "ssl.provider": None,
    }.items():
        assert suggested[key] == shown[key] == default
    assert shown.keys() - suggested.keys() == {"sasl.jaas.config"}  # a secret, which has no Edit button


@pytest.mark.parametrize(("level", "broker", "offered"), [(0, "101", True), (1, "101", False), (1, "", True)])
def test_eligible_leader_replicas_leave_min_isr_to_all_brokers(level, broker, offered):
    log = Log()
    log.write(r.FeatureLevelRecord(name="eligible.leader.replicas.version", feature_level=level))
    keys = config_views.editable_keys(Query(log.history().window(), {"broker": broker}))["keys"]
    assert (MIN_ISR in {entry["key"] for entry in keys}) == offered


@pytest.mark.parametrize(("release", "recovery", "readers"), [("3.9.2", "1", None), ("4.3.1", "2", "10")])
async def test_the_editor_has_the_keys_and_defaults_of_the_brokers_release(release, recovery, readers):
    source = StoredSource(pathlib.Path(__file__).parents[1] / f"artefacts/kafka/log-{release}", 1 << 24)
    await source.run()
    keys = config_views.editable_keys(Query(source.history.window(), {"broker": "1"}))["keys"]
    defaults = {entry["key"]: entry["default"] for entry in keys}
    assert defaults["num.recovery.threads.per.data.dir"] == recovery
    assert defaults.get("remote.log.reader.threads") == readers


@pytest.mark.parametrize("release", [KAFKA_3_9, KAFKA_4])
def test_every_dynamic_key_has_a_description(release):
    keys = [key for key in release.topic_keys.values() if not key.hidden]
    keys += [key for key in release.broker_keys.values() if key.scope is not Scope.READ_ONLY]
    assert [key.name for key in keys if not key.sensitive and not config_views.description(key.name)] == []


def test_a_moving_partition_names_the_broker_that_it_waits_for():
    log = Log()
    log.create("t", 1)
    log.write(log.change("t", 0, replicas=(101, 9), isr=(101,), leader=101, adding_replicas=(9,)))

    (row,) = partition_list.partitions(Query(log.history().window(), {}))["rows"]

    assert row["wait"]["is_stuck"]
    assert "broker 9 (not registered)" in row["wait"]["text"]
