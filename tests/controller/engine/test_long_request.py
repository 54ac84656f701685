"""Requests that would make a turn long: a worker runs them, and the queue waits."""

import random
from typing import Any

import attrs
import pytest

from quorate.controller.engine import requests
from quorate.controller.engine.active import ActiveController
from quorate.controller.engine.events import Submitted
from quorate.controller.engine.requests import PendingRequest
from quorate.controller.handlers.cost import LONG_REQUEST_COST, cost_of
from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.delta import MetadataDelta
from quorate.metadata.protocol.brokers import AlterPartitionRequest
from quorate.metadata.protocol.configs import (
    IncrementalAlterableConfig,
    IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResource,
)
from quorate.metadata.protocol.topics import (
    CreatePartitionsRequest,
    CreatePartitionsTopic,
    DeleteTopicsRequest,
    DeleteTopicState,
    ElectLeadersRequest,
)
from quorate.metadata.records import TopicRecord
from tests.controller.cluster_state import CLUSTER_ID, config
from tests.controller.stepped_controller import SteppedController, control_batch, create, set_config


@pytest.fixture
def node() -> SteppedController:
    node = SteppedController()
    node.controller = ActiveController(
        config=node.config, cluster_id=CLUSTER_ID, rng=random.Random(1), has_worker=True
    )
    node.lead().broker(1)
    return node


def ask_long(node: SteppedController, request: Any) -> Any:
    token = node.submit(request)
    node.turn().run.run()
    node.turn()
    node.commit()
    return node.responses[token]


def test_no_turn_replays_the_records_of_a_long_request(
    node: SteppedController, monkeypatch: pytest.MonkeyPatch
) -> None:
    long, short = node.submit(create("t", partitions=LONG_REQUEST_COST)), node.submit(create("t"))
    effects = node.turn()
    assert (effects.append, effects.responses, node.turn().run) == ((), (), None)
    beat = node.submit(node.heartbeat(1))
    assert node.responses[beat].error_code is ErrorCode.none

    effects.run.run()
    monkeypatch.delattr(MetadataDelta, "replay")
    assert node.controller.next_deadline() == node.now_ms
    node.turn()
    node.commit()

    assert node.responses[long].topics[0].error_code is ErrorCode.none
    assert node.responses[short].topics[0].error_code is ErrorCode.topic_already_exists
    assert node.controller.committed_image.topics.partition_count == LONG_REQUEST_COST


def test_nothing_is_appended_during_a_long_request_while_brokers_are_alive(node: SteppedController) -> None:
    node.submit(create("t", partitions=LONG_REQUEST_COST), timeout_ms=10**6)
    node.turn()
    batches = len(node.log)

    for _ in range(10):
        node.pass_time(2_000)
        node.submit(node.heartbeat(1))

    assert len(node.log) == batches


def test_heartbeats_queued_behind_a_long_request_keep_their_broker_unfenced(node: SteppedController) -> None:
    node.submit(create("t", partitions=LONG_REQUEST_COST), timeout_ms=10**6)
    running = node.turn().run

    for _ in range(5):
        queued = node.submit(node.heartbeat(1, want_shut_down=True), timeout_ms=1_000)
        node.pass_time(4_500)  # after half a session a broker sends it again
        assert queued not in node.responses
    running.run()
    node.turn()

    assert not node.is_fenced(1)


def test_silent_broker_is_fenced_during_a_long_request_which_then_runs_again(node: SteppedController) -> None:
    node.use_slices_of(1)
    node.call(create("old", partitions=20))
    node.broker(2)
    token = node.submit(create("t", partitions=LONG_REQUEST_COST), timeout_ms=10**6)
    running = node.turn().run
    for _ in range(3):
        assert not node.is_fenced(1)
        node.submit(node.heartbeat(2))
        node.pass_time(2_999)

    node.pass_time(200)

    old = node.controller.committed_image.topics.by_name("old")
    assert node.is_fenced(1)
    assert {old.partition(index).leader for index in range(20)} == {-1}
    running.run()
    node.turn().run.run()
    node.turn()
    node.commit()
    new = node.controller.committed_image.topics.by_name("t")
    assert node.responses[token].topics[0].error_code is ErrorCode.none
    assert {new.partition(index).leader for index in range(LONG_REQUEST_COST)} == {2}


def test_long_request_runs_again_after_raft_has_appended_records(node: SteppedController) -> None:
    node.submit(create("t", partitions=LONG_REQUEST_COST))
    node.turn().run.run()
    node.log.append(control_batch(node.log_end, 1))

    node.turn().run.run()
    node.turn()
    node.commit()

    image = node.controller.committed_image
    assert (image.offset, image.topics.partition_count) == (node.log_end - 1, LONG_REQUEST_COST)


def test_long_request_of_a_lost_leadership_is_rejected_and_appends_nothing(node: SteppedController) -> None:
    token = node.submit(create("t", partitions=LONG_REQUEST_COST))
    running = node.turn().run
    node.lose_leadership()
    running.run()
    node.lead(3)

    assert node.responses[token].topics[0].error_code is ErrorCode.not_controller
    assert node.controller.newest_image.topics.topic_count == 0


def test_rejected_long_request_does_not_block_the_queue(node: SteppedController) -> None:
    response = ask_long(node, create("t", partitions=10_000))

    assert response.topics[0].error_code is ErrorCode.policy_violation
    assert node.call(create("u")).topics[0].error_code is ErrorCode.none


