"""`history restore` against a running cluster. tests/procedures/undo has the rules of its plan."""

import shlex
import sys

import attrs
import pytest
import typer

from quorate.cli.commands.history import states
from quorate.cli.commands.history.states import EarlierState
from quorate.local.cluster_files import ClusterSpec
from quorate.metadata.image.configs import TOPIC
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.records import ConfigRecord
from tests.cli.command import dev_cluster
from tests.cli.commands.documented_json import check_documented
from tests.rigs.commands import call_main, quorate
from tests.rigs.waiting import wait_until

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
    assert [step["done"] for step in document["steps"]] == [True] * 3
    call_main(*shlex.split(document["deleted_topics"][0]["command"])[1:]).checked()
    assert do(f"{line} --yes --accept-risks --remove-added-acls").out.endswith("Made 2 changes.\n")
    (difference,) = do(f"history diff --at {at} --json").json()["changes"]
    assert (difference["name"], [field["name"] for field in difference["fields"]]) == ("gone", ["id"])
    assert "Nothing to restore" in do(line).out


def test_a_restore_of_all_ends_with_what_still_differs_and_its_commands_repair_that(do):
    do("topics create --topic inherits,risky,lost --config flush.ms=7")
    do("configs alter --broker-defaults --add-config log.retention.ms=2592000000")
    do("acls add --topic inherits --allow-principal User:old")
    do("quotas alter --user rest --add-config producer_byte_rate=100")
    at = _now(do)
    do("configs alter --broker-defaults --add-config log.retention.ms=3600000,log.cleaner.threads=2")
    do("configs alter --topic inherits --add-config flush.ms=8")
    do("configs alter --topic risky --add-config retention.ms=7200000")
    do("acls remove --topic inherits --yes")
    do("acls add --topic risky --deny-principal User:new")
    do("quotas alter --user rest --add-config producer_byte_rate=5")
    do("topics delete --topic lost --yes")
    line = f"history restore --at {at} --all"

    planned = do(f"{line} --dry-run", code=1).out.partition("would still differ:\n")[2]
    assert planned.splitlines()[:3] == [
        "  Configs of all brokers changed",
        "    log.retention.ms: 2592000000 -> 3600000",
        "  This can discard messages. To restore it:",
    ]
    document = do(f"{line} --yes --json", code=1).json()
    assert "restore that first, with --broker-defaults" in document["left_out"][0]["why"]
    commands = [shlex.split(part["command"])[1:] for part in document["remaining"] if part["command"]]
    assert (len(commands), "--accept-risks" in str(commands)) == (4, False)
    shared = call_main(*commands[0], "--yes", "--json").checked().json()
    assert [field["name"] for part in shared["remaining"] for field in part["fields"]] == [
        "log.cleaner.threads"
    ]
    check_documented("history restore", document | {"steps": document["steps"] + shared["steps"]})
    wait_until(
        lambda: "2592000000" in do("configs describe --topic inherits --all").out, "the default applies"
    )
    for command in commands[1:]:
        call_main(*command, *["--yes"] * (command[0] == "history"))
    do(f"{line} --yes")
    (difference,) = do(f"history diff --at {at} --json").json()["changes"]
    assert (difference["name"], [field["name"] for field in difference["fields"]]) == ("lost", ["id"])
    assert "It is another topic" in do(f"{line} --yes").out


@pytest.mark.parametrize("guardrail", ["protect.topic.guarded-1=true", "max.partitions=500000"])
def test_the_printed_command_sets_a_removed_guardrail_again(do, guardrail):
    name = guardrail.partition("=")[0]
    do(f"guardrails set {guardrail}")
    do(f"guardrails remove {name}")
    offset = do("history show --json").json()["changes"][-1]["offset"]
    (part,) = do(f"history restore --change {offset} --json", code=1).json()["remaining"]
    assert part["command"].startswith(f"quorate guardrails set {guardrail} --bootstrap ")
    call_main(*shlex.split(part["command"])[1:]).checked()
    assert do(f"history restore --change {offset} --json").json()["remaining"] == []
    do(f"guardrails remove {name}")


def test_one_change_is_undone_and_the_rest_of_it_is_named(do):
    def last_offset():
        return do("history show --json").json()["changes"][-1]["offset"]

    do("acls add --topic one,two --allow-principal User:single --operation Read")
    offset = last_offset()
    do("acls add --topic one --allow-principal User:single --operation Write")
    narrowed = do(f"history restore --change {offset} --topic two --yes").out
    assert narrowed.startswith(f"Change to undo: offset {offset}, ")
    assert narrowed.endswith("Made 1 change.\n")
    assert do(f"history restore --change {offset} --yes").out.endswith("Made 1 change.\n")
    assert "undone already" in do(f"history restore --change {offset} --yes").out
    assert [acl["operation"] for acl in do("acls list --principal User:single --json").json()["acls"]] == [
        "WRITE"
    ]
    do("topics create --topic created")
    assert "removes no topic" in do(f"history restore --change {last_offset()} --yes", code=1).out


