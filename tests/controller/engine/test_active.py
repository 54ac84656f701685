"""ActiveController: responses, batches, the queue, heartbeats, the clock."""

import pytest

from quorate.controller.engine.limits import EngineLimits
from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import BrokerHeartbeatResponse, UnregisterBrokerRequest
from quorate.metadata.protocol.topics import DeleteTopicsRequest, DeleteTopicState
from quorate.metadata.records import NoOpRecord
from quorate.metadata.records.batch import MAX_BATCH_RECORDS
from tests.controller.cluster_state import SESSION_MS, config
from tests.controller.stepped_controller import (
    SteppedController,
    codes,
    control_batch,
    controller_with_broker,
    create,
    registration,
    set_config,
)


@pytest.fixture
def node() -> SteppedController:
    """An active controller with one running broker."""
    return controller_with_broker()


# --- responses wait for the commit


def test_response_waits_until_its_records_are_committed(node: SteppedController) -> None:
    token = node.submit(create("t"))
    assert token not in node.responses

    node.turn()
    assert token not in node.responses
    assert node.controller.parked_responses == 1

    node.commit()
    assert codes(node.responses[token]) == [ErrorCode.none]
    assert node.controller.committed_image.topics.by_name("t") is not None


def test_rejection_waits_for_the_uncommitted_records_it_depends_on(node: SteppedController) -> None:
    first = node.submit(create("t"))
    node.turn()
    second = node.submit(create("t"))
    node.turn()
    assert not {first, second} & set(node.responses)

    node.commit()

    assert codes(node.responses[first]) == [ErrorCode.none]
    assert codes(node.responses[second]) == [ErrorCode.topic_already_exists]


def test_response_without_records_has_a_fallback_for_a_replaced_leader(
    node: SteppedController,
) -> None:
    """Its commit would have proved that this controller leads; a heartbeat's response needs no such proof."""
    node.call(create("t"))
    token = node.submit(create("t"))
    (rejected,) = [one for one in node.turn().responses if one.token == token]
    assert codes(rejected.response) == [ErrorCode.topic_already_exists]
    assert codes(rejected.unless_replaced) == [ErrorCode.not_controller]

    written = node.submit(create("u"))
    node.turn()
    (acknowledged,) = [one for one in node.commit().responses if one.token == written]
    assert acknowledged.unless_replaced is None


def test_request_without_records_gets_its_response_at_once_if_all_is_committed(
    node: SteppedController,
) -> None:
    node.call(create("t"))
    node.call(set_config("t", "retention.ms", "5"))
    log = len(node.log)

    token = node.submit(set_config("t", "retention.ms", "5"))
    node.turn()

    assert codes(node.responses[token]) == [ErrorCode.none]
    assert len(node.log) == log


def test_request_without_records_waits_for_uncommitted_records(node: SteppedController) -> None:
    node.call(create("t"))
    node.submit(set_config("t", "retention.ms", "5"))
    token = node.submit(set_config("t", "retention.ms", "5"))
    node.turn()
    assert token not in node.responses

    node.commit()
    assert token in node.responses


def test_responses_are_sent_in_the_order_of_their_offsets(node: SteppedController) -> None:
    tokens = []
    for name in "abc":
        tokens.append(node.submit(create(name)))
        node.turn()
    node.commit(1)
    assert [token in node.responses for token in tokens] == [True, False, False]
    node.commit(2)
    assert all(token in node.responses for token in tokens)


def test_requests_of_one_turn_form_one_batch(node: SteppedController) -> None:
    log = len(node.log)
    for number in range(50):
        node.submit(create(f"t{number}"))

    effects = node.turn()

    assert len(effects.append) == 1
    assert effects.append[0].record_count == 100
    assert effects.append[0].append_time_ms == 77
    assert len(node.log) == log + 1
    node.commit()
    assert node.controller.committed_image.topics.topic_count == 50


def test_request_sees_the_records_of_earlier_requests_of_its_turn(node: SteppedController) -> None:
    tokens = [
        node.submit(create("t")),
        node.submit(create("t")),
        node.submit(set_config("t", "flush.ms", "5")),
    ]
    node.turn()
    node.commit()

    assert [codes(node.responses[token]) for token in tokens] == [
        [ErrorCode.none],
        [ErrorCode.topic_already_exists],
        [ErrorCode.none],
    ]


def test_offsets_skip_records_that_raft_appended_between_turns(node: SteppedController) -> None:
    first = node.submit(create("a"))
    node.turn()
    node.log.append(control_batch(node.log_end, 1))
    second = node.submit(create("b"))
    node.turn()

    node.commit()

    assert {first, second} <= set(node.responses)
    assert node.controller.committed_image.offset == node.log_end - 1


