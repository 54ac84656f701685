"""`quorate.Coordinator` on a real server, as programs use it: blocking, under asyncio and under trio."""

import asyncio
import contextlib
import gc
import socket
import subprocess
import sys
import threading

import pytest
import trio
from kazoo.exceptions import ConnectionDropped
from kazoo.protocol.serialization import SASL
from kazoo.security import make_digest_acl

import quorate
from quorate.testing import ensemble
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from tests.library.rig import both_loops, connect, queue_has
from tests.rigs.waiting import wait_until
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


def test_a_lock_is_a_znode_with_the_name_and_the_token_for_the_length_of_the_block(coordinator, client, path):
    with coordinator.lock(path, name="wörker") as tenure:
        tenure.check()
        data, stat = client.get(tenure.znode)
        assert (data.decode(), stat.czxid) == ("wörker", tenure.token)
        assert not tenure.lost.is_set()

    assert client.get_children(path) == []
    assert tenure.lost.is_set()
    with pytest.raises(quorate.LockLost, match="released"):
        tenure.check()


def test_an_error_in_the_block_releases_the_lock(coordinator, client, path):
    with pytest.raises(KeyError), coordinator.lock(path):
        raise KeyError

    assert client.get_children(path) == []


def test_threads_that_share_a_coordinator_exclude_each_other(coordinator, client, path, threads):
    counter = client.create(f"{path}-counter", b"0", makepath=True)

    def count(_):
        with coordinator.lock(path):
            client.set(counter, b"%d" % (int(client.get(counter)[0]) + 1))

    list(threads.map(count, range(20)))

    assert client.get(counter)[0] == b"20"


def test_the_queue_is_shared_with_kazoo(coordinator, client, path):
    kazoos = client.Lock(path, "kazoo")
    with coordinator.lock(path, name="ours"):
        assert not kazoos.acquire(blocking=False)
        assert kazoos.contenders() == ["ours"]

    with kazoos:
        assert next(coordinator.leaders(path)).name == "kazoo"
        with pytest.raises(quorate.LockTimeout), coordinator.lock(path, timeout=0):
            pytest.fail("it has the lock")
        assert kazoos.contenders() == ["kazoo"]


def test_attempts_that_time_out_leave_nothing_in_the_client(coordinator, path):
    async def watchers(holder):
        gc.collect()
        kazoo = holder.session.zookeeper._client
        return sum(map(len, kazoo._data_watchers.values())), len(holder.session.alarms._alarms)

    with coordinator.lock(path):
        for _ in range(10):
            with pytest.raises(quorate.LockTimeout), coordinator.lock(path, timeout=0):
                pass
        watches, alarms = coordinator._thread.submit(watchers).result()

    assert watches == 1
    assert alarms <= 4


def test_a_blocking_holder_gets_the_event_and_then_the_error(server, coordinator, path):
    def hold():
        with coordinator.lock(path) as tenure:
            server.expire(coordinator)
            assert tenure.lost.wait(WITHIN_S)

    with pytest.raises(quorate.LockLost, match="expired"):
        hold()


@both_loops
def test_an_async_holder_is_cancelled_and_gets_the_error(run, server, path):
    async def main(sleep):
        async with connect(server) as coordinator, coordinator.lock(path):
            server.expire(coordinator)
            await sleep(WITHIN_S)
            pytest.fail("it was not cancelled")

    with pytest.raises(quorate.LockLost):
        run(main)


def test_a_blocking_election_queues_again_after_each_loss_and_resigns_at_break(
    server, coordinator, client, path
):
    tokens = []
    for tenure in coordinator.election(path):
        tokens.append(tenure.token)
        if len(tokens) == 3:
            break
        with tenure:
            server.expire(coordinator)
            assert tenure.lost.wait(WITHIN_S)
            tenure.check()
            pytest.fail("the check succeeded")

    assert tokens == sorted(set(tokens))
    queue_has(client, path, 0)
    assert tenure.lost.is_set()


