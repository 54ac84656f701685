"""One connection: connecting, version negotiation, and requests, each of which ends exactly once."""

import errno
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import pytest
import trio
import trio.testing

from quorate.metadata.ids import ZERO_UUID
from quorate.metadata.protocol.brokers import UnregisterBrokerRequest, UnregisterBrokerResponse
from quorate.metadata.protocol.cluster import ApiVersion, ApiVersionsRequest, ApiVersionsResponse
from quorate.metadata.protocol.features import UpdateFeaturesRequest
from quorate.metadata.protocol.raft import RemoveRaftVoterRequest
from quorate.metadata.protocol.sasl import SaslAuthenticateRequest
from quorate.metadata.protocol.table import (
    API_VERSIONS,
    decode_request,
    encode_response,
    offered,
    unsupported_api_versions,
)
from quorate.network.addresses import Address
from quorate.network.connection import (
    MAX_IN_FLIGHT,
    CallFailed,
    ConnectFailed,
    Connection,
    Failure,
    FailureKind,
    SecuredStream,
    connect,
    negotiate,
)
from tests.network.names import NAME, Names, names
from tests.network.streams import Client, socket_pair

__all__ = ["names"]

ADDRESS = Address("node.example", 9092)
UNREGISTER = UnregisterBrokerRequest.api_key
OFFER = ApiVersionsResponse(
    api_keys=(*offered({API_VERSIONS, UNREGISTER}), ApiVersion(api_key=57, min_version=0, max_version=0))
)


class Peer:
    """The other side of a connection, played by the test."""

    def __init__(self, ends: tuple[Any, Any] | None = None) -> None:
        self.ours, theirs = ends or trio.testing.memory_stream_pair()
        self._client = Client(theirs)
        self.stream = theirs

    async def request(self) -> Any:
        frame = await self._client.frame()
        assert frame is not None
        return decode_request(frame)

    async def respond(self, api_key: int, version: int, correlation_id: int, value: Any) -> None:
        await self.stream.send_all(encode_response(api_key, version, correlation_id, value))

    async def offer(self) -> None:
        """Responds to the first ApiVersions."""
        asked = await self.request()
        assert asked.api_key == API_VERSIONS
        await self.respond(API_VERSIONS, asked.api_version, asked.correlation_id, OFFER)


@asynccontextmanager
async def connected(ends: tuple[Any, Any] | None = None) -> AsyncIterator[tuple[Connection, Peer]]:
    peer = Peer(ends)
    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(peer.offer)
            connection = await negotiate(peer.ours, ADDRESS)
            nursery.start_soon(connection.run)
            yield connection, peer
            connection.close()
    finally:
        await trio.aclose_forcefully(peer.stream)


def unregister(broker_id: int) -> UnregisterBrokerRequest:
    return UnregisterBrokerRequest(broker_id=broker_id)


def done(text: str) -> UnregisterBrokerResponse:
    return UnregisterBrokerResponse(error_message=text)


async def never_written() -> None:
    await trio.sleep_forever()


# --- opening --------------------------------------------------------------------------------------------


async def test_negotiation_sends_the_client_id_and_learns_the_versions() -> None:
    peer = Peer()
    async with trio.open_nursery() as nursery:

        async def play() -> None:
            asked = await peer.request()
            assert (asked.api_key, asked.api_version, asked.client_id) == (API_VERSIONS, 5, "me")
            assert asked.body.client_software_name == "quorate"
            assert asked.body.client_software_version
            await peer.respond(API_VERSIONS, 5, asked.correlation_id, OFFER)

        nursery.start_soon(play)
        connection = await negotiate(peer.ours, ADDRESS, client_id="me")

    assert connection.peer == OFFER
    assert connection.version_of(UNREGISTER) == 0
    assert connection.version_of(57) == 0  # the peer's newest, ours is newer
    assert connection.version_of(55) is None


@pytest.mark.parametrize("theirs", [0, 2, 3, 4])
async def test_negotiation_retries_in_the_version_of_an_older_node(theirs: int) -> None:
    peer = Peer()
    versions = []
    async with trio.open_nursery() as nursery:

        async def play() -> None:
            while not versions or versions[-1] > theirs:
                asked = await peer.request()
                versions.append(asked.api_version)
                if asked.api_version > theirs:
                    own = ApiVersion(api_key=API_VERSIONS, min_version=0, max_version=theirs)
                    refused = ApiVersionsResponse(
                        error_code=unsupported_api_versions().error_code, api_keys=(own,)
                    )
                    await peer.respond(API_VERSIONS, 0, asked.correlation_id, refused)
                else:
                    await peer.respond(API_VERSIONS, asked.api_version, asked.correlation_id, OFFER)

        nursery.start_soon(play)
        connection = await negotiate(peer.ours, ADDRESS)

    assert versions == [5, theirs]
    assert connection.peer.api_keys == OFFER.api_keys