def test_broker_epoch_is_the_offset_of_its_record_within_a_shared_batch(node: SteppedController) -> None:
    node.submit(create("a", partitions=3))
    token = node.submit(registration(2))
    node.turn()
    node.commit()

    records = node.log[-1].records()
    epoch = node.responses[token].broker_epoch
    assert epoch == node.log[-1].base_offset + len(records) - 1


# --- batches and their limits


def test_operations_that_do_not_fit_one_batch_make_two(node: SteppedController) -> None:
    node.submit(create("a", partitions=2_000))
    node.submit(create("b", partitions=9_000))

    effects = node.turn()

    assert [batch.record_count for batch in effects.append] == [2_001, 9_001]
    assert effects.append[1].base_offset == effects.append[0].end_offset
    node.commit()
    assert node.controller.committed_image.topics.partition_count == 11_000


def test_atomic_operation_is_never_split_across_batches(node: SteppedController) -> None:
    node.submit(create("small"))
    node.submit(create("largest", partitions=9_999))

    effects = node.turn()

    assert [batch.record_count for batch in effects.append] == [2, MAX_BATCH_RECORDS]


def test_non_atomic_operation_is_split_across_batches(node: SteppedController) -> None:
    node.use_slices_of(100_000)
    node.call(create("a", partitions=6_000))
    node.call(create("b", partitions=6_000))
    token = node.submit(UnregisterBrokerRequest(broker_id=1))

    effects = node.turn()

    counts = [batch.record_count for batch in effects.append]
    assert sum(counts) == 12_001
    assert max(counts) <= MAX_BATCH_RECORDS
    node.commit(len(counts) - 1)
    assert token not in node.responses
    node.commit()
    assert node.responses[token].error_code is ErrorCode.none
    image = node.controller.committed_image
    assert image.cluster.broker(1) is None
    assert {partition.leader for topic in image.topics for _, partition in topic.partitions()} == {-1}


def test_changes_to_many_partitions_of_a_broker_are_spread_over_turns(node: SteppedController) -> None:
    node.use_slices_of(100)
    node.call(create("a", partitions=350))
    token = node.submit(UnregisterBrokerRequest(broker_id=1))

    written = []
    for _ in range(6):
        effects = node.turn()
        node.commit()
        written.append(sum(batch.record_count for batch in effects.append))

    assert node.responses[token].error_code is ErrorCode.none
    assert written == [101, 100, 100, 50, 0, 0]
    topic = node.controller.committed_image.topics.by_name("a")
    assert topic is not None
    assert {partition.leader for _, partition in topic.partitions()} == {-1}


def test_fenced_broker_is_unfenced_only_after_all_its_partitions_are_changed(node: SteppedController) -> None:
    node.use_slices_of(100)
    node.call(create("a", partitions=250))
    assert node.call(node.heartbeat(1, want_fence=True)).is_fenced

    responses = [node.call(node.heartbeat(1)).is_fenced for _ in range(5)]

    assert responses == [True, True, True, True, False]


def test_controlled_shutdown_waits_until_all_partitions_are_moved(node: SteppedController) -> None:
    node.use_slices_of(100)
    node.call(create("a", partitions=250))

    responses = [node.call(node.heartbeat(1, want_shut_down=True)).should_shut_down for _ in range(6)]

    assert responses == [False, False, False, False, False, True]
    topic = node.controller.committed_image.topics.by_name("a")
    assert topic is not None
    assert {partition.leader for _, partition in topic.partitions()} == {-1}


def test_new_controller_continues_moving_partitions(node: SteppedController) -> None:
    node.use_slices_of(100)
    node.call(create("a", partitions=250))
    assert not node.call(node.heartbeat(1, want_shut_down=True)).should_shut_down
    node.lose_leadership(2)
    node.lead(3)

    assert not node.call(node.heartbeat(1, want_shut_down=True)).should_shut_down
    node.pass_time(100)

    assert node.call(node.heartbeat(1, want_shut_down=True)).should_shut_down
    topic = node.controller.committed_image.topics.by_name("a")
    assert topic is not None
    assert {partition.leader for _, partition in topic.partitions()} == {-1}


def test_new_controller_completes_a_controlled_shutdown_with_nothing_left_to_move(
    node: SteppedController,
) -> None:
    node.call(create("a", partitions=2))
    assert not node.call(node.heartbeat(1, want_shut_down=True)).should_shut_down
    node.call(DeleteTopicsRequest(topics=(DeleteTopicState(name="a"),), timeout_ms=1000))
    node.lose_leadership(2)
    node.lead(3)
    node.pass_time(100)

    assert node.call(node.heartbeat(1, want_shut_down=True)).should_shut_down