@both_loops
def test_an_async_election_queues_again_after_each_loss(run, server, client, path):
    tokens = []

    async def main(sleep):
        async with connect(server) as coordinator:
            async for tenure in coordinator.election(path):
                async with tenure:
                    tokens.append(tenure.token)
                    if len(tokens) == 3:
                        break
                    server.expire(coordinator)
                    await sleep(WITHIN_S)
                    pytest.fail("it was not cancelled")
            assert client.get_children(path) == []

    run(main)

    assert len(set(tokens)) == 3


def test_a_leader_leads_again_after_its_server_has_restarted():
    with ensemble(members=1, config={"minSessionTimeout": 1000}) as own:
        [member] = own.members
        with quorate.Coordinator(own.hosts, session_timeout=4, timeout=WITHIN_S) as coordinator:
            tenures = iter(coordinator.election("/leader"))
            first = next(tenures)
            own.stop(member)
            assert first.lost.wait(WITHIN_S)
            own.start(member)

            assert next(tenures).token > first.token


async def test_an_async_tenure_outside_its_block_is_refused(server, path):
    async with connect(server) as coordinator:
        async for tenure in coordinator.election(path):
            with pytest.raises(RuntimeError, match="async with tenure"):
                tenure.check()
            break


def test_an_election_does_not_hide_the_loss_of_another_lock(coordinator, path):
    with coordinator.lock(f"{path}-other") as other:
        pass
    tenures = iter(coordinator.election(path))

    with pytest.raises(quorate.LockLost, match="-other"), next(tenures):
        other.check()


def test_an_election_goes_on_after_a_failed_check_in_a_task_group(server, coordinator, path):
    def fail_in_a_group(tenure, *other_errors):
        with tenure:
            server.expire(coordinator)
            tenure.lost.wait(WITHIN_S)
            with pytest.raises(quorate.LockLost) as loss:
                tenure.check()
            raise ExceptionGroup("tasks", [loss.value, *other_errors])

    tenures = iter(coordinator.election(path))
    fail_in_a_group(next(tenures))
    with pytest.raises(ExceptionGroup):
        fail_in_a_group(next(tenures), KeyError())


def test_a_tenure_cannot_be_entered_after_its_release_or_inside_its_lock(coordinator, path):
    tenures = iter(coordinator.election(path))
    with next(tenures) as tenure:
        pass
    with pytest.raises(RuntimeError, match="one block"), tenure:
        pass
    with coordinator.lock(path) as tenure, pytest.raises(RuntimeError, match="one block"), tenure:
        pass


def test_a_lock_that_no_block_has_taken_over_is_released(coordinator, client, path, monkeypatch):
    def interrupt(*_):
        raise KeyboardInterrupt

    monkeypatch.setattr("quorate.library.coordination.ticket.Ticket.block", interrupt)
    with contextlib.suppress(KeyboardInterrupt), coordinator.lock(path):
        pass

    queue_has(client, path, 0)


async def test_a_burst_of_contenders_is_not_taken_for_a_silent_server(server, path):
    """Each response comes in time, but together they take longer than the patience."""
    async with connected(ConnectSettings(hosts=server.hosts, session_timeout_ms=600_000)) as zookeeper:
        with zookeeper.failover_if_unresponsive(WITHIN_S):
            first_deadline = trio.current_effective_deadline()
            await zookeeper.exists(path)
            assert trio.current_effective_deadline() > first_deadline


def test_a_cancelled_wait_leaves_the_queue_under_asyncio(server, client, path):
    async def main():
        async with connect(server) as coordinator, coordinator.lock(path):
            waiting = asyncio.create_task(coordinator.lock(path).__aenter__())
            await asyncio.to_thread(queue_has, client, path, 2)
            waiting.cancel()
            await asyncio.to_thread(queue_has, client, path, 1)

    asyncio.run(main())


async def test_a_cancelled_wait_leaves_the_queue_under_trio(server, client, path):
    async with connect(server) as coordinator, coordinator.lock(path):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(coordinator.lock(path).__aenter__)
            await trio.to_thread.run_sync(queue_has, client, path, 2)
            nursery.cancel_scope.cancel()
        await trio.to_thread.run_sync(queue_has, client, path, 1)


