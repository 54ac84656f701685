import gc
import itertools

import pytest

from quorate.cli.commands.history import show as command
from quorate.controller.audit.lines import Entry, Origin, dropped_line, lines_of, refusal_line
from quorate.history.state import State
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata import records as r
from quorate.metadata.image.configs import BROKER
from tests.cli.command import dev_cluster
from tests.cli.commands.documented_json import check_documented
from tests.history.logs import MIDNIGHT_MS, MIN_ISR, Log, central_european_time, config  # noqa: F401 - a fixture
from tests.rigs.commands import call_main
from tests.rigs.waiting import wait_until

TEN_O_CLOCK_MS = MIDNIGHT_MS + 9 * 3_600_000


@pytest.fixture
def log():
    made = Log()
    made.create("orders")
    made.create("orders-retry")
    made.time_ms = TEN_O_CLOCK_MS
    return made


@pytest.fixture
def show(log, tmp_path):
    """Runs the command on the log's changes since ten o'clock."""
    numbers = itertools.count()

    def run(*words):
        directory = log.save(tmp_path / str(next(numbers)))
        return call_main("history", "show", "-d", directory, "--since", "2026-03-02 10:00", *words)

    return run


def summaries(ran):
    return ["{kind} {name} {change}".format_map(change) for change in ran.checked().json()["changes"]]


def audit_line(log, first, last, principal, operation="IncrementalAlterConfigs", **other):
    origin = Origin(operation=operation, principal=principal, client_address="10.0.0.7")
    place = {"wall_ms": log.time_ms + 3, "epoch": log.epoch, "offset": first, "last_offset": last, **other}
    return next(lines_of(Entry(origin=origin, changes=[{"change": "any"}], **place), 1)) + "\n"


def test_a_deleted_topic_has_its_times_offsets_and_previous_values(log, show):
    first = (
        log.write(config("orders", "retention.ms", "1000"), config("orders-retry", "retention.ms", "5")) - 1
    )
    log.acl("ord", "User:shop\x1b[2J")
    log.write(log.change("orders", 0, leader=102))
    log.time_ms += 61_000
    log.delete("orders")

    assert show("--topic", "orders").checked().out.splitlines() == [
        "The retained history begins at offset 0, 2026-03-02 01:00:00+01:00.",
        f"Changes from 2026-03-02 10:00:00+01:00 (offset {first}):",
        "",
        f"2026-03-02 10:00:00+01:00  offset {first}",
        "  Configs of topic orders changed",
        "    retention.ms: (none) -> 1000",
        "",
        f"2026-03-02 10:00:00+01:00  offset {first + 2}",
        "  ACL added",
        r"    ALLOW Write on prefixed topic ord for User:shop\u001b[2J from host *",
        "",
        f"2026-03-02 10:01:01+01:00  offset {first + 4}",
        "  Topic orders deleted",
        "    partitions: 1 -> (none)",
        "    id: CeWW5BSKWE2ClPIKl05eLw -> (none)",
        "    replicas: 3 -> (none)",
        "  Configs of topic orders changed",
        "    retention.ms: 1000 -> (none)",
        "",
        f"The state before a change is at the previous offset: --at {first + 3} for the last.",
        "`quorate history restore --change OFFSET` undoes one change.",
        "Left out 1 routine change: add --routine.",
    ]


ALICE, BOB, EVERYONE = (
    f"acl ALLOW Write on prefixed topic {prefix} for User:{name} from host * added"
    for name, prefix in [("alice", "orders"), ("bob", "orders"), ("*", "pay")]
)


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("--principal User:alice", [ALICE, EVERYONE, "user alice added", "quota user alice added"]),
        ("--principal User:alice --topic orders", [ALICE]),
        ("--principal User:alice --principal User:bob --kind acl", [ALICE, BOB, EVERYONE]),
        ("--kind user,quota", ["user alice added", "quota user alice added", "quota user bob added"]),
        ("--broker 104", ["config broker 104 changed", "broker 104 fenced"]),
        ("--topic order", []),
        ("--until 2026-03-02T09:00:00.080Z", [ALICE, BOB]),
        ("--kind acl --until 2026-03-02T09:00:00Z", [ALICE, BOB, EVERYONE]),
        ("--limit 1", ["broker 105 fenced"]),
    ],
)
def test_selectors(log, show, words, expected):
    log.acl("orders", "User:alice")
    log.acl("orders", "User:bob")
    log.acl("pay", "User:*")
    log.user("alice", b"key")
    log.quota("alice", 5.0)
    log.quota("bob", 5.0)
    log.write(config("104", "num.io.threads", "4", BROKER))
    log.fence(104)
    log.fence(105)

    assert summaries(show(*words.split(), "--json")) == expected


