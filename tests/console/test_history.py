import copyreg
import pickle
import struct

import pytest

from quorate.console import history_views, state_views
from quorate.console.query import Query
from quorate.disks.metadata_logs.new_directory import sealed
from quorate.history.replay import History
from quorate.history.state import Health
from quorate.metadata import records as r
from quorate.metadata.acls.permissions import Pattern, Permission, Resource
from quorate.metadata.explained import ExplainedError
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.builder import ImageBuilder
from quorate.metadata.image.configs import BROKER, TOPIC
from quorate.metadata.image.guardrails import ON, PREFIX, GuardrailKind
from quorate.metadata.records.redaction import redacted_id
from tests.history.logs import MIN_ISR, Log, config


def ask(view, log, **parameters):
    return view(Query(log.history().window(), {name: str(value) for name, value in parameters.items()}))


def changes(log, **filters):
    return [one for step in ask(history_views.history, log, **filters)["steps"] for one in step["changes"]]


def summaries(log, **filters):
    return ["{kind} {name} {verb}".format_map(one) for one in changes(log, **filters)]


@pytest.fixture
def log():
    made = Log()
    made.create("orders", 5)
    made.create("orders-retry")
    return made


def test_the_worst_topics_and_partitions_come_first(log):
    log.create("Z-orders", 3)
    log.create("other")
    log.write(log.change("orders-retry", 0, isr=(101,)), log.change("Z-orders", 2, leader=-1))
    found = ask(state_views.Search().topics, log, q=" ORD ")["topics"]
    assert [(one["name"], one["health"]) for one in found] == [
        ("Z-orders", Health(leaderless=1, below_min_isr=1)),
        ("orders-retry", (0, None, 1, 0)),
        ("orders", Health()),
    ]
    assert [row["partition"] for row in ask(state_views.topic, log, topic="Z-orders")["rows"]] == [2, 0, 1]


def test_a_value_that_lasts_for_part_of_a_batch_is_shown(log):
    before = log.end - 1
    log.write(config("orders", "retention.ms", "1"), config("orders", "retention.ms", None))
    fields = [one["lines"][0]["fields"] for one in changes(log, kind="config")]
    assert fields == [[("retention.ms", "1", "")], [("retention.ms", "", "1")]]
    assert ask(history_views.compare, log, **{"from": before})["changes"] == []


def test_a_snapshot_gives_the_same_counts_and_no_secret(log):
    log.fence(101)
    log.write(config("", "ssl.key.password", "hunter2", BROKER))
    builder, history, id = ImageBuilder(), History(1 << 20), OffsetAndEpoch(log.end, log.epoch)
    for batch in log.batches:
        builder.add(batch)
    history.load_snapshot(id, sealed(id, builder.image(), None))
    (step,) = history.window().steps
    assert (step.last, step.time_ms) == (log.end - 1, log.time_ms)
    assert (step.state.health, step.state.leaders[102]) == (Health(under_replicated=4), 3)
    assert "hunter2" not in step.state.image.configs.of(BROKER, "")["ssl.key.password"]


def test_only_a_finished_transaction_is_shown(log):
    for name, end in (("orders", r.AbortTransactionRecord()), ("orders-retry", r.EndTransactionRecord())):
        log.write(r.BeginTransactionRecord(), config(name, MIN_ISR, "2"))
        assert summaries(log, kind="config") == []
        log.write(end)
    assert summaries(log, kind="config") == ["config topic orders-retry changed"]


def test_a_deleted_topics_history_includes_its_acls_brokers_and_default_configs(log):
    log.acl("ord", "User:shop", Permission.DENY)
    log.acl("pay", "User:shop", Permission.DENY)
    log.write(config("", MIN_ISR, "2", BROKER))
    log.fence(101)
    log.delete("orders")
    assert summaries(log, topic="orders") == [
        "topic orders deleted",
        "broker 101 fenced",
        "partition orders changed",
        "config all brokers changed",
        "acl DENY User:shop WRITE on topic prefix ord added",
        "topic orders created",
    ]
    assert len(summaries(log, topic="orders", problems=1)) == 4
    assert summaries(log, topic="retry", kind="topic") == ["topic orders-retry created"]
    assert summaries(log, broker=103, kind="partition") == []
    assert len(summaries(log, broker=101, kind="partition")) == 2


