"""`history restore` against a running cluster. tests/procedures/undo has the rules of its plan."""

import shlex
import sys

import attrs
import pytest
import typer

from quorate.cli.commands.history.states import EarlierState
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.records import ConfigRecord
from tests.cli.command import dev_cluster
from tests.cli.commands.documented_json import check_documented
from tests.rigs.commands import call_main, quorate

pytestmark = pytest.mark.e2e


@pytest.fixture
def do(cluster):
    def run_line(line, code=0):
        return call_main(*shlex.split(line), "--bootstrap", cluster["bootstrap"]).checked(code)

    return run_line


def _now(do):
    return do("history diff --at 1 --json").json()["to"]["offset"]


def test_the_plan_and_the_result_name_each_change_and_what_is_left(do):
    do("topics create --topic short --config retention.ms=86400000")
    do("topics create --topic long --config retention.ms=1000")
    do(
        "topics create --topic gone --partitions 3 --replication-factor 1 --config cleanup.policy=compact,delete"
    )
    do("acls add --topic short --allow-principal User:app --operation Write")
    do("acls add --topic short --allow-principal User:other --operation Read")
    do("quotas alter --user app --client web --add-config producer_byte_rate=100")
    at = _now(do)
    do("configs alter --topic short,long --add-config retention.ms=60000,max.message.bytes=5")
    do("topics delete --topic gone --yes")
    do("acls remove --topic short --allow-principal User:app --operation Write --yes")
    do("acls add --topic short --deny-principal User:bob --operation Read")
    do("quotas alter --user app --client web --add-config producer_byte_rate=5")
    line, broken = f"history restore --at {at} --topic short,long,gone --user app --client web", _now(do)

    text = do(f"{line} --dry-run", code=1).out
    assert "stdin is not a terminal" in do(line, code=2).err
    do(f"history diff --at {broken} --check")
    lines = text.splitlines()[1:]
    creation = next(line for line in lines if "topics create" in line)
    assert [line for line in lines if line != creation] == [
        "",
        "Plan:",
        "  alter the configs of topic short",
        "    max.message.bytes: 5 -> (none)",
        "    retention.ms: 60000 -> 86400000",
        "  alter the quotas of user app, client-id web",
        "    producer_byte_rate: 5 -> 100",
        "  add ALLOW Write on literal topic short for User:app from host *",
        "",
        "Left out:",
        "  alter the configs of topic long",
        "    max.message.bytes: 5 -> (none)",
        "    retention.ms: 60000 -> 1000",
        "    Reason: retention.ms falls from 60000 to 1000, so older messages are",
        "    deleted. To restore it anyway, add --accept-risks.",
        "  topic gone was deleted, and its messages are gone. To create it again, empty:",
        "",
        "These ACLs were added since, and stay. To remove one, select its resource by",
        "the exact name and pattern type below, and add --remove-added-acls:",
        "  DENY Read on literal topic short for User:bob from host *",
        "",
        "Nothing was changed.",
    ]

    document = do(f"{line} --yes --json", code=1).json()
    check_documented("history restore", document)
    assert [step["done"] for step in document["steps"]] == [True] * 3
    call_main(*shlex.split(document["deleted_topics"][0]["command"])[1:]).checked()
    assert do(f"{line} --yes --accept-risks --remove-added-acls").out.endswith("Made 2 changes.\n")
    (difference,) = do(f"history diff --at {at} --json").json()["changes"]
    assert (difference["name"], [field["name"] for field in difference["fields"]]) == ("gone", ["id"])
    assert "Nothing to restore" in do(line).out


def test_a_selection_without_a_change_shows_what_it_missed(do):
    grant = "--topic pay- --resource-pattern-type prefixed --allow-principal User:app --operation Write"
    do(f"acls add {grant}")
    at = _now(do)
    do(f"acls remove {grant} --yes")

    missed = do(f"history restore --at {at} --topic pay-eu --yes").out
    assert "Not selected: 1 change, such as\n  add ALLOW Write on prefixed topic pay- for" in missed
    assert "--resource-pattern-type prefixed" in missed
    assert "must be before the change" in do(f"history restore --at {_now(do)} --all --yes").out
    assert do(f"history restore --at {at} --principal User:app --yes").out.endswith("Made 1 change.\n")


