"""Requests that would make a turn long: a worker runs them, and the queue waits."""

import random
from typing import Any

import attrs
import pytest

from quorate.controller.engine import requests
from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import Submitted
from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers import isr
from quorate.controller.handlers.cost import LONG, cost_of
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.protocol.topics import (
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    ElectLeadersRequest,
)
from tests.controller.desk import Desk, control_batch, create, set_config
from tests.controller.world import CLUSTER_ID, config


@pytest.fixture
def desk() -> Desk:
    desk = Desk()
    desk.controller = ActiveController(
        config=desk.config, cluster_id=CLUSTER_ID, rng=random.Random(1), has_worker=True
    )
    desk.lead().broker(1)
    return desk


def ask_long(desk: Desk, request: Any) -> Any:
    token = desk.submit(request)
    desk.turn().run.run()
    desk.turn()
    desk.commit()
    return desk.answers[token]


def test_no_turn_replays_the_records_of_a_long_request(desk: Desk, monkeypatch: pytest.MonkeyPatch) -> None:
    long, short = desk.submit(create("t", partitions=LONG)), desk.submit(create("t"))
    effects = desk.turn()
    assert (effects.append, effects.answers, desk.turn().run) == ((), (), None)
    beat = desk.submit(desk.beat(1))
    assert desk.answers[beat].error_code is ErrorCode.none

    effects.run.run()
    monkeypatch.delattr(MetadataDelta, "replay")
    assert desk.controller.next_deadline() == desk.now_ms
    desk.turn()
    desk.commit()

    assert desk.answers[long].topics[0].error_code is ErrorCode.none
    assert desk.answers[short].topics[0].error_code is ErrorCode.topic_already_exists
    assert desk.controller.committed_image.topics.partition_count == LONG


def test_nothing_is_appended_while_a_long_request_runs(desk: Desk) -> None:
    desk.submit(create("t", partitions=LONG), timeout_ms=10**6)
    desk.turn()
    batches = len(desk.log)

    desk.pass_time(20_000)

    assert len(desk.log) == batches


def test_a_long_request_runs_again_after_raft_has_appended_records(desk: Desk) -> None:
    desk.submit(create("t", partitions=LONG))
    desk.turn().run.run()
    desk.log.append(control_batch(desk.log_end, 1))

    desk.turn().run.run()
    desk.turn()
    desk.commit()

    image = desk.controller.committed_image
    assert (image.offset, image.topics.partition_count) == (desk.log_end - 1, LONG)


def test_a_long_request_of_a_lost_leadership_is_refused_and_appends_nothing(desk: Desk) -> None:
    token = desk.submit(create("t", partitions=LONG))
    running = desk.turn().run
    desk.lose()
    running.run()
    desk.lead(3)

    assert desk.answers[token].topics[0].error_code is ErrorCode.not_controller
    assert desk.controller.newest_image.topics.topic_count == 0


def test_a_long_request_may_be_rejected(desk: Desk) -> None:
    response = ask_long(desk, create("t", partitions=10_000))

    assert response.topics[0].error_code is ErrorCode.policy_violation
    assert desk.ask(create("u")).topics[0].error_code is ErrorCode.none


def test_a_failover_gets_as_much_time_as_the_last_long_request(
    desk: Desk, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(isr, "PARTITIONS_AT_ONCE", 1)
    desk.ask(create("t", partitions=20))
    desk.ask(desk.beat(1, want_fence=True))
    for name in "uv":
        desk.submit(create(name, partitions=LONG))
    running = desk.turn().run
    desk.now_ms += 300
    running.run()

    assert [desk.turn().run for _ in range(5)] == [None] * 5
    desk.now_ms += 300
    assert desk.turn().run is not None


def test_one_turn_takes_requests_up_to_a_limit_of_cost(desk: Desk) -> None:
    for number in range(20):
        desk.submit(attrs.evolve(create(f"t{number}", partitions=900), validate_only=True))

    assert len(desk.turn().answers) == 4


def test_small_requests_are_long_by_what_they_visit(desk: Desk) -> None:
    ask_long(desk, create("t", partitions=LONG + 1))

    def is_long(request: Any, size_bytes: int = 100) -> bool:
        return cost_of(request, size_bytes, desk.controller.newest_image, config()) > LONG

    growing = CreatePartitionsTopic(name="t", count=3 * LONG, assignments=None)
    assert is_long(CreatePartitionsRequest(topics=(growing,), timeout_ms=1))
    assert is_long(ElectLeadersRequest(topic_partitions=None))
    assert is_long(set_config("t", "retention.ms", "1"), size_bytes=10_000)
    assert not is_long(set_config("t", "retention.ms", "1"))
    assert not is_long(desk.beat(1), size_bytes=100_000)


def test_the_queue_has_a_limit_of_memory(desk: Desk) -> None:
    for token in "abc":
        pending = PendingRequest(
            request=create(token),
            token=token,
            deadline_ms=10**9,
            api_version=7,
            size_bytes=requests.MAX_QUEUED_BYTES // 4,
        )
        desk.step(Submitted(pending))

    assert desk.controller.queue_length == 2
    assert desk.answers["c"].topics[0].error_code is ErrorCode.request_timed_out
