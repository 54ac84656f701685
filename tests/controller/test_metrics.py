"""A controller's metrics after known requests."""

import attrs

from quorate.controller import metrics
from quorate.controller.engine.counters import Counters
from quorate.controller.metrics import ACTIVE, COUNTERS, PARKED, QUEUE, controller_samples
from quorate.server.metrics.families import Family
from tests.controller.stepped_controller import (
    SteppedController,
    controller_with_broker,
    create,
    registration,
)
from tools.pages.metrics import declared_in


def values(node: SteppedController) -> dict[Family, object]:
    samples = [*controller_samples(node.controller), *metrics.broker_samples(node.controller, node.now_ms)]
    return {sample.family: sample.value for sample in samples}


def test_every_counter_is_reported() -> None:
    assert COUNTERS.keys() == {field.name for field in attrs.fields(Counters)}
    assert set(values(controller_with_broker())) == set(declared_in(metrics))


def test_the_active_metric_is_1_only_on_the_active_controller() -> None:
    node = SteppedController()
    assert values(node)[ACTIVE] == 0

    node.lead()
    assert values(node)[ACTIVE] == 1
    assert values(node)[COUNTERS["times_active"]] == 1

    node.lose_leadership()
    assert values(node)[ACTIVE] == 0
    assert values(node)[COUNTERS["times_active"]] == 1


def test_a_request_is_counted_in_the_queue_and_then_in_the_purgatory() -> None:
    node = controller_with_broker()
    before = values(node)
    node.submit(create("t"))
    assert (values(node)[QUEUE], values(node)[PARKED]) == (1, 0)

    node.turn()
    assert (values(node)[QUEUE], values(node)[PARKED]) == (0, 1)

    node.commit()
    after = values(node)
    assert (after[QUEUE], after[PARKED]) == (0, 0)
    records = COUNTERS["records_appended"]
    assert int(str(after[records])) - int(str(before[records])) == 2  # the topic and its partition


def test_a_rejected_request_is_counted() -> None:
    node = controller_with_broker()
    assert values(node)[COUNTERS["requests_rejected"]] == 0

    node.call(attrs.evolve(registration(5), cluster_id="another"))

    assert values(node)[COUNTERS["requests_rejected"]] == 1


def test_each_expired_session_is_counted_once() -> None:
    node = controller_with_broker()
    node.broker(2)
    node.pass_time(8_999)
    assert values(node)[COUNTERS["sessions_expired"]] == 0

    node.pass_time(20_000)

    assert node.is_fenced(1)
    assert node.is_fenced(2)
    assert values(node)[COUNTERS["sessions_expired"]] == 2


def test_each_broker_has_its_state_and_at_the_leader_its_heartbeat_age(monkeypatch) -> None:
    def by_labels() -> dict[tuple[str, ...], object]:
        return {
            sample.labels: sample.value
            for sample in metrics.broker_samples(node.controller, node.now_ms)
            if sample.family is not metrics.METADATA_LAG
        }

    node = controller_with_broker()
    node.broker(2)
    node.pass_time(8_000)
    node.call(node.heartbeat(1))
    node.pass_time(2_000)
    node.controller.sessions.extend(500)
    assert by_labels() == {("1", "active"): 1, ("2", "fenced"): 1, ("1",): 2, ("2",): 10}

    node.lose_leadership()
    monkeypatch.setattr(metrics, "MAX_BROKER_SERIES", 1)
    assert by_labels() == {("2", "fenced"): 1}


def test_the_metadata_lag_grows_only_while_heartbeats_stay_behind() -> None:
    def lag_after_heartbeat(offset: int) -> object:
        node.pass_time(2_000)
        node.call(node.heartbeat(1, current_metadata_offset=offset))
        return values(node)[metrics.METADATA_LAG]

    def committed() -> int:
        return node.controller.committed_image.offset

    node = controller_with_broker()
    for number in range(3):  # it is one heartbeat behind the writes
        applied = committed()
        node.call(create(f"t{number}"))
        assert lag_after_heartbeat(applied) == 0
    assert [lag_after_heartbeat(applied) for _ in range(3)] == [2, 4, 6]
    assert lag_after_heartbeat(committed()) == 0

    node.lose_leadership()
    assert metrics.METADATA_LAG not in values(node)


def test_milliseconds_are_reported_as_seconds() -> None:
    node = controller_with_broker()
    node.controller.counters.sessions_extended_ms = 1_500

    assert values(node)[COUNTERS["sessions_extended_ms"]] == 1.5
