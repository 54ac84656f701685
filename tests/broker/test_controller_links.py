"""Every request gets exactly one result, and a failure says whether any of its bytes were written."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import trio
import trio.testing

from quorate.broker.controller_links import CONNECT_MS, ControllerLinks
from quorate.metadata.ids import Endpoint
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest, UnregisterBrokerResponse
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.table import API_VERSIONS, decode_request, encode_response, offered
from quorate.network.addresses import Address
from quorate.network.connection import ConnectFailed, Connection, Failure, FailureKind, negotiate
from tests.network.streams import Client

ONE = Endpoint("CONTROLLER", "one", 9093)
TWO = Endpoint("CONTROLLER", "two", 9093)
UNREGISTER = UnregisterBrokerRequest.api_key
OFFER = ApiVersionsResponse(api_keys=offered({API_VERSIONS, UNREGISTER}))

Clock = trio.testing.MockClock


class FakeControllers:
    """Fake controllers: they accept connections, unless `refuses` is set, and record the requests."""

    def __init__(self) -> None:
        self.refuses = False
        self.takes_s = 0.0
        self.connected: list[str] = []
        self.peers: list[Client] = []
        self.arrived: list[tuple[str, int]] = []
        self._nursery: trio.Nursery | None = None

    async def open(self, address: Address, timeout_ms: int) -> Connection:
        await trio.sleep(self.takes_s)
        if self.refuses:
            raise ConnectFailed(FailureKind.REFUSED, f"nothing listens at {address}")
        ours, theirs = trio.testing.memory_stream_pair()
        peer = Client(theirs)
        assert self._nursery is not None
        self._nursery.start_soon(self._greet, peer)
        connection = await negotiate(ours, address)
        self.connected.append(address.host)
        self.peers.append(peer)
        self._nursery.start_soon(self._read, address.host, peer)
        return connection

    async def run(self, nursery: trio.Nursery) -> None:
        self._nursery = nursery

    async def _greet(self, peer: Client) -> None:
        frame = await peer.frame()
        assert frame is not None
        request = decode_request(frame)
        await peer.stream.send_all(
            encode_response(API_VERSIONS, request.api_version, request.correlation_id, OFFER)
        )

    async def _read(self, host: str, peer: Client) -> None:
        while (frame := await peer.frame()) is not None:
            request = decode_request(frame)
            self.arrived.append((host, request.body.broker_id))
            if request.body.broker_id >= 0:  # a negative one gets no response
                answer = UnregisterBrokerResponse(error_message=str(request.body.broker_id))
                await peer.stream.send_all(
                    encode_response(UNREGISTER, request.api_version, request.correlation_id, answer)
                )

    def break_all(self) -> None:
        for peer in self.peers:
            peer.stream.send_stream.close()
        self.peers.clear()


class Outcomes:
    """The results of requests, by their numbers."""

    def __init__(self, links: ControllerLinks) -> None:
        self.links = links
        self.seen: list[tuple[int, str]] = []

    def send(self, number: int, to: Endpoint = ONE, timeout_ms: int = 10_000) -> None:
        self.links.send(
            to, UnregisterBrokerRequest(broker_id=number), self.told(number), timeout_ms=timeout_ms
        )

    def told(self, number: int) -> Callable[[Any], None]:
        def on_response(reply: Any) -> None:
            if isinstance(reply, Failure):
                self.seen.append(
                    (number, f"{reply.kind.value}, {'written' if reply.written else 'unwritten'}")
                )
            else:
                self.seen.append((number, f"answer {reply.error_message}"))

        return on_response

    async def settle(self) -> list[tuple[int, str]]:
        """The results so far, once all tasks are blocked."""
        await trio.testing.wait_all_tasks_blocked()
        seen, self.seen = self.seen, []
        return seen


@asynccontextmanager
async def playing() -> AsyncIterator[tuple[Outcomes, FakeControllers]]:
    controllers = FakeControllers()
    links = ControllerLinks(controllers.open)
    async with trio.open_nursery() as nursery:
        await controllers.run(nursery)
        await nursery.start(links.run)
        yield Outcomes(links), controllers
        nursery.cancel_scope.cancel()


async def test_each_controller_gets_one_connection_at_its_first_request(autojump_clock: Clock) -> None:
    async with playing() as (out, controllers):
        assert controllers.connected == []
        out.send(1)
        out.send(2)
        out.send(3, TWO)
        assert sorted(await out.settle()) == [(1, "answer 1"), (2, "answer 2"), (3, "answer 3")]
        out.send(4)
        assert await out.settle() == [(4, "answer 4")]
        assert sorted(controllers.connected) == ["one", "two"]
        assert controllers.arrived.index(("one", 1)) < controllers.arrived.index(("one", 2))


async def test_a_controllers_api_versions_are_known_after_connecting(autojump_clock: Clock) -> None:
    async with playing() as (out, _):
        assert out.links.versions(ONE) is None
        out.send(1)
        await out.settle()
        assert out.links.versions(ONE) == OFFER
        assert out.links.versions(TWO) is None


async def test_a_refused_connection_fails_all_waiting_requests_and_the_next_request_reconnects(
    autojump_clock: Clock,
) -> None:
    async with playing() as (out, controllers):
        controllers.refuses = True
        out.send(1)
        out.send(2)
        assert await out.settle() == [(1, "refused, unwritten"), (2, "refused, unwritten")]
        controllers.refuses = False
        out.send(3)
        assert await out.settle() == [(3, "answer 3")]


async def test_a_request_sent_from_a_failure_callback_uses_the_next_connection(
    autojump_clock: Clock,
) -> None:
    async with playing() as (out, controllers):
        controllers.refuses = True

        def again(reply: Any) -> None:
            controllers.refuses = False
            out.send(2)

        out.links.send(ONE, UnregisterBrokerRequest(broker_id=1), again, timeout_ms=10_000)
        assert await out.settle() == [(2, "answer 2")]


async def test_a_broken_connection_is_reopened(autojump_clock: Clock) -> None:
    async with playing() as (out, controllers):
        out.send(-1)
        await out.settle()
        controllers.break_all()
        assert await out.settle() == [(-1, "reset, written")]
        out.send(2)
        assert await out.settle() == [(2, "answer 2")]
        assert controllers.connected == ["one", "one"]


async def test_connecting_counts_towards_the_request_timeout(autojump_clock: Clock) -> None:
    async with playing() as (out, controllers):
        controllers.takes_s = CONNECT_MS / 1000
        out.send(1, timeout_ms=CONNECT_MS - 1)
        out.send(-2, timeout_ms=CONNECT_MS + 500)
        await trio.sleep(CONNECT_MS / 1000 + 0.1)
        assert await out.settle() == [(1, "timed out, unwritten")]
        await trio.sleep(0.5)
        assert await out.settle() == [(-2, "timed out, written")]
        assert controllers.arrived == [("one", -2)]


async def test_a_timeout_replaces_the_connection_to_a_silent_controller(
    autojump_clock: Clock,
) -> None:
    async with playing() as (out, controllers):
        out.send(-1, timeout_ms=100)
        await trio.sleep(0.2)
        out.send(2)
        assert await out.settle() == [(-1, "timed out, written"), (2, "answer 2")]
        assert len(controllers.connected) == 2


async def test_an_unused_link_is_closed(autojump_clock: Clock) -> None:
    async with playing() as (out, controllers):
        out.send(1)
        await out.settle()
        controllers.break_all()
        await trio.sleep(120)
        assert out.links.versions(ONE) is None
        out.send(2)
        assert await out.settle() == [(2, "answer 2")]
