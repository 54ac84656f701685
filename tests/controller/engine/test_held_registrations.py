"""A broker that stopped uncleanly registers with one request, however many partitions it has."""

import attrs
import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.image.writer import image_records
from quorate.metadata.records import FeatureLevelRecord
from quorate.metadata.records.features import ELR_VERSION, METADATA_VERSION
from tests.controller.cluster_state import ClusterState, incarnation
from tests.controller.stepped_controller import SteppedController, data_batch, registration

PARTITIONS = 20
RESTARTED = registration(1, life=1)


def controller(*, fenced: bool) -> SteppedController:
    """Broker 1 has the only replica of every partition. Its process has ended."""
    cluster = ClusterState()
    levels = {METADATA_VERSION: 25, ELR_VERSION: 1}
    cluster.replay([FeatureLevelRecord(name=name, feature_level=level) for name, level in levels.items()])
    cluster.add_broker(1, features={ELR_VERSION: (0, 1)})
    cluster.add_topic("t", *[(1,)] * PARTITIONS)
    node = SteppedController(log=[data_batch(0, 1, [*image_records(cluster.image)])]).lead()
    node.use_slices_of(2)
    node.call(node.heartbeat(1, want_fence=fenced), connected=lambda: False)
    node.pass_time(1)
    return node


def candidacies(node: SteppedController) -> int:
    partitions = node.controller.committed_image.topics.by_name("t").partitions()
    return sum(1 in (*one.isr, *one.eligible_leader_replicas) for _, one in partitions)


def is_registered(node: SteppedController) -> bool:
    return node.controller.committed_image.cluster.broker(1).incarnation_id == incarnation(1, 1)


@pytest.mark.parametrize("fenced", [True, False])
def test_the_controller_changes_all_partitions_in_slices_and_then_registers_the_broker(fenced: bool) -> None:
    node = controller(fenced=fenced)
    token, left = node.submit(RESTARTED), []

    while token not in node.responses:
        assert node.controller.next_deadline() <= node.now_ms
        assert not is_registered(node)
        left.append(candidacies(node))
        node.turn()
        node.commit()

    assert node.responses[token].error_code is ErrorCode.none
    assert (is_registered(node), candidacies(node)) == (True, 0)
    assert set(left) >= set(range(2, PARTITIONS + 1, 2))


def test_a_repeated_request_replaces_the_held_one_and_does_not_delay_the_work() -> None:
    node = controller(fenced=True)

    responses = []
    for _ in range(PARTITIONS):
        responses.append(node.submit(RESTARTED))
        node.turn()
        node.commit()

    codes = [node.responses[token].error_code for token in responses]
    assert (codes[0], codes[-1], set(codes)) == (
        ErrorCode.request_timed_out,
        ErrorCode.none,
        {ErrorCode.request_timed_out, ErrorCode.none},
    )


def test_the_work_goes_on_after_the_request_has_timed_out() -> None:
    node = controller(fenced=True)
    token = node.submit(RESTARTED, timeout_ms=10)
    node.turn()
    node.now_ms += 10

    node.turn()
    assert node.responses[token].error_code is ErrorCode.request_timed_out
    node.pass_time(1)

    assert (is_registered(node), candidacies(node)) == (False, 0)
    assert node.call(RESTARTED).error_code is ErrorCode.none


def test_a_held_request_is_rejected_when_the_leadership_ends() -> None:
    node = controller(fenced=True)
    token = node.submit(RESTARTED)
    node.turn()

    node.lose_leadership()

    assert node.responses[token].error_code is ErrorCode.not_controller


def test_a_clean_shutdown_is_registered_at_once_and_stays_eligible() -> None:
    node = controller(fenced=True)
    epoch = node.controller.committed_image.cluster.broker(1).epoch

    assert node.call(attrs.evolve(RESTARTED, previous_broker_epoch=epoch)).error_code is ErrorCode.none
    assert candidacies(node) == PARTITIONS
