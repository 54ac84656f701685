"""The text and the JSON of `history restore`, for states that a log in memory gives."""

import pytest

from quorate.cli.commands.history import restore_report
from quorate.cli.commands.history.restore_report import Report
from quorate.history.moments import Moment
from quorate.history.reader import LoadedState
from quorate.history.single_change import ChangeSearch
from quorate.metadata.acls.permissions import Pattern, Resource
from quorate.metadata.configs.codes import ResourceType
from quorate.metadata.image.configs import BROKER
from quorate.procedures.undo.exclusions import THROTTLES
from quorate.procedures.undo.plan import NodeSettings, plan_restore
from quorate.procedures.undo.selection import Selection
from tests.history.logs import Log, config


def report_of(earlier, current, **selected):
    selection = Selection(**(selected or {"everything": True}))
    plan = plan_restore(earlier, current, selection, NodeSettings())
    state = LoadedState(earlier, "id", requested=Moment(time_ms=1))
    return Report(plan, selection, state, current, None, dry_run=False)


def report_of_change(log, offset, **selected):
    search, selection = ChangeSearch(offset), Selection(**selected)
    assert all(map(search.take, log.batches))
    plan = plan_restore(search.earlier, search.current, selection, NodeSettings(), search.change)
    return Report(
        plan, selection, LoadedState(search.earlier, "id"), search.current, search.change, dry_run=False
    )


def summary(report):
    return "\n".join(report.summary([], report.remaining([])))


def test_a_run_that_leaves_something_out_gives_the_offset_for_its_repetition():
    log = Log()
    log.create("orders")
    earlier = log.image()
    log.write(config("orders", "retention.ms", "-1"))
    assert f"give --at {earlier.offset} instead of the time" in summary(report_of(earlier, log.image()))


def test_many_differences_of_one_kind_hide_no_other_kind():
    log = Log()
    log.create("orders")
    earlier = log.image()
    log.write(*(config(str(id), "log.roll.ms", "5", BROKER) for id in range(12)))
    log.write(config("orders", "flush.ms", "5"))
    text = summary(report_of(earlier, log.image(), everything=True, kinds=["acls"]))
    assert ("Configs of topic orders" in text, "There are 2 more" in text) == (True, True)


def test_a_command_that_many_differences_share_is_built_once(monkeypatch):
    log, built = Log(), []
    earlier = log.image()
    for number in range(50):
        log.acl(f"topic-{number}", "User:app")
    monkeypatch.setattr(restore_report, "related", lambda *args: built.append(args) or "quorate")
    report = report_of(earlier, log.image())
    assert (len(report.document([], report.remaining([]))["remaining"]), len(built)) == (50, 1)


def test_the_secrets_of_a_broker_are_named_without_their_values():
    log = Log()
    log.write(config("", "ssl.key.password", "s3cret-1", BROKER))
    earlier = log.image()
    log.write(config("", "ssl.key.password", "s3cret-2", BROKER))
    report = report_of(earlier, log.image(), brokers=[""])
    for text in ("\n".join(report.lines()), summary(report), str(report.document([], report.remaining([])))):
        assert ("ssl.key.password" in text, "s3cret" in text) == (True, False)


@pytest.mark.parametrize(
    ("record", "selected"),
    [
        (config("orders", THROTTLES[0], "*"), {"resources": [(Resource.TOPIC, Pattern.LITERAL, "orders")]}),
        (config("", "num.io.threads", "9", BROKER), {"brokers": [""]}),
    ],
)
def test_a_key_that_no_restore_changes_is_always_named_but_fails_only_the_undo_of_its_change(
    record, selected
):
    log = Log()
    log.create("orders")
    earlier, offset = log.image(), log.write(record)
    reports = report_of(earlier, log.image(), **selected), report_of_change(log, offset, **selected)
    assert [report.missed_count for report in reports] == [0, 1]
    assert all(
        record.name in "".join(report.lines()) and record.name in summary(report) for report in reports
    )


def test_a_refused_undo_gives_its_reason_and_does_not_propose_itself():
    log = Log()
    log.create("orders")
    report = report_of_change(log, log.write(config("", "log.retention.ms", "-1", BROKER)), brokers=[""])
    (part,) = report.document([], report.remaining([]))["remaining"]
    assert (part["command"], "add --accept-risks" in part["why"]) == (None, True)


@pytest.mark.parametrize(
    ("selected", "fails"),
    [
        ({"everything": True}, True),
        ({"everything": True, "kinds": ["configs"]}, True),
        ({"everything": True, "kinds": ["acls"]}, False),
        ({"resources": [(Resource.GROUP, Pattern.LITERAL, "billing")]}, True),
        ({"resources": [(Resource.TOPIC, Pattern.LITERAL, "orders")]}, False),
    ],
)
def test_a_groups_config_is_named_before_and_after_and_fails_the_undo_that_selects_it(selected, fails):
    log, key = Log(), "consumer.session.timeout.ms"
    report = report_of_change(
        log, log.write(config("billing", key, "50000", int(ResourceType.GROUP))), **selected
    )
    assert (key in "".join(report.outlook(report.remaining(None))), key in summary(report)) == (True, True)
    assert report.leaves_part_of_change(report.remaining([])) == fails