def test_oversized_operation_is_rejected_and_appends_nothing(node: SteppedController) -> None:
    log = len(node.log)

    token = node.submit(create("t", partitions=20_000))
    node.turn()

    assert codes(node.responses[token]) == [ErrorCode.policy_violation]
    assert len(node.log) == log
    assert node.controller.counters.faults == 0


def test_turn_leaves_the_rest_of_a_long_queue_to_the_next_turn(
    node: SteppedController, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(node.controller, "_limits", EngineLimits(operations_per_turn=3))
    tokens = [node.submit(create(f"t{number}")) for number in range(5)]

    assert node.turn().append[0].record_count == 6
    assert node.controller.queue_length == 2
    assert node.controller.next_deadline() == node.now_ms
    assert node.turn().append[0].record_count == 4
    node.commit()
    assert all(token in node.responses for token in tokens)


def test_turn_ends_at_its_limit_of_records(node: SteppedController, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node.controller, "_limits", EngineLimits(records_per_turn=10))
    node.submit(create("a", partitions=20))
    node.submit(create("b"))

    node.turn()

    assert node.controller.queue_length == 1


# --- the queue


def test_request_that_timed_out_in_the_queue_is_not_executed(node: SteppedController) -> None:
    log = len(node.log)
    token = node.submit(create("t"), timeout_ms=100)
    node.now_ms += 100

    node.turn()

    assert codes(node.responses[token]) == [ErrorCode.request_timed_out]
    assert len(node.log) == log
    assert node.controller.counters.operations_timed_out == 1


def test_full_queue_rejects_requests_at_once() -> None:
    node = SteppedController(config=config(max_queued_requests=2)).lead()
    tokens = [node.submit(create(name)) for name in "abc"]

    assert [token in node.responses for token in tokens] == [False, False, True]
    assert codes(node.responses[tokens[2]]) == [ErrorCode.request_timed_out]
    assert node.controller.counters.requests_over_limit == 1


def test_full_purgatory_rejects_requests_at_once() -> None:
    node = SteppedController(config=config(max_parked_requests=1)).lead()
    node.broker(1)
    node.submit(create("a"))
    node.turn()

    token = node.submit(create("b"))

    assert codes(node.responses[token]) == [ErrorCode.request_timed_out]
    node.commit()
    assert node.call(create("b")).topics[0].error_code is ErrorCode.none


# --- heartbeats


def test_heartbeat_gets_its_response_at_once_behind_a_long_queue(node: SteppedController) -> None:
    for number in range(20):
        node.submit(create(f"t{number}"))

    token = node.submit(node.heartbeat(1))

    assert node.responses[token] == BrokerHeartbeatResponse(is_caught_up=True, is_fenced=False)


def test_heartbeat_with_a_stale_epoch_is_rejected_at_once(node: SteppedController) -> None:
    token = node.submit(node.heartbeat(1, broker_epoch=5_000))

    assert node.responses[token].error_code is ErrorCode.stale_broker_epoch


def test_heartbeat_response_waits_for_an_uncommitted_unregistration(node: SteppedController) -> None:
    node.submit(UnregisterBrokerRequest(broker_id=1))
    node.turn()

    token = node.submit(node.heartbeat(1))
    node.turn()
    assert token not in node.responses, "the registration is gone, but not for certain"

    node.commit()
    assert node.responses[token].error_code is ErrorCode.stale_broker_epoch


def test_heartbeat_that_unfences_gets_its_response_after_the_commit(node: SteppedController) -> None:
    node.broker(2, running=False)
    token = node.submit(node.heartbeat(2))
    assert token not in node.responses
    node.turn()
    again = node.submit(node.heartbeat(2))
    node.turn()
    assert not {token, again} & set(node.responses)

    node.commit()

    assert not node.responses[token].is_fenced
    assert not node.responses[again].is_fenced


def test_queued_heartbeat_extends_the_session_on_arrival(node: SteppedController) -> None:
    node.pass_time(8_999)
    token = node.submit(node.heartbeat(1, want_fence=True), timeout_ms=1)
    node.now_ms += 100

    node.turn()

    assert node.responses[token].error_code is ErrorCode.request_timed_out
    assert node.controller.counters.heartbeats_timed_out == 1
    assert not node.is_fenced(1)


def test_broker_without_heartbeats_is_fenced(node: SteppedController) -> None:
    node.call(create("t"))

    node.pass_time(8_999)
    assert not node.is_fenced(1)
    node.pass_time(1)

    assert node.is_fenced(1)
    topic = node.controller.committed_image.topics.by_name("t")
    assert topic is not None
    assert [partition.leader for _, partition in topic.partitions()] == [-1]


def test_expired_brokers_are_fenced_one_per_turn(node: SteppedController) -> None:
    node.broker(2)
    node.broker(3)
    node.pass_time(8_999)
    node.now_ms += 1

    fenced = []
    for _ in range(3):
        node.turn()
        fenced.append(sum(node.is_fenced(broker_id) for broker_id in (1, 2, 3)))

    assert fenced == [1, 2, 3]


def test_new_controller_grants_full_sessions(node: SteppedController) -> None:
    node.pass_time(8_000)
    node.lose_leadership(2)
    node.lead(3)

    node.pass_time(8_999)
    assert not node.is_fenced(1)
    node.pass_time(1)
    assert node.is_fenced(1)


def test_pause_of_the_controller_fences_no_broker(node: SteppedController) -> None:
    node.turn()
    asked, deadline = node.now_ms, node.controller.next_deadline()
    assert deadline is not None
    node.now_ms = deadline + 60_000

    effects = node.turn()

    assert not node.is_fenced(1)
    assert any("60000 ms late" in note for note in effects.notes)
    assert node.controller.counters.sessions_extended_ms == node.now_ms - asked
    node.commit()
    # From now on missing heartbeats count again.
    node.pass_time(9_000)
    assert node.is_fenced(1)


@pytest.mark.parametrize("first_event", ["turn", "write", "commit"])
def test_pause_is_detected_without_a_call_of_next_deadline(node: SteppedController, first_event: str) -> None:
    node.now_ms += 60_000
    {"turn": node.turn, "write": lambda: node.submit(create("t")), "commit": node.commit}[first_event]()

    node.turn()

    assert not node.is_fenced(1)
    assert node.controller.counters.sessions_extended_ms == 60_000


def test_turn_delayed_by_a_stream_of_requests_counts_as_a_pause(node: SteppedController) -> None:
    for number in range(100):
        node.now_ms += 100
        node.submit(create(f"t{number}"))
        node.controller.next_deadline()

    node.turn()

    assert not node.is_fenced(1)


def test_continuous_turns_do_not_count_as_a_pause(node: SteppedController) -> None:
    assert node.controller.next_deadline() is not None
    for _ in range(300):
        node.now_ms += 10
        node.turn()

    assert node.controller.counters.sessions_extended_ms == 0


def test_pause_fences_no_broker_whose_session_end_was_the_next_deadline() -> None:
    node = SteppedController(config=config(max_idle_interval_ms=0)).lead()
    node.broker(1)
    session_end_ms = node.now_ms + SESSION_MS
    while (deadline := node.controller.next_deadline()) is not None and deadline < session_end_ms:
        node.now_ms = deadline
        node.turn()
    assert deadline == session_end_ms
    node.now_ms = session_end_ms + 60_000

    node.turn()

    assert not node.is_fenced(1)


# --- the clock


def test_idle_controller_writes_no_op_records(node: SteppedController) -> None:
    node.turn()
    log = len(node.log)
    for _ in range(3):
        node.now_ms += 499
        node.turn()
        assert len(node.log) == log
        node.now_ms += 1
        node.turn()
        log += 1
        assert len(node.log) == log
        assert [type(r) for r in node.log[-1].records()] == [NoOpRecord]
        node.commit()


def test_write_postpones_the_next_no_op_record(node: SteppedController) -> None:
    node.turn()
    node.now_ms += 499
    node.submit(create("t"))
    node.turn()
    log = len(node.log)
    node.now_ms += 499
    node.turn()
    assert len(node.log) == log


def test_idle_interval_of_zero_disables_no_op_records() -> None:
    node = SteppedController(config=config(max_idle_interval_ms=0)).lead()
    log = len(node.log)
    node.now_ms += 100_000

    node.turn()

    assert len(node.log) == log


def test_next_deadline_advances_after_its_turn(node: SteppedController) -> None:
    for _ in range(200):
        deadline = node.controller.next_deadline()
        assert deadline is not None
        node.now_ms = max(node.now_ms, deadline)
        node.turn()
        node.commit()
        following = node.controller.next_deadline()
        assert following is not None
        assert following > node.now_ms


def test_controller_accepts_writes_after_becoming_active_again(node: SteppedController) -> None:
    node.lose_leadership(2)
    node.lead(3)

    assert node.controller.active_epoch == 3
    assert node.controller.counters.times_active == 2
    assert codes(node.call(create("t"))) == [ErrorCode.none]
