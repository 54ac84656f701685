"""The command beside a change, once a shell and `history restore` have parsed it, undoes exactly that change."""

import subprocess

import attrs
import pytest

from quorate.admin.client.config_losses import inherited
from quorate.console import history_views, restore_command
from quorate.console.query import Query
from quorate.metadata import records as r
from quorate.metadata.acls.permissions import Operation, Pattern, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records.batch import RecordBatch
from quorate.metadata.records.features import ELR_VERSION
from quorate.procedures.undo.broker_defaults import RISKY_KEYS
from quorate.procedures.undo.exclusions import THROTTLES, Exclusion
from quorate.procedures.undo.plan import NodeSettings
from tests.console.printed_commands import report_of
from tests.history.logs import Log, config

ODD = """-o'brien,  "$HOME" `x` * \\ é"""


def acl(log, kind=Resource.TOPIC, name="orders", pattern=Pattern.LITERAL, principal="User:app"):
    resource = {"resource_type": int(kind), "resource_name": name, "pattern_type": int(pattern)}
    return r.AccessControlEntryRecord(
        id=log.new_id(), principal=principal, host="*", operation=2, permission_type=3, **resource
    )


def quota(*parts):
    entity = tuple(r.QuotaEntity(entity_type=kind, entity_name=name) for kind, name in parts)
    return r.ClientQuotaRecord(entity=entity, key="producer_byte_rate", value=1.0, remove=False)


def removed(log, record):
    log.write(record)
    return r.RemoveAccessControlEntryRecord(id=record.id)


@pytest.fixture
def log():
    log = Log()
    log.create("other")
    log.create("orders")
    log.write(config("orders", "max.message.bytes", "1000"))
    return log


KNOWN = NodeSettings(defaults=[inherited({}, RISKY_KEYS)], static={}, allows_everyone=True)


def shown(log, offset=None, view=history_views.history, settings=KNOWN, log_start=0, **parameters):
    """Returns the command and the notes of the first change at an offset, or at the end of the log."""
    parameters |= {} if offset is None else {"until": f"s{offset}"}
    page = view(Query(log.history().window(), parameters, settings, log_start))
    changes = (page["steps"][0] if "steps" in page else page)["changes"]
    return changes[0]["restore"], changes[0]["restore_notes"]


def plan_of(command, log):
    """Returns the plan of a command that a shell and `history restore` have parsed."""
    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {command}"], encoding="utf-8").splitlines()
    return report_of(words, log.batches, KNOWN).plan


@pytest.mark.parametrize(
    "change",
    [
        lambda log: config("orders", "max.message.bytes", "2000"),
        lambda log: config("", "log.segment.bytes", "20000000", BROKER),
        lambda log: config("101", "log.segment.bytes", "20000000", BROKER),
        acl,
        lambda log: removed(log, acl(log)),
        lambda log: removed(log, acl(log, name="*", principal="User:*")),
        lambda log: removed(log, acl(log, pattern=Pattern.PREFIXED, principal=f"User:{ODD}")),
        lambda log: acl(log, Resource.CLUSTER, "kafka-cluster"),
        lambda log: acl(log, Resource.GROUP, ODD),
        lambda log: acl(log, Resource.TRANSACTIONAL_ID, ODD, Pattern.PREFIXED),
        lambda log: acl(log, Resource.DELEGATION_TOKEN, "*"),
        lambda log: acl(log, Resource.DELEGATION_TOKEN, "hunter2"),
        lambda log: acl(log, Resource.USER, "User:bob"),
        lambda log: quota(("user", ODD)),
        lambda log: quota(("user", " padded ")),
        lambda log: quota(("user", None), ("client-id", ODD)),
        lambda log: quota(("user", "app"), ("client-id", None)),
        lambda log: quota(("ip", "192.0.2.1")),
        lambda log: quota(("ip", None)),
    ],
)
def test_the_command_undoes_its_change_and_no_other_of_its_batch(log, change):
    before = log.write(change(log)) - 1
    command, notes = shown(log)
    assert (command, notes) == shown(log, view=history_views.compare, **{"from": str(before)})
    assert notes == []
    (step,) = plan_of(command, log).steps

    others = acl(log, principal="User:other"), quota(("user", "other")), config("other", "flush.ms", "1")
    batch = log.batches.pop()
    log.batches.append(
        RecordBatch.seal(
            [*batch.records(), *others], base_offset=batch.base_offset, epoch=1, append_time_ms=1
        )
    )
    assert plan_of(command, log).steps == [step]
    assert "hunter2" not in command


def test_undoing_one_acl_does_not_grant_another_again(log):
    write = attrs.evolve(acl(log), operation=int(Operation.WRITE))
    log.write(write, acl(log, principal="User:other"))
    added = log.write(attrs.evolve(acl(log), operation=int(Operation.READ)))
    log.write(r.RemoveAccessControlEntryRecord(id=write.id))
    command, notes = shown(log, added, settings=attrs.evolve(KNOWN, is_closed=True))

    (step,) = plan_of(command, log).steps
    assert (step.acl.operation, step.adds, notes) == (Operation.READ, False, [])


