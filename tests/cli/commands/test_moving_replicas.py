"""The commands that move replicas, on a running cluster, through its brokers and through its controllers."""

import json
import pathlib

import pytest

from tests.cli.commands.documented_json import check_documented


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_a_drain_is_planned_confirmed_and_carried_out(ask, settled, topic, tmp_path):
    assert ask(f"topics create --topic {topic} --replica-assignment 101,102,101")[0] == 0
    settled(f"topics describe --topic {topic}", lambda _: True)

    code, planned = ask("brokers drain --id 101 --dry-run")
    assert (code, planned["state"]) == (0, "planned")
    assert [(move["partition"], move["replicas"]) for move in planned["partitions"]] == [
        (0, [102]),
        (2, [102]),
    ]
    code, unconfirmed = ask("brokers drain --id 101")
    assert (code, unconfirmed["error"]["why"]) == (2, "--yes is not given")

    code, drained = ask("brokers drain --id 101 --throttle 1000000 --batch-size 1 --yes")

    assert (code, drained["state"], drained["partitions"]) == (0, "drained", planned["partitions"])
    check_documented("brokers drain", drained)
    settled("brokers describe --id 101", lambda found: found["brokers"][0]["holds"] == 0)
    for entity in (f"--topic {topic}", "--broker 101", "--broker 102"):
        settled(f"configs describe {entity}", lambda found: "throttled" not in str(found))
    assert not [*tmp_path.iterdir()]


def test_a_drain_sets_its_mark_once_confirmed_and_lifts_it(ask, settled, topic, tmp_path):
    assert ask(f"topics create --topic {topic} --replica-assignment 101")[0] == 0
    settled(f"topics describe --topic {topic}", lambda _: True)
    back = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [101]}]}
    (tmp_path / "back.json").write_text(json.dumps(back))
    assert [ask(f"brokers drain --id 101 --mark {option}")[0] for option in ("--dry-run", "")] == [0, 2]
    assert ask("brokers describe")[1]["brokers"][0]["marks"] == []

    for _ in ("with a replica", "empty"):
        try:
            assert ask("brokers drain --id 101 --mark --yes")[0] == 0
            settled("brokers describe", lambda listed: listed["brokers"][0]["marks"] == ["no.replicas"])
            code, refused = ask("partitions reassign execute --reassignment-json-file back.json --dry-run")
            assert (code, "quorate.guard.no.replicas.101" in str(refused)) == (1, True)
        finally:
            assert ask("brokers drain --id 101 --mark --cancel")[1]["state"] == "cancelled"
        settled("brokers describe", lambda listed: listed["brokers"][0]["marks"] == [])


@pytest.mark.parametrize(
    ("words", "code", "what"),
    [
        ("--id 999 --yes", 1, "Broker 999 is not listed"),
        ("--id 101 --to 999 --yes", 1, "Not all brokers of --to"),
        ("--id 101 --to 101,102", 2, "Invalid --to"),
        ("--id 101 --cancel", 1, "There is no interrupted drain"),
        ("--id 101 --state-file missing/state.json", 1, "The state file cannot be written"),
    ],
)
def test_a_drain_with_a_wrong_option_is_refused(ask, words, code, what):
    found, document = ask(f"brokers drain {words}")
    assert found == code
    assert document["error"]["what"].startswith(what)


def test_a_broker_is_demoted_and_restored(ask, settled, topic, tmp_path):
    assert ask(f"topics create --topic {topic} --replica-assignment 101:102")[0] == 0
    settled(f"topics describe --topic {topic}", lambda _: True)
    assert ask("brokers wait --id 101 --stable 0")[0] == 0

    code, demoted = ask("brokers demote --id 101")
    assert (code, demoted["state"], demoted["partitions"][0]["leader"]) == (0, "demoted", 102)
    check_documented("brokers demote", demoted)
    settled("brokers describe --id 101", lambda described: described["brokers"][0]["leads"] == 0)
    code, waited = ask("brokers wait --id 101 --stable 0 --elect")
    assert (code, waited["elected"]) == (0, [])
    check_documented("brokers wait --elect", waited)
    code, stuck = ask("brokers demote --id 102 --dry-run")
    assert (code, stuck["left"][0]["reason"]) == (1, "all of its replicas are demoted")

    code, restored = ask("brokers demote --id 101 --undo")
    assert (code, restored["state"], restored["partitions"][0]["leader"]) == (0, "restored", 101)
    assert not [*tmp_path.iterdir()]


def test_wait_and_undo_explain_why_they_change_nothing(run, bootstrap, settled, topic):
    def output(line):
        return run(*line.split(), "--bootstrap", bootstrap).checked(0).output

    def wait_for_leaderships(*, has_any):
        settled(
            "brokers describe --id 101", lambda described: bool(described["brokers"][0]["leads"]) == has_any
        )

    output(f"topics create --topic {topic} --replica-assignment 101:102")
    settled(f"topics describe --topic {topic}", lambda _: True)
    assert "If it is demoted" not in output("brokers wait --id 101 --stable 0 --elect")
    output("brokers demote --id 101")
    wait_for_leaderships(has_any=False)
    output("brokers demote --id 101 --state-file other.json")

    assert "If it is demoted, undo that." in output("brokers wait --id 101 --stable 0 --elect")
    empty_undo = output("brokers demote --id 101 --undo --state-file other.json")
    assert "nothing to restore" in empty_undo
    assert "No broker is demoted" not in empty_undo

    undo = output("brokers demote --id 101 --undo")
    assert "No broker is demoted any more." in undo
    assert "nothing to restore" not in undo
    wait_for_leaderships(has_any=True)


