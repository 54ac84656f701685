"""One listener: order, pipelining, limits, bad clients, stopping."""

import errno
import os

import pytest
import structlog.testing
import trio
import trio.testing
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate.metadata.errors import ErrorCode, InvariantViolated, RemoteProtocolError
from quorate.metadata.protocol.brokers import UnregisterBrokerResponse
from quorate.metadata.protocol.cluster import ApiVersionsRequest, MetadataRequest
from quorate.metadata.protocol.framing import FrameBuffer, framed
from quorate.metadata.protocol.table import API_VERSIONS, encode_request
from quorate.metadata.protocol.topics import CreatableTopicResult, CreateTopicsRequest, CreateTopicsResponse
from quorate.network.authentication import AuthenticatedStream
from quorate.network.call import Call, Service
from quorate.network.listener import Listener
from tests.network.listener_rig import UNREGISTER, RecordingService, respond, serving, unregister
from tests.network.streams import Client, MemorySource, settled


def watch_writes(client: Client) -> list[None]:
    """Grows by one for each write of the server to this client."""
    writes: list[None] = []
    deliver = client.server_side.send_stream.send_all_hook

    async def watched() -> None:
        writes.append(None)
        await deliver()

    client.server_side.send_stream.send_all_hook = watched
    return writes


async def test_request_reaches_the_service_and_its_response_the_client() -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(4), 0, 77)
        await settled(lambda: len(served.service.calls) == 1)

        call = served.service.calls[0]
        assert (call.api_key, call.api_version, call.client_id) == (UNREGISTER, 0, "tester")
        assert (call.principal, call.listener_name) == ("User:ANONYMOUS", "CONTROLLER")
        assert call.request == unregister(4)
        assert call.frame == encode_request(unregister(4), 0, 77, "tester")[4:]
        respond(call)

        assert await client.response(UNREGISTER, 0) == (
            77,
            UnregisterBrokerResponse(error_message="broker 4"),
        )


async def test_responses_are_sent_in_request_order() -> None:
    async with serving() as served:
        client = served.connect()
        for number in range(3):
            await client.send(unregister(number), 0, 100 + number)
        await settled(lambda: len(served.service.calls) == 3)
        first, second, third = served.service.calls
        writes = watch_writes(client)

        respond(second)
        respond(third)
        await settled(lambda: writes == [])  # nothing overtakes the first
        respond(first)

        assert [(await client.response(UNREGISTER, 0))[0] for _ in range(3)] == [100, 101, 102]


async def test_responses_to_a_burst_are_sent_in_one_write(mock_clock: trio.testing.MockClock) -> None:
    async with serving(at_once=True) as served:
        client = served.connect()
        writes = watch_writes(client)
        await client.stream.send_all(b"".join(encode_request(unregister(n), 0, n, None) for n in range(20)))
        await trio.testing.wait_all_tasks_blocked()

        assert [(await client.response(UNREGISTER, 0))[0] for _ in range(20)] == list(range(20))
        assert len(writes) == 1


async def test_request_that_arrives_byte_by_byte_is_served() -> None:
    async with serving(at_once=True) as served:
        client = served.connect()
        for byte in encode_request(unregister(1), 0, 1, "slow") + encode_request(unregister(2), 0, 2, "slow"):
            await client.stream.send_all(bytes([byte]))
            await trio.testing.wait_all_tasks_blocked()

        assert [(await client.response(UNREGISTER, 0))[0] for _ in range(2)] == [1, 2]


async def test_client_is_not_read_from_while_too_many_of_its_requests_wait() -> None:
    async with serving(pipelined=3) as served:
        client = served.connect()
        await client.stream.send_all(b"".join(encode_request(unregister(n), 0, n, None) for n in range(5)))
        await settled(lambda: len(served.service.calls) == 3)

        respond(served.service.calls[1])
        await settled(lambda: len(served.service.calls) == 3)  # its response waits for the earlier ones
        respond(served.service.calls[0])
        await settled(lambda: len(served.service.calls) == 5)

        for call in served.service.calls[2:]:
            respond(call)
        assert [(await client.response(UNREGISTER, 0))[0] for _ in range(5)] == list(range(5))


