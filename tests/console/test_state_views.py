"""The card at the top of a topic's page names the change that broke the partitions that are unhealthy now."""

from quorate.console import state_views
from quorate.console.query import Query
from quorate.metadata.records import BrokerRegistrationChangeRecord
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


def cards(log):
    """Returns each card's tone, and the brokers and partitions that it lists."""
    page = state_views.topic(Query(log.history().window(), {"topic": "solo"}))
    return {
        onset["tone"]: [
            line.get("label", change["name"])
            for change in onset["step"]["changes"]
            for line in change["lines"]
        ]
        for onset in page["onsets"]
    }


def test_a_broker_that_is_back_is_not_blamed_for_a_partition_that_never_recovered():
    log = Log()
    log.create("solo", 4, (101, 102, 103, 104))
    log.fence(104)
    log.fence(101)
    assert cards(log) == {"warn": ["104", "solo-1", "solo-2", "solo-3"]}

    log.start_broker(104)
    assert cards(log) == {"warn": ["101", "solo-0", "solo-2", "solo-3"]}
    log.write(log.change("solo", 2, replicas=(103, 104, 102), isr=(103, 104, 102), leader=103))
    assert cards(log) == {"warn": ["101", "solo-0", "solo-3"]}


def test_a_partition_below_min_isr_is_blamed_on_the_brokers_that_are_still_missing():
    log = Log()
    log.create("solo")
    log.write(config("solo", MIN_ISR, "3"))
    log.fence(101)
    second = log.fence(102)
    log.start_broker(101)

    assert onsets(log) == [("bad", second)]


def test_a_broker_that_is_catching_up_is_blamed_only_if_none_is_down():
    log = Log()
    log.create("solo")
    fenced = {id: log.fence(id) for id in (101, 102)}

    for back, blamed in ((101, 102), (102, 101)):
        epoch = log.image().cluster.broker(back).epoch
        log.write(BrokerRegistrationChangeRecord(version=1, broker_id=back, broker_epoch=epoch, fenced=False))
        assert onsets(log) == [("warn", fenced[blamed])]


def test_a_later_and_worse_outage_has_its_own_cause():
    log = Log()
    log.create("solo")
    log.write(log.change("solo", 0, replicas=(101, 102), isr=(101, 102)), config("solo", MIN_ISR, "2"))

    def causes():
        page = state_views.topic(Query(log.history().window(), {"topic": "solo"}))
        return [(onset["condition"], onset["step"]["changes"][0]["name"]) for onset in page["onsets"]]

    log.fence(102)
    assert causes() == [("below min ISR", "102")]
    log.fence(101)
    assert causes() == [("leaderless", "101"), ("below min ISR", "102")]
    log.start_broker(101)
    assert causes() == [("below min ISR", "102")]
