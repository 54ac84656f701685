"""A client of a cluster: finding the controller, following it, and never doing a write twice."""

import random
from collections.abc import Callable
from typing import Any

import attrs
import pytest
import trio
from trio.testing import MockClock

from quorate.metadata.errors import ErrorCode, RequestRejected
from quorate.metadata.explained import ErrorKind
from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest, UnregisterBrokerResponse
from quorate.metadata.protocol.cluster import (
    ApiVersionsResponse,
    DescribeClusterBroker,
    DescribeClusterRequest,
    DescribeClusterResponse,
    MetadataRequest,
    MetadataResponse,
    MetadataResponseBroker,
)
from quorate.metadata.protocol.log_dirs import DescribeLogDirsRequest
from quorate.metadata.protocol.raft import (
    DescribeQuorumRequest,
    DescribeQuorumResponse,
    RemoveRaftVoterRequest,
)
from quorate.metadata.protocol.table import API_VERSIONS, offered
from quorate.network import cluster_client as client_module
from quorate.network.addresses import Address
from quorate.network.call import Call
from quorate.network.cluster_client import NoResponse, OutcomeUnknown, open_client
from quorate.network.connection import CallFailed, ConnectFailed, Connection, FailureKind, negotiate
from quorate.network.listener import Listener
from tests.network.streams import MemorySource

WRITE = UnregisterBrokerRequest(broker_id=7)
READ = MetadataRequest(topics=())


@attrs.define
class Node:
    """One node of a cluster in memory, as the test wants it."""

    cluster: Cluster
    id: int
    has_metadata: bool = True
    is_up: bool = True
    is_silent: bool = False
    """Takes requests and never responds."""
    drops: int = 0
    """Connections that it still breaks at their first request after ApiVersions."""
    lacks: frozenset[int] = frozenset()
    """APIs that it does not offer."""
    believes: int | None = None
    """The controller that it reports, whatever the others report."""
    asked: list[str] = attrs.field(factory=list)
    source: MemorySource = attrs.field(factory=MemorySource)

    @property
    def address(self) -> Address:
        return Address(f"node{self.id}", 9092)

    @property
    def serves(self) -> frozenset[int]:
        describing = MetadataRequest.api_key if self.has_metadata else DescribeClusterRequest.api_key
        return (
            frozenset({describing, UnregisterBrokerRequest.api_key, DescribeQuorumRequest.api_key})
            - self.lacks
        )

    def api_versions(self, listener_name: str, request: object = None) -> ApiVersionsResponse:
        return ApiVersionsResponse(api_keys=offered({API_VERSIONS, *self.serves}))

    def handle(self, call: Call) -> None:
        request = call.request
        self.asked.append(
            {MetadataRequest: "metadata", DescribeClusterRequest: "describe"}.get(type(request), "write")
        )
        if self.is_silent:
            return
        nodes = [node for node in self.cluster.nodes.values() if node.is_up or node.id == self.believes]
        controller_id = self.cluster.controller_id if self.believes is None else self.believes
        if isinstance(request, MetadataRequest):
            brokers = tuple(
                MetadataResponseBroker(node_id=node.id, host=node.address.host, port=node.address.port)
                for node in nodes
            )
            call.respond(MetadataResponse(brokers=brokers, controller_id=controller_id, cluster_id="c"))
        elif isinstance(request, DescribeClusterRequest):
            assert request.endpoint_type == 2
            listed = tuple(
                DescribeClusterBroker(broker_id=node.id, host=node.address.host, port=node.address.port)
                for node in nodes
            )
            call.respond(
                DescribeClusterResponse(
                    brokers=listed, controller_id=self.cluster.controller_id, cluster_id="c"
                )
            )
        elif isinstance(request, DescribeQuorumRequest):
            leads = self.id == self.cluster.active_id
            code = ErrorCode.none if leads else ErrorCode.not_leader_or_follower
            call.respond(DescribeQuorumResponse(error_code=code, error_message=f"said by {self.id}"))
        elif self.id != self.cluster.active_id:
            call.reject(ErrorCode.not_controller, f"node {self.id} is not the active controller")
        else:
            call.respond(UnregisterBrokerResponse(error_message=f"done by {self.id}"))