def test_failover_gets_as_much_time_as_the_last_long_request(node: SteppedController) -> None:
    node.use_slices_of(1)
    node.call(create("t", partitions=20))
    node.call(node.heartbeat(1, want_fence=True))
    for name in "uv":
        node.submit(create(name, partitions=LONG_REQUEST_COST))
    running = node.turn().run
    node.now_ms += 300
    running.run()

    assert [node.turn().run for _ in range(5)] == [None] * 5
    node.now_ms += 300
    assert node.turn().run is not None


def test_long_election_waits_until_a_fenced_broker_leads_nothing(node: SteppedController) -> None:
    ask_long(node, create("t", partitions=2 * LONG_REQUEST_COST))
    node.use_slices_of(100)
    node.call(node.heartbeat(1, want_fence=True))
    for _ in range(LONG_REQUEST_COST // 100):  # until the election has enough work to be long
        node.turn()
    node.submit(ElectLeadersRequest(election_type=0, topic_partitions=None))

    assert any(node.turn().run for _ in range(20))
    topic = node.controller.newest_image.topics.by_name("t")
    assert {partition.leader for _, partition in topic.partitions()} == {-1}


def test_short_request_of_another_connection_waits_for_one_long_request_at_most(
    node: SteppedController,
) -> None:
    for name in "abc":
        node.submit(create(name, partitions=LONG_REQUEST_COST))
    node.submit(create("same-connection"))
    running = node.turn().run
    for name in "de":
        node.submit(create(name), connected=lambda: True)

    while running or node.controller.queue_length:
        if running:
            running.run()
        running = node.turn().run

    created = [one.name for batch in node.log for one in batch.records() if isinstance(one, TopicRecord)]
    assert created == [*"adebc", "same-connection"]


def test_steady_short_requests_do_not_starve_a_long_one(node: SteppedController) -> None:
    node.submit(create("long", partitions=LONG_REQUEST_COST))

    def turn_after_short_request(number: int) -> Any:
        node.submit(create(f"t{number}"), connected=lambda: True)
        return node.turn().run

    assert any(map(turn_after_short_request, range(3)))


def test_one_turn_takes_requests_up_to_a_limit_of_cost(node: SteppedController) -> None:
    for number in range(20):
        node.submit(attrs.evolve(create(f"t{number}", partitions=900), validate_only=True))

    assert len(node.turn().responses) == 4


def test_cost_of_a_small_request_includes_the_metadata_it_visits(node: SteppedController) -> None:
    ask_long(node, create("t", partitions=LONG_REQUEST_COST + 1))

    def is_long(request: Any, size_bytes: int = 100) -> bool:
        return cost_of(request, size_bytes, node.controller.newest_image, config()) > LONG_REQUEST_COST

    growing = CreatePartitionsTopic(name="t", count=3 * LONG_REQUEST_COST, assignments=None)
    assert is_long(CreatePartitionsRequest(topics=(growing,), timeout_ms=1))
    assert not is_long(ElectLeadersRequest(topic_partitions=None))
    assert is_long(set_config("t", "retention.ms", "1"), size_bytes=10_000)
    assert not is_long(set_config("t", "retention.ms", "1"))
    assert not is_long(node.heartbeat(1), size_bytes=100_000)
    node.call(node.heartbeat(1, want_fence=True))
    assert is_long(ElectLeadersRequest(topic_partitions=None))


def test_queue_rejects_requests_above_its_memory_limit(node: SteppedController) -> None:
    for token in "abc":
        pending = PendingRequest(
            request=create(token),
            token=token,
            deadline_ms=10**9,
            api_version=7,
            size_bytes=requests.MAX_QUEUED_BYTES // 4,
        )
        node.step(Submitted(pending))

    assert node.controller.queue_length == 2
    assert node.responses["c"].topics[0].error_code is ErrorCode.request_timed_out


def test_only_large_isr_changes_and_deletions_are_long(node: SteppedController) -> None:
    for name in "abcd":
        ask_long(node, create(name, partitions=8_000))

    def is_long(request: Any, size_bytes: int = 100) -> bool:
        return cost_of(request, size_bytes, node.controller.newest_image, config()) > LONG_REQUEST_COST

    isrs = AlterPartitionRequest(broker_id=1, broker_epoch=0, topics=())
    topics = tuple(DeleteTopicState(name=name) for name in "abcd")
    assert not is_long(isrs, size_bytes=60_000)
    assert is_long(isrs, size_bytes=70_000)
    assert not is_long(DeleteTopicsRequest(topics=topics[:2], timeout_ms=1))
    assert is_long(DeleteTopicsRequest(topics=topics, timeout_ms=1))

    scattered = tuple(CreatePartitionsTopic(name=name, count=8_001) for name in "ab")
    node.submit(CreatePartitionsRequest(topics=scattered, timeout_ms=1))
    node.turn()
    node.commit()
    assert is_long(DeleteTopicsRequest(topics=topics[:2], timeout_ms=1))


def test_a_change_of_client_metrics_is_long_only_with_regular_expressions(node: SteppedController) -> None:
    def change(name: str, value: str) -> IncrementalAlterConfigsRequest:
        configs = (IncrementalAlterableConfig(name=name, config_operation=0, value=value),)
        resource = IncrementalAlterConfigsResource(resource_type=16, resource_name="apps", configs=configs)
        return IncrementalAlterConfigsRequest(resources=(resource,), validate_only=False)

    def is_long(request: Any) -> bool:
        return cost_of(request, 100, node.controller.newest_image, config()) > LONG_REQUEST_COST

    assert not is_long(change("metrics", "org.apache"))
    assert is_long(change("match", "client_id=a.*"))
    ask_long(node, change("match", "client_id=a.*"))
    assert is_long(change("metrics", "org.apache"))
