"""A listener's limits for one client: connections, their rate, unread responses."""

import structlog.testing
import trio
import trio.testing

from quorate.metadata.protocol.brokers import UnregisterBrokerResponse
from quorate.metadata.protocol.table import encode_request
from quorate.network.call import Call
from tests.network.listener_rig import UNREGISTER, respond, serving, unregister
from tests.network.streams import settled


def respond_at_length(call: Call, size: int = 10_000) -> None:
    call.respond(UnregisterBrokerResponse(error_message="x" * size))


async def test_connections_above_the_limit_of_one_address_are_refused() -> None:
    async with serving(connections_per_address=2, at_once=True) as served:
        kept = [served.connect(), served.connect()]
        with structlog.testing.capture_logs() as logs:
            for _ in range(3):
                assert await served.connect().is_closed()

        assert served.listener.closed_at_limit == 3
        assert [(line["event"], line["client"], line["limit"]) for line in logs] == [
            ("too many connections from one address; its new ones are closed", "local", 2)
        ]
        await kept[0].stream.aclose()
        await settled(lambda: served.listener.connections == 1)
        again = served.connect()
        await again.send(unregister(1), 0, 1)
        assert (await again.response(UNREGISTER, 0))[0] == 1


async def test_connections_beyond_the_rate_are_accepted_later(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(connections_per_second=2, at_once=True) as served:
        began = trio.current_time()
        clients = [served.connect() for _ in range(6)]
        for number, client in enumerate(clients):
            await client.send(unregister(number), 0, number)
            assert (await client.response(UNREGISTER, 0))[0] == number
        assert 1.9 < trio.current_time() - began < 2.5
        assert served.listener.closed_at_limit == 0


async def test_client_is_not_read_from_while_it_leaves_too_much_unread() -> None:
    async with serving(unread_bytes=25_000) as served:
        client = served.connect_over_socket()
        await client.stream.send_all(b"".join(encode_request(unregister(n), 0, n, None) for n in range(5)))
        await settled(lambda: len(served.service.calls) == 5)
        for call in served.service.calls[1:]:
            respond_at_length(call)  # none may leave before the first
        await client.send(unregister(5), 0, 5)
        await settled(lambda: len(served.service.calls) == 5)

        respond_at_length(served.service.calls[0])
        assert [(await client.response(UNREGISTER, 0))[0] for _ in range(5)] == list(range(5))
        await settled(lambda: len(served.service.calls) == 6)
        assert served.limiter.unread_bytes == 0
        await client.stream.aclose()


async def test_client_with_most_unread_bytes_is_closed_and_its_memory_released() -> None:
    """A replica or a client that keeps sending and never reads: the node's memory does not grow with it."""
    async with serving(total_unread_bytes=200_000) as served:
        slow = served.connect_over_socket(4_096)
        await slow.stream.send_all(b"".join(encode_request(unregister(n), 0, n, None) for n in range(50)))
        good = served.connect()
        await good.send(unregister(99), 0, 99)
        await settled(lambda: len(served.service.calls) == 51)
        with structlog.testing.capture_logs() as logs:
            for call in served.service.calls[:50]:
                respond_at_length(call)
                assert served.limiter.unread_bytes <= 220_000
            await settled(lambda: served.listener.connections == 1)

        assert served.listener.closed_for_errors == 1
        assert served.limiter.unread_bytes == 0
        (line,) = logs
        assert "bytes of unread responses" in line["why"]
        respond(served.service.calls[50])
        assert (await good.response(UNREGISTER, 0))[0] == 99
        await slow.stream.aclose()


async def test_warnings_about_closed_connections_are_rate_limited(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving() as served:
        with structlog.testing.capture_logs() as logs:
            for pause_s in (*[0] * 99, 10, 0):
                client = served.connect()
                await client.stream.send_all(b"\x16\x03\x01\x02\x00")
                assert await client.is_closed()
                await trio.sleep(pause_s)
            await settled(lambda: served.listener.closed_for_errors == 101)

    assert [line.get("omitted") for line in logs] == [*[None] * 30, 70]