@pytest.mark.parametrize(
    ("said", "kind", "told"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n", FailureKind.NOT_KAFKA, "HTTP response"),
        (b"\x15\x03\x03\x00\x02\x02\x46", FailureKind.NOT_KAFKA, "expects TLS"),
        (b"SSH-2.0-OpenSSH_9.6\r\n", FailureKind.NOT_KAFKA, "SSH"),
        (b"\0\0\0\x08\0\0\0\0rubb", FailureKind.NOT_KAFKA, "ApiVersionsResponse"),
        (b"\0\0\0\x08\0\0\0\7rubb", FailureKind.NOT_KAFKA, "has the correlation id 7"),
        (b"", FailureKind.RESET, "closed the connection before it responded"),
    ],
)
async def test_negotiation_classifies_peers_that_are_not_kafka_nodes(
    said: bytes, kind: FailureKind, told: str
) -> None:
    peer = Peer()
    await peer.stream.send_all(said)
    await peer.stream.send_eof()

    with pytest.raises(ConnectFailed) as caught:
        await negotiate(peer.ours, ADDRESS)

    assert caught.value.failure.kind is kind
    assert not caught.value.failure.written
    assert "node.example:9092" in str(caught.value)
    assert told in str(caught.value)
    with pytest.raises(trio.ClosedResourceError):
        await peer.ours.send_all(b"the stream is closed")


async def test_connect_reports_a_closed_port_as_refused() -> None:
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        address = Address("127.0.0.1", holder.getsockname()[1])

        with pytest.raises(ConnectFailed) as caught:
            await connect(address, timeout_ms=60_000)

    assert caught.value.failure.kind is FailureKind.REFUSED
    assert f"cannot connect to {address}: the connection was refused" in str(caught.value)


class NoNames(trio.abc.HostnameResolver):
    async def getaddrinfo(self, *_: Any, **__: Any) -> Any:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    async def getnameinfo(self, *_: Any, **__: Any) -> Any:
        raise NotImplementedError


async def test_connect_reports_an_unresolvable_name_as_unreachable() -> None:
    trio.socket.set_custom_hostname_resolver(NoNames())

    with pytest.raises(ConnectFailed) as caught:
        await connect(ADDRESS, timeout_ms=60_000)

    assert caught.value.failure.kind is FailureKind.UNREACHABLE
    assert "does not resolve" in str(caught.value)


LOOPBACK = Address("127.0.0.1", 9093)
"""Never dialled: the tests that use it replace `open_tcp_stream`."""


def os_error(number: int) -> OSError:
    return OSError(number, errno.errorcode[number])


@pytest.mark.parametrize(
    ("errors", "kind"),
    [
        ([os_error(errno.ECONNREFUSED)], FailureKind.REFUSED),
        ([os_error(errno.ECONNRESET)], FailureKind.RESET),
        ([os_error(errno.ETIMEDOUT)], FailureKind.TIMED_OUT),
        ([os_error(errno.EHOSTUNREACH)], FailureKind.UNREACHABLE),
        ([os_error(errno.ENETUNREACH), os_error(errno.ECONNREFUSED)], FailureKind.REFUSED),
    ],
)
async def test_connect_reports_the_error_of_the_address_that_got_furthest(
    errors: list[OSError], kind: FailureKind, names: Names, monkeypatch: pytest.MonkeyPatch
) -> None:
    names.serve(*errors)

    async def fail(host: str, port: int) -> trio.SocketStream:
        raise names.hosts[host]

    monkeypatch.setattr("quorate.network.hosts.open_tcp_stream", fail)

    with pytest.raises(ConnectFailed) as caught:
        await connect(Address(NAME, 9093), timeout_ms=60_000)

    assert caught.value.failure.kind is kind
    assert "None" not in str(caught.value)


