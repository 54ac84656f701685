"""A whole controller and broker with a planted bug: they log it and keep serving."""

import contextlib
import pkgutil
import sys
from functools import partial

import attrs
import pytest
import trio

from quorate.controller.handlers.policy_checks import Policies
from quorate.controller.main import run_controller
from quorate.metadata.errors import ErrorCode, InvariantViolated
from quorate.metadata.protocol.topics import CreatableTopic, CreateTopicsRequest
from quorate.network.addresses import Address
from quorate.network.connection import connect
from quorate.server.reported_quorums import DESCRIBE_QUORUM
from tests.broker.running_nodes import LONGEST_S, TIMEOUT_MS, broker_running, client_of, place

__all__ = ["place"]


class PlantedBug(Exception):
    pass


def plant(monkeypatch, name, error=PlantedBug):
    """The first call of this function raises. Returns an event for that call, and one for the next."""
    original = pkgutil.resolve_name(f"quorate.{name}")
    failed, repeated = trio.Event(), trio.Event()

    def once(*arguments, **options):
        if not failed.is_set():
            failed.set()
            raise error(name)
        repeated.set()
        return original(*arguments, **options)

    monkeypatch.setattr(f"quorate.{name}", once)
    return failed, repeated


@contextlib.asynccontextmanager
async def controller_running(place):
    config = attrs.evolve(place.controller(), metrics_listener=Address("127.0.0.1", 0))
    with trio.fail_after(LONGEST_S):
        async with trio.open_nursery() as nursery:
            stop = trio.Event()
            await nursery.start(partial(run_controller, config, stop=stop))
            connection = await connect(Address("127.0.0.1", place.port), timeout_ms=TIMEOUT_MS)
            nursery.start_soon(connection.run)
            yield connection
            stop.set()


async def until_it_leads(connection):
    """The controller listens before it has elected itself."""
    while True:
        response = await connection.call(DESCRIBE_QUORUM, TIMEOUT_MS)
        if response.error_code is not ErrorCode.not_leader_or_follower:
            assert response.error_code is ErrorCode.none
            if response.topics[0].partitions[0].high_watermark >= 0:
                return
        await trio.sleep(0.01)


def creating(name):
    topic = CreatableTopic(name=name, num_partitions=1, replication_factor=1)
    return CreateTopicsRequest(topics=(topic,), timeout_ms=TIMEOUT_MS)


@pytest.mark.slow
async def test_tasks_start_again_after_a_bug(place, monkeypatch, unexpected_errors):
    names = [
        "controller.main.keep_registered",
        "controller.main.warn_of_other_quorums",
        "server.kafka_brokers.snapshots.KafkaSnapshots.run",
        "controller.main.freeze_as_image_changes",
    ]
    planted = [plant(monkeypatch, name) for name in names]

    async with controller_running(place) as connection:
        for _, repeated in planted:
            await repeated.wait()

        await until_it_leads(connection)
    assert len(unexpected_errors) == len(names)
    unexpected_errors.clear()


@pytest.mark.parametrize(
    "name",
    [
        "controller.server.ControllerServer.handle",
        "controller.server.ControllerServer._read_now",
        "server.quorum_service.describe_quorum_response",
    ],
)
async def test_bug_in_a_read_of_the_leader_costs_one_request(place, monkeypatch, unexpected_errors, name):
    async with controller_running(place) as connection:
        await until_it_leads(connection)
        plant(monkeypatch, name)

        codes = [(await connection.call(DESCRIBE_QUORUM, TIMEOUT_MS)).error_code for _ in range(2)]

    assert codes[1] is ErrorCode.none
    assert [type(error) for error in unexpected_errors] == [PlantedBug]
    unexpected_errors.clear()


@pytest.mark.parametrize(
    "name",
    ["raft.service._FetchResponses.send", "broker.lifecycle_manager.LifecycleManager._carry_out"],
)
async def test_broker_joins_and_forwards_despite_a_bug(place, monkeypatch, unexpected_errors, name):
    plant(monkeypatch, name)

    async with (
        controller_running(place),
        broker_running(place.broker()) as running,
        client_of(running) as client,
    ):
        await client.describe(TIMEOUT_MS)
        endpoint = running.endpoints["PLAINTEXT"]
        response = await client.call_at(Address(endpoint.host, endpoint.port), creating("orders"), TIMEOUT_MS)

    assert response.topics[0].error_code is ErrorCode.none
    assert [type(error) for error in unexpected_errors] == [PlantedBug]
    unexpected_errors.clear()


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("controller.main.keep_registered", InvariantViolated),
        ("raft.applier.Applier.run_slice", PlantedBug),
    ],
)
async def test_broken_invariant_or_failed_replay_ends_the_controller(place, monkeypatch, name, error):
    plant(monkeypatch, name, error)

    with trio.fail_after(LONGEST_S), pytest.RaisesGroup(error, flatten_subgroups=True):
        await run_controller(place.controller(), stop=trio.Event())


def test_policy_that_exits_raises_an_ordinary_error():
    class Exits:
        def validate(self, request):
            sys.exit(3)

    with pytest.raises(RuntimeError, match=r"the policy called sys\.exit"):
        Policies(create_topic=Exits()).check_topic(None)
