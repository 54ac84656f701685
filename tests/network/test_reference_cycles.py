"""No way of ending a Kafka protocol connection leaves a reference cycle, in the client or in the listener."""

import contextlib
import socket

import attrs
import pytest
import trio

from quorate.metadata import system
from quorate.metadata.protocol.brokers import UnregisterBrokerResponse
from quorate.metadata.protocol.sizes import LARGE_REQUEST_BYTES
from quorate.network.addresses import Address, SecurityProtocol
from quorate.network.background import background_tasks
from quorate.network.binding import listen
from quorate.network.cluster_client import NoResponse, open_client
from quorate.network.connection import CallFailed, ConnectFailed, FailureKind, connect, negotiate
from quorate.network.connection_limits import ConnectionLimiter, Limits
from quorate.network.listener import Listener
from quorate.network.security.client_authentication import ClientAuthenticator
from quorate.network.security.jaas import PLAIN, LoginEntry
from quorate.network.security.listener_security import ListenerSecurity
from quorate.network.security.settings import (
    ClientSettings,
    SaslClientSettings,
    StoreSource,
    TlsSettings,
)
from tests.network.listener_rig import RecordingService, unregister
from tests.network.security.fake_credentials import FakeCredentials
from tests.network.security.secured_listener import sasl
from tests.rigs.cycles import cyclic_garbage, reset_on_close
from tests.rigs.secured import Certificates
from tests.rigs.waiting import until

PATIENCE_MS = 60_000


@pytest.fixture(scope="module")
def stores(tmp_path_factory):
    """The server's certificate, its authority, and another authority."""
    ours, other = (Certificates(tmp_path_factory.mktemp("certificates")) for _ in range(2))
    paths = ours.issue("node.pem", "127.0.0.1"), ours.authority, other.authority
    return [StoreSource(path=path) for path in paths]


class Server:
    def __init__(self, protocol, stores, port):
        identity, authority, other_authority = stores
        self.has_tls, self.has_sasl = "SSL" in protocol.name, "SASL" in protocol.name
        settings = sasl(protocol, max_session_ms={"PLAIN": 3_600_000})
        settings = attrs.evolve(
            settings,
            failure_delay_ms=0,
            sasl=settings.sasl if self.has_sasl else None,
            tls=TlsSettings(identity=identity) if self.has_tls else None,
        )
        self.address = Address("127.0.0.1", port)
        self.service = RecordingService()
        self.limiter = ConnectionLimiter(Limits())
        security = ListenerSecurity(settings, FakeCredentials(), wall_ms=lambda: 0)
        self.listener = Listener("EXTERNAL", self.service, security=security, limiter=self.limiter)
        self.security = self._client_security(authority, "secret")
        self.wrong_security = self._client_security(authority if self.has_sasl else other_authority, "guess")

    def _client_security(self, trusted, password):
        entry = LoginEntry(PLAIN, {"username": "alice", "password": password})
        return ClientAuthenticator(
            ClientSettings(
                tls=TlsSettings(trusted=trusted) if self.has_tls else None,
                sasl=SaslClientSettings(mechanism="PLAIN", login=entry) if self.has_sasl else None,
            )
        )

    @contextlib.asynccontextmanager
    async def connected(self):
        """Yields both ends of a connection with a pending request, and then waits until it has ended."""
        client = await connect(self.address, timeout_ms=PATIENCE_MS, security=self.security)
        async with background_tasks() as tasks:
            tasks.start_soon(client.run)
            client.send(unregister(1), lambda _: client.close())
            await until(lambda: self.service.calls)
            yield client, next(iter(self.listener._connections))
            await client.out_of_use.wait()


def tcp_stream(end):
    return getattr(end._stream, "_transport", end._stream)


async def client_closes(server):
    async with server.connected() as (client, _):
        client.close()


async def client_resets(server):
    async with server.connected() as (client, _):
        reset_on_close(tcp_stream(client))
        client._stream = tcp_stream(client)  # without TLS's close_notify
        client.close()


async def client_resets_during_a_response(server):
    async with server.connected() as (client, _):
        server.service.calls[0].respond(UnregisterBrokerResponse(error_message="x" * 30_000))
        reset_on_close(tcp_stream(client))
        client.close()


async def server_closes(server):
    async with server.connected() as (_, accepted):
        accepted.close()


async def server_resets(server):
    async with server.connected() as (_, accepted):
        reset_on_close(tcp_stream(accepted))
        accepted._stream = tcp_stream(accepted)
        accepted.close()


async def client_exceeds_a_limit(server):
    async with server.connected() as (_, accepted):
        accepted.cut("it does not read its responses")