def test_a_command_for_several_acls_says_so(log):
    log.write(acl(log), attrs.evolve(acl(log), operation=int(Operation.READ)))

    assert shown(log)[1] == ["This undoes the changes of 2 ACLs in this batch."]


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        (
            lambda log: [config("orders", "retention.ms", "-1"), config("orders", "max.message.bytes", "9")],
            "retention.ms falls from unlimited to 604800000",
        ),
        (lambda log: [config("orders", "min.insync.replicas", "2")], "min.insync.replicas falls from 2 to 1"),
        (lambda log: [config("orders", "cleanup.policy", "compact")], "compaction ends"),
        (lambda log: [config("", "log.retention.ms", "-1", BROKER)], "retention.ms"),
        (lambda log: [removed(log, acl(log, Resource.CLUSTER, "kafka-cluster"))], "first ACL locks out"),
    ],
)
def test_the_page_says_beforehand_why_the_command_needs_accept_risks(log, changes, reason):
    log.write(*changes(log))
    command, (note,) = shown(log)

    assert note.startswith("This undo is risky, and needs --accept-risks: ")
    assert reason in note
    plan = plan_of(command, log)
    assert (plan.steps, len(plan.left_out)) == ([], 1)
    assert reason in plan.left_out[0][1]
    assert "may need --accept-risks" in shown(log, settings=None)[1][0]


def test_the_nodes_settings_decide_on_a_risk(log):
    raised = log.write(config("orders", "retention.ms", "-1"))
    log.write(removed(log, acl(log, Resource.CLUSTER, "kafka-cluster")))
    settings = NodeSettings(defaults=[KNOWN.defaults[0] | {"retention.ms": "-1"}], allows_everyone=False)

    for offset in (raised, None):
        command, notes = shown(log, offset, settings=settings)
        assert command
        assert notes == []


def test_a_key_that_has_changed_again_is_named(log):
    first = log.write(config("orders", "flush.ms", "1"), config("orders", "segment.ms", "1")) - 1
    second = log.write(config("orders", "flush.ms", "2"))
    command, notes = shown(log, first)
    assert f"--change={first} " in command
    assert notes == [f"This leaves out flush.ms: it has changed again, at offset {second}."]

    log.write(config("orders", "flush.ms", "3"))
    assert shown(log, second) == (
        None,
        [f"There is no undo command for flush.ms: it has changed again, at offset {second + 1}."],
    )


def test_a_comparison_across_several_changes_goes_back_to_its_first_moment(log):
    before = log.end - 1
    for value in ("1", "2"):
        log.write(config("orders", "flush.ms", value))
    compare = {"view": history_views.compare, "from": str(before), "at": str(log.end - 1)}

    command, (note,) = shown(log, **compare)
    assert command == f"quorate history restore --at={before} --topic=orders --only=configs"
    assert "also undoes changes after the second" in note
    create_again(log)
    command, (note,) = shown(log, kind="config", **compare)
    assert (command, "created or deleted since" in note) == (None, True)


def create_again(log):
    deleted = log.delete("orders")
    log.write(r.TopicRecord(name="orders", topic_id=log.new_id()), config("orders", "max.message.bytes", "7"))
    return deleted


def test_no_command_changes_the_successor_of_a_deleted_topic(log):
    changed = log.end - 1
    deleted = create_again(log)

    for offset in (changed, deleted):
        command, (note,) = shown(log, offset, kind="config")
        assert command is None
        assert "another topic" in note


def test_a_deleted_topic_gets_no_command(log):
    log.delete("orders")

    assert shown(log, kind="config") == (None, ["This cannot be undone: the topic has been deleted."])


def test_a_response_says_which_commands_it_has_not_checked(log, monkeypatch):
    monkeypatch.setattr(restore_command, "_MAX_VISITED", 0)
    for name in ("a", "b"):
        log.write(acl(log, name=name))

    steps = history_views.history(Query(log.history().window(), {"kind": "acl"}))["steps"]
    assert [step["changes"][0]["restore_notes"] for step in steps] == [[], [restore_command._UNCHECKED]]


def test_an_unchecked_command_still_names_the_keys_that_no_restore_changes(log, monkeypatch):
    monkeypatch.setattr(restore_command, "_MAX_VISITED", -1)
    log.write(config("", "log.roll.ms", "5", BROKER), config("", "num.io.threads", "5", BROKER))

    assert shown(log)[1] == [
        f"This leaves out num.io.threads: {Exclusion.NOT_A_DEFAULT}.",
        restore_command._UNCHECKED,
    ]


