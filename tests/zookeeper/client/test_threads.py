"""The event loop and kazoo's thread never wait for each other, and closing needs no new thread."""

import socket
import threading

import pytest
import trio
from kazoo.client import KazooClient

from quorate.ensemble.main import running_server
from quorate.testing import ensemble
from quorate.zookeeper.client.kazoo_sockets import WakeUp
from quorate.zookeeper.client.server_addresses import ServerAddresses
from quorate.zookeeper.client.session import CannotConnect, KazooZooKeeper, connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.znodes import SessionState, ZooKeeperError
from tests.rigs.waiting import until, wait_until

PATIENCE_S = 30


@pytest.fixture
async def settings(tmp_path):
    async with running_server(tmp_path) as running:
        yield ConnectSettings(hosts=f"127.0.0.1:{running.address.port}")


async def test_requests_queue_while_kazoos_thread_is_stuck_and_then_share_their_waits(settings, monkeypatch):
    gate, was_opened, waits = threading.Event(), [], []
    wait = WakeUp.wait

    def stuck_once(*arguments, **options):
        waits.append(None)
        if not was_opened:
            was_opened.append(gate.wait(PATIENCE_S))
        return wait(*arguments, **options)

    async with connected(settings) as zookeeper, trio.open_nursery() as nursery:
        monkeypatch.setattr(WakeUp, "wait", stuck_once)
        nursery.start_soon(zookeeper.exists, "/")
        await until(lambda: waits)
        for _ in range(1000):
            nursery.start_soon(zookeeper.exists, "/")
        await until(lambda: len(zookeeper._client._queue) >= 1000)
        gate.set()

    assert was_opened == [True]
    assert len(waits) < 1000


async def test_a_create_fails_properly_before_the_loop_has_heard_of_the_sessions_end(settings):
    async with connected(settings) as zookeeper:
        zookeeper._client.abort()
        wait_until(lambda: not zookeeper._client.has_session, "the thread goes on")  # it blocks the loop
        with pytest.raises(ZooKeeperError) as caught:
            await zookeeper.create("/a")

    assert caught.value.outcome_unknown


@pytest.fixture(scope="module")
def hosts():
    """This server goes on while the test's loop is blocked."""
    with ensemble(members=1) as running:
        yield running.hosts


@pytest.mark.slow
@pytest.mark.parametrize("is_within_call", [False, True])
async def test_a_request_is_not_sent_in_a_session_that_its_caller_does_not_know(
    hosts, is_within_call, monkeypatch
):
    call, path = KazooClient._call, f"/{is_within_call}"

    def replace_session():
        former = zookeeper.session_id
        zookeeper._client._session_passwd = bytes(16)  # the server then calls the session expired
        zookeeper.reconnect()
        wait_until(lambda: zookeeper.session_id not in (0, former), "the session stays")

    def call_late(*arguments):
        monkeypatch.setattr(KazooClient, "_call", call)
        replace_session()
        return call(*arguments)

    async with connected(ConnectSettings(hosts=hosts)) as zookeeper:
        if is_within_call:
            monkeypatch.setattr(KazooClient, "_call", call_late)
        else:
            replace_session()
        with pytest.raises(ZooKeeperError, match="CONNECTION_LOSS"):
            await zookeeper.create(path, ephemeral=True)
        await until(lambda: zookeeper.state is SessionState.CONNECTED)

        assert await zookeeper.exists(path) is None


async def test_names_are_looked_up_while_the_loop_is_blocked():
    servers, found = ServerAddresses(), []

    def look_up():
        while not found:
            found.extend(servers.expand([("localhost", 1)]))

    thread = threading.Thread(target=look_up, daemon=True)
    thread.start()
    thread.join(PATIENCE_S)

    assert ("localhost", "127.0.0.1", 1) in found


@pytest.mark.parametrize("is_kept", [False, True])
async def test_closing_ends_the_session_unless_it_is_kept(settings, is_kept):
    async with connected(settings) as zookeeper:
        await zookeeper.create("/mine", ephemeral=True)
        if is_kept:
            zookeeper.keep_session()
    async with connected(settings) as other:
        assert (await other.exists("/mine") is not None) == is_kept


@pytest.mark.parametrize("tls", [False, True])
async def test_closing_ends_an_attempt_to_connect_without_a_further_thread(tls, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        hosts = f"127.0.0.1:{silent.getsockname()[1]}"
        zookeeper = KazooZooKeeper(
            ConnectSettings(hosts=hosts, session_timeout_ms=3_600_000, connect_timeout_ms=200, tls=tls)
        )
        with pytest.raises(CannotConnect):
            await zookeeper.start()
        with monkeypatch.context() as patches, trio.fail_after(PATIENCE_S):
            patches.delattr(threading.Thread, "start")
            patches.delattr(trio.to_thread, "run_sync")
            await zookeeper.close()
            await zookeeper._thread_ended.wait()
