"""No way of ending a ZooKeeper client's connection leaves a reference cycle, which a busy leader would never free."""

import contextlib
import ssl
from functools import partial

import pytest
import trio
from kazoo.protocol import serialization as kazoo
from puresasl.client import SASLClient

from quorate.ensemble.config.sasl_keys import JAAS_FILE
from quorate.network.security.tls_stream import TlsStream
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import SessionState, ZooKeeperError
from tests.ensemble.cluster import members
from tests.ensemble.tls_stores import CA, stores
from tests.rigs.cycles import cyclic_garbage, reset_on_close
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import RawClient
from tests.rigs.zookeeper_requests import create, sasl


class Server:
    def __init__(self, running, metrics_port, *, has_tls, has_sasl):
        self.running = running
        self.metrics_port = metrics_port
        self._tls = ssl.create_default_context(cadata=CA.pem) if has_tls else None
        self._has_sasl = has_sasl
        self._sasl_clients = []  # kept alive, because that library has cycles of its own

    async def open(self):
        return await trio.open_tcp_stream("127.0.0.1", self.running.address.port)

    @contextlib.asynccontextmanager
    async def session(self, **options):
        """Yields a client with a watch, and its TCP stream."""
        async with await self.open() as tcp:
            stream = tcp
            if self._tls is not None:
                stream = TlsStream(tcp, self._tls, server_hostname="127.0.0.1")
                await stream.do_handshake()
            client = RawClient(stream)
            assert await client.connect(**{"timeout_ms": 40_000, **options})
            if self._has_sasl:
                await self._authenticate(client)
            await client.do(kazoo.Exists("/", print))
            yield client, tcp

    async def _authenticate(self, client):
        sasl_client = SASLClient("zk-sasl-md5", "zookeeper", "DIGEST-MD5", username="bob", password="secret")
        self._sasl_clients.append(sasl_client)
        challenge = (await client.call(sasl(b""))).read().buffer()
        await client.do(sasl(sasl_client.process(challenge)))

    async def until_connections(self, count):
        await until(lambda: self.running.ports.connections == count)


async def closes_the_session(server):
    async with server.session() as (client, _):
        await client.do(kazoo.Close())


async def closes_the_socket(server):
    async with server.session():
        pass


async def resets(server):
    async with server.session() as (_, tcp):
        reset_on_close(tcp)


async def resets_with_pending_writes(server):
    async with server.session() as (client, tcp):
        for xid in range(1, 20):
            await client.send(xid, create("/pending"))
        reset_on_close(tcp)


async def resets_with_unread_responses(server):
    async with server.session() as (client, tcp):
        for xid in range(1, 20):
            await client.send(xid, kazoo.GetData("/large", None))
        await client.receive()
        reset_on_close(tcp)


async def moves_the_session(server):
    async with server.session() as (old, _), server.session(session=old.session, password=old.password):
        await server.until_connections(1)


async def is_evicted(server):
    async with server.session():
        next(iter(server.running.ports._sockets.values())).abort()
        await server.until_connections(0)


async def sends_an_invalid_request(server):
    async with server.session() as (client, _):
        await client.frame(b"x")
        await server.until_connections(0)


async def sends_an_invalid_path(server):
    async with server.session() as (client, _):
        await client.call(create("no slash"))


async def corrupts_the_stream(server):
    async with server.session() as (_, tcp):
        await tcp.send_all(b"\x7f" * 64)
        await server.until_connections(0)


async def fails_to_authenticate(server):
    async with server.session() as (client, _):
        await client.call(sasl(b""))
        await client.send(2, sasl(b'username="bob"'))
        await client.receive()


async def resets_during_authentication(server):
    async with server.session() as (client, tcp):
        await client.call(sasl(b""))
        reset_on_close(tcp)


async def has_an_expired_session(server):
    async with await server.open() as tcp:
        await RawClient(tcp).connect(session=12345)


async def opens_no_session(server):
    for first_bytes in (b"srvr", b"GET / HTTP/1.1\r\n", b"\x16\3\1\0\4junk"):
        async with await server.open() as tcp:
            await tcp.send_all(first_bytes)
            await tcp.receive_some()
    for first_bytes in (b"", b"\0", b"\x16"):
        await server.until_connections(0)
        async with await server.open() as tcp:
            await tcp.send_all(first_bytes)
            await server.until_connections(1)
            reset_on_close(tcp)


async def disconnects_from_the_metrics_port(server):
    for request in (b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n", b"not HTTP\r\n\r\n"):
        for sends_reset in (False, True):
            async with await trio.open_tcp_stream("127.0.0.1", server.metrics_port) as tcp:
                await tcp.send_all(request)
                await tcp.receive_some()
                if sends_reset:
                    reset_on_close(tcp)


ENDINGS = [
    closes_the_session, closes_the_socket, resets, resets_with_pending_writes, resets_with_unread_responses,
    moves_the_session, is_evicted, sends_an_invalid_request, sends_an_invalid_path, corrupts_the_stream,
    fails_to_authenticate, resets_during_authentication, has_an_expired_session, opens_no_session,
    disconnects_from_the_metrics_port,
]  # fmt: skip


@pytest.mark.sampled(1)
@pytest.mark.parametrize("has_tls", [False, True])
@pytest.mark.parametrize("has_sasl", [False, True])
async def test_an_ended_connection_leaves_no_cycle(tmp_path, has_tls, has_sasl):
    async def end_a_connection(ending):
        await ending(server)
        await server.until_connections(0)

    jaas = tmp_path / "jaas"
    jaas.write_text(
        'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret"; };'
    )
    keys = {JAAS_FILE: jaas, "client.portUnification": "true", "ssl.clientAuth": "none"}
    async with members(tmp_path) as m:
        keys |= {"metricsProvider.httpHost": "127.0.0.1", "metricsProvider.httpPort": m.ports[5]}
        await m.start_all(keys | stores(tmp_path, "ssl.", "zk"), 1)
        server = Server(m.running[1], m.ports[5], has_tls=has_tls, has_sasl=has_sasl)
        async with server.session() as (client, _):
            await client.do(create("/large"), kazoo.SetData("/large", bytes(500_000), -1))

        for ending in ENDINGS:
            garbage = await cyclic_garbage(partial(end_a_connection, ending))
            assert not garbage, f"{ending.__name__}: {garbage}"


async def test_the_librarys_client_reconnects_without_leaving_a_cycle(tmp_path):
    async def lose_the_connection():
        states.clear()
        (accepted,) = m.running[1].ports._sockets.values()
        reset_on_close(accepted.stream)
        accepted.abort()
        with contextlib.suppress(ZooKeeperError):
            await zookeeper.exists("/")
        await until(lambda: SessionState.CONNECTED in states)

    states = []
    async with members(tmp_path) as m:
        await m.start_all({}, 1)
        async with connected(ConnectSettings(hosts=f"127.0.0.1:{m.running[1].address.port}")) as zookeeper:
            zookeeper.on_state(states.append)

            garbage = await cyclic_garbage(lose_the_connection)
            assert not garbage, str(garbage)