@pytest.mark.parametrize(
    "change",
    [
        lambda log: config("orders", THROTTLES[0], "0:101"),
        lambda log: config("", "num.io.threads", "1", BROKER),
        lambda log: config("absent", "retention.ms", "1"),
        lambda log: acl(log, principal="User:a\x1b[201~\n"),
        lambda log: acl(log, principal="User:app "),
        lambda log: acl(log, name="orders,payments"),
        lambda log: acl(log, Resource.GROUP, "g" * 2000),
    ],
)
def test_a_reason_takes_the_place_of_a_command_that_would_not_work(log, change):
    log.write(change(log))

    command, notes = shown(log)
    assert (command, len(notes)) == (None, 1)


@pytest.mark.parametrize(
    ("record", "reason"),
    [
        (config("101", "log.cleaner.threads", "2", BROKER), Exclusion.NOT_A_DEFAULT),
        (config("101", "leader.replication.throttled.rate", "2", BROKER), Exclusion.THROTTLE),
        (config("", "min.insync.replicas", "2", BROKER), Exclusion.ELIGIBLE_LEADERS),
        (config("", "quorate.guard.max.partitions", "2", BROKER), Exclusion.GUARDRAIL),
        (
            config("g", "consumer.session.timeout.ms", "50000", int(ResourceType.GROUP)),
            Exclusion.OTHER_RESOURCE,
        ),
    ],
)
def test_a_key_that_no_restore_changes_is_named_with_the_reason(log, record, reason):
    log.write(r.FeatureLevelRecord(name=ELR_VERSION, feature_level=1))
    log.write(record)

    assert shown(log) == (None, [f"There is no undo command for {record.name}: {reason}."])


def test_a_command_for_a_part_of_a_change_names_all_other_keys(log):
    others = sorted(f"listener.name.l{number}.max.connections" for number in range(60))
    log.write(*(config("", key, "5", BROKER) for key in ("log.roll.ms", *others)))

    command, notes = shown(log)
    assert [[*step.changes] for step in plan_of(command, log).steps] == [["log.roll.ms"]]
    assert notes == [f"This leaves out {', '.join(others)}: {Exclusion.NOT_A_DEFAULT}."]


def test_the_names_in_a_note_are_bounded_and_the_rest_is_counted(log):
    log.write(
        *(config("", f"quorate.guard.protect.topic.t{number:04}", "true", BROKER) for number in range(500))
    )

    (note,) = shown(log)[1]
    assert (len(note) < 5_000, f" and {500 - note.count('protect.topic')} more" in note) == (True, True)


def test_keys_with_many_different_reasons_are_all_named(log):
    keys = [
        "flush.ms",
        "flush.messages",
        "segment.ms",
        "segment.jitter.ms",
        "index.interval.bytes",
        "segment.bytes",
    ]
    offset = log.write(*(config("orders", key, "1") for key in keys))
    for key in keys:
        log.write(config("orders", key, "2"))

    notes = shown(log, offset)[1]
    assert (len(notes), [key for key in keys if key not in " ".join(notes)]) == (5, [])


@pytest.mark.parametrize(("margin", "is_retained"), [(0, True), (1, False)])
@pytest.mark.parametrize("view", [history_views.history, history_views.compare])
def test_a_change_that_the_controllers_no_longer_retain_gets_a_note(log, view, margin, is_retained):
    first = log.write(config("orders", "flush.ms", "1"))
    if view is history_views.compare:
        log.write(config("orders", "flush.ms", "2"))

    command, notes = shown(log, view=view, log_start=first + margin, **{"from": str(first - 1)})
    assert (bool(command), "no longer retain" not in "".join(notes)) == (is_retained, is_retained)


@pytest.mark.parametrize(
    ("guardrail", "is_kafka", "is_refused"),
    [
        ("protect.prefix.ord", False, True),
        ("protect.prefix.ord", True, False),
        ("protect.topic.other", False, False),
    ],
)
def test_the_page_names_the_guardrail_that_refuses_an_undo(log, guardrail, is_kafka, is_refused):
    log.write(config("", f"quorate.guard.{guardrail}", "true", BROKER))
    log.write(config("orders", "retention.ms", "-1"), config("orders", "flush.ms", "1"))

    *refusals, risk = shown(log, settings=attrs.evolve(KNOWN, ignores_guardrails=is_kafka))[1]
    assert risk.endswith("Without that option, it leaves out flush.ms, retention.ms.")
    assert [f"`quorate guardrails remove {guardrail}`" in note for note in refusals] == [True] * is_refused


def test_a_comparison_from_inside_a_batch_gets_no_command_for_another_state(log):
    first = log.write(config("orders", "flush.ms", "1"), config("orders", "flush.ms", "2")) - 1
    log.write(config("orders", "flush.ms", "3"))

    command, (note,) = shown(log, view=history_views.compare, **{"from": f"s{first}"})
    assert (command, "inside a batch" in note) == (None, True)


def test_an_acl_that_one_batch_has_added_and_removed_gets_a_reason(log):
    added = acl(log)
    log.write(added, r.RemoveAccessControlEntryRecord(id=added.id))

    command, (note,) = shown(log)
    assert (command, "never in effect" in note) == (None, True)