async def test_unknown_version_of_api_versions_lets_librdkafka_find_a_supported_one() -> None:
    """It sends its newest version first and, told error 35 in a v0 body, the greatest one of that body."""
    async with serving() as served:
        client = served.connect()
        newest = bytearray(
            encode_request(ApiVersionsRequest(client_software_name="librdkafka"), 3, 1, "rdkafka")
        )
        newest[6:8] = (9).to_bytes(2, "big")
        await client.stream.send_all(newest)

        correlation_id, refused = await client.response(API_VERSIONS, 0)
        assert correlation_id == 1
        assert refused.error_code is ErrorCode.unsupported_version
        (own,) = refused.api_keys
        await client.send(ApiVersionsRequest(), own.max_version, 2)
        correlation_id, found = await client.response(API_VERSIONS, own.max_version)

        assert correlation_id == 2
        assert found.error_code is ErrorCode.none
        assert {api.api_key for api in found.api_keys} == {API_VERSIONS, *RecordingService.serves}
        assert served.service.calls == []


@pytest.mark.parametrize(
    "bad",
    [
        pytest.param(b"\x7f\xff\xff\xff", id="a huge length"),
        pytest.param(b"\xff\xff\xff\xff", id="a negative length"),
        pytest.param(b"GET / HTTP/1.1\r\n\r\n", id="another protocol"),
        pytest.param(framed(b"\x00"), id="too short for a head"),
        pytest.param(framed(bytes.fromhex("7fff 0000 00000001 ffff")), id="an unknown api"),
        pytest.param(
            framed(bytes.fromhex("0040 0009 00000001 ffff 00 00000001 00")), id="an unknown version"
        ),
        pytest.param(encode_request(MetadataRequest(), 13, 1, None), id="an api that is not served"),
        pytest.param(encode_request(unregister(1), 0, 1, None)[:-1] + b"\1", id="a body that does not fit"),
        pytest.param(
            framed(bytes.fromhex("0013 0007 00000001 ffff 00 ffffffff0f")), id="an array of 2^32 topics"
        ),
    ],
)
async def test_invalid_bytes_close_only_the_connection_of_their_sender(bad: bytes) -> None:
    async with serving(at_once=True) as served:
        good, evil = served.connect(), served.connect()

        with structlog.testing.capture_logs() as logs:
            await evil.stream.send_all(bad)
            assert await evil.is_closed()

        assert served.listener.closed_for_errors == 1
        assert [line["event"] for line in logs] == ["connection closed"]
        assert logs[0]["why"]
        await good.send(unregister(1), 0, 1)
        assert (await good.response(UNREGISTER, 0))[0] == 1


@settings(max_examples=60, deadline=None)
@given(chunks=st.lists(st.binary(min_size=1, max_size=60), max_size=6))
def test_random_bytes_only_close_the_connection(chunks: list[bytes]) -> None:
    async def main() -> None:
        async with serving(at_once=True) as served:
            noisy, good = served.connect(), served.connect()
            for chunk in chunks:
                try:
                    await noisy.stream.send_all(chunk)
                except trio.BrokenResourceError:
                    break
                await trio.testing.wait_all_tasks_blocked()
            await good.send(unregister(1), 0, 1)
            assert (await good.response(UNREGISTER, 0))[0] == 1

    with structlog.testing.capture_logs():
        trio.run(main)


async def test_truncated_frame_ends_the_connection_without_a_warning() -> None:
    async with serving() as served:
        client = served.connect()
        await client.stream.send_all(encode_request(unregister(1), 0, 1, None)[:-1])
        await client.stream.send_eof()

        assert await client.is_closed()
        await settled(lambda: served.listener.connections == 0)
        assert served.service.calls == []


