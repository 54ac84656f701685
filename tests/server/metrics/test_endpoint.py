"""The HTTP endpoint of the metrics, over streams in memory: its responses and its limits."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import h11
import pytest
import structlog.testing
import trio
import trio.testing

from quorate.server.metrics.endpoint import HttpLimits, MetricsServer
from tests.network.streams import Client, MemorySource

Clock = trio.testing.MockClock
GET = b"GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n"
CHECKS = {"disk": None, "quorum": "no leader"}
TYPE = "text/plain; version=0.0.4"


class Pages:
    """Renders a different page each time."""

    def __init__(self) -> None:
        self.made = 0

    def __call__(self) -> bytes:
        self.made += 1
        return b"page %d\n" % self.made


class ServedEndpoint:
    def __init__(self, endpoint: MetricsServer, source: MemorySource, pages: Pages) -> None:
        self.endpoint = endpoint
        self.source = source
        self.pages = pages

    def connect(self) -> Client:
        return self.source.connect()

    async def responses(self, data: bytes, *methods: str) -> list[tuple[int, bytes]]:
        """The responses on a new connection that sends these bytes at once and then closes its side."""
        client = self.connect()
        with trio.move_on_after(1):  # the server may close the connection before it has read everything
            await client.stream.send_all(data)
        await client.stream.send_stream.aclose()
        return statuses_and_bodies(await everything(client), *methods)


async def everything(client: Client) -> bytes:
    """All that the server sends before it closes."""
    found = bytearray()
    while data := await client.stream.receive_some(10_000):
        found += data
    return bytes(found)


def responses_in(data: bytes, *methods: str) -> list[tuple[h11.Response, bytes]]:
    """The responses to these requests, GET each unless said otherwise."""
    found = []
    reader = h11.Connection(h11.CLIENT)
    reader.receive_data(data)
    reader.receive_data(b"")
    for number in range(data.count(b"HTTP/1.1 ")):
        method = methods[number] if number < len(methods) else "GET"
        reader.send(h11.Request(method=method, target="/", headers=[("Host", "x")]))
        reader.send(h11.EndOfMessage())
        response, body = reader.next_event(), b""
        assert isinstance(response, h11.Response)
        while isinstance(event := reader.next_event(), h11.Data):
            body += event.data
        found.append((response, body))
        if reader.their_state is h11.DONE:
            reader.start_next_cycle()
    return found


def statuses_and_bodies(data: bytes, *methods: str) -> list[tuple[int, bytes]]:
    return [(response.status_code, body) for response, body in responses_in(data, *methods)]


async def next_response(client: Client, reader: h11.Connection) -> tuple[int, bytes]:
    """The next response on a connection that stays open."""
    status, body = 0, b""
    while True:
        event = reader.next_event()
        if event is h11.NEED_DATA:
            reader.receive_data(bytes(await client.stream.receive_some(1000)))
        elif isinstance(event, h11.Response):
            status = event.status_code
        elif isinstance(event, h11.Data):
            body += event.data
        else:
            assert isinstance(event, h11.EndOfMessage)
            reader.start_next_cycle()
            return status, body


async def ask(client: Client, reader: h11.Connection) -> tuple[int, bytes]:
    request = h11.Request(method="GET", target="/metrics", headers=[("Host", "x")])
    data = reader.send(request)
    assert data is not None
    await client.stream.send_all(data + (reader.send(h11.EndOfMessage()) or b""))
    return await next_response(client, reader)


@asynccontextmanager
async def serving(
    render: Callable[[], bytes] | None = None, limits: HttpLimits | None = None, **more
) -> AsyncIterator[ServedEndpoint]:
    pages, source = Pages(), MemorySource()
    endpoint = MetricsServer(
        render or pages, readiness=lambda: CHECKS, content_type=TYPE, limits=limits, **more
    )
    async with trio.open_nursery() as nursery:
        await nursery.start(endpoint.serve, [source])
        yield ServedEndpoint(endpoint, source, pages)
        nursery.cancel_scope.cancel()


async def test_get_metrics_returns_the_page_with_its_headers(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.stream.send_all(GET.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n"))

        ((response, body),) = responses_in(await everything(client))

        assert (response.status_code, body) == (200, b"page 1\n")
        headers = dict(response.headers)
        assert (headers[b"content-type"], headers[b"content-length"]) == (TYPE.encode(), b"7")
        assert b"date" in headers


@pytest.mark.parametrize("path", [b"/", b"/?name=a", b"/metrics/", b"/-/healthy"])
async def test_the_paths_of_a_jmx_exporter_are_served_with_its_rules(
    autojump_clock: Clock, path: bytes
) -> None:
    async def kafka_series() -> bytes:
        return b"kafka 1\n"

    async with serving(render_more=kafka_series) as served:
        client = served.connect()
        await client.stream.send_all(b"GET %b HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n" % path)

        ((response, body),) = responses_in(await everything(client))

        assert response.status_code == 200
        assert (body == b"page 1\nkafka 1\n") == (path != b"/-/healthy")


async def test_head_returns_the_length_of_the_page_without_a_body(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.stream.send_all(b"HEAD /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")

        data = await everything(client)

        assert data.startswith(b"HTTP/1.1 200 OK\r\n")
        assert b"content-length: 7\r\n" in data.lower()
        assert data.endswith(b"\r\n\r\n")


@pytest.mark.parametrize(
    ("line", "status"),
    [
        (b"GET /", 404),
        (b"GET /metrics/", 404),
        (b"GET //metrics", 404),
        (b"GET /metrics%00", 404),
        (b"HEAD /favicon.ico", 404),
        (b"GET /metrics?name=x", 200),
        (b"GET /livez", 200),
        (b"GET /livez?verbose", 200),
        (b"GET /livezz", 404),
        (b"GET /readyz", 503),
        (b"HEAD /readyz/", 503),
        (b"GET /readyz/disk", 200),
        (b"GET /readyz/quorum", 503),
        (b"GET /readyz/qourum", 404),
        (b"GET /readyz?exclude=disk&exclude=quorum", 200),
        (b"GET /readyz?exclude=%ff&&=", 503),
        (b"PUT /readyz", 405),
        (b"PUT /metrics", 405),
        (b"DELETE /metrics", 405),
        (b"OPTIONS /metrics", 405),
        (b"CONNECT /metrics", 405),
    ],
)
async def test_each_path_and_method_gets_the_expected_status(
    line: bytes, status: int, autojump_clock: Clock
) -> None:
    async with serving() as served:
        method = line.split()[0].decode()

        ((found, _),) = await served.responses(line + b" HTTP/1.1\r\nHost: x\r\n\r\n", method)

        assert found == status
        assert served.endpoint.closed_for_errors == 0


async def test_a_probe_lists_its_checks_with_reasons(autojump_clock: Clock) -> None:
    async with serving() as served:
        found = await served.responses(GET.replace(b"metrics", b"readyz"))

    assert found == [(503, b"[+]disk ok\n[-]quorum failed: no leader\nreadyz check failed\n")]


async def test_an_unsupported_method_gets_the_allow_header(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.stream.send_all(b"PUT /metrics HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")

        ((response, _),) = responses_in(await everything(client), "PUT")

        assert dict(response.headers)[b"allow"] == b"GET, HEAD"


async def test_a_connection_is_kept_alive_for_further_requests(autojump_clock: Clock) -> None:
    async with serving() as served:
        client, reader = served.connect(), h11.Connection(h11.CLIENT)

        first = await ask(client, reader)
        await trio.sleep(60)
        second = await ask(client, reader)

        assert (first, second) == ((200, b"page 1\n"), (200, b"page 2\n"))
        assert served.endpoint.connections == 1


async def test_an_http_1_0_connection_is_closed_after_the_response(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.stream.send_all(b"GET /metrics HTTP/1.0\r\n\r\n")

        assert statuses_and_bodies(await everything(client)) == [(200, b"page 1\n")]


async def test_pipelined_requests_get_their_responses_in_order(autojump_clock: Clock) -> None:
    async with serving() as served:
        other = b"GET /nothing HTTP/1.1\r\nHost: x\r\n\r\n"

        found = await served.responses(GET + other + GET)

        assert [status for status, _ in found] == [200, 404, 200]


async def test_a_request_may_come_byte_by_byte(autojump_clock: Clock) -> None:
    async with serving() as served:
        client, reader = served.connect(), h11.Connection(h11.CLIENT)
        reader.send(h11.Request(method="GET", target="/", headers=[("Host", "x")]))
        reader.send(h11.EndOfMessage())
        for byte in GET:
            await client.stream.send_all(bytes([byte]))
            await trio.testing.wait_all_tasks_blocked()

        assert await next_response(client, reader) == (200, b"page 1\n")


async def test_frequent_scrapes_reuse_the_page(autojump_clock: Clock) -> None:
    async with serving() as served:
        assert [body for _, body in await served.responses(GET * 50)] == [b"page 1\n"] * 50
        await trio.sleep(0.6)
        assert await served.responses(GET) == [(200, b"page 2\n")]
        assert served.pages.made == 2


@pytest.mark.parametrize(
    ("data", "status"),
    [
        (b"\x00\x01\x02\x03\r\n\r\n", 400),
        (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\r\n\r\n", 400),
        (b"\x00\x00\x00\x1a\x00\x12\x00\x03\x00\x00\x00\x01\x00\x04test\x00\r\n\r\n", 400),
        (b"GET /metrics\r\n\r\n", 400),
        (b"GET /metrics HTTP/1.1\r\n\r\n", 400),
        (b"GET /metrics HTTP/1.1\r\nHost: x\r\nHost: y\r\n\r\n", 400),
        (b"GET /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: z\r\n\r\n", 400),
        (b"GET /metrics HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: gzip\r\n\r\n", 501),
        (b"GET /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello", 413),
        (b"GET /metrics HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 413),
        (b"POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello", 405),
        (b"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhello", 404),
        (b"GET /metrics HTTP/1.1\r\nHost: x\r\nX: " + b"a" * 20_000 + b"\r\n\r\n", 431),
        (b"GET /" + b"a" * 100_000, 431),
        (b"GET /metr", 400),
    ],
)
async def test_a_bad_client_gets_an_error_and_loses_only_its_own_connection(
    data: bytes, status: int, autojump_clock: Clock
) -> None:
    async with serving() as served:
        kept, reader = served.connect(), h11.Connection(h11.CLIENT)
        assert (await ask(kept, reader))[0] == 200

        with structlog.testing.capture_logs() as logs:
            ((found, body),) = await served.responses(data)
            await trio.testing.wait_all_tasks_blocked()

        assert found == status
        assert body.endswith(b"\n")
        assert [(line["event"], line["log_level"], line["listener"]) for line in logs] == [
            ("connection closed", "warning", "METRICS")
        ]
        assert "exc_info" not in logs[0]
        assert len(logs[0]["why"]) < 100, "what it sent is no text for a log"
        assert (served.endpoint.connections, served.endpoint.closed_for_errors) == (1, 1)
        assert (await ask(kept, reader))[0] == 200


async def test_input_after_a_bad_request_is_ignored(autojump_clock: Clock) -> None:
    async with serving() as served:
        smuggled = b"GET /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 40\r\n\r\n" + GET

        assert [status for status, _ in await served.responses(smuggled)] == [413]


async def test_a_slow_request_gets_408(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        began = trio.current_time()
        async with trio.open_nursery() as nursery:

            @nursery.start_soon
            async def trickle() -> None:
                for byte in b"GET /metrics HTTP/1.1\r\nX: " + b"a" * 1000:
                    try:
                        await client.stream.send_all(bytes([byte]))
                    except trio.BrokenResourceError:
                        return
                    await trio.sleep(1)

            data = await everything(client)
            nursery.cancel_scope.cancel()
        await trio.sleep(1)

        assert statuses_and_bodies(data)[0][0] == 408
        assert trio.current_time() - began < 12
        assert served.endpoint.closed_for_errors == 1


async def test_the_request_timeout_also_applies_after_an_idle_period(autojump_clock: Clock) -> None:
    async with serving() as served:
        client, reader = served.connect(), h11.Connection(h11.CLIENT)
        await ask(client, reader)
        await trio.sleep(60)
        await client.stream.send_all(GET[:9])
        began = trio.current_time()

        assert statuses_and_bodies(await everything(client))[0][0] == 408
        assert trio.current_time() - began == pytest.approx(10)


async def test_an_error_after_a_head_request_has_a_body(autojump_clock: Clock) -> None:
    async with serving() as served:
        head = GET.replace(b"GET", b"HEAD")

        assert await served.responses(head + b"\x00\r\n\r\n", "HEAD") == [
            (200, b""),
            (400, b"This is not HTTP/1.1: illegal request line\n"),
        ]


async def test_a_connection_without_a_request_is_closed_without_a_response(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        with structlog.testing.capture_logs() as logs:
            assert await everything(client) == b""
            await trio.testing.wait_all_tasks_blocked()

        assert trio.current_time() == pytest.approx(10)
        assert (served.endpoint.connections, served.endpoint.closed_for_errors, logs) == (0, 0, [])


async def test_an_idle_connection_is_closed_after_the_idle_timeout(autojump_clock: Clock) -> None:
    async with serving() as served:
        client, reader = served.connect(), h11.Connection(h11.CLIENT)
        await ask(client, reader)
        began = trio.current_time()

        assert await everything(client) == b""
        assert trio.current_time() - began == pytest.approx(120)
        assert served.endpoint.closed_for_errors == 0


async def test_a_client_that_does_not_read_its_response_is_disconnected(autojump_clock: Clock) -> None:
    async with serving() as served:
        client = served.connect()
        client.server_side.send_stream.send_all_hook = trio.sleep_forever
        await client.stream.send_all(GET)
        await trio.sleep(11)

        assert (served.endpoint.connections, served.endpoint.closed_for_errors) == (0, 1)


async def test_a_client_that_disconnects_early_is_not_logged(autojump_clock: Clock) -> None:
    async with serving() as served:
        with structlog.testing.capture_logs() as logs:
            client = served.connect()
            await client.stream.send_all(GET)
            await client.stream.aclose()
            await trio.testing.wait_all_tasks_blocked()

        assert (served.endpoint.connections, served.endpoint.closed_for_errors, logs) == (0, 0, [])


async def test_the_oldest_idle_connection_is_closed_for_a_probe(autojump_clock: Clock) -> None:
    async with serving(limits=HttpLimits(connections=2)) as served:
        first, reader = served.connect(), h11.Connection(h11.CLIENT)
        await ask(first, reader)
        second, other = served.connect(), h11.Connection(h11.CLIENT)
        await ask(second, other)

        with structlog.testing.capture_logs() as logs:
            assert (await served.responses(GET.replace(b"metrics", b"livez")))[0][0] == 200

        assert served.endpoint.closed_at_limit == 1
        assert [line["event"] for line in logs] == ["too many connections; the oldest are closed"]
        with trio.fail_after(1):
            assert await everything(first) == b""
        assert (await ask(second, other))[0] == 200


async def test_a_bug_in_the_page_returns_500_and_the_endpoint_keeps_serving(autojump_clock: Clock) -> None:
    def broken() -> bytes:
        raise ZeroDivisionError("a number that cannot be")

    async with serving(broken) as served:
        with structlog.testing.capture_logs() as logs:
            ((status, body),) = await served.responses(GET)

        assert status == 500
        assert b"ZeroDivisionError" not in body
        assert [(line["event"], line["log_level"]) for line in logs] == [("unexpected error", "error")]
        assert isinstance(logs[0]["exc_info"], ZeroDivisionError)


async def test_an_accept_that_fails_is_tried_again(autojump_clock: Clock) -> None:
    async with serving() as served:
        with structlog.testing.capture_logs() as logs:
            served.source.fail(OSError(24, "too many open files"))
            assert (await served.responses(GET))[0][0] == 200

        assert [line["event"] for line in logs] == ["cannot accept connections"]


async def test_the_sources_are_closed_when_serving_ends(autojump_clock: Clock) -> None:
    async with serving() as served:
        pass

    assert served.source.closed