def test_a_deleted_topics_page_has_its_deletion_after_any_number_of_later_changes(log):
    log.delete("orders")
    log.create("orders")
    deleted = log.delete("orders")
    log.delete("orders-retry")
    for number in range(9):
        log.acl("ord", f"User:{number}")

    deletion = ask(state_views.topic, log, topic="orders")["deletion"]
    assert (deletion["first"], [change["verb"] for change in deletion["changes"]]) == (deleted, ["deleted"])
    assert ask(state_views.topic, log, topic="orders", at=f"b{deleted}")["partitions"] == 1
    assert ask(state_views.topic, log, topic="orders", at=5)["deletion"] is None
    assert ask(state_views.topic, log, topic="order")["deletion"] is None


@pytest.mark.parametrize(
    ("filters", "expected"),
    [
        ({"topic": "orders-retry", "kind": "broker"}, ["broker 101 fenced"]),
        ({"topic": "orders-retry", "kind": "partition"}, ["partition orders-retry changed"]),
        ({"topic": "orders", "kind": "broker"}, ["broker 105 fenced", "broker 101 fenced"]),
        (
            {"broker": 102, "problems": 1},
            ["broker 101 fenced", "partition orders changed", "partition orders-retry changed"],
        ),
    ],
)
def test_the_filters_keep_the_broker_that_has_caused_a_change_of_partitions(log, filters, expected):
    before = log.end - 1
    log.fence(101)
    if "broker" not in filters:
        log.fence(105)

    assert summaries(log, **filters) == expected
    if filters.get("topic") == "orders-retry":
        compared = ask(history_views.compare, log, **filters, **{"from": before})["changes"]
        assert ["{kind} {name} {verb}".format_map(change) for change in compared] == expected


def test_paging_through_the_history_returns_every_step(log):
    written = [log.write(config("orders", "retention.ms", str(value))) for value in range(70)]
    seen, until = [], ""
    while until is not None:
        response = ask(history_views.history, log, kind="config", until=until)
        seen, until = seen + [step["last"] for step in response["steps"]], response["older"]
    assert seen == written[::-1]


def test_a_short_outage_is_on_the_timeline_with_its_worst_partition_first(log):
    broken = log.write(
        log.change("orders", 0, replicas=(101,), isr=(101,)), log.change("orders", 4, leader=-1)
    )
    log.write(log.change("orders", 4, leader=105))
    log.time_ms += 3_600_000
    log.write(r.NoOpRecord())
    first, second, *_ = ask(history_views.timeline, log, topic="orders")["buckets"]
    assert (first["tone"], first["moment"], second["tone"]) == ("bad", str(broken), "good")
    assert [line["label"] for line in changes(log, at=broken)[0]["lines"]] == ["orders-4", "orders-0"]


def test_compare_attributes_a_health_change_to_the_partition_and_not_to_a_config(log):
    before = log.end - 1
    log.write(config("orders", "retention.ms", "1"))
    log.write(log.change("orders", 0, leader=-1))
    found = ask(history_views.compare, log, **{"from": before})["changes"]
    assert [(one["tone"], one["health"]) for one in found] == [
        ("warn", None),
        ("bad", Health(leaderless=1, below_min_isr=1)),
    ]


def test_the_topic_view_shows_the_source_of_each_config(log):
    log.write(config("", MIN_ISR, "2", BROKER), config("orders", MIN_ISR, "3"))
    own, inherited = (
        next(one for one in ask(state_views.topic, log, topic=name)["configs"] if one["key"] == MIN_ISR)
        for name in ("orders", "orders-retry")
    )
    assert (own["value"], own["source"], own["overrides"]) == (
        "3",
        "this topic",
        f"{MIN_ISR}=2 (all brokers)",
    )
    assert (inherited["value"], inherited["source"]) == ("2", "all brokers")


def test_elections_are_explained_by_the_records_around_them(log):
    log.elect(2, 3)
    log.start_controller(1)
    log.elect(3, 2)
    log.epoch += 2
    log.elect(1, 2)
    expected = ["cluster started", "1 probably stopped", "2 was running", "unreachable. 2 epochs"]
    for election, words in zip(ask(history_views.quorum, log)["elections"], expected, strict=True):
        assert words in election["reason"]