def test_each_key_that_stays_is_named_before_the_question_and_after_the_restore(do, monkeypatch):
    do("configs alter --broker-defaults --add-config log.roll.ms=5000,num.io.threads=9,max.connections=900")
    offset = do("history show --json").json()["changes"][-1]["offset"]
    monkeypatch.setattr(sys.stdin, "isatty", lambda: True)
    monkeypatch.setattr(typer, "confirm", lambda *_, **__: True)

    ran = do(f"history restore --change {offset} --broker-defaults", code=1)
    for text in (ran.err.partition("Left out:")[2], ran.out.partition("Still different:")[2]):
        assert [key in text for key in ("log.roll.ms", "num.io.threads", "max.connections")] == [
            False,
            True,
            True,
        ]
    document = do(f"history restore --change {offset} --broker-defaults --json", code=1).json()
    for (part,) in (document["left_out"], document["remaining"]):
        assert [field["name"] for field in part["fields"]] == ["max.connections", "num.io.threads"]
    call_main(*shlex.split(part["command"])[1:]).checked()
    assert "undone already" in do(f"history restore --change {offset} --broker-defaults").out


def test_a_risk_that_only_the_last_broker_has_leaves_a_topic_out(do):
    last = max(broker["id"] for broker in do("brokers list --json").json()["brokers"])
    do("topics create --topic uneven --config cleanup.policy=compact")
    do("configs alter --topic uneven --add-config delete.retention.ms=9000")
    offset = do("history show --json").json()["changes"][-1]["offset"]
    line = f"history restore --change {offset} --dry-run --json"
    assert do(line).json()["left_out"] == []

    do(f"configs alter --broker {last} --add-config log.cleaner.delete.retention.ms=5")
    wait_until(lambda: "delete.retention.ms" in do(f"configs describe --broker {last}").out, "it applies")
    (left_out,) = do(line, code=1).json()["left_out"]
    assert "falls from 9000 to 5" in left_out["why"]
    do(f"configs alter --broker {last} --delete-config log.cleaner.delete.retention.ms")


def test_a_time_before_now_is_repeated_as_its_offset(do, monkeypatch):
    do("quotas alter --user moving --add-config producer_byte_rate=1")
    change = do("history show --json").json()["changes"][-1]
    monkeypatch.setattr(states, "wall_ms", lambda: change["time_ms"] + 600_000)
    do("quotas alter --user moving --add-config producer_byte_rate=2")
    do("topics create --topic moving")

    text = do("history restore --at 10m --all --dry-run").out
    assert text.startswith(f"Earlier state: offset {change['offset']}, ")
    assert (f"give --at {change['offset']} instead of the time" in text, "10m" in text) == (True, False)


def test_the_clusters_first_acl_returns_because_the_controller_allows_nobody_by_default(do):
    do("acls add --cluster --allow-principal User:deployer --operation Alter")
    at = _now(do)
    do("acls remove --cluster --yes")
    assert do(f"history restore --at {at} --cluster --yes").out.endswith("\n\nMade 1 change.\n")


def test_the_text_lists_a_hundred_deleted_topics_and_counts_the_others(do):
    names = ",".join(f"many-{number}" for number in range(103))
    do(f"topics create --topic {names}")
    at = _now(do)
    do(f"topics delete --topic {names} --yes")
    text = do(f"history restore --at {at} --topic {names} --dry-run", code=1).out
    assert (text.count("topics create"), "and 3 more, which --json lists" in text) == (100, True)


def test_a_selection_without_a_change_shows_what_it_missed(do):
    grant = "--topic pay- --resource-pattern-type prefixed --allow-principal User:app --operation Write"
    do("topics create --topic pay-eu")
    do(f"acls add {grant}")
    at = _now(do)
    do(f"acls remove {grant} --yes")

    missed = do(f"history restore --at {at} --topic pay-eu --yes").out
    assert "Not selected: 1 change, such as\n  add ALLOW Write on prefixed topic pay- for" in missed
    assert "--resource-pattern-type prefixed" in missed
    assert "must be before the change" in do(f"history restore --at {_now(do)} --all --yes").out
    assert do(f"history restore --at {at} --principal User:app --yes").out.endswith("Made 1 change.\n")


