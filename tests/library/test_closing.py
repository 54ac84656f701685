"""How elections, Coordinators and whole programs end, on a real server. No session expires within these tests."""

import contextlib
import subprocess
import sys
import threading

import anyio
import pytest

import quorate
from quorate.library.coordination.ticket import Ticket
from quorate.testing import ensemble
from tests.library.rig import both_loops, connect, queue_has
from tests.rigs.waiting import wait_until
from tests.testing.kazoo_client import WITHIN_S

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

both_backends = pytest.mark.parametrize("backend", ["asyncio", "trio"])


class SlowLeader:
    """A thread whose step lasts until the test ends it."""

    def __init__(self, election, threads):
        self.step_ends = threading.Event()
        self.tenure = None
        self.loop = threads.submit(self._lead, election)
        wait_until(lambda: self.tenure, "the leader")

    def _lead(self, election):
        for tenure in election:
            self.tenure = tenure
            self.step_ends.wait(WITHIN_S)


def test_closing_ends_waits_and_tenures_and_releases_only_after_the_holder_has_left(
    server, client, path, threads
):
    coordinator = connect(server, close_timeout=3600).start()
    leader = SlowLeader(coordinator.election(path), threads)
    waiting = threads.submit(coordinator.lock(path).__enter__)
    queue_has(client, path, 2)

    closing = threads.submit(coordinator.close)

    assert isinstance(waiting.exception(WITHIN_S), quorate.Closed)
    assert leader.tenure.lost.wait(WITHIN_S)
    queue_has(client, path, 1)
    assert client.exists(leader.tenure.znode)
    assert not closing.done()
    leader.step_ends.set()
    closing.result(WITHIN_S)
    assert client.get_children(path) == []


def test_past_the_bound_only_the_lock_of_the_slow_holder_stays_taken(server, client, path, threads):
    with connect(server, close_timeout=0) as coordinator:
        leader = SlowLeader(coordinator.election(path), threads)
        threads.submit(coordinator.lock(path).__enter__)
        queue_has(client, path, 2)
    leader.step_ends.set()

    leader.loop.result(WITHIN_S)
    assert [f"{path}/{name}" for name in client.get_children(path)] == [leader.tenure.znode]


def test_a_holder_that_closes_does_not_wait_and_keeps_its_znode_until_it_leaves(server, client, path):
    coordinator = connect(server, close_timeout=3600).start()
    for tenure in coordinator.election(path):
        coordinator.close()
        assert tenure.lost.is_set()
        assert client.exists(tenure.znode)

    coordinator.close()
    assert client.get_children(path) == []


@both_backends
def test_a_child_task_of_the_holder_closes_without_waiting_for_it(backend, server, client, path):
    async def close_after_own_lock(coordinator):
        async with coordinator.lock(f"{path}-child"):
            pass
        await coordinator.aclose()

    async def main():
        async with connect(server, close_timeout=WITHIN_S) as coordinator:
            async for tenure in coordinator.election(path):
                async with tenure, anyio.create_task_group() as children:
                    children.start_soon(close_after_own_lock, coordinator)

    anyio.run(main, backend=backend)

    assert client.get_children(path) == []


@both_backends
def test_a_cancelled_task_still_waits_for_another_holder_and_releases(backend, server, client, path):
    found_in_cleanup = []

    async def lead(coordinator, task_status):
        async for tenure in coordinator.election(path):
            async with tenure:
                try:
                    task_status.started()
                    await anyio.sleep_forever()
                finally:
                    await tenure.shield(anyio.to_thread.run_sync(clean_up, tenure))

    def clean_up(tenure):
        found_in_cleanup.append(bool(client.exists(tenure.znode)))

    async def main():
        async with anyio.create_task_group() as tasks:
            with anyio.CancelScope() as scope:
                async with connect(server, close_timeout=3600) as coordinator:
                    await tasks.start(lead, coordinator)
                    scope.cancel()
            assert (found_in_cleanup, client.get_children(path)) == ([True], [])

    anyio.run(main, backend=backend)


def test_closing_an_election_ends_only_its_own_loop(coordinator, client, path, threads):
    first, second, third = (coordinator.election(path) for _ in range(3))
    leader = SlowLeader(first, threads)
    waiting = threads.submit(list, second)
    queue_has(client, path, 2)
    assert (first.is_leader, second.is_leader) == (True, False)

    first.close()
    second.close()

    assert not first.is_leader
    assert waiting.result(WITHIN_S) == list(second) == []
    queue_has(client, path, 1)
    assert client.exists(leader.tenure.znode)
    leader.step_ends.set()
    leader.loop.result(WITHIN_S)
    for _ in third:
        assert third.is_leader
        break
    assert not third.is_leader


@pytest.fixture
def outdated_tokens(monkeypatch):
    """The first lock that comes is lost before its caller runs again."""
    tokens, queue = [], Ticket.queue

    def queue_and_lose(ticket):
        job = queue(ticket)
        if not tokens:
            tokens.append(job.result().place.token)
            job.result().deadline.end("paused")
        return job

    monkeypatch.setattr(Ticket, "queue", queue_and_lose)
    return tokens


def test_a_lock_that_is_lost_before_its_block_is_acquired_again(coordinator, path, outdated_tokens):
    with coordinator.lock(path) as tenure:
        assert tenure.token > outdated_tokens[0]