async def test_connect_timeout_tells_whether_the_connection_was_accepted(
    monkeypatch: pytest.MonkeyPatch, autojump_clock: trio.testing.MockClock
) -> None:
    peer = Peer()

    async def accepted(host: str, port: int) -> Any:
        return peer.ours

    async def silent(host: str, port: int) -> Any:
        await trio.sleep_forever()

    told = []
    for behaviour in (accepted, silent):
        monkeypatch.setattr("quorate.network.hosts.open_tcp_stream", behaviour)
        with pytest.raises(ConnectFailed) as caught:
            await connect(LOOPBACK, timeout_ms=1_500)
        assert caught.value.failure.kind is FailureKind.TIMED_OUT
        told.append(str(caught.value))

    assert "did not respond within 1500 ms" in told[0]
    assert "did not accept a connection within 1500 ms" in told[1]
    assert trio.current_time() == pytest.approx(3, abs=0.1)


# --- speaking -------------------------------------------------------------------------------------------


async def test_concurrent_requests_are_matched_to_their_responses() -> None:
    async with connected() as (connection, peer):
        responses: dict[int, Any] = {}

        def keep(broker_id: int) -> Callable[[Any], None]:
            return lambda response: responses.setdefault(broker_id, response)

        for broker_id in (1, 2, 3):
            connection.send(unregister(broker_id), keep(broker_id))
        asked = [await peer.request() for _ in range(3)]
        for request in reversed(asked):
            await peer.respond(UNREGISTER, 0, request.correlation_id, done(str(request.body.broker_id)))
        await trio.testing.wait_all_tasks_blocked()

        assert {key: response.error_message for key, response in responses.items()} == {
            1: "1",
            2: "2",
            3: "3",
        }
        assert connection.in_flight == 0


async def test_call_waits_for_its_response() -> None:
    async with connected() as (connection, peer), trio.open_nursery() as nursery:

        async def play() -> None:
            request = await peer.request()
            await peer.respond(UNREGISTER, 0, request.correlation_id, done("well"))

        nursery.start_soon(play)
        assert await connection.call(unregister(1), 1_000) == done("well")


async def test_response_after_the_timeout_is_dropped(autojump_clock: trio.testing.MockClock) -> None:
    async with connected() as (connection, peer):
        responses: list[Any] = []
        connection.send(unregister(2), responses.append, timeout_ms=5_000)
        request = await peer.request()
        with pytest.raises(CallFailed) as caught:
            await connection.call(unregister(1), 500)
        assert caught.value.failure.kind is FailureKind.TIMED_OUT
        assert caught.value.failure.written
        late = await peer.request()
        await peer.respond(UNREGISTER, 0, late.correlation_id, done("late"))
        await peer.respond(UNREGISTER, 0, request.correlation_id, done("in time"))
        await trio.testing.wait_all_tasks_blocked()

        assert responses == [done("in time")]


async def test_requests_time_out_in_the_order_of_their_deadlines(
    autojump_clock: trio.testing.MockClock,
) -> None:
    async with connected() as (connection, _):
        ended: list[tuple[str, float]] = []
        began = trio.current_time()
        for name, timeout_ms in (("late", 900), ("early", 300), ("middle", 600)):
            connection.send(
                unregister(1),
                lambda _, name=name: ended.append((name, trio.current_time() - began)),  # type: ignore[misc]
                timeout_ms=timeout_ms,
            )
        await trio.sleep(2)

        assert [name for name, _ in ended] == ["early", "middle", "late"]
        assert [at for _, at in ended] == pytest.approx([0.3, 0.6, 0.9], abs=0.01)


async def test_request_that_timed_out_unwritten_is_never_sent(autojump_clock: trio.testing.MockClock) -> None:
    """Its owner was told that it is safe to send it elsewhere."""
    async with connected() as (connection, peer):
        deliver = peer.ours.send_stream.send_all_hook
        peer.ours.send_stream.send_all_hook = never_written_before(1.0, deliver)
        responses: list[Any] = []
        connection.send(unregister(1), responses.append)
        await trio.testing.wait_all_tasks_blocked(0.01)
        connection.send(unregister(2), responses.append, timeout_ms=300)
        connection.send(unregister(3), responses.append)
        await trio.sleep(0.5)

        assert [(response.kind, response.written) for response in responses] == [
            (FailureKind.TIMED_OUT, False)
        ]
        assert [(await peer.request()).body.broker_id for _ in range(2)] == [1, 3]


def never_written_before(seconds: float, deliver: Any) -> Callable[[], Any]:
    async def hook() -> None:
        await trio.sleep(seconds)
        await deliver()

    return hook


