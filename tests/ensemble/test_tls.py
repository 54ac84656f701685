"""TLS for clients with the identity `x509`, and mutual TLS between members."""

import ssl

import pytest
import structlog.testing
import trio
from kazoo.protocol import serialization as kazoo
from kazoo.security import CREATOR_ALL_ACL

from quorate.network.addresses import Address
from quorate.network.connection import ConnectFailed, connect
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.cluster import members
from tests.ensemble.tls_stores import CA, stores
from tests.rigs.pki import authority, issue
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import RawClient
from tests.rigs.zookeeper_requests import create


async def client_of(directory, port, name, issuer=CA):
    """None: it is refused."""
    context = ssl.create_default_context(cadata=CA.pem)
    if name is not None:
        (directory / "client.pem").write_text(issue(name, issuer).keystore())
        context.load_cert_chain(directory / "client.pem")
    stream = await trio.open_tcp_stream("127.0.0.1", port)
    client = RawClient(trio.SSLStream(stream, context, server_hostname="127.0.0.1", https_compatible=True))
    try:
        if await client.connect():
            return client
    except trio.BrokenResourceError:
        pass
    await stream.aclose()
    return None


async def test_the_subject_of_a_certificate_is_the_clients_identity(tmp_path):
    async with members(tmp_path) as m:
        port = m.ports[5]
        keys = {
            "secureClientPort": port,
            "secureClientPortAddress": "127.0.0.1",
            **stores(tmp_path, "ssl.", "zk"),
        }
        await m.start_all({**keys, "X509AuthenticationProvider.superUser": "CN=root"}, 1)
        alice, bob, root = [await client_of(tmp_path, port, name) for name in ("alice", "bob", "root")]
        await alice.do(create("/hers", acl=CREATOR_ALL_ACL))
        assert [(one.scheme, one.id) for one in m.running[1].member.state.tree.nodes["/hers"].stored_acl] == [
            ("x509", "CN=alice")
        ]
        errors = [
            (await one.call(kazoo.GetData("/hers", None))).error
            for one in (alice, root, bob, await m.client(1))
        ]
        assert errors == [0, 0, ErrorCode.NO_AUTH, ErrorCode.NO_AUTH]
        with structlog.testing.capture_logs() as logs:
            assert await client_of(tmp_path, port, None) is None
            await until(lambda: any("TLS failed" in one.get("why", "") for one in logs))
        assert await client_of(tmp_path, port, "alice", authority("another")) is None
        for one in (alice, bob, root):
            await trio.aclose_forcefully(one.stream)


async def test_members_with_ssl_quorum_accept_only_certificates_of_their_authority(tmp_path):
    async with members(tmp_path) as m:
        lines = {**m.lines([1, 2], observers=[3]), "sslQuorum": "true"}
        for member in (1, 2):
            m.start(member, {**lines, **stores(tmp_path, "ssl.quorum.", f"zk{member}")})
        await m.until_serving(1, 2)
        await (await m.client(2)).do(create("/forwarded"))
        with pytest.raises(ConnectFailed):
            await connect(Address("127.0.0.1", m.ports[1]), timeout_ms=60_000)
        with structlog.testing.capture_logs() as logs:
            m.start(3, {**lines, **stores(tmp_path, "ssl.quorum.", "stranger", authority("another"))})
            await until(lambda: any("TLS failed" in one.get("why", "") for one in logs), every_s=0.02)
            await until(lambda: any("has no log yet" in one["event"] for one in logs), every_s=0.02)
        assert not m.is_formatted(3)


async def test_member_refuses_a_peer_whose_certificate_is_for_another_host(tmp_path):
    async with members(tmp_path) as m:
        lines = {**m.lines([1], observers=[2]), "sslQuorum": "true"}
        m.start(1, {**lines, **stores(tmp_path, "ssl.quorum.", "zk1")})
        await m.until_serving(1)
        elsewhere = stores(tmp_path, "ssl.quorum.", "zk2")
        (tmp_path / "zk2.p12").write_text(issue("zk2", CA, host="127.0.0.2").keystore())
        with structlog.testing.capture_logs() as logs:
            m.start(2, {**lines, **elsewhere})
            await until(lambda: "a peer connects from 127.0.0.1" in str(logs), every_s=0.02)
        assert not m.is_formatted(2)


async def test_a_unified_port_takes_tls_and_plain_connections(tmp_path):
    async with members(tmp_path) as m:
        await m.start_all({"client.portUnification": "true", **stores(tmp_path, "ssl.", "zk")}, 1)
        port = m.running[1].address.port
        alice = await client_of(tmp_path, port, "alice")
        await alice.do(create("/hers", acl=CREATOR_ALL_ACL), kazoo.GetData("/hers", None))

        assert (await (await m.client(1)).call(kazoo.GetData("/hers", None))).error == ErrorCode.NO_AUTH
        assert "Mode: standalone" in await m.port(1).four_letter_word(b"srvr")
        assert await client_of(tmp_path, port, "alice", authority("another")) is None
        await trio.aclose_forcefully(alice.stream)


async def test_a_unified_port_closes_a_silent_connection(tmp_path, monkeypatch):
    monkeypatch.setattr("quorate.ensemble.clients._CONNECT_TIMEOUT_S", 0.05)
    async with members(tmp_path) as m:
        await m.start_all({"client.portUnification": "true", **stores(tmp_path, "ssl.", "zk")}, 1)

        assert await (await m.port(1).open()).receive() is None