class Cluster:
    """Nodes that can be connected to by address."""

    def __init__(self, nursery: trio.Nursery, count: int = 3) -> None:
        self.nodes = {number: Node(self, number) for number in range(1, count + 1)}
        self.controller_id = 1
        """The controller that the nodes report."""
        self.active_id = 1
        """The controller that is really active."""
        for node in self.nodes.values():
            nursery.start_soon(Listener("X", node).serve, [node.source])

    async def connect(
        self, address: Address, *, timeout_ms: int, lookup_ms: int, client_id: str, security: Any
    ) -> Connection:
        await trio.lowlevel.checkpoint()
        node = next((node for node in self.nodes.values() if node.address == address), None)
        if node is None or not node.is_up:
            raise ConnectFailed(FailureKind.REFUSED, f"nothing listens at {address}")
        client = node.source.connect()
        stream = client.stream
        if node.drops:
            node.drops -= 1
            connection = await negotiate(stream, address)
            stream.send_stream.send_all_hook = breaking(stream)
            return connection
        return await negotiate(stream, address)


def breaking(stream: Any) -> Callable[[], Any]:
    """Delivers the bytes, and then breaks the connection."""
    deliver = stream.send_stream.send_all_hook

    async def hook() -> None:
        stream.receive_stream.put_eof()
        await deliver()

    return hook