def test_only_routine_changes_are_left_out_and_counted(log, show):
    log.write(config("orders", MIN_ISR, "2"))
    log.elect(2, 3)
    log.write(r.ProducerIdsRecord(broker_id=101, broker_epoch=1, next_producer_id=1000))
    log.write(log.change("orders", 0, leader=102, isr=(102, 103)))
    below = log.write(log.change("orders", 0, isr=(102,)))
    back = log.write(log.change("orders", 0, isr=(102, 103)))
    moved = log.write(log.change("orders", 0, replicas=(102, 103, 104)))
    document = show("--limit", "3", "--json").json()

    assert [change["offset"] for change in document["changes"]] == [below, back, moved]
    assert document["changes"][0]["fields"] == [
        {"name": "orders-0 ISR", "before": "102, 103", "after": "102"}
    ]
    assert document["omitted"] == {"earlier": 1, "routine": 3}
    assert len(summaries(show("--routine", "--json"))) == 7


def test_json_has_whole_values_and_tells_an_empty_value_from_none(log, show):
    long = ",".join(f"{index}:101" for index in range(500))
    for value in ("", long):
        log.write(config("orders", "leader.replication.throttled.replicas", value))

    fields = [change["fields"][0] for change in show("--json").json()["changes"]]
    assert [(field["before"], field["after"]) for field in fields] == [(None, ""), ("", long)]


def test_each_request_in_a_batch_has_its_own_author(log, show, tmp_path):
    last = log.write(*(config("orders", key, "1") for key in ("retention.ms", "flush.ms", "segment.ms")))
    one, two = tmp_path / "one", tmp_path / "two"
    others = dropped_line(1, log.time_ms), refusal_line(Origin(operation="DeleteTopics"), [], 1, log.time_ms)
    one.write_text(audit_line(log, last, last, "User:bob") + "\n".join(others) + '\n{"time":"20')
    two.write_text("\ufeff" + audit_line(log, last - 2, last - 2, "User:alice"), newline="\r\n")
    words = "--audit-log", one, "--audit-log", two
    ran = show(*words).checked()

    assert [line.split("  ", 1)[1] for line in ran.out.splitlines() if line.startswith("2026")] == [
        f"offset {last - 2}  by User:alice from 10.0.0.7",
        f"offset {last - 1}  not in the audit logs",
        f"offset {last}  by User:bob from 10.0.0.7",
    ]
    assert "do not tell who made 1 change." in ran.out
    assert ran.err == f"warning: Left out 1 damaged line of {one}.\n"
    check_documented("history show", show(*words, "--json").json())


@pytest.mark.parametrize("other", [{"epoch": 0}, {"wall_ms": MIDNIGHT_MS}, {"operation": "MoveLeader"}])
def test_a_line_with_the_same_offset_about_something_else_names_no_author(log, show, tmp_path, other):
    offset = log.write(config("orders", "retention.ms", "1"))
    (tmp_path / "audit").write_text(audit_line(log, offset, offset, "User:bob", **other))

    assert show("--audit-log", tmp_path / "audit", "--json").json()["changes"][0]["by"] is None


@pytest.mark.parametrize(
    ("words", "code", "message"),
    [
        ("--kind acls", 2, "did you mean acl?"),
        ("--principal alice", 2, "User:alice"),
        ("--until 2026-03-01", 2, "ends before it begins"),
        (f"--audit-log {__file__}", 1, "not an audit log"),
        ("--audit-log missing.log", 1, "missing.log"),
    ],
)
def test_invalid_options(show, words, code, message):
    assert message in show(*words.split()).checked(code).err


def test_it_keeps_no_earlier_state(log, show, monkeypatch):
    for value in range(300):
        log.write(config("orders", "retention.ms", str(value)))
    counts, lines = [], command._Listing.lines

    def count():
        counts.append(sum(type(value) is State for value in gc.get_objects()))

    monkeypatch.setattr(command._Listing, "lines", lambda *args, **named: count() or lines(*args, **named))
    count()
    show().checked()

    assert counts[1] - counts[0] < 5