def test_one_command_on_both_mechanisms_of_a_user_is_one_entry(log):
    first = log.end
    for mechanism in (1, 2, 1, 2):
        log.user("shop", b"key", mechanism)
    for mechanism in (1, 2):
        log.write(r.RemoveUserScramCredentialRecord(name="shop", mechanism=mechanism))
    for mechanism in (1, 2):
        log.time_ms += 60_000
        log.user("shop", b"key", mechanism)

    entries = [(change["verb"], change["tone"]) for change in reversed(changes(log, kind="user"))]
    assert entries == [
        ("added", ""),
        ("changed", "warn"),
        ("removed", "warn"),
        ("added", ""),
        ("changed", ""),
    ]
    created = ask(history_views.history, log, kind="user")["steps"][-1]
    assert (created["first"], created["last"]) == (first, first + 1)


def test_no_secret_is_kept_and_a_new_password_is_still_a_change(log, monkeypatch):
    monkeypatch.setitem(copyreg.dispatch_table, struct.Struct, lambda one: (struct.Struct, (one.format,)))
    times = {"issue_timestamp": 0, "max_timestamp": 1, "expiration_timestamp": 2**63 - 1}
    for secret in ("hunter2-a", "hunter2-b"):
        log.user("shop", secret.encode())
        log.write(config("101", "ssl.key.password", secret, BROKER), config("orders", "unknown", secret))
        log.write(
            r.DelegationTokenRecord(owner="User:shop", requester="", renewers=(), token_id=secret, **times)
        )
    log.write(r.RemoveDelegationTokenRecord(token_id="hunter2-a"))
    log.write(r.BeginTransactionRecord(), config("", "ssl.key.password", "hunter2", BROKER))
    from_snapshot = History(1 << 20)
    from_snapshot.load_snapshot(log.batches[-2].end, log.batches[:-1])

    for history in (log.history(), from_snapshot):
        kept = pickle.dumps(history)
        assert b"ssl.key.password" in kept
        assert b"hunter2" not in kept
        assert len(history.window().steps[-1].state.image.tokens.by_id) == 1
    assert summaries(log, kind="user") == ["user shop changed", "user shop added"]
    assert len(summaries(log, kind="config")) == 4


@pytest.mark.parametrize("wrong", [{"at": "nine"}, {"at": 10**30}, {"at": -5}, {"at": "t"}, {"broker": "²"}])
def test_an_invalid_query_parameter_gets_a_command_error(log, wrong):
    with pytest.raises(ExplainedError):
        ask(history_views.history, log, **wrong)


@pytest.mark.parametrize("error_hours", [24, 2.5, -2.5, -24])
@pytest.mark.parametrize("wrong", [0, 3, 5])
def test_one_wrong_clock_changes_no_other_steps_time(log, wrong, error_hours):
    start_ms, times = log.time_ms, []
    for hour in range(6):
        log.time_ms = start_ms + int(3_600_000 * (hour + (error_hours if hour == wrong else 0)))
        log.write(config("orders", "retention.ms", str(hour)))
        times.append(log.time_ms)
        log.write(r.NoOpRecord())
    window = log.history().window()

    assert [step.time_ms for step in window.steps[-6:]] == times
    assert [window.steps[window.index_at(f"t{time_ms}")].time_ms for time_ms in times] == times
    assert window.end_ms == log.time_ms
    buckets = ask(history_views.timeline, log)["buckets"]
    assert sum(bucket["batches"] for bucket in buckets) == len(window.steps) - 1


@pytest.mark.parametrize(
    ("configs", "leader", "replaces", "delays"),
    [
        ([], "", "unchecked", "unchecked"),
        ([("", "1")], "", "inactive", "active"),
        ([("", "2")], "", "active", "active"),
        ([("", "3")], "", "inactive", "inactive"),
        ([("", "2"), ("101", "3")], "", "active", "unchecked"),
        ([("orders", "2")], "", "active", "active"),
        ([("", "2")], "ignores", "inactive", "inactive"),
        ([("", "2")], "unknown", "unchecked", "unchecked"),
    ],
)
def test_a_guardrail_is_active_only_if_the_log_shows_that_it_can_act(log, configs, leader, replaces, delays):
    for name, value in configs:
        log.write(config(name, MIN_ISR, value, TOPIC if name == "orders" else BROKER))
    expected = {
        GuardrailKind.SHUTDOWN_DELAY_MS.key(): delays,
    }
    log.write(*(config("", key, "5000" if key.endswith(".ms") else ON, BROKER) for key in expected))

    rows = state_views.Search().table(
        Query(log.history().window(), {"view": "guardrails", "leader": leader})
    )["rows"]

    assert {PREFIX + row["guardrail"]: row["state"] for row in rows} == expected