@pytest.mark.parametrize(("changed", "code"), [("asked", 1), ("unrelated", 0)])
def test_a_selected_change_during_the_question_stops_it(do, cluster, monkeypatch, changed, code):
    def change(*_, **__):
        line = f"quotas alter --user {changed} --add-config producer_byte_rate=3 --bootstrap"
        return quorate(*line.split(), cluster["bootstrap"]).checked()

    do("quotas alter --user asked --add-config producer_byte_rate=1")
    at = _now(do)
    do("quotas alter --user asked --add-config producer_byte_rate=2")
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(typer, "confirm", change)

    ran = do(f"history restore --at {at} --user asked", code)
    assert "producer_byte_rate: 2 -> 1" in ran.err
    assert ("has changed since the plan" in ran.err) == bool(code)
    assert ("producer_byte_rate: 1 -> 3" in do(f"history diff --at {at}").out) == bool(code)


def test_a_rejected_topic_fails_the_command_and_does_not_hold_back_the_acls(do):
    do("topics create --topic guarded --config retention.ms=1000")
    do("acls add --topic guarded --allow-principal User:app")
    at = _now(do)
    do("configs alter --topic guarded --add-config retention.ms=5000")
    do("acls remove --topic guarded --yes")
    do("guardrails set protect.topic.guarded")

    ran = do(f"history restore --at {at} --topic guarded --accept-risks --yes", code=1)
    assert ran.out.endswith("Made 1 of 2 changes.\n")
    assert "POLICY_VIOLATION" in ran.err
    assert [one["kind"] for one in do(f"history diff --at {at} --json").json()["changes"]] == ["config"] * 2


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--at 1", "Nothing is selected"),
        ("--all", "either --at or --backup"),
        ("--at 1 --all --only users", "--only"),
        ("--at 1 --topic a --resource-pattern-type match", "--resource-pattern-type"),
        ("--at 1 --principal app", "--principal"),
    ],
)
def test_wrong_options_are_rejected(do, options, message):
    assert message in do(f"history restore {options} --yes", code=2).err


@pytest.mark.parametrize("output", ["", "--json"])
def test_the_values_of_unknown_configs_are_hidden(do, monkeypatch, output):
    """No controller accepts such a key, but a log that came from another release can have one."""

    async def with_unknown_keys(*arguments):
        earlier, current = await with_current(*arguments)
        delta = MetadataDelta(earlier.image)
        delta.replay_all(
            ConfigRecord(resource_type=TOPIC, resource_name=name, name="vendor.key", value="s3cret")
            for name in ("kept", "dropped")
        )
        return attrs.evolve(earlier, image=delta.apply(earlier.image.provenance)), current

    do("topics create --topic kept,dropped --if-not-exists")
    at = _now(do)
    do("topics delete --topic dropped --yes")
    with_current = EarlierState.with_current
    monkeypatch.setattr(EarlierState, "with_current", with_unknown_keys)
    for options in ("--dry-run", "--accept-risks --yes"):
        printed = do(f"history restore --at {at} --topic kept,dropped {options} {output}", code=1).output
        assert ("vendor.key" in printed, "s3cret" in printed) == (True, False)


@pytest.mark.slow
def test_another_clusters_backup_is_refused(do, tmp_path):
    with dev_cluster(tmp_path / "other", ClusterSpec(controllers=1, brokers=1)) as other:
        call_main("snapshot", "save", tmp_path / "backup", "--bootstrap", other["bootstrap"]).checked()
    assert "another cluster" in do(f"history restore --backup {tmp_path / 'backup'} --all --yes", code=1).err
