"""`quorate partitions reassign execute` where a replica that stays is on a broker that has died, or is dropped."""

import json
import os
import signal

import pytest

from quorate.admin.client.cluster_values import Partition
from quorate.cli.commands.partitions.group import dropped_replica_warnings, offline_replica_warnings
from quorate.local.cluster_files import ClusterSpec
from tests.e2e.conftest import started
from tests.rigs.waiting import wait_until


def test_a_lower_replication_factor_gets_a_warning_and_a_move_gets_none():
    current = {("t", 0): (1, 2, 3), ("t", 1): (1, 2, 3), ("t", 2): (1, 2)}
    wanted = {("t", 0): (4,), ("t", 1): (4, 5, 6), ("t", 2): (5, 6)}

    (warning,) = dropped_replica_warnings(wanted, current)

    assert warning.startswith("this drops replicas of t-0: 1 of 3 will remain")


def test_a_warning_for_each_dead_broker_names_its_partitions():
    found = {
        ("t", number): Partition("t", number, 1, (1, 2, 3), (1,), offline=(2, 3)) for number in range(30)
    }
    assert offline_replica_warnings({("t", 0): (1, 4)}, found) == []
    (one,) = offline_replica_warnings({("t", 0): (1, 2), ("t", 1): (4, 2)}, found)
    assert one.startswith("broker 2 keeps its replica of t-0, t-1, which is offline")
    of_2, of_3 = offline_replica_warnings(dict.fromkeys(found, (3, 2)), found)
    assert (of_2[:8], of_3[:8]) == ("broker 2", "broker 3")
    assert "t-19 and 10 more, which" in of_2


