"""The session through kazoo, beyond what the contract shows: TLS, logins, a server restart."""

import pathlib
import random
import socket
import ssl
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Final

import attrs
import pytest
import trio
import trustme
from kazoo.security import make_digest_acl

from quorate.ensemble.main import running_server
from quorate.zookeeper import messages
from quorate.zookeeper.acls import Acl
from quorate.zookeeper.client import multi_read
from quorate.zookeeper.client.kazoo_changes import Handler
from quorate.zookeeper.client.kazoo_sockets import BufferedSocket, WakeUp
from quorate.zookeeper.client.session import CannotConnect, connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.lock_queue import QueuePosition
from quorate.zookeeper.tree_loading import Ephemerals, load_tree, read_dump, read_tree
from quorate.zookeeper.znodes import (
    Create,
    ErrorCode,
    ReadFailed,
    SessionState,
    SetData,
    WatchEvent,
    ZooKeeperError,
)
from quorate.zookeeper_mode.candidacy import CANDIDATES, Candidacy
from tests.rigs import pkcs12_stores, pki

PATIENCE_S: Final = 30.0


def settings(port: int, **more: object) -> ConnectSettings:
    return attrs.evolve(ConnectSettings(hosts=f"127.0.0.1:{port}"), **more)


async def test_connect_fails_when_no_server_responds() -> None:
    with pytest.raises(CannotConnect, match="no response within 200 ms"):
        async with connected(settings(1, connect_timeout_ms=200)):
            pass


async def test_tls_connects_with_a_trusted_ca_and_fails_with_another(tmp_path: pathlib.Path) -> None:
    ca, stranger = trustme.CA(), trustme.CA()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    ca.issue_cert("localhost").configure_cert(context)
    ca.configure_trust(context)
    context.verify_mode = ssl.CERT_REQUIRED
    mine = ca.issue_cert("me")
    for name, pem in (
        ("ca", ca.cert_pem),
        ("stranger", stranger.cert_pem),
        ("mine", mine.private_key_and_cert_chain_pem),
    ):
        pem.write_to_path(tmp_path / f"{name}.pem")
    async with running_server(tmp_path / "zk", tls=context) as running:
        good = settings(
            running.address.port,
            hosts=f"localhost:{running.address.port}",
            tls=True,
            ca_file=str(tmp_path / "ca.pem"),
            cert_file=str(tmp_path / "mine.pem"),
        )
        async with connected(good) as zookeeper:
            await zookeeper.create("/a", b"x" * 200_000)
            assert (await zookeeper.get("/a")).data == b"x" * 200_000
        bad = attrs.evolve(good, ca_file=str(tmp_path / "stranger.pem"), connect_timeout_ms=500)
        with pytest.raises(CannotConnect):
            async with connected(bad):
                pass