@both_loops
def test_an_async_lock_that_is_lost_before_its_block_is_acquired_again(
    run, coordinator, path, outdated_tokens
):
    async def main(_sleep):
        async with coordinator.lock(path) as tenure:
            return tenure.token

    assert run(main) > outdated_tokens[0]


def test_a_tenure_that_has_ended_cannot_be_entered(server, coordinator, path):
    tenures = iter(coordinator.election(path))
    tenure = next(tenures)
    server.expire(coordinator)
    assert tenure.lost.wait(WITHIN_S)

    with pytest.raises(quorate.LockLost), tenure:
        pytest.fail("the block began")


@both_loops
def test_an_async_tenure_that_has_ended_cannot_be_entered(run, coordinator, path):
    async def main(_sleep):
        election = coordinator.election(path)
        async for tenure in election:
            election.close()
            async with tenure:
                pytest.fail("the block began")

    with pytest.raises(quorate.LockLost):
        run(main)


def test_the_state_follows_the_connection_and_the_granted_timeout_is_told(caplog):
    with ensemble(members=1) as own:
        coordinator = connect(own)
        assert coordinator.state == "closed"
        with coordinator:
            assert (coordinator.state, coordinator.session_timeout) == ("connected", 10)
            assert "10 s in place of 600 s" in caplog.text
            caplog.clear()
            with contextlib.closing(connect(own).start(wait=False)):
                wait_until(lambda: "10 s in place of 600 s" in caplog.text, "the warning")
            own.stop(*own.members)
            wait_until(lambda: coordinator.state == "reconnecting", "the outage")
        assert coordinator.state == "closed"


def test_a_coordinator_that_was_closed_does_not_start(server):
    coordinator = connect(server)
    coordinator.close()

    with pytest.raises(quorate.Closed):
        coordinator.start()


_PROGRAM = """
import concurrent.futures, signal, sys, threading, quorate
coordinator = quorate.Coordinator(sys.argv[1], session_timeout=600, timeout=600, close_timeout=3600)
election, leads = coordinator.election(sys.argv[2]), threading.Event()
exits = threading.Event()
def lead():
    for tenure in election:
        leads.set()
        tenure.lost.wait()
        print("stopped")
def exit_again(*_):
    exits.set()
    sys.exit()
signal.signal(signal.SIGTERM, exit_again)
def lead_and_signal():
    for tenure in election:
        leads.set()
        tenure.lost.wait()
        while not exits.is_set():
            signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
            exits.wait(1)
def work_on():
    threading.main_thread().join()
    print("kept" if coordinator._attempts.holding() else "released")
def generate():
    with coordinator, coordinator.lock(sys.argv[2]):
        yield
"""
_ENDS = {
    "daemon": (
        "coordinator.start(); threading.Thread(target=lead, daemon=True).start(); leads.wait()",
        "stopped\n",
    ),
    "thread": (
        "coordinator.start(); threading.Thread(target=lead).start(); leads.wait(); 1 / 0",
        "stopped\n",
    ),
    "pool": (
        "coordinator.start(); concurrent.futures.ThreadPoolExecutor().submit(lead); leads.wait(); 1 / 0",
        "stopped\n",
    ),
    "second signal": (
        "coordinator.start(); threading.Thread(target=lead_and_signal, daemon=True).start(); leads.wait()",
        "",
    ),
    "step in a thread": (
        "coordinator.start(); kept = iter(election); next(kept); threading.Thread(target=work_on).start(); 1 / 0",
        "kept\n",
    ),
    "generator": ("kept = generate(); next(kept); 1 / 0", ""),
    "iterator": ("coordinator.start(); kept = iter(election); next(kept)", ""),
}


def run_program(text, *arguments):
    command = [sys.executable, "-P", "-c", text, *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=WITHIN_S)


@pytest.mark.parametrize(("end", "printed"), _ENDS.values(), ids=_ENDS)
def test_a_program_that_closes_nothing_exits_and_releases(server, client, path, end, printed):
    ran = run_program(_PROGRAM + end, server.hosts, path)

    assert ran.stdout == printed
    assert ran.stderr.splitlines()[-1:] == ["ZeroDivisionError: division by zero"] * end.count("1 / 0")
    assert client.get_children(path) == []


_EXIT_AMID_TRIO = """
import trio
async def main():
    async with coordinator, coordinator.lock(sys.argv[2]):
        trio.lowlevel.current_clock().deadline_to_sleep_time = lambda _: sys.exit()
        await trio.sleep_forever()
class Clock:
    start_clock = current_time = deadline_to_sleep_time = lambda *_: 0
trio.run(main, clock=Clock())
"""


def test_an_exit_from_within_trios_scheduler_releases(server, client, path):
    """That is where a signal handler's `sys.exit` strikes an idle program."""
    ran = run_program(_PROGRAM + _EXIT_AMID_TRIO, server.hosts, path)

    assert "OSError" not in ran.stderr
    assert client.get_children(path) == []


@pytest.mark.parametrize("name", ["Coordinator", "Feed"])
def test_gevent_is_refused_by_name(server, name):
    program = "from gevent import monkey; monkey.patch_all()\n"
    program += f"import quorate\nwith quorate.{name}('{server.hosts}'): pass"

    assert f"A {name} cannot run in a process that gevent has patched." in run_program(program).stderr
