"""In a mixed quorum, the log after each batch is one that a leader of Apache Kafka would finish."""

from collections.abc import Callable
from typing import Any

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import NodeId
from quorate.metadata.image.image import MetadataImage
from quorate.metadata.image.partition import PartitionRegistration
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest
from quorate.metadata.records import NO_LEADER
from tests.controller.cluster_state import directory, incarnation
from tests.controller.mixed_controller import (
    QUORATE_FETCHES,
    SESSION_MS,
    SMALL,
    controller,
    images_until_idle,
    let_session_expire,
)
from tests.controller.stepped_controller import (
    SteppedController,
    create,
    registration,
)


def partitions(image: MetadataImage) -> list[PartitionRegistration]:
    return [partition for _, partition in image.topics.by_name("t").partitions()]


def still_serves(image: MetadataImage) -> bool:
    """Tells whether broker 1 leads a partition, or is in an ISR that has another member."""
    return any(one.leader == 1 or (1 in one.isr and len(one.isr) > 1) for one in partitions(image))


def restart(node: SteppedController) -> None:
    node.call(node.heartbeat(1), connected=lambda: False)
    for other in 2, 3:
        node.call(node.heartbeat(other))
    node.submit(attrs.evolve(registration(1, life=1), log_dirs=(directory(1), directory(1, 1))))


DEPARTURES: dict[str, Callable[[SteppedController], Any]] = {
    "expired session": let_session_expire,
    "asks for the fence": lambda node: node.submit(node.heartbeat(1, want_fence=True)),
    "unregistered": lambda node: node.submit(UnregisterBrokerRequest(broker_id=1)),
    "restarted": restart,
    "failed directory": lambda node: node.submit(node.heartbeat(1, offline_log_dirs=(directory(1),))),
}


@pytest.mark.parametrize("keeps_eligible", [False, True])
@pytest.mark.parametrize("departure", DEPARTURES)
def test_the_registration_changes_after_all_partitions(departure: str, keeps_eligible: bool) -> None:
    node = controller(keeps_eligible=keeps_eligible)
    before = node.controller.committed_image.cluster.broker(1)

    DEPARTURES[departure](node)
    *earlier, last = images_until_idle(node)

    assert len(earlier) >= 18
    assert all(image.cluster.broker(1) == before for image in earlier)
    assert last.cluster.broker(1) != before
    assert not still_serves(last)


def test_a_quorum_of_quorates_voters_fences_first() -> None:
    node = controller(QUORATE_FETCHES)

    let_session_expire(node)

    assert any(image.cluster.broker(1).fenced and still_serves(image) for image in images_until_idle(node))


def test_the_epoch_of_a_restarted_broker_is_the_offset_of_its_registration() -> None:
    node = controller()

    restart(node)
    last = images_until_idle(node)[-1]

    response = node.responses[max(node.responses)]
    assert last.cluster.broker(1).incarnation_id == incarnation(1, 1)
    assert response.broker_epoch == last.cluster.broker(1).epoch == last.offset


def test_a_broker_is_unfenced_before_it_leads_and_gets_its_response_after_that() -> None:
    node = controller()
    let_session_expire(node)
    images_until_idle(node)

    token = node.submit(node.heartbeat(1))
    node.turn()
    node.commit()
    assert not node.is_fenced(1)
    assert token not in node.responses
    last = images_until_idle(node)[-1]

    assert not node.responses[token].is_fenced
    assert NO_LEADER not in [one.leader for one in partitions(last)]


def test_a_controlled_shutdown_moves_all_partitions_in_one_operation() -> None:
    node = controller()

    node.submit(node.heartbeat(1, want_shut_down=True))
    node.submit(create("later"))
    images = images_until_idle(node)

    assert images[0].cluster.broker(1).in_controlled_shutdown
    assert not any(still_serves(image) for image in images if image.topics.by_name("later"))
    node.submit(node.heartbeat(2))
    token = node.submit(node.heartbeat(1, want_shut_down=True))
    images_until_idle(node)
    assert node.responses[token].should_shut_down


def test_no_other_write_comes_between_the_steps_but_heartbeats_are_answered() -> None:
    node = controller()
    let_session_expire(node)
    node.turn()

    created = node.submit(create("later"))
    heartbeat = node.submit(node.heartbeat(2))
    assert heartbeat in node.responses
    images = images_until_idle(node)

    assert all(image.cluster.broker(1).fenced for image in images if image.topics.by_name("later"))
    assert node.responses[created].topics[0].error_code is ErrorCode.none


def test_a_turn_changes_one_slice_and_the_steps_wait_for_commits() -> None:
    node = controller(limits=attrs.evolve(SMALL, uncommitted_records=6))
    let_session_expire(node)

    appended = [len(node.turn().append) for _ in range(5)]

    assert appended == [2, 2, 2, 0, 0]
    assert node.controller.next_deadline() > node.now_ms
    node.commit()
    assert len(node.turn().append) == 2


def test_no_session_expires_because_its_heartbeat_waited_for_the_steps() -> None:
    node = controller(limits=attrs.evolve(SMALL, uncommitted_records=2))
    node.submit(UnregisterBrokerRequest(broker_id=1))
    node.turn()
    node.submit(node.heartbeat(2, want_shut_down=True), timeout_ms=1_000)

    for _ in range(2 * SESSION_MS // 100):
        node.now_ms += 100
        node.turn()
    images_until_idle(node)
    node.turn()

    assert node.controller.newest_image.cluster.broker(NodeId(1)) is None
    assert not node.is_fenced(2)


def test_a_request_in_steps_is_answered_when_the_leadership_ends() -> None:
    node = controller()
    token = node.submit(UnregisterBrokerRequest(broker_id=1))
    node.turn()

    node.lose_leadership()

    assert node.responses[token].error_code is ErrorCode.not_controller