def test_one_unknown_selector_refuses_the_whole_restore(do):
    do("quotas alter --user spelt --add-config producer_byte_rate=1")
    at = _now(do)
    do("quotas alter --user spelt --delete-config producer_byte_rate")
    line = f"history restore --at {at} --user spelt"

    for option in ("--dry-run", "--yes"):
        assert "has a quota of user misspelt\n" in do(f"{line} --user misspelt {option}", code=1).err
    assert do(f"{line} --yes").out.endswith("Made 1 change.\n")
    assert "Nothing to restore" in do(f"{line} --yes").out


@pytest.mark.parametrize(
    ("change", "selector"),
    [
        ("quotas alter --user undone --add-config producer_byte_rate=1", "--user undone"),
        ("acls add --group undone --allow-principal User:undone", "--group undone --principal User:undone"),
    ],
)
def test_the_undo_of_a_change_can_be_repeated_although_it_has_removed_what_it_selects(do, change, selector):
    do(change)
    offset = do("history show --json").json()["changes"][-1]["offset"]
    line = f"history restore --change {offset} {selector} --yes"

    assert do(line).out.endswith("Made 1 change.\n")
    assert "undone already" in do(line).out


@pytest.mark.parametrize(
    ("change", "selector"),
    [
        ("quotas alter --user added --add-config producer_byte_rate=1", "--user added"),
        ("acls add --group added --allow-principal User:added", "--principal User:added --remove-added-acls"),
    ],
)
def test_a_restore_can_be_repeated_although_it_has_removed_what_it_selects(do, change, selector):
    at = _now(do)
    do(change)
    line = f"history restore --at {at} {selector} --yes"

    assert do(line).out.endswith("Made 1 change.\n")
    assert "Nothing to restore" in do(line).out
    assert "a selector is unknown" in do(f"history restore --at {_now(do)} {selector} --yes", code=1).err


def test_the_undo_of_a_change_fails_if_the_selectors_match_no_part_of_it(do):
    do("topics create --topic touched,touched-too,untouched")
    do("configs alter --topic touched,touched-too --add-config segment.ms=7000000")
    line = f"history restore --change {do('history show --json').json()['changes'][-1]['offset']} --yes"

    for selector in ("--topic untouched", "--cluster", "--broker-defaults", "--only acls"):
        assert "match no part of this change" in do(f"{line} {selector}", code=1).err
    assert do(f"{line} --topic touched").out.endswith("Made 1 change.\n")
    assert "Nothing to restore" in do(f"{line} --topic touched").out


def test_a_group_that_has_only_configs_is_known_and_they_are_named(do):
    at = _now(do)
    do("configs alter --group tuned --add-config consumer.session.timeout.ms=50000")
    offset = do("history show --json").json()["changes"][-1]["offset"]

    for source, code in ((f"--at {at}", 0), (f"--change {offset}", 1)):
        printed = do(f"history restore {source} --group tuned --yes", code).out
        assert "--group=tuned --delete-config consumer.session.timeout.ms" in printed


def test_the_undo_of_added_partitions_fails_also_if_it_names_the_topic(do):
    do("topics create --topic grown --partitions 1")
    do("topics alter --topic grown --partitions 2 --yes")
    line = f"history restore --change {do('history show --json').json()['changes'][-1]['offset']} --yes"

    for selector in ("", "--topic grown"):
        assert "Kafka cannot remove partitions" in do(f"{line} {selector}", code=1).out
    do(f"{line} --topic grown --only configs")


def test_a_selector_is_known_if_only_the_current_state_has_it_or_if_it_has_no_name(do):
    at = _now(do)
    do("topics create --topic recent")
    do("acls add --topic planned --allow-principal User:recent")
    do("quotas alter --client recent --add-config producer_byte_rate=1")

    for selector in (
        "--topic recent", "--topic planned", "--principal User:recent", "--client recent", "--broker 101",
        "--broker-defaults", "--cluster", "--user-defaults",
    ):  # fmt: skip
        do(f"history restore --at {at} {selector} --dry-run")
    for selector in ("--group planned", "--topic planned --resource-pattern-type prefixed", "--user recent"):
        assert "a selector is unknown" in do(f"history restore --at {at} {selector} --dry-run", code=1).err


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
    plan, _, result = ran.out.partition("Made 1 of 2 changes.\n")
    assert "quorate.guard.protect.topic.guarded" in plan
    assert ("retention.ms: 1000 -> 5000" in result, "history restore" in result) == (True, False)
    assert "POLICY_VIOLATION" in ran.err
    assert [one["kind"] for one in do(f"history diff --at {at} --json").json()["changes"]] == ["config"] * 2


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--at 1", "Nothing is selected"),
        ("--all", "either --at or --backup"),
        ("--at 1 --change 2", "either --at or --backup"),
        ("--at 1 --all --broker-defaults", "a run of its own"),
        ("--at 1 --broker 1 --broker-defaults", "a run of its own"),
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
