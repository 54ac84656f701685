"""A name with several addresses has all of them tried, by every kind of connection."""

import uuid

import pytest
import trio
import trio.testing

from quorate.broker.controller_links import ControllerLinks, opener
from quorate.controller import self_registration
from quorate.controller.fitness.probes import leads_to_process
from quorate.metadata.errors import ErrorCode
from quorate.metadata.ids import Endpoint, Epoch, NodeId
from quorate.metadata.protocol.brokers import (
    BrokerHeartbeatRequest,
    BrokerHeartbeatResponse,
    ControllerRegistrationRequest,
    ControllerRegistrationResponse,
)
from quorate.metadata.protocol.cluster import MetadataRequest, MetadataResponse, MetadataResponseBroker
from quorate.network.addresses import Address
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.connection import (
    AuthenticationFailed,
    CallFailed,
    ConnectFailed,
    Failure,
    FailureKind,
    connect,
)
from quorate.network.hosts import MAX_HOSTS, RESOLVE_AGAIN_AFTER_S
from quorate.raft.core.messages import LeaderAndEpoch
from tests.network.names import NAME, SlowHandshake, Stub, names

__all__ = ["names"]

ADDRESS = Address(NAME, 9093)
ENDPOINT = Endpoint("CONTROLLER", NAME, 9093)
HEARTBEAT = BrokerHeartbeatRequest(broker_id=1, current_metadata_offset=0)
REGISTRATION = ControllerRegistrationRequest(controller_id=1, incarnation_id=uuid.UUID(int=1))


def wanting(replica_id):
    def check(connection):
        if connection.peer.replica_id == replica_id:
            return None
        return ConnectFailed(FailureKind.WRONG_REPLICA, f"node {connection.peer.replica_id} is there")

    return check


@pytest.mark.parametrize("count", [1, 20])
@pytest.mark.parametrize("first", ["refuses", "drops", "paused", Stub(replica_id=1)])
async def test_connect_reaches_the_last_address_within_one_timeout(names, autojump_clock, first, count):
    names.serve(*[first] * count, Stub(replica_id=2))

    connection = await connect(ADDRESS, timeout_ms=2_000, check=wanting(2))

    assert connection.route.host == f"10.0.0.{count + 1}"
    await trio.testing.wait_all_tasks_blocked()
    assert sum(listener.connections for listener, _ in names.listeners.values()) == 1


async def test_connect_dials_only_the_first_address_if_it_responds(names, autojump_clock):
    names.serve(Stub(), Stub())

    for _ in range(2):
        await connect(ADDRESS, timeout_ms=2_000)

    assert names.dialled == ["10.0.0.1"] * 2


async def test_a_retry_begins_with_the_addresses_that_have_not_failed(names, autojump_clock):
    names.serve(*["drops"] * MAX_HOSTS, Stub())
    with pytest.raises(ConnectFailed):
        await connect(ADDRESS, timeout_ms=2_000)

    await connect(ADDRESS, timeout_ms=2_000)

    assert len(names.dialled) == MAX_HOSTS + 1


@pytest.mark.parametrize(
    ("hosts", "kind", "words"),
    [
        (["refuses", "paused"], FailureKind.TIMED_OUT, "accepted the connection but did not respond"),
        (["drops", "refuses"], FailureKind.REFUSED, "the connection was refused"),
        (["refuses", Stub(replica_id=1)], FailureKind.REFUSED, "At another address of that name: node 1"),
        ([Stub(replica_id=1), Stub(replica_id=3)], FailureKind.WRONG_REPLICA, "node 1 is there"),
    ],
)
async def test_connect_reports_the_failure_that_tells_most(names, autojump_clock, hosts, kind, words):
    names.serve(*hosts)

    with pytest.raises(ConnectFailed, match=words) as caught:
        await connect(ADDRESS, timeout_ms=2_000, check=wanting(2))

    assert caught.value.failure.kind is kind


async def test_a_connection_that_is_passed_over_ends_its_requests_and_closes(names, autojump_clock, nursery):
    names.serve(Stub(lambda _: MetadataResponse()), Stub())
    connection, responses = await connect(ADDRESS, timeout_ms=2_000), []
    nursery.start_soon(connection.run)
    connection.send(MetadataRequest(), responses.append, timeout_ms=1_000)

    connection.pass_over()

    await trio.testing.wait_all_tasks_blocked()
    assert [type(one) for one in responses] == [MetadataResponse]
    assert names.listeners["10.0.0.1"][0].connections == 0
    assert (await connect(ADDRESS, timeout_ms=2_000)).route.host == "10.0.0.2"


@pytest.mark.parametrize(("every_s", "is_kept"), [(2, False), (RESOLVE_AGAIN_AFTER_S + 1, True)])
async def test_a_name_with_one_address_is_looked_up_again_if_its_node_stays_useless(
    names, autojump_clock, every_s, is_kept
):
    names.serve(Stub())
    connection = await connect(ADDRESS, timeout_ms=2_000)

    for _ in range(6):
        assert connection.is_open
        connection.pass_over()
        await trio.sleep(every_s)

    assert connection.is_open == is_kept


