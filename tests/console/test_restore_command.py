"""The command beside a change, once a shell and `history restore` have parsed it, undoes exactly that change."""

import socket
import subprocess

import attrs
import pytest

from quorate.admin.client.config_losses import inherited
from quorate.cli.commands.history import restore
from quorate.console import history_views, restore_command
from quorate.console.query import Query
from quorate.history.single_change import ChangeSearch
from quorate.metadata import records as r
from quorate.metadata.acls.permissions import Operation, Pattern, Resource
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.configs import BROKER
from quorate.metadata.records.batch import RecordBatch
from quorate.procedures.undo.broker_defaults import RISKY_KEYS
from quorate.procedures.undo.plan import THROTTLES, NodeSettings, plan_restore
from tests.history.logs import Log, config
from tests.rigs.commands import call_main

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


def shown(log, offset=None, view=history_views.history, settings=KNOWN, **parameters):
    """Returns the command and the notes of the first change at an offset, or at the end of the log."""
    parameters |= {} if offset is None else {"until": f"s{offset}"}
    page = view(Query(log.history().window(), parameters, settings))
    changes = (page["steps"][0] if "steps" in page else page)["changes"]
    return changes[0]["restore"], changes[0]["restore_notes"]


def plan_of(command, log, monkeypatch):
    """Returns the plan of a command that a shell and `history restore` have parsed."""
    selections, select = [], restore._Selectors.selection

    def stop(*arguments, **keywords):
        selections.append(select(*arguments, **keywords))
        raise Refused("parsed")

    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {command}"], encoding="utf-8").splitlines()
    with socket.create_server(("127.0.0.1", 0)) as unused, monkeypatch.context() as patch:
        patch.setattr(restore._Selectors, "selection", stop)
        assert "parsed" in call_main(*words[1:], f"--bootstrap=127.0.0.1:{unused.getsockname()[1]}").err
    search = ChangeSearch(int(words[3].removeprefix("--change=")))
    for batch in log.batches:
        search.take(batch)
    return plan_restore(search.earlier, search.current, selections[0], KNOWN, search.change)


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
def test_the_command_undoes_its_change_and_no_other_of_its_batch(log, monkeypatch, change):
    before = log.write(change(log)) - 1
    command, notes = shown(log)
    assert (command, notes) == shown(log, view=history_views.compare, **{"from": str(before)})
    assert notes == []
    (step,) = plan_of(command, log, monkeypatch).steps

    others = acl(log, principal="User:other"), quota(("user", "other")), config("other", "flush.ms", "1")
    batch = log.batches.pop()
    log.batches.append(
        RecordBatch.seal(
            [*batch.records(), *others], base_offset=batch.base_offset, epoch=1, append_time_ms=1
        )
    )
    assert plan_of(command, log, monkeypatch).steps == [step]
    assert "hunter2" not in command


def test_undoing_one_acl_does_not_grant_another_again(log, monkeypatch):
    write = attrs.evolve(acl(log), operation=int(Operation.WRITE))
    log.write(write, acl(log, principal="User:other"))
    added = log.write(attrs.evolve(acl(log), operation=int(Operation.READ)))
    log.write(r.RemoveAccessControlEntryRecord(id=write.id))
    command, notes = shown(log, added, settings=attrs.evolve(KNOWN, is_closed=True))

    (step,) = plan_of(command, log, monkeypatch).steps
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
def test_the_page_says_beforehand_why_the_command_needs_accept_risks(log, monkeypatch, changes, reason):
    log.write(*changes(log))
    command, (note,) = shown(log)

    assert note.startswith("This undo is risky, and needs --accept-risks: ")
    assert reason in note
    plan = plan_of(command, log, monkeypatch)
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
        [f"This cannot be undone: it has changed again, at offset {second + 1}."],
    )


def test_a_comparison_across_several_changes_goes_back_to_its_first_moment(log):
    before = log.end - 1
    for value in ("1", "2"):
        log.write(config("orders", "flush.ms", value))
    compare = {"view": history_views.compare, "from": str(before), "at": str(log.end - 1)}

    command, (note,) = shown(log, **compare)
    assert command == f"quorate history restore --at={before} --topic=orders --only=configs"
    assert "all changes of the item" in note
    create_again(log)
    assert shown(log, **compare)[0] is None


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
def test_no_command_is_printed_that_would_not_work(log, change):
    log.write(change(log))

    assert shown(log)[0] is None