async def test_service_is_told_of_a_disconnect_and_may_still_respond() -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(1), 0, 1)
        await client.send(unregister(2), 0, 2)
        await settled(lambda: len(served.service.calls) == 2)
        gone = []
        for call in served.service.calls:
            call.on_gone = lambda call=call: gone.append(call.correlation_id)  # type: ignore[misc]
        respond(served.service.calls[1])
        assert [call.connected() for call in served.service.calls] == [True, True]

        await client.stream.aclose()
        await settled(lambda: served.listener.connections == 0)

        assert (gone, [call.connected() for call in served.service.calls]) == ([1], [False, False])
        respond(served.service.calls[0])


async def test_second_response_to_a_call_is_an_error() -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(1), 0, 1)
        await settled(lambda: len(served.service.calls) == 1)
        call = served.service.calls[0]
        respond(call)

        with pytest.raises(InvariantViolated, match="second response"):
            call.reject(ErrorCode.not_controller, "too late")


async def test_unencodable_response_becomes_unknown_server_error() -> None:
    """One odd value must not end the node that meets it, and then the next leader that meets it."""
    async with serving() as served:
        client = served.connect()
        await client.send(CreateTopicsRequest(), 7, 1)
        await client.send(unregister(1), 0, 2)
        await settled(lambda: len(served.service.calls) == 2)
        with structlog.testing.capture_logs() as logs:
            served.service.calls[0].respond(
                CreateTopicsResponse(topics=(CreatableTopicResult(name="n" * 40_000),))
            )
            served.service.calls[1].respond(UnregisterBrokerResponse(throttle_time_ms="soon"))  # type: ignore[arg-type]

        assert await client.response(CreateTopicsRequest.api_key, 7) == (1, CreateTopicsResponse())
        _, refused = await client.response(UNREGISTER, 0)
        assert refused.error_code is ErrorCode.unknown_server_error
        assert [line["event"] for line in logs] == ["a response could not be encoded"] * 2


async def test_rejection_uses_the_response_class_of_its_api() -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(9), 0, 1)
        await settled(lambda: len(served.service.calls) == 1)
        served.service.calls[0].reject(ErrorCode.broker_id_not_registered, "broker 9 is not registered")

        assert (await client.response(UNREGISTER, 0))[1] == UnregisterBrokerResponse(
            error_code=ErrorCode.broker_id_not_registered, error_message="broker 9 is not registered"
        )


async def test_relayed_response_is_sent_without_decoding() -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(9), 0, 3)
        await settled(lambda: len(served.service.calls) == 1)
        served.service.calls[0].relay_response(b"\0\0\0\3whatever")

        assert await client.frame() == b"\0\0\0\3whatever"


async def test_excess_connections_are_closed_with_one_warning() -> None:
    async with serving(connections=2, at_once=True) as served:
        kept = [served.connect(), served.connect()]
        with structlog.testing.capture_logs() as logs:
            for _ in range(3):
                assert await served.connect().is_closed()

        assert served.listener.closed_at_limit == 3
        assert [(line["event"], line["limit"]) for line in logs] == [
            ("too many connections; new ones are closed", 2)
        ]
        await kept[0].stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        replacement = served.connect()
        await replacement.send(unregister(1), 0, 1)
        assert (await replacement.response(UNREGISTER, 0))[0] == 1


