"""`quorate guardrails`, and refusals in the dry runs of other commands."""

import json
import re
import shlex

import pytest

from quorate.local.cluster_files import ClusterSpec
from tests.cli.command import dev_cluster
from tests.cli.commands.documented_json import check_documented

pytestmark = pytest.mark.e2e


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    spec = ClusterSpec(
        controllers=1,
        brokers=3,
        controller_settings={"broker.session.timeout.ms": "120000"},
        broker_settings={"min.insync.replicas": "2"},
    )
    with dev_cluster(tmp_path_factory.mktemp("dev") / "cluster", spec) as ready:
        yield ready


def test_guardrails_are_set_listed_named_in_dry_runs_and_removed(ask, settled, topic, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    assert ask(f"topics create --topic {topic} --replication-factor 2")[0] == 0
    settled(f"topics describe --topic {topic}", bool)
    protect, floor = f"protect.topic.{topic}", "min.replication.factor"
    _, result = ask(f"guardrails set {protect} quorate.guard.{floor}=2 leads.last.7 --as-typed")
    check_documented("guardrails set", result)
    assert result["warnings"] == ["no topic or broker matches leads.last.7 yet; check the spelling"]
    assert ask(f"guardrails remove {protect} --dry-run")[0] == 0
    listed = settled("guardrails list", lambda document: document["guardrails"])
    check_documented("guardrails list", listed)
    assert [(row["name"], row["value"], row["state"]) for row in listed["guardrails"]] == [
        ("leads.last.7", "true", "unused"),
        (floor, "2", "active"),
        (protect, "true", "active"),
    ]
    assert listed["warnings"] == result["warnings"]
    assert "guardrails" not in str(ask("quorum status")[1]["warnings"])

    plan = {"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": [101]}]}
    (tmp_path / "plan.json").write_text(json.dumps(plan))
    ask(f"configs alter --topic {topic} --add-config min.insync.replicas=1")
    settled(f"configs describe --topic {topic}", lambda document: "min.insync.replicas" in str(document))
    for line, name in (
        (f"topics delete --topic {topic}", protect),
        (f"configs alter --topic {topic} --add-config retention.ms=1", protect),
        ("topics create --topic thin --replication-factor 1", floor),
        (f"topics alter --topic {topic} --replication-factor 1 --yes", floor),
        ("partitions reassign execute --reassignment-json-file plan.json", floor),
    ):
        for options in (["--dry-run"], []):
            code, document = ask(line, *options)
            assert code == 1, (line, document)
            assert f"quorate guardrails remove {name}" in str(document), (line, document)

    _, result = ask(f"guardrails remove {protect} {floor} leads.last.7 max.partitions")
    check_documented("guardrails remove", result)
    assert [row["existed"] for row in result["guardrails"]] == [True, True, True, False]
    assert ask(f"topics delete --topic {topic}")[0] == 0


def test_set_states_the_costs_of_failover_rules_and_the_missing_config(ask, settled, topic):
    ask(f"topics create --topic {topic}")
    settled(f"topics describe --topic {topic}", bool)
    _, result = ask("guardrails set shutdown.delay.ms=60000 --dry-run")
    expected = ("75 s longer", "--add-config min.insync.replicas=2")
    for text, warning in zip(expected, result["warnings"], strict=True):
        assert text in warning
    assert [row["state"] for row in result["guardrails"]] == ["inactive"]
    assert ask("guardrails list")[1]["guardrails"] == []


@pytest.mark.parametrize(
    ("names", "state"),
    [
        ("min.replication.factor=1 min.insync.replicas=1", "inactive"),
        ("leads.last.101 leads.last.102 leads.last.103", "inactive"),
        ("leads.last.101 leads.last.102", "active"),
    ],
)
def test_a_floor_or_mark_that_changes_nothing_is_inactive(ask, names, state):
    assert {row["state"] for row in ask(f"guardrails set {names} --dry-run")[1]["guardrails"]} == {state}


def test_the_guard_accepts_the_printed_command_that_pins_inherited_defaults(ask, settled, run):
    ask("topics create --topic=-a --topic=-b.c")
    ask("topics create --topic=-own --config retention.ms=1,cleanup.policy=delete")
    ask("configs alter --broker-defaults --add-config log.retention.ms=7,log.cleanup.policy=[compact,delete]")
    ask("configs alter --broker 102 --add-config log.retention.ms=90")
    settled(
        "guardrails set protect.prefix.-", lambda document: "retention.ms=90" in str(document["warnings"])
    )

    (warning,) = settled("guardrails list", lambda document: document["guardrails"])["warnings"]
    assert warning.startswith("protected topics -a, -b.c inherit cleanup.policy, retention.ms from")
    (command,) = re.findall("`quorate (.*)`", warning)
    assert "--add-config 'cleanup.policy=[compact,delete],retention.ms=90'" in command
    run(*shlex.split(command)).checked()
    settled("guardrails list", lambda document: not document["warnings"])
    ask("guardrails remove protect.prefix.-")
    ask("topics delete --topic=-a --topic=-b.c --topic=-own")
    ask("configs alter --broker 102 --delete-config log.retention.ms")
    ask("configs alter --broker-defaults --delete-config log.retention.ms,log.cleanup.policy")


def test_set_warns_of_limits_that_refuse_every_new_topic(ask, settled, topic):
    ask(f"topics create --topic {topic} --partitions 50")
    settled(f"topics describe --topic {topic}", bool)
    _, result = ask("guardrails set max.partitions=50 min.replication.factor=4 --dry-run")
    assert ["refuses every new topic" in warning for warning in result["warnings"]] == [True, True]
    assert ask("guardrails set max.partitions=999 min.replication.factor=2 --dry-run")[1]["warnings"] == []


def test_invalid_guardrails_are_usage_errors(ask):
    for line in (
        "set shutdown.delay.ms=120001",
        "set max.partitions",
        "set protect.topics.a",
        "remove protect",
    ):
        assert ask(f"guardrails {line}")[0] == 2