async def invalid_request(server):
    async with server.connected() as (client, _):
        await client._stream.send_all(b"\0\0\0\2hi")


async def invalid_large_request(server):
    size = LARGE_REQUEST_BYTES + 1
    async with server.connected() as (client, _):
        await client._stream.send_all(size.to_bytes(4, "big") + b"\x7f" * size)


async def invalid_response(server):
    async with server.connected() as (_, accepted):
        await accepted._stream.send_all(b"\0\0\0\2hi")


async def corrupt_stream(server):
    async with server.connected() as (client, _):
        await tcp_stream(client).send_all(b"\xff" * 64)


async def request_times_out(server):
    async with server.connected() as (client, _):
        client.send(
            unregister(2), lambda _: client.close(), timeout_ms=1, on_arriving=lambda _: client.close()
        )


async def caller_raises(server):
    with contextlib.suppress(CallFailed):
        async with server.connected() as (client, _):
            await client.call(unregister(2), 1)


async def caller_is_cancelled(server):
    with trio.CancelScope() as scope:
        async with server.connected():
            scope.cancel()


async def cluster_client_gives_up(server):
    with contextlib.suppress(NoResponse):
        async with open_client([server.address], security=server.security) as client:
            await client.call_at(server.address, unregister(1), 20)


async def wrong_credentials(server):
    with contextlib.suppress(ConnectFailed):
        await (
            await connect(server.address, timeout_ms=PATIENCE_MS, security=server.wrong_security)
        ).discard()


async def wrong_host_name(server):
    with contextlib.suppress(ConnectFailed):
        stream = await trio.open_tcp_stream(server.address.host, server.address.port)
        await (await negotiate(stream, Address("other.example", 1), security=server.security)).discard()


async def wrong_node(server):
    def check(_):
        return ConnectFailed(FailureKind.WRONG_REPLICA, "another node")

    with contextlib.suppress(ConnectFailed):
        await connect(server.address, timeout_ms=PATIENCE_MS, security=server.security, check=check)


async def reset_in_the_handshake(server):
    async with await trio.open_tcp_stream(server.address.host, server.address.port) as stream:
        await until(lambda: server.listener.connections)
        reset_on_close(stream)


async def invalid_handshake(server):
    async with await trio.open_tcp_stream(server.address.host, server.address.port) as stream:
        await stream.send_all(b"GET / HTTP/1.1\r\n\r\n")
        await stream.receive_some()


async def refused_or_unanswered(server):
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        for _ in range(2):
            with contextlib.suppress(ConnectFailed):
                await connect(Address(*port.getsockname()), timeout_ms=10, security=server.security)
            port.listen()


ENDINGS = [
    client_closes, client_resets, client_resets_during_a_response, server_closes, server_resets,
    client_exceeds_a_limit, invalid_request, invalid_large_request, invalid_response, corrupt_stream,
    request_times_out, caller_raises, caller_is_cancelled, cluster_client_gives_up, wrong_credentials, wrong_node,
    wrong_host_name, reset_in_the_handshake, invalid_handshake, refused_or_unanswered,
]  # fmt: skip


@pytest.mark.sampled(11)
@pytest.mark.parametrize("ending", ENDINGS)
@pytest.mark.parametrize(
    ("protocol", "uses_poller"),
    [*((protocol, True) for protocol in SecurityProtocol), (SecurityProtocol.SASL_SSL, False)],
)
async def test_an_ended_connection_leaves_no_cycle(
    protocol, uses_poller, ending, stores, nursery, monkeypatch
):
    if not uses_poller:
        monkeypatch.setattr(system, "has_epoll", lambda: False)
    sources = await listen(Address("127.0.0.1", 0))
    server = Server(protocol, stores, sources[0].socket.getsockname()[1])
    await nursery.start(server.listener.serve, sources)

    async def end_a_connection():
        await ending(server)
        await until(lambda: not server.listener.connections)
        server.service.calls.clear()

    garbage = await cyclic_garbage(end_a_connection)
    assert not garbage, str(garbage)


async def test_a_cancellation_that_coincides_with_a_refusal_leaves_no_cycle():
    async def attempt(address):
        with contextlib.suppress(ConnectFailed):
            await connect(address, timeout_ms=60_000)

    async def cancel_at_each_step():
        with socket.socket() as port:
            port.bind(("127.0.0.1", 0))
            for steps in range(20):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(attempt, Address(*port.getsockname()))
                    for _ in range(steps):
                        await trio.lowlevel.checkpoint()
                    nursery.cancel_scope.cancel()

    garbage = await cyclic_garbage(cancel_at_each_step)
    assert not garbage, str(garbage)