@pytest.mark.e2e
@pytest.mark.slow
def test_a_running_cluster_with_snapshots_and_its_audit_log(tmp_path):
    audit = tmp_path / "audit.log"
    settings = {
        "quorate.audit.log.file": str(audit),
        "metadata.log.max.record.bytes.between.snapshots": "100",
    }
    with dev_cluster(tmp_path / "c", ClusterSpec(controllers=1, controller_settings=settings)) as ready:

        def run(line):
            return (
                call_main(*line.split(), "--bootstrap", ready["bootstrap_controllers"], "--json")
                .checked()
                .json()
            )

        run("topics create orders --config retention.ms=2000")
        run("configs alter --topic orders --add-config retention.ms=1000")
        run("topics delete --topic orders --yes")
        wait_until(lambda: "delete_topic" in audit.read_text(), lambda: "no audit line", within_s=60)
        changes = run(f"history show --topic orders --kind config --audit-log {audit}")["changes"][-3:]
        operations = ["CreateTopics", "IncrementalAlterConfigs", "DeleteTopics"]
        assert [change["by"]["operation"] for change in changes] == operations
        assert [change["fields"][0]["before"] for change in changes] == [None, "2000", "1000"]

        difference = run(f"history diff --at {changes[1]['offset'] - 1}")["changes"][1]
        assert difference["fields"] == [{"name": "retention.ms", "before": "2000", "after": None}]


@pytest.mark.parametrize("words", ["--topic orders", "--topic orders --limit 1"])
def test_the_offset_for_a_topic_that_was_created_again_is_before_its_deletion(log, show, words):
    deleted = log.delete("orders")
    log.delete("orders-retry")
    log.create("orders")
    advice = [
        "Topic orders was deleted and created again.",
        f"Its state before the deletion is --at {deleted - 1}.",
    ]

    assert [
        line for line in show(*words.split()).out.splitlines() if "--at" in line or "again." in line
    ] == advice

    changed = log.write(config("orders", "retention.ms", "5"))
    assert f"--at {changed - 1} for the last.\n{advice[0]}\n{advice[1]}" in show(*words.split()).out


def test_a_period_that_begins_beyond_the_log_is_refused(log, tmp_path):
    def show(*words):
        return call_main("history", "show", "-d", tmp_path / "node", *words)

    last = log.write(config("orders", "retention.ms", "1000"))
    log.save(tmp_path / "node")
    assert "No change matches" in show("--since", last + 1).checked().out
    for since in (last + 2, log.time_ms, "20260302", "2026-03-02 11:00"):
        assert "The log does not reach" in show("--since", since).checked(1).err


@pytest.mark.parametrize("words", ["show --since", "show --until", "diff --at", "restore --all --at"])
@pytest.mark.parametrize("time", ["2026-03-02 13:47:32", "13:47 UTC", "10 minutes ago"])
def test_a_word_after_a_time_asks_for_quotation_marks_and_proposes_no_command(words, time):
    error = call_main("history", *words.split(), *time.split()).checked(2).err
    assert ("quotation marks" in error, "--topic" in error) == (True, False)


def test_what_the_cluster_did_by_itself_needs_no_audit_log(log, show, tmp_path):
    (tmp_path / "audit").touch()

    def origins():
        out = show("--audit-log", tmp_path / "audit", "--routine").checked().out
        headings = [line.split("  ")[2] for line in out.splitlines() if line.startswith("2026")]
        return headings, "Give the files" in out

    log.elect(2, 3)
    log.fence(101)
    log.write(log.change("orders", 0, isr=(102,)))
    log.write(log.change("orders", 0, isr=(102, 103)))
    automatic = ["by the cluster itself"] * 4
    assert origins() == (automatic, False)

    log.write(log.change("orders", 0, leader=103))
    log.write(log.change("orders", 0, replicas=(103, 102)))
    log.write(log.change("orders", 0, isr=(103,)), config("orders", "retention.ms", "1"))
    log.write(r.UnregisterBrokerRecord(broker_id=105, broker_epoch=log.image().cluster.broker(105).epoch))
    assert origins() == ([*automatic, *["not in the audit logs"] * 4], True)