def describing(controller_id):
    leader = MetadataResponseBroker(node_id=2, host="10.0.0.3", port=9093)
    return Stub(
        lambda _: MetadataResponse(brokers=(leader,) * (controller_id > 0), controller_id=controller_id)
    )


@pytest.mark.parametrize("first", [describing(-1), Stub()], ids=["knows no leader", "silent"])
async def test_a_command_finds_the_controller_behind_nodes_that_cannot_help(names, autojump_clock, first):
    names.serve(first, first, describing(2))

    async with open_client([ADDRESS]) as client:
        response = await client.call_controller(MetadataRequest(), 15_000)

    assert response.controller_id == 2


@pytest.mark.parametrize("first", [ErrorCode.not_controller, None], ids=["not the controller", "silent"])
async def test_a_brokers_retry_goes_to_another_address(names, autojump_clock, nursery, first):
    names.serve(
        Stub(lambda _: None if first is None else BrokerHeartbeatResponse(error_code=first)),
        Stub(lambda _: BrokerHeartbeatResponse()),
    )
    links, responses = ControllerLinks(opener("broker")), []
    await nursery.start(links.run)

    for _ in range(3):
        links.send(ENDPOINT, HEARTBEAT, responses.append, timeout_ms=1_000)
        await trio.sleep(2)

    outcomes = [None if isinstance(one, Failure) else one.error_code for one in responses]
    assert outcomes == [first, ErrorCode.none, ErrorCode.none]
    assert names.dialled == ["10.0.0.1", "10.0.0.2"]


async def test_a_controllers_second_registration_goes_to_another_address(names, autojump_clock):
    names.serve(
        Stub(lambda _: ControllerRegistrationResponse(error_code=ErrorCode.not_controller)),
        Stub(lambda _: ControllerRegistrationResponse()),
    )
    leader = LeaderAndEpoch(Epoch(1), NodeId(2), ENDPOINT)

    results = [await self_registration._register(leader, REGISTRATION, None, is_voter=True) for _ in range(2)]

    assert results == [False, True]


async def test_a_controller_registers_despite_a_slow_handshake(names, autojump_clock):
    names.serve(Stub(lambda _: ControllerRegistrationResponse()))
    leader = LeaderAndEpoch(Epoch(1), NodeId(2), ENDPOINT)

    assert await self_registration._register(leader, REGISTRATION, SlowHandshake(8), is_voter=True)


@pytest.mark.parametrize(("host", "waited_s"), [("drops", 2), ("paused", 10)])
async def test_only_a_host_that_accepts_gets_time_for_a_slow_handshake(names, autojump_clock, host, waited_s):
    names.serve(host)

    with pytest.raises(ConnectFailed, match=f"within {waited_s}000 ms"):
        await connect(ADDRESS, timeout_ms=2_000, may_be_slow=True)

    assert trio.current_time() == waited_s


async def test_a_controller_reaches_its_new_address_despite_a_slow_handshake(names, autojump_clock):
    names.serve(Stub(incarnation_id=REGISTRATION.incarnation_id))

    assert await leads_to_process(ENDPOINT, REGISTRATION.incarnation_id, SlowHandshake(8), 2_000)


@pytest.mark.parametrize("setup_s", [3.5, 25])
async def test_a_client_outlasts_a_slow_handshake(names, autojump_clock, setup_s):
    names.serve(Stub(lambda _: MetadataResponse(controller_id=7)))

    async with open_client([ADDRESS], security=SlowHandshake(setup_s)) as client:
        assert (await client.describe(int((setup_s + 4.5) * 1000))).controller_id == 7


async def test_a_client_reports_wrong_credentials_behind_a_slow_handshake(names, autojump_clock):
    class Rejected(SlowHandshake):
        async def handshake(self, stream, buffer, address):
            await super().handshake(stream, buffer, address)
            raise AuthenticationFailed("wrong password")

    names.serve(Stub())

    async with open_client([ADDRESS], security=Rejected(4)) as client:
        with pytest.raises(CallFailed, match="wrong password"):
            await client.describe(10_000)
        names.serve("drops")
        with pytest.raises(NoResponse, match="did not accept"):  # a later call does not inherit the error
            await client.describe(10_000)


async def test_a_frozen_node_delays_a_client_no_longer_after_repeated_timeouts(names, autojump_clock):
    names.serve("paused")

    async with open_client([ADDRESS]) as client:
        for _ in range(5):
            with pytest.raises(NoResponse):
                await client.call_at(ADDRESS, MetadataRequest(), 60_000)

    assert (trio.current_time(), len(names.dialled)) == (5 * 3, 5 + 1)