@pytest.mark.parametrize(
    ("line", "code", "what"),
    [
        ("brokers demote --id 999", 1, "Broker 999 is not listed"),
        ("brokers demote --id 101 --state-file missing/state.json", 1, "The state file cannot be written"),
        ("partitions elect-leaders --election-type preferred --longest-log", 2, "--longest-log requires"),
        (
            "partitions elect-leaders --election-type unclean --allow-uncertain",
            2,
            "--allow-uncertain requires",
        ),
    ],
)
def test_a_change_of_leaders_with_a_wrong_option_is_refused(ask, line, code, what):
    exit_code, document = ask(line)
    assert exit_code == code
    assert document["error"]["what"].startswith(what)


def plan_file(topic, *replicas):
    plan = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas}]}
    pathlib.Path("plan.json").write_text(json.dumps(plan))
    return "--reassignment-json-file plan.json"


@pytest.fixture
def on_101(ask, settled, topic):
    """A topic with two partitions, which is deleted afterwards, because a drain would move it."""
    assert ask(f"topics create --topic {topic} --replica-assignment 101,101")[0] == 0
    settled(f"topics describe --topic {topic}", lambda _: True)
    yield topic
    assert ask(f"topics delete --topic {topic}")[0] == 0
    settled("topics list", lambda found: topic not in str(found))


def test_a_factor_is_raised_and_lowered(ask, on_101):
    alter = f"topics alter --topic {on_101} --yes --replication-factor"
    code, raised = ask(f"{alter} 2 --throttle 1000")
    assert (code, [move["replicas"] for move in raised["partitions"]]) == (0, [[101, 102]] * 2)
    check_documented("topics alter --replication-factor", raised)
    assert ask(f"{alter} 3 --validate-only")[0] == 1
    assert ask(f"{alter} 2 --partitions 5")[0] == 2
    assert ask(f"{alter} 2 --topic absent")[0] == 1
    assert ask(f"{alter} 2 --topic absent --if-exists")[0] == 0
    code, lowered = ask(f"{alter} 1")
    assert (code, [len(move["replicas"]) for move in lowered["partitions"]]) == (0, [1, 1])


def test_a_rebalance_moves_replicas(ask, on_101):
    code, balanced = ask("partitions rebalance --yes")
    assert (code, balanced["state"]) == (0, "complete")
    assert [move["replicas"] for move in balanced["partitions"] if move["topic"] == on_101] == [[102]]
    check_documented("partitions rebalance", balanced)


def test_verify_names_throttles_and_removes_them_under_kafkas_name(ask, run, settled, bootstrap, on_101):
    plan = plan_file(on_101, 101)
    ask(f"configs alter --topic {on_101} --add-config follower.replication.throttled.replicas=0:102")
    ask("configs alter --broker 102 --add-config follower.replication.throttled.rate=1000")
    settled(f"partitions reassign verify {plan}", lambda found: len(found["throttles"]) == 2)
    for command in ("partitions reassign verify", "kafka-reassign-partitions --verify --preserve-throttles"):
        ran = run(*f"{command} {plan} --bootstrap {bootstrap}".split())
        assert f"a throttle remains on topic {on_101}, broker 102" in ran.err

    code, verified = ask(f"kafka-reassign-partitions.sh {plan} --verify")

    assert (code, [throttle["removed"] for throttle in verified["throttles"]]) == (0, [True, True])
    settled(f"partitions reassign verify {plan}", lambda found: not found["throttles"])


def test_a_dry_run_of_execute_checks_the_plan_and_moves_nothing(ask, on_101):
    assert ask(f"partitions reassign execute {plan_file(on_101, 999)} --dry-run")[0] == 1
    assert ask(f"partitions reassign execute {plan_file(on_101, 102)} --dry-run")[0] == 0
    assert ask(f"partitions reassign verify {plan_file(on_101, 101)}")[0] == 0


def test_execute_starts_nothing_of_a_plan_with_a_mistyped_broker(ask, on_101):
    entries = [{"topic": on_101, "partition": index, "replicas": [id]} for index, id in enumerate([102, 120])]
    pathlib.Path("plan.json").write_text(json.dumps({"partitions": entries}))
    code, refused = ask("partitions reassign execute --reassignment-json-file plan.json")
    errors = [partition["error"]["code"] for partition in refused["partitions"]]
    assert (code, errors) == (1, ["OPERATION_NOT_ATTEMPTED", "INVALID_REPLICA_ASSIGNMENT"])
    assert ask(f"partitions reassign verify {plan_file(on_101, 101)}")[0] == 0


def test_a_marked_broker_leads_no_new_partition_until_the_undo(ask, settled, topic):
    def wait_for_leader(broker):
        settled(
            f"topics describe --topic {topic}",
            lambda described: described["topics"][0]["partitions"][0]["leader"] == broker,
        )

    try:
        assert ask("brokers demote --id 101 --mark")[1]["changed_marks"] == [101]
        assert ask(f"topics create --topic {topic} --replica-assignment 101:102")[0] == 0
        wait_for_leader(102)
        assert ask("brokers describe --id 101")[1]["brokers"][0]["marks"] == ["leads.last"]
        code, waited = ask("brokers wait --id 101 --stable 0 --elect")
        assert (code, waited["elected"]) == (0, [])
        code, planned = ask(
            "partitions elect-leaders --election-type preferred --all-topic-partitions --dry-run"
        )
        assert (code, topic in str(planned)) == (0, False)
    finally:
        assert ask("brokers demote --id 101 --undo")[1]["changed_marks"] == [101]
    wait_for_leader(101)