async def test_lost_connection_reports_for_each_request_whether_it_was_written() -> None:
    async with connected() as (connection, peer):
        responses: dict[int, Failure] = {}
        connection.send(unregister(1), lambda response: responses.setdefault(1, response))
        await peer.request()
        peer.ours.send_stream.send_all_hook = never_written
        connection.send(unregister(2), lambda response: responses.setdefault(2, response))
        await trio.testing.wait_all_tasks_blocked()
        connection.send(unregister(3), lambda response: responses.setdefault(3, response))
        await peer.stream.aclose()
        await trio.testing.wait_all_tasks_blocked()

        assert {key: (response.kind, response.written) for key, response in responses.items()} == {
            1: (FailureKind.RESET, True),
            2: (FailureKind.RESET, True),  # handed to the socket: a part may have left
            3: (FailureKind.RESET, False),
        }
        assert not connection.is_open
        late: list[Failure] = []
        connection.send(unregister(4), late.append)
        assert [(response.kind, response.written) for response in late] == [(FailureKind.RESET, False)]


async def test_each_request_ends_exactly_once() -> None:
    async with connected() as (connection, peer):
        responses: list[Any] = []
        connection.send(unregister(1), responses.append, timeout_ms=60_000)
        request = await peer.request()
        await peer.respond(UNREGISTER, 0, request.correlation_id, done("first"))
        await peer.respond(UNREGISTER, 0, request.correlation_id, done("again"))
        await peer.stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        connection.close()

        assert responses == [done("first")]


@pytest.mark.parametrize(
    "said",
    [
        encode_response(UNREGISTER, 0, 99, done("never asked")),
        encode_response(UNREGISTER, 0, 1, done("cut"))[:-1] + b"\7",
        b"\0\0\0\2hi",
        b"\xff\xff\xff\xff",
    ],
)
async def test_protocol_violation_of_the_peer_closes_the_connection(said: bytes) -> None:
    async with connected() as (connection, peer):
        responses: list[Any] = []
        connection.send(unregister(1), responses.append)
        await peer.request()
        await peer.stream.send_all(said)
        await trio.testing.wait_all_tasks_blocked()

        (failure,) = responses
        assert (failure.kind, failure.written) == (FailureKind.NOT_KAFKA, True)
        assert "violated the Kafka protocol" in failure.text


async def test_unsolicited_response_after_negotiation_is_a_protocol_violation() -> None:
    peer = Peer()
    unasked = encode_response(UNREGISTER, 0, 1, done("never asked"))

    async def offer_and_more() -> None:
        asked = await peer.request()
        offer = encode_response(API_VERSIONS, asked.api_version, asked.correlation_id, OFFER)
        await peer.stream.send_all(offer + unasked)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(offer_and_more)
        connection = await negotiate(peer.ours, ADDRESS)
        assert (await connection.run()).kind is FailureKind.NOT_KAFKA


async def test_request_that_the_peer_does_not_support_is_not_sent() -> None:
    async with connected() as (connection, peer):
        responses: list[Any] = []
        connection.send(RemoveRaftVoterRequest(voter_id=1, voter_directory_id=ZERO_UUID), responses.append)
        connection.send(UpdateFeaturesRequest(validate_only=True), responses.append)
        connection.send(ApiVersionsRequest(), lambda _: None)

        assert [(response.kind, response.written) for response in responses] == [
            (FailureKind.UNSUPPORTED_VERSION, False)
        ] * 2
        assert "does not offer RemoveRaftVoter" in responses[0].text
        assert responses[0].text.endswith("The node has another role or an older release; use another node")
        assert "validate_only" in responses[1].text
        assert (await peer.request()).api_key == API_VERSIONS


async def test_request_above_the_in_flight_limit_fails() -> None:
    async with connected() as (connection, peer):
        responses: list[Any] = []
        for number in range(MAX_IN_FLIGHT + 1):
            connection.send(unregister(number), responses.append)
        assert [(response.kind, response.written) for response in responses] == [
            (FailureKind.TOO_MANY, False)
        ]

        request = await peer.request()
        await peer.respond(UNREGISTER, 0, request.correlation_id, done("one"))
        await trio.testing.wait_all_tasks_blocked()
        connection.send(unregister(0), responses.append)

        assert responses[1:] == [done("one")]


