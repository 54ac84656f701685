"""A broker's metrics after known lifecycle events."""

import random
import uuid

from quorate.broker import metrics
from quorate.broker.lifecycle import (
    BrokerLifecycle,
    BrokerState,
    Event,
    HeartbeatAccepted,
    LifecycleSettings,
    Registered,
    RequestFailed,
    Started,
    TimePassed,
)
from quorate.broker.metrics import (
    EPOCH,
    FAILURES,
    HEARTBEAT_AGE,
    HEARTBEATS,
    HEARTBEATS_ACCEPTED,
    REGISTRATIONS,
    STATE,
    broker_samples,
)
from quorate.server.metrics.families import Family
from tools.pages.metrics import declared_in


class SteppedLifecycle:
    def __init__(self) -> None:
        self.lifecycle = BrokerLifecycle(
            LifecycleSettings(), incarnation_id=uuid.UUID(int=1), rng=random.Random(1)
        )
        self.now_ms = 1_000

    def take(self, event: Event, later_ms: int = 0) -> None:
        self.now_ms += later_ms
        self.lifecycle.step(event, self.now_ms)

    def told(self) -> dict[Family, object]:
        return {sample.family: sample.value for sample in broker_samples(self.lifecycle, self.now_ms)}


def accepted(attempt: int) -> HeartbeatAccepted:
    return HeartbeatAccepted(attempt=attempt, is_caught_up=True, is_fenced=True, should_shut_down=False)


def test_the_metrics_show_an_unregistered_broker_before_the_start() -> None:
    told = SteppedLifecycle().told()

    assert (told[STATE], told[EPOCH], told[REGISTRATIONS], told[HEARTBEATS]) == ("not_running", -1, 0, 0)
    assert HEARTBEAT_AGE not in told


def test_the_metrics_count_registrations_failures_and_accepted_heartbeats() -> None:
    life = SteppedLifecycle()
    life.take(Started())
    assert life.told()[REGISTRATIONS] == 1
    life.take(RequestFailed(1, "nobody there"))
    life.take(TimePassed(), later_ms=200)
    assert (life.told()[REGISTRATIONS], life.told()[FAILURES]) == (2, 1)
    life.take(Registered(2, broker_epoch=7))
    assert (life.told()[EPOCH], life.told()[HEARTBEATS], life.told()[HEARTBEATS_ACCEPTED]) == (7, 1, 0)

    life.take(accepted(3))
    told = life.told()
    assert (told[STATE], told[HEARTBEATS_ACCEPTED], told[HEARTBEAT_AGE]) == ("recovery", 1, 0)

    life.take(accepted(3), later_ms=500)  # a duplicate response is not counted
    told = life.told()
    assert (told[HEARTBEATS_ACCEPTED], told[HEARTBEAT_AGE], told[FAILURES]) == (1, 0.5, 1)
    assert set(told) == set(declared_in(metrics))


def test_a_heartbeat_without_a_response_counts_as_a_failure() -> None:
    life = SteppedLifecycle()
    life.take(Started())
    life.take(Registered(1, broker_epoch=7))
    life.take(TimePassed(), later_ms=LifecycleSettings().request_timeout_ms)

    told = life.told()
    assert (told[HEARTBEATS], told[HEARTBEATS_ACCEPTED], told[FAILURES]) == (1, 0, 1)


def test_the_state_metric_lists_every_broker_state() -> None:
    assert set(STATE.states) == {state.name.lower() for state in BrokerState}