async def test_idle_connections_are_closed_and_busy_ones_are_kept(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(idle_ms=10_000, at_once=True) as served:
        busy, silent = served.connect(), served.connect()
        await silent.stream.send_all(b"\0\0")  # half a length: a client that trickles is silent too
        for number in range(8):
            await trio.sleep(2)
            await busy.send(unregister(1), 0, number)
            await busy.response(UNREGISTER, 0)

        assert served.listener.connections == 1
        assert await silent.is_closed()


async def test_client_that_never_reads_is_disconnected(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(idle_ms=10_000, at_once=True) as served:
        client = served.connect()

        async def never_sent() -> None:
            await trio.sleep_forever()

        client.server_side.send_stream.send_all_hook = never_sent
        await client.send(unregister(1), 0, 1)
        await trio.sleep(9)
        assert served.listener.connections == 1
        await trio.sleep(3)

        assert served.listener.connections == 0


async def test_stop_sends_pending_responses_and_reads_no_more_requests() -> None:
    async with serving() as served:
        client, idle = served.connect(), served.connect()
        await client.send(unregister(1), 0, 1)
        await settled(lambda: len(served.service.calls) == 1)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(served.listener.stop, 60_000)
            assert await idle.is_closed()
            await idle.stream.aclose()
            await client.send(unregister(2), 0, 2)
            await settled(lambda: len(served.service.calls) == 1)
            respond(served.service.calls[0])
            assert (await client.response(UNREGISTER, 0))[0] == 1
            assert await client.is_closed()
            await client.stream.aclose()

        assert served.source.closed
        assert served.listener.connections == 0


async def test_stop_waits_no_longer_than_its_timeout(autojump_clock: trio.testing.MockClock) -> None:
    async with serving() as served:
        client = served.connect()
        await client.send(unregister(1), 0, 1)
        await settled(lambda: len(served.service.calls) == 1)
        began = trio.current_time()

        with structlog.testing.capture_logs() as logs:
            await served.listener.stop(2_000)
            assert await client.is_closed()

        assert trio.current_time() - began == pytest.approx(2)
        assert [line["event"] for line in logs] == ["the listener stopped with requests in progress"]


async def test_stopping_an_idle_listener_is_immediate(autojump_clock: trio.testing.MockClock) -> None:
    async with serving() as served:
        began = trio.current_time()
        await served.listener.stop(60_000)

        assert trio.current_time() == began


async def test_accepting_continues_after_running_out_of_descriptors(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with serving(at_once=True) as served:
        with structlog.testing.capture_logs() as logs:
            served.source.fail(OSError(errno.EMFILE, "Too many open files"))
            client = served.connect()
            await client.send(unregister(1), 0, 1)

            assert (await client.response(UNREGISTER, 0))[0] == 1
        assert [line["event"] for line in logs] == ["cannot accept connections"]


class NameSecurity:
    """A security step that reads a name from the stream, as SASL would."""

    async def authenticate(
        self, stream: trio.abc.Stream, buffer: FrameBuffer, _: Service
    ) -> AuthenticatedStream:
        while (name := buffer.next_frame()) is None:
            if not (data := await stream.receive_some(1_000)):
                raise trio.BrokenResourceError
            buffer.feed(data)
        if name == b"mallory":
            raise RemoteProtocolError("mallory is unknown")
        return AuthenticatedStream(stream, f"User:{name.decode()}")


async def test_security_step_sets_the_principal_of_requests() -> None:
    async with serving(security=NameSecurity(), at_once=True) as served:
        client = served.connect()
        await client.stream.send_all(framed(b"alice") + encode_request(unregister(1), 0, 1, None))

        assert (await client.response(UNREGISTER, 0))[0] == 1
        assert served.service.calls[0].principal == "User:alice"


async def test_failed_authentication_closes_the_connection_and_is_logged() -> None:
    async with serving(security=NameSecurity()) as served:
        client = served.connect()
        with structlog.testing.capture_logs() as logs:
            await client.stream.send_all(framed(b"mallory"))
            assert await client.is_closed()

        assert logs[0]["why"] == "mallory is unknown"


async def test_unfinished_authentication_times_out(autojump_clock: trio.testing.MockClock) -> None:
    async with serving(security=NameSecurity(), authentication_ms=3_000) as served:
        client = served.connect()
        with structlog.testing.capture_logs() as logs:
            assert await client.is_closed()

        assert trio.current_time() >= 3
        assert logs[0]["why"] == "authentication timed out"


async def test_disconnect_during_authentication_is_not_counted_as_an_error() -> None:
    async with serving(security=NameSecurity()) as served:
        client = served.connect()
        await client.stream.aclose()
        await settled(lambda: served.listener.connections == 0)
        assert served.listener.closed_for_errors == 0


async def test_fatal_error_of_the_service_ends_the_listener() -> None:
    """A core that stepped halfway must not be asked again: failing is the only safe end."""

    class Broken(RecordingService):
        def handle(self, call: Call) -> None:
            raise InvariantViolated("the disk is behind")

    source = MemorySource()
    with pytest.RaisesGroup(InvariantViolated, flatten_subgroups=True):
        async with trio.open_nursery() as nursery:
            await nursery.start(Listener("X", Broken()).serve, [source])
            await source.connect().send(unregister(1), 0, 1)
            await trio.sleep_forever()


async def test_response_is_written_to_the_socket_in_the_turn_that_made_it() -> None:
    async with serving() as served:
        client = served.source.connect_over_socket()
        await client.send(unregister(1), 0, 1)
        await settled(lambda: len(served.service.calls) == 1)
        respond(served.service.calls[0])

        assert len(os.read(client.stream.socket.fileno(), 1_000)) > 4  # no task has run since
        await client.stream.aclose()


@pytest.mark.parametrize("pipelined", [1, 2, 256])
async def test_responses_on_a_full_socket_are_not_interleaved(pipelined: int) -> None:
    """The first ones fill the socket; the later ones wait until the last byte of those has left."""
    async with serving(pipelined=pipelined) as served:
        client = served.source.connect_over_socket(4_608)
        sizes = [30_000, 3, 20_000, 20_000, 5, 30_000, 7]
        received = []
        async with trio.open_nursery() as nursery:

            async def ask() -> None:
                for number in range(len(sizes)):
                    await client.send(unregister(number), 0, number)

            async def respond_to_all() -> None:
                for number, size in enumerate(sizes):
                    while len(served.service.calls) <= number:
                        await trio.lowlevel.checkpoint()
                    served.service.calls[number].respond(UnregisterBrokerResponse(error_message="e" * size))

            nursery.start_soon(ask)
            nursery.start_soon(respond_to_all)
            for _ in sizes:
                _, found = await client.response(UNREGISTER, 0)
                received.append(len(found.error_message))
        await client.stream.aclose()

        assert received == sizes


async def test_reading_from_a_socket_resumes_below_the_pipelining_limit() -> None:
    async with serving(pipelined=1) as served:
        client = served.source.connect_over_socket()
        for number in range(3):
            await client.send(unregister(number), 0, number)
            await trio.testing.wait_all_tasks_blocked()
        for number in range(3):
            await settled(lambda number=number: len(served.service.calls) == number + 1)  # type: ignore[misc]
            respond(served.service.calls[number])
        await client.stream.aclose()


async def test_responses_to_a_burst_are_written_to_the_socket_at_once(
    monkeypatch: pytest.MonkeyPatch, mock_clock: trio.abc.Clock
) -> None:
    writes = []
    write = os.write
    monkeypatch.setattr(os, "write", lambda *said: writes.append(None) or write(*said))
    async with serving(at_once=True) as served:
        client = served.source.connect_over_socket()
        await client.stream.send_all(b"".join(encode_request(unregister(n), 0, n, None) for n in range(20)))
        assert [(await client.response(UNREGISTER, 0))[0] for _ in range(20)] == list(range(20))
        assert writes == []  # a burst is the writer's
        await client.send(unregister(1), 0, 20)
        await client.response(UNREGISTER, 0)
        assert len(writes) == 1
        await client.stream.aclose()


async def test_listener_serves_requests_over_tcp() -> None:
    service = RecordingService(at_once=True)
    listener = Listener("CONTROLLER", service)
    sources = await trio.open_tcp_listeners(0, host="127.0.0.1")
    port = sources[0].socket.getsockname()[1]
    async with trio.open_nursery() as nursery:
        await nursery.start(listener.serve, sources)
        client = Client(await trio.open_tcp_stream("127.0.0.1", port))
        await client.send(unregister(1), 0, 1)
        assert (await client.response(UNREGISTER, 0))[0] == 1
        assert service.calls[0].client_host == "127.0.0.1"
        nursery.start_soon(listener.stop, 10_000)
        assert await client.is_closed()
        await client.stream.aclose()
    with pytest.raises(OSError, match="all attempts to connect"):
        await trio.open_tcp_stream("127.0.0.1", port)