async def test_an_untrusted_server_does_not_keep_a_client_from_the_next(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def server_of(name: str):
        ca, context = trustme.CA(), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        ca.issue_cert("127.0.0.1").configure_cert(context)
        ca.cert_pem.write_to_path(tmp_path / f"{name}.pem")
        return running_server(tmp_path / name, tls=context)

    monkeypatch.setattr(random, "shuffle", lambda _: None)
    async with server_of("stranger") as first, server_of("trusted") as second:
        hosts = f"{first.address},{second.address}"
        both = ConnectSettings(hosts=hosts, tls=True, ca_file=str(tmp_path / "trusted.pem"))
        async with connected(both) as zookeeper:
            assert await zookeeper.exists("/") is not None


async def test_tls_reads_pkcs12_stores_and_names_a_wrong_password(tmp_path: pathlib.Path) -> None:
    ca = pki.authority("ca")
    (tmp_path / "server.pem").write_text(pki.issue("zookeeper", ca).keystore())
    (tmp_path / "mine.p12").write_bytes(pki.p12(pki.issue("me", ca), password="mine"))
    (tmp_path / "trust.p12").write_bytes(pkcs12_stores.truststore(ca, password="trust"))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    context.load_verify_locations(cadata=ca.pem)
    context.verify_mode = ssl.CERT_REQUIRED
    async with running_server(tmp_path / "zk", tls=context) as running:
        files = {"ca_file": str(tmp_path / "trust.p12"), "cert_file": str(tmp_path / "mine.p12")}
        good = settings(running.address.port, tls=True, ca_password="trust", key_password="mine", **files)
        async with connected(good) as zookeeper:
            assert await zookeeper.exists("/") is not None
        with pytest.raises(CannotConnect) as refusal:
            async with connected(attrs.evolve(good, ca_password="mine")):
                pass

    assert refusal.value.why.startswith("zookeeper.ssl.truststore.password is not the password")


@pytest.mark.parametrize(
    ("truststore", "accepted"), [("company.pem", {"company"}), (None, {"system"})], ids=["truststore", "none"]
)
def test_system_authorities_are_trusted_only_without_a_truststore(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, truststore: str | None, accepted: set[str]
) -> None:
    authorities = {name: pki.authority(name) for name in ("company", "system")}
    for name, ca in authorities.items():
        (tmp_path / f"{name}.pem").write_text(ca.pem)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "system.pem"))
    ca_file = truststore and str(tmp_path / truststore)
    client = Handler(settings(0, tls=True, ca_file=ca_file), None).tls_context()

    def accepts(ca: pki.Issued) -> bool:
        (tmp_path / "server.pem").write_text(pki.issue("zookeeper", ca).keystore())
        server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        server.load_cert_chain(tmp_path / "server.pem")
        try:
            pki.handshake(client, server)
        except ssl.SSLCertVerificationError:
            return False
        return True

    assert {name for name, ca in authorities.items() if accepts(ca)} == accepted


def test_a_response_that_is_decrypted_already_is_ready_to_be_read() -> None:
    ca = trustme.CA()
    serving, connecting = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    ca.issue_cert("localhost").configure_cert(serving)
    ca.configure_trust(connecting)
    left, right = socket.socketpair()
    with ThreadPoolExecutor(1) as pool:
        accepted = pool.submit(serving.wrap_socket, left, server_side=True)
        with (
            connecting.wrap_socket(right, server_hostname="localhost") as client,
            accepted.result() as server,
        ):
            server.sendall(b"ab")
            client.setblocking(False)
            wake_up = WakeUp(lambda: False)
            buffered = BufferedSocket(client, wake_up)
            assert buffered.wait_for_input(PATIENCE_S, or_request=False)
            for response in (b"a", b"b"):
                assert buffered.wait_for_input(0, or_request=False) == [buffered]
                assert buffered.recv(1) == response
            assert buffered.wait_for_input(0, or_request=False) == []
            wake_up.abort()
            wake_up.close()


async def test_znodes_with_a_digest_acl_reject_other_clients(tmp_path: pathlib.Path) -> None:
    mine = Acl(31, "digest", make_digest_acl("me", "secret", all=True).id.id)
    async with running_server(tmp_path) as running:
        port = running.address.port
        async with (
            connected(settings(port, digest="me:secret", acl=lambda path, above: (mine,))) as owner,
            connected(settings(port)) as other,
        ):
            await owner.create("/mine", b"x")
            await owner.multi([Create("/in-multi", b"x")])
            assert (await owner.get("/mine")).data == b"x"
            for path in ("/mine", "/in-multi"):
                with pytest.raises(ZooKeeperError, match=f"NO_AUTH {path}"):
                    await other.get(path)
            with pytest.raises(ZooKeeperError, match="NO_AUTH"):
                await other.get_many(["/", "/mine"])