def test_followers_see_each_leader_and_no_waiting_candidate(server, coordinator, client, path, threads):
    leaders = coordinator.leaders(path)
    assert next(leaders) is None
    change = threads.submit(next, leaders)

    with coordinator.lock(path, name="a") as first:
        assert change.result(WITHIN_S) == quorate.Leader("a", first.token)
        change = threads.submit(next, leaders)
        candidate = iter(coordinator.election(path, name="b"))
        second = threads.submit(next, candidate)
        queue_has(client, path, 2)
    assert change.result(WITHIN_S) == quorate.Leader("b", second.result(WITHIN_S).token)

    with second.result():
        change = threads.submit(next, leaders)
    assert change.result(WITHIN_S) is None


@both_loops
def test_an_async_follower_sees_the_leader(run, server, path):
    async def main(_sleep):
        async with connect(server) as coordinator, coordinator.lock(path, name="a"):
            return await anext(coordinator.leaders(path))

    assert run(main).name == "a"


def test_closing_ends_tenures_waits_and_loops(server, client, path, threads):
    with connect(server) as coordinator:
        lock = coordinator.lock(path)
        tenure = lock.__enter__()
        waiting = threads.submit(coordinator.lock(path).__enter__)
        standing = threads.submit(list, iter(coordinator.election(path)))
        following = threads.submit(list, coordinator.leaders(path))
        queue_has(client, path, 3)

    assert tenure.lost.is_set()
    assert isinstance(waiting.exception(WITHIN_S), quorate.Closed)
    assert standing.result(WITHIN_S) == []
    assert len(following.result(WITHIN_S)) <= 1
    assert client.get_children(path) == []
    wait_until(
        lambda: "quorate Coordinator" not in {one.name for one in threading.enumerate()}, "the thread's end"
    )


def test_a_coordinator_outside_its_block_says_so(server, path):
    coordinator = connect(server)
    for _ in ("before", "after"):
        with pytest.raises(quorate.Closed, match="not open"), coordinator.lock(path):
            pass
        with pytest.raises(quorate.Closed):
            iter(coordinator.election(path))
        with connect(server) as coordinator:
            pass


def test_a_lock_serves_one_block(coordinator, path):
    lock = coordinator.lock(path)
    with lock, pytest.raises(RuntimeError, match="again"), lock:
        pass


_FORKING = """
import os, sys, warnings, quorate
warnings.simplefilter("ignore")
with quorate.Coordinator(sys.argv[1], session_timeout=600, timeout=600) as coordinator:
    with coordinator.lock(sys.argv[2]) as tenure:
        if os.fork() == 0:
            try:
                coordinator.lock("/other").__enter__()
            except quorate.Closed:
                sys.exit(7 if tenure.lost.is_set() else 1)
        print(os.waitstatus_to_exitcode(os.wait()[1]), next(coordinator.leaders(sys.argv[2])).token == tenure.token)
"""


def test_a_forked_child_has_no_lock_and_does_not_release_its_parents(server, path):
    ran = subprocess.run(
        [sys.executable, "-P", "-c", _FORKING, server.hosts, path],
        capture_output=True,
        text=True,
        timeout=WITHIN_S,
    )

    assert (ran.stdout, ran.stderr) == ("7 True\n", "")


def test_a_lock_creates_its_chroot(server, client):
    with quorate.Coordinator(f"{server.hosts}/apps/one", session_timeout=600) as coordinator:
        assert next(coordinator.leaders("/lock")) is None
        for _ in ("missing", "deleted"):
            with coordinator.lock("/lock", timeout=0) as tenure:
                assert client.exists(f"/apps/one{tenure.znode}")
            client.delete("/apps", recursive=True)


def test_a_login_opens_a_protected_path(server, coordinator, client, path):
    client.ensure_path("/locks")  # with makepath, this parent would get the ACL too
    client.create(path, acl=[make_digest_acl("app", "secret", all=True)])
    with pytest.raises(quorate.Rejected, match="NO_AUTH"), coordinator.lock(path):
        pass

    with (
        connect(server, config={"quorate.zookeeper.digest": "app:secret"}) as logged_in,
        logged_in.lock(path),
    ):
        pass


def test_no_server_is_unreachable():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        nobody = quorate.Coordinator(f"127.0.0.1:{unused.getsockname()[1]}", timeout=0.2)
        with pytest.raises(quorate.Unreachable, match="No ZooKeeper session"), nobody:
            pass


