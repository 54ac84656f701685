"""The text and the JSON of `history restore`, for states that a log in memory gives."""

from quorate.cli.commands.history import restore_report
from quorate.cli.commands.history.restore_report import Report
from quorate.history.moments import Moment
from quorate.history.reader import LoadedState
from quorate.metadata.image.configs import BROKER
from quorate.procedures.undo.plan import NodeSettings, plan_restore
from quorate.procedures.undo.selection import Selection
from tests.history.logs import Log, config


def report_of(earlier, current, **selected):
    selection = Selection(everything=True, **selected)
    plan = plan_restore(earlier, current, selection, NodeSettings())
    state = LoadedState(earlier, "id", requested=Moment(time_ms=1))
    return Report(plan, selection, state, current, None, dry_run=False)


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
    text = summary(report_of(earlier, log.image(), kinds=["acls"]))
    assert ("Configs of topic orders" in text, "There are 2 more" in text) == (True, True)


def test_a_command_that_many_differences_share_is_built_once(monkeypatch):
    log, built = Log(), []
    earlier = log.image()
    for number in range(50):
        log.acl(f"topic-{number}", "User:app")
    monkeypatch.setattr(restore_report, "related", lambda *args: built.append(args) or "quorate")
    report = report_of(earlier, log.image())
    assert (len(report.document([], report.remaining([]))["remaining"]), len(built)) == (50, 1)
