"""Controllers that are low on disk space keep serving brokers, and hand over only where that helps."""

import pytest

from quorate.metadata.errors import ErrorCode
from quorate.metadata.protocol.brokers import AllocateProducerIdsRequest
from quorate.sim.options import WorldOptions
from quorate.sim.world import World
from tests.controller.stepped_controller import create


def run_for(world, duration_ms):
    world.run_until(world.schedule.now_ms + duration_ms)


def started(**options):
    world = World(
        1,
        WorldOptions(**{"brokers": 2, "clients": 1, "think_ms": 2_000, "propose_every_ms": None, **options}),
    )
    run_for(world, 8_000)
    return world


def voters(world):
    return [node for node in world.nodes if node.up and node.core.is_voter]


def create_errors(world, node):
    responses = []
    node.machine.serve(create("new"), responses.append, lambda: True)
    run_for(world, 100)
    return [response.topics[0].error_code for response in responses]


def test_low_voters_elect_a_stable_leader_that_fences_and_registers_brokers():
    world = started()
    for node in voters(world):
        node.set_disk_low(is_low=True)
    run_for(world, 3_000)
    world.leader().crash()
    run_for(world, 5_000)
    leader, broker = world.leader(), world.brokers[0]
    epoch, broker_id = leader.core.election.epoch, broker.core.id

    broker.crash()
    run_for(world, 15_000)
    assert leader.machine.image.cluster.broker(broker_id).fenced
    broker.start()
    run_for(world, 10_000)
    assert not leader.machine.image.cluster.broker(broker_id).fenced
    assert leader.core.election.epoch == epoch

    for node in voters(world):
        expected = ErrorCode.kafka_storage_error if node is leader else ErrorCode.not_controller
        assert create_errors(world, node) == [expected]


@pytest.mark.parametrize(("is_full", "hands_over"), [(False, True), (True, False)])
def test_the_leader_of_a_bare_majority_hands_over_only_if_it_would_keep_fetching(is_full, hands_over):
    world = started()
    leader = world.leader()
    next(node for node in voters(world) if node is not leader).crash()
    run_for(world, 3_000)

    leader.set_disk_low(is_low=True, is_full=is_full)
    run_for(world, 10_000)

    assert world.leader().replica.active_epoch is not None
    assert (world.leader() is not leader) is hands_over


def test_a_low_leader_pauses_its_writes_for_followers_that_never_catch_up():
    world = started(delay_ms=(40, 40))
    leader = world.leader()
    broker = leader.machine.image.cluster.broker(world.brokers[0].core.id)
    request = AllocateProducerIdsRequest(broker_id=broker.id, broker_epoch=broker.epoch)

    for number in range(200):
        leader.machine.serve(request, lambda _: None, lambda: True)
        run_for(world, 20)
        if number == 10:
            leader.set_disk_low(is_low=True)

    assert world.leader() not in (None, leader)


@pytest.mark.slow
def test_handovers_back_off_if_the_voter_with_space_keeps_resigning():
    world = started()
    spacious, *others = voters(world)
    for node in others:
        node.set_disk_low(is_low=True)

    for _ in range(600):
        run_for(world, 100)
        if spacious.core.leads:
            spacious.replica.resign(spacious.core.election.epoch, "it cannot serve")

    assert 4 < spacious.core.election.epoch < 30