async def test_get_many_falls_back_to_single_reads_without_multi_read(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Before ZooKeeper 3.6."""
    asked: list[object] = []

    def unknown(reader: object) -> messages.MultiRead:
        asked.append(reader)
        raise ZooKeeperError(ErrorCode.UNIMPLEMENTED)

    monkeypatch.setattr(messages, "_multi_read", unknown)
    async with running_server(tmp_path) as running, connected(settings(running.address.port)) as zookeeper:
        await zookeeper.multi([Create(f"/{index}", str(index).encode()) for index in range(1100)])
        paths = ["/no", *(f"/{index}" for index in range(1100)), "/no"]
        found = await zookeeper.get_many(paths)

        assert [one and one.data for one in found] == [None, *(str(i).encode() for i in range(1100)), None]
        assert await zookeeper.children_many(["/1", "/no"]) == [[], None]
        assert len(asked) == 1, "the client tries MultiRead only once"


async def test_get_many_uses_multi_reads_below_a_chroot(tmp_path, monkeypatch):
    async with running_server(tmp_path) as running:
        port = running.address.port
        async with connected(settings(port, hosts=f"127.0.0.1:{port}/kafka")) as zookeeper:
            await zookeeper.ensure_chroot()
            await zookeeper.create("/a", b"x")
            monkeypatch.delattr(type(zookeeper), "_pipelined")

            assert [one and one.data for one in await zookeeper.get_many(["/a", "/no"])] == [b"x", None]


async def test_session_survives_a_server_restart_without_its_watches(tmp_path: pathlib.Path) -> None:
    """Calls during the outage fail at once."""
    states: list[SessionState] = []
    moved = trio.Event()
    events: list[WatchEvent] = []

    def told(state: SessionState) -> None:
        nonlocal moved
        states.append(state)
        moved.set()
        moved = trio.Event()

    async def until(wanted: Sequence[SessionState]) -> None:
        with trio.fail_after(PATIENCE_S):
            while states != wanted:
                await moved.wait()

    async with trio.open_nursery() as nursery:
        server = await nursery.start(_serve, tmp_path, 0)
        async with connected(settings(server.port)) as zookeeper:
            zookeeper.on_state(told)
            session = zookeeper.session_id
            await zookeeper.create("/e", ephemeral=True)
            await zookeeper.get("/e", events.append)
            await server.stop()
            await until([SessionState.SUSPENDED])
            with pytest.raises(ZooKeeperError, match="CONNECTION_LOSS"):
                await zookeeper.set("/e", b"lost")
            await nursery.start(_serve, tmp_path, server.port)
            await until([SessionState.SUSPENDED, SessionState.CONNECTED])

            assert zookeeper.session_id == session
            assert (await zookeeper.get("/e")).data is None
            await zookeeper.set("/e", b"x")
            assert events == []
        nursery.cancel_scope.cancel()


@attrs.frozen
class _Server:
    port: int
    scope: trio.CancelScope
    ended: trio.Event

    async def stop(self) -> None:
        self.scope.cancel()
        await self.ended.wait()


async def _serve(
    directory: pathlib.Path, port: int, *, task_status: trio.TaskStatus[_Server] = trio.TASK_STATUS_IGNORED
) -> None:
    ended = trio.Event()
    with trio.CancelScope() as scope:
        async with running_server(directory, port=port) as running:
            task_status.started(_Server(running.address.port, scope, ended))
            await trio.sleep_forever()
    ended.set()


async def test_watch_events_arrive_before_later_responses(tmp_path: pathlib.Path) -> None:
    """However slow kazoo's thread for events is: here it stands still."""
    events: list[WatchEvent] = []
    gate = threading.Event()
    async with running_server(tmp_path) as running, connected(settings(running.address.port)) as zookeeper:
        await zookeeper.create("/a")
        await zookeeper.get("/a", events.append)
        zookeeper._handler.callback_queue.put(gate.wait)
        await zookeeper.set("/a", b"x")
        gate.set()

        assert [event.path for event in events] == ["/a"]


async def test_second_candidate_leads_when_the_first_session_closes(tmp_path: pathlib.Path) -> None:
    """As on the embedded tree: the second one takes over when the first session ends."""
    told: dict[str, list[QueuePosition | None]] = {"a": [], "b": []}
    leads = {name: trio.Event() for name in told}

    def tell(name: str, leading: QueuePosition | None) -> None:
        told[name].append(leading)
        if leading is not None:
            leads[name].set()

    async with running_server(tmp_path) as running, trio.open_nursery() as nursery:
        port = settings(running.address.port)
        with trio.fail_after(PATIENCE_S):
            async with connected(port) as second:
                async with connected(port) as first:
                    nursery.start_soon(Candidacy(first, lambda leading: tell("a", leading), "a").run)
                    await leads["a"].wait()
                    nursery.start_soon(Candidacy(second, lambda leading: tell("b", leading), "b").run)
                    while len(await second.children(CANDIDATES)) < 2:
                        await trio.lowlevel.checkpoint()
                    assert told["b"] == []
                await leads["b"].wait()
        assert told["a"][-1] is None
        assert told["a"][0] is not None
        assert told["b"][0] is not None
        assert told["a"][0].token < told["b"][0].token
        nursery.cancel_scope.cancel()


@pytest.mark.slow
async def test_loading_a_tree_keeps_its_data_and_versions(tmp_path: pathlib.Path) -> None:
    async with running_server(tmp_path) as running:
        port = running.address.port
        async with connected(settings(port)) as root:
            await root.multi([Create("/one"), Create("/two")])
        hosts = f"127.0.0.1:{port}"
        async with (
            connected(settings(port, hosts=f"{hosts}/one")) as one,
            connected(settings(port, hosts=f"{hosts}/two")) as two,
        ):
            await one.multi([Create(f"/n{index}", bytes(10)) for index in range(1300)])
            await one.multi(
                [Create("/n0/null", None), Create("/n0/big", bytes(300_000)), SetData("/n0/null", None)]
            )
            await one.create("/n1/big", bytes(400_000))
            await one.create("/gone", b"", ephemeral=True)
            tree = (await read_dump(one)).tree
            assert len(tree) == 1305
            assert await read_tree(one, "/n0") == {
                path: tree[path] for path in ("/n0", "/n0/null", "/n0/big")
            }
            assert await read_tree(one, "/no") == {}

            assert await load_tree(two, tree, ephemerals=Ephemerals.SKIP) == 1303
            again = (await read_dump(two)).tree
            assert {path: (node.data, node.stat.version) for path, node in again.items()} == {
                path: (node.data, node.stat.version) for path, node in tree.items() if path != "/gone"
            }


async def test_a_silent_address_of_a_name_leaves_time_for_the_others(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its attempt would otherwise last as long as the session's timeout."""
    resolve = socket.getaddrinfo
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with running_server(tmp_path) as running:
            ports = [silent.getsockname()[1], *[running.address.port] * 29]

            def getaddrinfo(host: str, *rest: Any, **more: Any) -> Any:
                if host != "all.test":
                    return resolve(host, *rest, **more)
                return [resolve("127.0.0.1", port, type=socket.SOCK_STREAM)[0] for port in ports]

            monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
            monkeypatch.setattr(random, "shuffle", lambda _: None)
            async with connected(ConnectSettings(hosts="all.test:2181")) as zookeeper:
                assert await zookeeper.create("/a", b"") == "/a"


async def test_a_dump_bounds_the_bytes_of_each_response(tmp_path, monkeypatch):
    sizes = []
    deserialize = multi_read.MultiRead.deserialize

    def measured(request, data, offset):
        sizes.append(len(data))
        return deserialize(request, data, offset)

    monkeypatch.setattr(multi_read.MultiRead, "deserialize", measured)
    monkeypatch.setattr(multi_read, "RESPONSE_BYTES", 10_000)
    creates = [Create(f"/{parent}", bytes(4_000)) for parent in range(12)]
    creates += [Create(f"/{parent}/{child:0200}") for parent in range(12) for child in range(8)]
    async with running_server(tmp_path) as running, connected(settings(running.address.port)) as zookeeper:
        await zookeeper.multi(creates)
        tree = await read_tree(zookeeper)

    assert all(tree[one.path].data == one.data for one in creates)
    assert 8_000 < max(sizes) <= 10_000


async def test_a_lost_read_is_told_from_a_lost_write(tmp_path):
    async with running_server(tmp_path) as running, connected(settings(running.address.port)) as zookeeper:
        pass

    for read in (zookeeper.get_many, zookeeper.acls_many):
        with pytest.raises(ReadFailed):
            await read(["/"])
    with pytest.raises(ZooKeeperError) as caught:
        await zookeeper.set("/", b"")
    assert not isinstance(caught.value, ReadFailed)