@pytest.fixture
def cluster(nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    cluster = Cluster(nursery)
    monkeypatch.setattr(client_module, "connect", cluster.connect)
    return cluster


def client_of(*numbers: int) -> Any:
    return open_client([Address(f"node{number}", 9092) for number in numbers], rng=random.Random(1))


async def test_write_goes_to_the_active_controller(cluster: Cluster, autojump_clock: MockClock) -> None:
    cluster.controller_id = cluster.active_id = 3

    async with client_of(1, 2) as client:
        first = await client.call_controller(WRITE, 30_000)
        await client.call_controller(WRITE, 30_000)

    assert first.error_message == "done by 3"
    assert cluster.nodes[1].asked == ["metadata"]  # once: the second write knows the way
    assert cluster.nodes[3].asked == ["write", "write"]


async def test_not_controller_moves_the_write_to_the_new_controller(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    async with client_of(1) as client:
        await client.call_controller(WRITE, 30_000)
        cluster.controller_id = cluster.active_id = 2
        answer = await client.call_controller(WRITE, 30_000)

    assert answer.error_message == "done by 2"


async def test_not_leader_moves_a_raft_request_to_the_new_leader(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    """The quorum's own requests are rejected with NOT_LEADER_OR_FOLLOWER. A voter that was removed lives on."""
    async with client_of(1) as client:
        await client.call_controller(DescribeQuorumRequest(), 30_000)
        cluster.controller_id = cluster.active_id = 2
        answer = await client.call_controller(DescribeQuorumRequest(), 30_000)

    assert answer.error_message == "said by 2"


async def test_write_moves_from_a_dead_controller_to_the_new_one(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    async with client_of(1, 2) as client:
        await client.call_controller(WRITE, 30_000)
        cluster.nodes[1].is_up = False
        client._connections[Address("node1", 9092)].close()  # as the kernel does for a killed process
        cluster.controller_id = cluster.active_id = 3
        answer = await client.call_controller(WRITE, 30_000)

    assert answer.error_message == "done by 3"


async def test_other_nodes_are_asked_if_one_keeps_reporting_a_dead_controller(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    """A voter of a log that a recovery replaced, or a partitioned one, responds first with stale information."""
    cluster.nodes[1].believes = 2
    cluster.nodes[2].is_up = False
    cluster.controller_id = cluster.active_id = 3

    async with client_of(1, 2, 3) as client:
        answer = await client.call_controller(WRITE, 10_000)

    assert answer.error_message == "done by 3"


async def test_write_waits_for_an_election_to_end(cluster: Cluster, autojump_clock: MockClock) -> None:
    cluster.controller_id = -1

    async def elect() -> None:
        await trio.sleep(2)
        cluster.controller_id = cluster.active_id = 2

    async with trio.open_nursery() as nursery, client_of(1) as client:
        nursery.start_soon(elect)
        answer = await client.call_controller(WRITE, 30_000)

    assert answer.error_message == "done by 2"
    assert 2 <= trio.current_time() < 3.5


async def test_backoff_grows_between_attempts(cluster: Cluster, autojump_clock: MockClock) -> None:
    """Clients must not flood the quorum with retries during an election."""
    cluster.controller_id = -1

    async with client_of(1) as client:
        with pytest.raises(NoResponse):
            await client.call_controller(WRITE, 30_000)

    assert 25 <= len(cluster.nodes[1].asked) <= 45


@pytest.mark.parametrize(("bootstrap", "is_discovered"), [((2,), True), ((1, 2), False)])
async def test_an_unreachable_address_from_the_cluster_is_traced_to_advertised_listeners(
    cluster: Cluster, autojump_clock: MockClock, bootstrap: tuple[int, ...], is_discovered: bool
) -> None:
    cluster.nodes[1].is_up = False
    cluster.nodes[2].believes = 1

    async with client_of(*bootstrap) as client:
        with pytest.raises(NoResponse) as caught:
            await client.call_controller(WRITE, 3_000)

    assert ("advertises node1:9092:" in caught.value.text()) == is_discovered
    assert ("--bootstrap" in caught.value.text()) != is_discovered


async def test_one_reachable_bootstrap_address_is_enough(cluster: Cluster, autojump_clock: MockClock) -> None:
    cluster.nodes[1].is_up = False
    cluster.controller_id = cluster.active_id = 2

    async with client_of(1, 2) as client:
        assert (await client.call_controller(WRITE, 30_000)).error_message == "done by 2"
        assert (await client.call_any(READ, 30_000)).cluster_id == "c"


async def test_each_unreachable_address_is_reported_at_the_deadline(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    for node in cluster.nodes.values():
        node.is_up = False

    async with client_of(1, 2) as client:
        with pytest.raises(NoResponse) as caught:
            await client.call_controller(WRITE, 3_000)

    assert trio.current_time() == pytest.approx(3, abs=0.01)
    assert caught.value.reasons == {
        Address("node1", 9092): "nothing listens at node1:9092",
        Address("node2", 9092): "nothing listens at node2:9092",
    }
    assert (
        str(caught.value).splitlines()[0]
        == "UnregisterBroker: no response within 3000 ms; nothing was changed"
    )
    assert not isinstance(caught.value, OutcomeUnknown)


async def test_write_is_not_retried_after_its_connection_broke(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    async with client_of(2) as client:
        await client.describe(30_000)
        cluster.nodes[1].drops = 1
        with pytest.raises(OutcomeUnknown) as caught:
            await client.call_controller(WRITE, 30_000)

    assert [node.asked.count("write") for node in cluster.nodes.values()] == [1, 0, 0]
    assert "may have been executed" in str(caught.value)
    assert trio.current_time() < 1


async def test_write_without_a_response_in_time_has_an_unknown_outcome(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    async with client_of(2) as client:
        await client.describe(30_000)
        cluster.nodes[1].is_silent = True
        with pytest.raises(OutcomeUnknown):
            await client.call_controller(WRITE, 4_000)

    assert cluster.nodes[1].asked == ["write"]
    assert trio.current_time() == pytest.approx(4, abs=0.01)


async def test_client_leaves_a_paused_controller_after_one_unknown_outcome(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    """It is silent and its connection stays: every write would wait there until its end."""
    async with client_of(1, 2, 3) as client:
        await client.call_controller(WRITE, 10_000)
        cluster.nodes[1].is_silent = True
        cluster.controller_id = cluster.active_id = 3
        with pytest.raises(OutcomeUnknown):
            await client.call_controller(WRITE, 10_000)
        answer = await client.call_controller(WRITE, 10_000)

    assert answer.error_message == "done by 3"
    assert trio.current_time() < 12


async def test_read_is_retried_after_its_connection_broke(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    cluster.nodes[1].drops = 1

    async with client_of(1) as client:
        assert (await client.call_any(READ, 30_000)).cluster_id == "c"


async def test_hanging_node_does_not_use_up_the_timeout_of_a_read(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    cluster.nodes[1].is_silent = True

    async with client_of(1, 2) as client:
        assert (await client.call_any(READ, 30_000)).cluster_id == "c"
        assert trio.current_time() == pytest.approx(5, abs=0.1)
        await client.call_any(READ, 30_000)

    assert trio.current_time() == pytest.approx(5, abs=0.1)  # the one that responded is asked first


async def test_controller_is_found_by_describe_cluster_where_metadata_is_not_offered(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    for node in cluster.nodes.values():
        node.has_metadata = False
    cluster.controller_id = cluster.active_id = 3

    async with client_of(1) as client:
        answer = await client.call_controller(WRITE, 30_000)
        view = await client.describe(30_000)

    assert answer.error_message == "done by 3"
    assert [node.id for node in view.nodes] == [1, 2, 3]
    assert view.controller is not None
    assert view.controller.address == Address("node3", 9092)


async def test_unsupported_request_is_rejected_at_once(cluster: Cluster, autojump_clock: MockClock) -> None:
    async with client_of(1) as client:
        with pytest.raises(RequestRejected) as caught:
            await client.call_controller(
                RemoveRaftVoterRequest(voter_id=1, voter_directory_id=ZERO_UUID), 30_000
            )

    assert caught.value.code is ErrorCode.unsupported_version
    assert "does not offer RemoveRaftVoter" in caught.value.message
    assert trio.current_time() < 1


async def test_forwarding_broker_that_lacks_the_api_is_skipped(
    cluster: Cluster, autojump_clock: MockClock
) -> None:
    """A broker reports itself as controller, since it forwards; it does not offer the APIs of controllers."""
    cluster.controller_id = cluster.active_id = 3
    cluster.nodes[1].believes = 1
    cluster.nodes[1].lacks = frozenset({UnregisterBrokerRequest.api_key})
    async with client_of(1, 2, 3) as client:
        answer = await client.call_controller(WRITE, 10_000)
    assert answer.error_message == f"done by {cluster.active_id}"


async def test_call_at_asks_only_the_given_node(cluster: Cluster, autojump_clock: MockClock) -> None:
    cluster.nodes[3].is_up = False

    async with client_of(1) as client:
        assert (await client.call_at(Address("node2", 9092), READ, 30_000)).cluster_id == "c"
        with pytest.raises(NoResponse) as caught:
            await client.call_at(Address("node3", 9092), READ, 30_000)

    assert list(caught.value.reasons) == [Address("node3", 9092)]
    assert cluster.nodes[1].asked == []
    assert trio.current_time() < 1


async def test_several_tasks_share_one_connection(cluster: Cluster, autojump_clock: MockClock) -> None:
    async with client_of(1) as client, trio.open_nursery() as nursery:
        for _ in range(20):
            nursery.start_soon(client.call_any, READ, 30_000)

    assert cluster.nodes[1].asked == ["metadata"] * 20
    assert len(client._connections) == 1


def test_client_without_bootstrap_addresses_is_rejected() -> None:
    async def main() -> None:
        async with open_client([]):
            pass

    with pytest.raises(ValueError, match="at least one"):
        trio.run(main)


async def test_authentication_failure_at_a_discovered_node_is_not_final(
    cluster: Cluster, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Brokers may need other credentials than controllers; only a failure at a bootstrap server is final."""
    cluster.controller_id = 2

    async def refuse_elsewhere(address: Address, **how: Any) -> Connection:
        if address != Address("node1", 9092):
            raise ConnectFailed(FailureKind.AUTHENTICATION_FAILED, f"{address} does not take this login")
        return await cluster.connect(address, **how)

    monkeypatch.setattr(client_module, "connect", refuse_elsewhere)
    async with client_of(1) as client:
        with pytest.raises(NoResponse, match="does not take this login") as caught:
            await client.call_controller(DescribeQuorumRequest(), 5_000)
    assert caught.value.kind is ErrorKind.REFUSED
    assert "`config`" in (caught.value.library_remedy or "")


@pytest.mark.parametrize("kind", [FailureKind.DISCONNECTED, FailureKind.AUTHENTICATION_FAILED])
@pytest.mark.parametrize("cuts", [1, 2, 3])
async def test_disconnect_during_authentication_is_retried_a_limited_number_of_times(
    cluster: Cluster, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch, cuts: int, kind: FailureKind
) -> None:
    """A node that is killed at that moment looks like one that wants something else from us; a rejection does not."""
    left = [cuts]

    async def cut(address: Address, **how: Any) -> Connection:
        if left[0]:
            left[0] -= 1
            raise ConnectFailed(kind, f"{address} ended the connection")
        return await cluster.connect(address, **how)

    monkeypatch.setattr(client_module, "connect", cut)
    async with client_of(1) as client:
        if kind is FailureKind.DISCONNECTED and cuts <= client_module.MAX_DISCONNECTS:
            assert (await client.call_any(READ, 30_000)).brokers
        else:
            with pytest.raises(CallFailed, match="ended the connection") as caught:
                await client.call_any(READ, 30_000)
            assert caught.value.kind is (
                ErrorKind.NO_ANSWER if kind is FailureKind.DISCONNECTED else ErrorKind.REFUSED
            )


async def test_an_attempt_that_the_deadline_cuts_short_keeps_the_earlier_reason(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    async def refuse_slowly(address: Address, **_: Any) -> Connection:
        await trio.sleep(0.6)
        raise ConnectFailed(FailureKind.REFUSED, "nothing listens")

    monkeypatch.setattr(client_module, "connect", refuse_slowly)

    async with client_of(1) as client:
        with pytest.raises(NoResponse) as raised:
            await client.call_controller(WRITE, 1_000)

    assert list(raised.value.reasons.values()) == ["nothing listens"]


@pytest.mark.parametrize("method", ["call_any", "call_controller"])
async def test_a_read_that_takes_every_node_long_succeeds_within_the_timeout(
    cluster: Cluster,
    autojump_clock: MockClock,
    nursery: trio.Nursery,
    monkeypatch: pytest.MonkeyPatch,
    method: str,
) -> None:
    handle = Node.handle

    async def handle_slowly(node: Node, call: Call) -> None:
        await trio.sleep(12 if call.request.topics is None else 0)
        handle(node, call)

    monkeypatch.setattr(Node, "handle", lambda node, call: nursery.start_soon(handle_slowly, node, call))

    async with client_of(1, 2, 3) as client:
        response = await getattr(client, method)(MetadataRequest(topics=None), 30_000)

    assert response.cluster_id == "c"


async def test_a_broker_forwards_describe_quorum_although_it_names_a_hung_one(
    cluster: Cluster, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Node, "serves", cluster.nodes[1].serves | {DescribeLogDirsRequest.api_key})
    cluster.controller_id, cluster.nodes[2].is_silent = 2, True

    async with client_of(1) as client:
        response = await client.call_controller(DescribeQuorumRequest(), 30_000)

    assert (response.error_message, cluster.nodes[2].asked) == ("said by 1", [])
