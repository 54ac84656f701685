"""The card at the top of a topic's page names the change that broke the partitions that are unhealthy now."""

from quorate.console import state_views
from quorate.console.query import Query
from tests.history.logs import MIN_ISR, Log, config


def onsets(log):
    page = state_views.topic(Query(log.history().window(), {"topic": "solo"}))
    return [(onset["tone"], onset["step"]["last"]) for onset in page["onsets"]]


def test_a_partition_that_has_recovered_is_not_blamed():
    log = Log()
    log.create("solo", 2)
    log.write(
        *(log.change("solo", n, replicas=(id,), isr=(id,), leader=id) for n, id in enumerate((101, 104)))
    )
    assert onsets(log) == []
    first, second = log.fence(104), log.fence(101)
    assert onsets(log) == [("bad", first)]

    log.start_broker(104)
    assert onsets(log) == [("bad", second)]
    third = log.fence(104)
    log.start_broker(101)
    assert onsets(log) == [("bad", third)]


def test_under_replication_and_unavailability_have_their_own_causes():
    log = Log()
    log.create("solo", 2, (101, 102, 103, 104))
    log.fence(101)
    fenced = log.fence(104)
    raised = log.write(config("solo", MIN_ISR, "3"))
    log.start_broker(101)

    assert onsets(log) == [("bad", raised), ("warn", fenced)]
