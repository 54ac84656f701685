"""The command beside a change, once a shell and `history restore` have parsed it, undoes exactly that change."""

import socket
import subprocess

import pytest

from quorate.cli.commands.history import restore
from quorate.console import history_views
from quorate.console.query import Query
from quorate.metadata import records as r
from quorate.metadata.acls.permissions import Pattern, Resource
from quorate.metadata.command_errors import Refused
from quorate.metadata.image.configs import BROKER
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
    log.create("orders")
    log.write(config("orders", "max.message.bytes", "1000"))
    return log


def printed(log, view=history_views.history, **parameters):
    page = view(Query(log.history().window(), parameters))
    return (page["steps"][0] if "steps" in page else page)["changes"][0]["restore"]


@pytest.mark.parametrize(
    "change",
    [
        lambda log: config("orders", "max.message.bytes", "2000"),
        acl,
        lambda log: removed(log, acl(log)),
        lambda log: removed(log, acl(log, name="*", principal="User:*")),
        lambda log: removed(log, acl(log, pattern=Pattern.PREFIXED, principal=f"User:{ODD}")),
        lambda log: acl(log, Resource.CLUSTER, "kafka-cluster"),
        lambda log: acl(log, Resource.GROUP, ODD),
        lambda log: acl(log, Resource.TRANSACTIONAL_ID, ODD, Pattern.PREFIXED),
        lambda log: acl(log, Resource.DELEGATION_TOKEN, "*"),
        lambda log: acl(log, Resource.USER, "User:bob"),
        lambda log: quota(("user", ODD)),
        lambda log: quota(("user", " padded ")),
        lambda log: quota(("user", None), ("client-id", ODD)),
        lambda log: quota(("user", "app"), ("client-id", None)),
        lambda log: quota(("ip", "192.0.2.1")),
        lambda log: quota(("ip", None)),
    ],
)
def test_the_command_undoes_its_change_and_no_later_one_of_another_item(log, monkeypatch, change):
    offset = log.write(change(log)) - 1
    command = printed(log)
    assert printed(log, history_views.compare, **{"from": str(offset)}) == command
    changed = log.history().ends().steps[-1].state.image
    log.write(acl(log, principal="User:other"), quota(("user", "other")), config("orders-2", "flush.ms", "1"))
    selections, select = [], restore._Selectors.selection

    def stop(*arguments, **options):
        selections.append(select(*arguments, **options))
        raise Refused("parsed")

    monkeypatch.setattr(restore._Selectors, "selection", stop)
    words = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {command}"], encoding="utf-8").splitlines()
    with socket.create_server(("127.0.0.1", 0)) as unused:
        assert "parsed" in call_main(*words[1:], f"--bootstrap=127.0.0.1:{unused.getsockname()[1]}").err

    assert words[:4] == ["quorate", "history", "restore", f"--at={offset}"]
    window = log.history().window()
    before, now = window.steps[window.index_at(str(offset))].state.image, window.steps[-1].state.image
    (step,) = plan_restore(before, now, selections[0], NodeSettings()).steps
    assert plan_restore(before, changed, selections[0], NodeSettings()).steps == [step]


@pytest.mark.parametrize(
    "change",
    [
        lambda log: config("orders", THROTTLES[0], "0:101"),
        lambda log: config("", "log.retention.ms", "1", BROKER),
        lambda log: config("absent", "retention.ms", "1"),
        lambda log: acl(log, principal="User:a\x1b[201~\n"),
        lambda log: acl(log, principal="User:app "),
        lambda log: acl(log, name="orders,payments"),
        lambda log: acl(log, Resource.GROUP, "g" * 2000),
    ],
)
def test_no_command_is_printed_that_would_not_work(log, change):
    log.write(change(log))

    assert printed(log) is None