def literal_acl(log, kind, name):
    resource = {"resource_type": int(kind), "resource_name": name, "pattern_type": int(Pattern.LITERAL)}
    right = {"principal": "User:a", "host": "*", "operation": 3, "permission_type": 3}
    return r.AccessControlEntryRecord(id=log.new_id(), **resource, **right)


@pytest.mark.parametrize("text", ["orders-r", "RETRY"])
def test_a_part_of_a_name_selects_the_acls_of_the_topics_that_have_it(log, text):
    for kind, name in (
        (Resource.TOPIC, "orders-retry"),
        (Resource.GROUP, "orders-retry"),
        (Resource.TOPIC, "orders"),
    ):
        log.write(literal_acl(log, kind, name))
    for prefix in ("ord", "orders-x"):
        log.acl(prefix, "User:a")

    assert [change["name"].partition(" on ")[2] for change in changes(log, topic=text, kind="acl")] == [
        "topic prefix ord",
        "topic orders-retry",
    ]


@pytest.mark.parametrize(
    ("kind", "name", "key", "value", "is_shown"),
    [
        (TOPIC, "orders", "retention.ms", "1000", True),
        (TOPIC, "orders", "retention.ms", "-1", False),
        (TOPIC, "orders", "retention.ms", None, True),
        (TOPIC, "orders", "cleanup.policy", "compact", True),
        (TOPIC, "orders", "segment.ms", "1000", False),
        (TOPIC, "orders-retry", "retention.ms", "6000", False),
        (TOPIC, "orders-retry", "retention.ms", "4000", True),
        (BROKER, "", "log.retention.ms", "4000", True),
        (BROKER, "", "log.retention.ms", None, False),
        (BROKER, "101", "log.retention.bytes", "4000", True),
    ],
)
def test_a_config_that_can_discard_messages_is_a_warning(log, kind, name, key, value, is_shown):
    log.write(config("", "log.retention.ms", "5000", BROKER), config("orders", "retention.ms", "9000"))
    offset = log.write(config(name, key, value, kind))

    assert (ask(history_views.history, log, problems=1)["steps"][0]["last"] == offset) == is_shown


def test_the_configs_of_a_new_or_deleted_topic_are_no_warning(log):
    log.write(r.TopicRecord(name="new", topic_id=log.topic_id("new")), config("new", "retention.ms", "1"))
    log.write(config("orders", "retention.ms", "-1"))
    log.delete("orders")

    assert summaries(log, problems=1) == ["topic orders deleted"]


def test_the_state_before_a_change_is_named_after_that_change(log):
    log.time_ms += 3_600_000
    first = log.end
    log.write(config("orders", "retention.ms", "1"), config("orders", "retention.ms", "2"))

    for offset, value in ((first, None), (first + 1, "1")):
        moment = ask(history_views.timeline, log, at=f"b{offset}")
        assert (moment["offset"], moment["time"]) == (offset, log.time_ms)
        state = Query(log.history().window(), {"at": f"b{offset}"}).state
        assert state.image.configs.of(TOPIC, "orders").get("retention.ms") == value


def test_a_search_prefers_the_exact_name_and_then_another_case(log):
    log.create("Orders")
    log.delete("orders-retry")
    found = {"orders": "orders", "ORDERS": None, "ORDERS-RETRY": "orders-retry", "retry": None}

    assert {text: ask(history_views.find, log, topic=text)["topic"] for text in found} == found


def test_an_acl_on_a_token_does_not_keep_its_id(log, monkeypatch):
    monkeypatch.setitem(copyreg.dispatch_table, struct.Struct, lambda one: (struct.Struct, (one.format,)))
    log.write(*(literal_acl(log, Resource.DELEGATION_TOKEN, name) for name in ("hunter2", "*")))
    replayed, loaded = History(1 << 20, hides_token_acls=True), History(1 << 20, hides_token_acls=True)
    for batch in log.batches:
        replayed.add(batch)
    id = OffsetAndEpoch(log.end, log.epoch)
    loaded.load_snapshot(id, sealed(id, log.image(), None))

    for history in (replayed, loaded):
        assert b"hunter2" not in pickle.dumps(history)
        names = {acl.resource_name for acl in history.window().steps[-1].state.image.acls.ids}
        assert names == {"*", redacted_id("hunter2")}