def test_an_unexpected_error_in_the_client_costs_only_a_connection(coordinator, path):
    async def misnumber_next_request(holder):
        connection = holder.session.zookeeper._client._connection
        submit = connection._submit

        def submit_once(request, timeout, xid=None):
            connection._submit = submit
            submit(request, timeout, xid + 1000)

        connection._submit = submit_once

    coordinator._thread.submit(misnumber_next_request).result()

    with coordinator.lock(path, timeout=0) as tenure:
        tenure.check()


def test_requests_are_numbered_on_across_connections(coordinator, path):
    """Apache's server would answer a repeated number with the result of a write from the earlier connection."""

    async def numbers(holder):
        zookeeper = holder.session.zookeeper
        await zookeeper.exists("/")
        before = zookeeper._client._connection._xid
        alarm = holder.session.alarms.new()
        zookeeper._client.drop_connection()
        await alarm.rung.wait()
        await holder.session.retrying(zookeeper.sync)
        return before, zookeeper._client._connection._xid

    before, after = coordinator._thread.submit(numbers).result()

    assert after > before


def test_a_pause_of_the_client_is_noted_until_the_next_connection(coordinator):
    async def silences(holder):
        zookeeper = holder.session.zookeeper
        noted = [zookeeper.silence_ended_s]
        zookeeper._client._last_sent_s -= 0.36 * holder.session.timeout_s
        await zookeeper.sync()
        noted.append(zookeeper.silence_ended_s)
        alarm = holder.session.alarms.new()
        zookeeper.reconnect()
        await alarm.rung.wait()
        await holder.session.retrying(zookeeper.sync)
        return [*noted, zookeeper.silence_ended_s]

    assert [time > 0 for time in coordinator._thread.submit(silences).result()] == [False, True, False]


def test_a_connection_that_drops_during_a_later_login_is_no_wrong_password(tmp_path):
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(
        'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="sesame"; };'
    )
    login = {"quorate.zookeeper.sasl.username": "bob", "quorate.zookeeper.sasl.password": "sesame"}

    async def drop_now_and_in_the_next_login(holder):
        client = holder.session.zookeeper._client
        submit = client._connection._submit

        def submit_and_drop(request, *arguments):
            submit(request, *arguments)
            if isinstance(request, SASL) and not request.challenge:
                client._connection._submit = submit
                client._connection._read_header = drop_once

        def drop_once(_timeout):
            del client._connection._read_header
            raise ConnectionDropped

        client._connection._submit = submit_and_drop
        client.drop_connection()

    with ensemble(members=1, config={"java.security.auth.login.config": str(jaas)}) as own:
        wrong = connect(own, config=login | {"quorate.zookeeper.sasl.password": "wrong"})
        with pytest.raises(quorate.Rejected), wrong:
            pass
        with connect(own, config=login) as coordinator:
            coordinator._thread.submit(drop_now_and_in_the_next_login).result()
            with coordinator.lock("/lock", timeout=WITHIN_S):
                pass


def test_an_ensemble_that_has_begun_afresh_is_joined_again_if_tokens_may_go_back(server, path):
    async def pretend_a_longer_history(holder):
        zookeeper = holder.session.zookeeper
        alarm = holder.session.alarms.new()
        zookeeper._client.last_zxid = 2**62
        zookeeper.reconnect()
        await alarm.rung.wait()

    options = {"session_timeout": 4, "timeout": WITHIN_S, "require_rising_tokens": False}
    with quorate.Coordinator(server.hosts, **options) as coordinator:
        coordinator._thread.submit(pretend_a_longer_history).result()
        with coordinator.lock(path, timeout=WITHIN_S):
            pass


def test_a_wrong_password_is_rejected_where_a_login_is_required(tmp_path):
    """Such a server refuses with another error code."""
    jaas = tmp_path / "jaas.conf"
    jaas.write_text(
        'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="sesame"; };'
    )
    keys = {"java.security.auth.login.config": str(jaas), "sessionRequireClientSASLAuth": "true"}
    login = {"quorate.zookeeper.sasl.username": "bob", "quorate.zookeeper.sasl.password": "wrong"}

    with ensemble(members=1, config=keys) as own, pytest.raises(quorate.Rejected), connect(own, config=login):
        pass