@pytest.mark.e2e
@pytest.mark.slow
def test_reassign_execute_warns_of_an_offline_replica_and_still_prints_its_json(run, tmp_path):
    quick = {"broker.session.timeout.ms": "4000"}
    often = {"broker.heartbeat.interval.ms": "250"}  # a busy machine must not fence the live brokers
    spec = ClusterSpec(controllers=1, brokers=3, controller_settings=quick, broker_settings=often)
    with started(tmp_path, spec) as cluster:
        where = ("--bootstrap", cluster["bootstrap_controllers"], "--output", "json", "--timeout", "60")
        assert run("topics", "create", "--topic", "t", "--replica-assignment", "101:102", *where).code == 0
        os.kill(next(one["pid"] for one in cluster["brokers"] if one["id"] == 102), signal.SIGKILL)

        def is_fenced():
            listed = json.loads(run("brokers", "list", *where).out)["brokers"]
            return any(one["id"] == 102 and one["fenced"] for one in listed)

        wait_until(is_fenced, "broker 102 is not fenced")
        plan = tmp_path / "plan.json"
        plan.write_text(
            json.dumps({"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [103, 102]}]})
        )
        ran = run("partitions", "reassign", "execute", "--reassignment-json-file", str(plan), *where)

    assert ran.code == 0
    assert json.loads(ran.out)["partitions"] == [{"topic": "t", "partition": 0, "error": None}]
    assert ran.messages.startswith("warning: broker 102 keeps its replica of t-0, which is offline")


@pytest.mark.e2e
@pytest.mark.slow
def test_a_broker_that_cannot_be_asked_for_its_configs_is_only_a_warning(run, tmp_path):
    stays_unfenced = {"broker.session.timeout.ms": "120000", "quorate.early.fencing.enable": "false"}
    spec = ClusterSpec(controllers=1, brokers=2, controller_settings=stays_unfenced)
    plan = tmp_path / "plan.json"
    plan.write_text(
        json.dumps({"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [101, 102]}]})
    )
    with started(tmp_path / "cluster", spec) as cluster:
        where = ("--bootstrap", cluster["bootstrap_controllers"], "--timeout", "60")
        assert run("topics", "create", "--topic", "t", "--replica-assignment", "101", *where).code == 0
        assert (
            run("configs", "alter", "--broker-defaults", "--add-config", "log.retention.ms=-1", *where).code
            == 0
        )
        os.kill(next(one["pid"] for one in cluster["brokers"] if one["id"] == 102), signal.SIGKILL)

        status = run("quorum", "status", *where)
        moved = run("partitions", "reassign", "execute", "--reassignment-json-file", str(plan), *where)

    for ran in (status, moved):
        assert (ran.code, "warning: broker 102 could not be asked" in ran.err) == (0, True)


@pytest.mark.e2e
@pytest.mark.slow
def test_elect_leaders_splits_more_elections_than_one_request_may_have(run, tmp_path):
    spec = ClusterSpec(
        controllers=1, brokers=2, controller_settings={"quorate.max.records.per.operation": "10"}
    )
    plan = tmp_path / "plan.json"
    with started(tmp_path / "cluster", spec) as cluster:
        where = ("--bootstrap", cluster["bootstrap_controllers"], "--timeout", "60")
        for topic in "abc":
            run(
                "topics",
                "create",
                "--topic",
                topic,
                "--replica-assignment",
                ",".join(["101:102"] * 9),
                *where,
            )
            moves = [{"topic": topic, "partition": index, "replicas": [102, 101]} for index in range(8)]
            plan.write_text(json.dumps({"version": 1, "partitions": moves}))
            run("partitions", "reassign", "execute", "--reassignment-json-file", str(plan), *where)
        elect = (
            "partitions",
            "elect-leaders",
            "--election-type",
            "preferred",
            "--all-topic-partitions",
            *where,
        )

        assert run(*elect).out == "Elected 24 leaders; 0 needed no election.\n"
        assert run(*elect).out == "Elected 0 leaders; 0 needed no election.\n"


@pytest.mark.e2e
@pytest.mark.slow
def test_plans_during_a_stuck_move_have_the_real_replication_factor(run, tmp_path):
    plan, topics = tmp_path / "plan.json", tmp_path / "topics.json"
    topics.write_text(json.dumps({"version": 1, "topics": [{"topic": "t"}]}))
    with started(tmp_path / "cluster", ClusterSpec(controllers=1, brokers=2)) as cluster:

        def ask(line, code=0):
            where = ("--bootstrap", cluster["bootstrap_controllers"], "--output", "json", "--timeout", "60")
            return run(*line.split(), *where).checked(code).json()

        def execute(broker):
            plan.write_text(
                json.dumps(
                    {"version": 1, "partitions": [{"topic": "t", "partition": 0, "replicas": [broker]}]}
                )
            )
            return ask(f"partitions reassign execute --reassignment-json-file {plan} --additional")

        ask("topics create --topic t --replica-assignment 101")
        os.kill(next(one["pid"] for one in cluster["brokers"] if one["id"] == 102), signal.SIGTERM)
        wait_until(lambda: ask("brokers list")["brokers"][1]["fenced"], "broker 102 is not fenced")
        execute(102)
        ask("topics create --topic idle --replica-assignment 101")
        assert ask("partitions reassign cancel --topic idle") == {"partitions": []}
        for selection in ("--topic t", "--all"):
            would = ask(f"partitions reassign cancel {selection} --dry-run")["would"]
            assert would == ["cancel the move of t-0, and delete its new copy on broker 102"]
            (move,) = ask("partitions reassign list")["partitions"]
            assert (move["stuck"], move["waits_for"].partition(" (")[0]) == (True, "broker 102")
            ask(f"partitions reassign cancel {selection}")
            assert ask("partitions reassign list") == {"partitions": []}
            execute(102)
        both = [{"topic": name, "partition": 0, "replicas": [102]} for name in ("deleted", "t")]
        plan.write_text(json.dumps({"version": 1, "partitions": both}))
        cancelled = ask(f"partitions reassign cancel --reassignment-json-file {plan}", code=1)["partitions"]
        assert [part["error"] and part["error"]["code"] for part in cancelled] == [
            "UNKNOWN_TOPIC_OR_PARTITION",
            None,
        ]
        execute(102)
        generated = ask(f"partitions reassign generate --topics-to-move-json-file {topics} --broker-list 101")
        for assignment in (generated["current"], generated["proposed"], execute(101)["previous"]):
            assert assignment["partitions"][0]["replicas"] == [101]


@pytest.mark.parametrize("selection", [(), ("--all", "--topic", "t")])
def test_cancel_needs_exactly_one_selection(run, selection):
    assert (
        "exactly one of"
        in run("partitions", "reassign", "cancel", *selection, "--bootstrap", "127.0.0.1:1").checked(2).err
    )