async def test_run_returns_the_reason_for_its_end() -> None:
    for end, kind in (("ours", FailureKind.CLOSED), ("theirs", FailureKind.RESET)):
        peer = Peer()
        reasons = []
        async with trio.open_nursery() as nursery:
            nursery.start_soon(peer.offer)
            connection = await negotiate(peer.ours, ADDRESS)

            async def run(connection: Connection = connection, reasons: list[Failure] = reasons) -> None:
                reasons.append(await connection.run())

            nursery.start_soon(run)
            await trio.testing.wait_all_tasks_blocked()
            if end == "ours":
                connection.close()
            else:
                await peer.stream.aclose()

        assert [reason.kind for reason in reasons] == [kind]


async def test_cancelled_connection_fails_its_requests_in_flight() -> None:
    peer = Peer()
    responses: list[Any] = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(peer.offer)
        connection = await negotiate(peer.ours, ADDRESS)
        nursery.start_soon(connection.run)
        connection.send(unregister(1), responses.append)
        await peer.request()
        nursery.cancel_scope.cancel()

    assert [(response.kind, response.written) for response in responses] == [(FailureKind.CLOSED, True)]


# --- on a socket of the kernel, where a request is written in the turn that sends it ---------------------


def long_request(length: int) -> ApiVersionsRequest:
    return ApiVersionsRequest(client_software_name="n" * length)


async def test_request_is_written_at_once_if_the_socket_accepts_it() -> None:
    async with connected(socket_pair()) as (connection, peer):
        responses: list[Any] = []
        connection.send(unregister(1), responses.append)
        connection.close()  # no task has run since

        assert (await peer.request()).body == unregister(1)
        assert [(response.kind, response.written) for response in responses] == [(FailureKind.CLOSED, True)]


async def test_requests_on_a_full_socket_are_not_interleaved() -> None:
    """The first ones fill the socket; the later ones must wait until the last byte of those has left."""
    async with connected(socket_pair(4_608)) as (connection, peer):
        for number in range(20):
            connection.send(long_request(30_000 - number), lambda _: None)
            await trio.testing.wait_all_tasks_blocked()
        received = []
        for number in range(20):
            received.append(len((await peer.request()).body.client_software_name))
            connection.send(unregister(number), lambda _: None)  # whenever there is room again
        after = [(await peer.request()).body for _ in range(20)]

        assert received == [30_000 - number for number in range(20)]
        assert after == [unregister(number) for number in range(20)]


async def test_partly_written_request_is_completed(autojump_clock: trio.testing.MockClock) -> None:
    """Even after its timeout: the other side has half a frame and waits for the rest."""
    async with connected(socket_pair(4_608)) as (connection, peer):
        responses: list[Any] = []
        connection.send(long_request(30_000), responses.append, timeout_ms=100)
        connection.send(long_request(20_000), responses.append, timeout_ms=100)
        connection.send(unregister(1), responses.append)
        await trio.sleep(1)

        assert [response.kind for response in responses] == [FailureKind.TIMED_OUT] * 2
        sent = [response.written for response in responses]
        bodies = [(await peer.request()).body for _ in range(sent.count(True) + 1)]
        assert sent[0]
        assert bodies[0] == long_request(30_000)
        assert bodies[-1] == unregister(1)


class Authenticated:
    """A SASL session that is due for reauthentication at once."""

    async def handshake(self, stream: Any, _buffer: Any, _address: Address) -> SecuredStream:
        return SecuredStream(stream, renew_after_ms=1, is_authenticated=True)

    async def renew(self, call: Any, _address: Address) -> int:
        await call(SaslAuthenticateRequest(auth_bytes=b""))
        return 0


async def respond_without_body(peer: Peer) -> None:
    request = await peer.request()
    await peer.stream.send_all((4).to_bytes(4) + request.correlation_id.to_bytes(4))


async def test_malformed_api_versions_after_sasl_is_an_authentication_failure() -> None:
    peer = Peer()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(respond_without_body, peer)
        with pytest.raises(ConnectFailed, match="authentication to"):
            await negotiate(peer.ours, ADDRESS, security=Authenticated())


async def test_malformed_response_in_reauthentication_is_an_authentication_failure() -> None:
    peer = Peer()

    async def serve() -> None:
        request = await peer.request()
        offer = ApiVersionsResponse(api_keys=offered({UNREGISTER, SaslAuthenticateRequest.api_key}))
        await peer.respond(API_VERSIONS, request.api_version, request.correlation_id, offer)
        await respond_without_body(peer)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        connection = await negotiate(peer.ours, ADDRESS, security=Authenticated())
        await connection.run()
    with pytest.raises(CallFailed, match="authentication to"):
        await connection.call(unregister(1), 1000)
