"""No client's pipeline keeps others waiting: how much of one connection is taken in one turn of the loop."""

from collections import Counter
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager

import trio
import trio.testing

from quorate.metadata.protocol.brokers import UnregisterBrokerRequest, UnregisterBrokerResponse
from quorate.metadata.protocol.cluster import ApiVersionsResponse
from quorate.metadata.protocol.table import encode_request
from quorate.network.call import Call
from quorate.network.connection_limits import Limits
from quorate.network.listener import Listener
from tests.network.streams import Client, MemorySource, settled

SHARE = Limits().share
Clock = trio.testing.MockClock


class TurnCounter(trio.abc.Instrument):
    """Counts the turns of the loop."""

    def __init__(self) -> None:
        self.now = 0

    def after_io_wait(self, timeout: float) -> None:
        self.now += 1


class RecordingService:
    """A service that notes in which turn it was given which request of which connection."""

    serves = frozenset({UnregisterBrokerRequest.api_key})

    def __init__(self, turns: TurnCounter, *, at_once: bool) -> None:
        self.turns = turns
        self.at_once = at_once
        self.calls: list[Call] = []
        self.taken: Counter[tuple[int, int]] = Counter()

    def api_versions(self, listener_name: str, request: object = None) -> ApiVersionsResponse:
        return ApiVersionsResponse()

    def handle(self, call: Call) -> None:
        self.calls.append(call)
        self.taken[self.turns.now, call.connection_id] += 1
        if self.at_once:
            call.respond(UnregisterBrokerResponse())

    def of(self, connection_id: int) -> list[Call]:
        return [call for call in self.calls if call.connection_id == connection_id]


@contextmanager
def counted() -> Iterator[TurnCounter]:
    turns = TurnCounter()
    trio.lowlevel.add_instrument(turns)
    yield turns
    trio.lowlevel.remove_instrument(turns)


@asynccontextmanager
async def serving(*, at_once: bool) -> AsyncIterator[tuple[RecordingService, MemorySource]]:
    source = MemorySource()
    with counted() as turns:
        service = RecordingService(turns, at_once=at_once)
        async with trio.open_nursery() as nursery:
            await nursery.start(Listener("CONTROLLER", service).serve, [source])
            yield service, source
            nursery.cancel_scope.cancel()


async def pipeline(client: Client, count: int) -> None:
    await client.stream.send_all(
        b"".join(encode_request(UnregisterBrokerRequest(broker_id=n), 0, n, None) for n in range(count))
    )


async def test_turn_takes_a_limited_share_of_each_pipeline(mock_clock) -> None:
    async with serving(at_once=True) as (service, source):
        for _ in range(3):
            await pipeline(source.connect(), 20 * SHARE)
        newcomer = source.connect()
        await pipeline(newcomer, 1)
        await newcomer.response(UnregisterBrokerRequest.api_key, 0)
        taken_before = len(service.calls)
        await settled(lambda: len(service.calls) == 60 * SHARE + 1)

        assert taken_before < 30 * SHARE  # half of them
        assert max(service.taken.values()) == SHARE
        (answered_in,) = (turn for turn, connection_id in service.taken if connection_id == 4)
        later = [turn for turn, _ in service.taken if turn > answered_in]
        assert len(later) == len(set(later)) > 20  # one connection after the other


async def test_slow_request_uses_up_the_share_of_its_connection(mock_clock: Clock) -> None:
    async with serving(at_once=True) as (service, source):
        handle = service.handle

        def slowly(call: Call) -> None:
            mock_clock.jump(0.02)
            handle(call)

        service.handle = slowly  # type: ignore[method-assign]
        await pipeline(source.connect(), 5)
        await settled(lambda: len(service.calls) == 5)

        assert set(service.taken.values()) == {1}


async def test_many_pipelines_have_fewer_requests_in_progress_than_one_alone(mock_clock) -> None:
    async with serving(at_once=False) as (service, source):
        await pipeline(source.connect(), 1_000)
        await settled(lambda: len(service.calls) == Limits().pipelined)
        for _ in range(3):
            await pipeline(source.connect(), 1_000)
        await settled(lambda: [len(service.of(number)) for number in (2, 3, 4)] == [SHARE] * 3)

        for call in service.of(2):
            call.respond(UnregisterBrokerResponse())
        await settled(lambda: len(service.of(2)) == 2 * SHARE)
        assert len(service.of(1)) == Limits().pipelined


async def test_twenty_pipelines_divide_the_limit_among_them(mock_clock) -> None:
    async with serving(at_once=False) as (service, source):
        shares = [256, *[SHARE] * 7, 11, 10, 9, 9, 8, 7, 7, 7, 6, 6, 6, 5]
        for number, share in enumerate(shares, 1):
            await pipeline(source.connect(), 300)
            await settled(lambda number=number, share=share: len(service.of(number)) >= share)

        assert [len(service.of(number)) for number in range(1, 21)] == shares


async def test_queued_connections_are_accepted_in_one_turn(mock_clock) -> None:
    accepted_in: list[int] = []

    class Watched(Listener):
        def _accept_stream(self, stream: trio.abc.Stream, nursery: trio.Nursery) -> None:
            accepted_in.append(turns.now)
            super()._accept_stream(stream, nursery)

    sources = await trio.open_tcp_listeners(0, host="127.0.0.1")
    port = sources[0].socket.getsockname()[1]
    clients = [await trio.open_tcp_stream("127.0.0.1", port) for _ in range(20)]
    with counted() as turns:
        async with trio.open_nursery() as nursery:
            await nursery.start(Watched("CONTROLLER", RecordingService(turns, at_once=True)).serve, sources)
            for client in clients:
                speaker = Client(client)
                await pipeline(speaker, 1)
                await speaker.response(UnregisterBrokerRequest.api_key, 0)
                await client.aclose()
            nursery.cancel_scope.cancel()

    assert len(accepted_in) == 20
    assert len(set(accepted_in)) == 1
