"""How elections, Coordinators and whole programs end, on a real server. No session expires within these tests."""

import asyncio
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


def test_close_returns_after_its_timeout_and_releases_when_the_holder_leaves(
    server, client, path, threads, caplog
):
    with connect(server, close_timeout=0) as coordinator:
        leader = SlowLeader(coordinator.election(path), threads)

    wait_until(lambda: "It stays connected" in caplog.text, "the warning")
    assert client.exists(leader.tenure.znode)
    leader.step_ends.set()
    leader.loop.result(WITHIN_S)
    coordinator.close()
    assert client.get_children(path) == []


def test_close_without_waiting_only_ends_the_tenure(server, client, path, threads):
    with connect(server, close_timeout=3600) as coordinator:
        leader = SlowLeader(coordinator.election(path), threads)

        coordinator.close(wait=False)

        assert leader.tenure.lost.is_set()
        assert client.exists(leader.tenure.znode)
        leader.step_ends.set()
    assert client.get_children(path) == []


def is_kept(coordinator, client, tenure):
    """A release is asynchronous, so the znode alone would not show one that has just begun."""
    return bool(coordinator._attempts.holding() and client.exists(tenure.znode))


@both_backends
@pytest.mark.parametrize("how", ["close", "aclose", "with", "async with"])
def test_a_task_closes_while_another_task_of_its_thread_holds_a_lock(backend, how, server, client, path):
    coordinator = connect(server, close_timeout=3600).start()
    events = []

    async def hold(task_status):
        with contextlib.suppress(quorate.LockLost):
            async with coordinator.lock(path) as tenure:
                with anyio.CancelScope(shield=True), contextlib.suppress(asyncio.CancelledError):
                    task_status.started()
                    await anyio.to_thread.run_sync(tenure.lost.wait)
                events.append("kept" if is_kept(coordinator, client, tenure) else "released")

    async def main():
        async with anyio.create_task_group() as tasks:
            await tasks.start(hold)
            match how:
                case "close":
                    coordinator.close()
                case "with":
                    coordinator.__exit__(None, None, None)
                case "aclose":
                    await coordinator.aclose()
                case "async with":
                    await coordinator.__aexit__(None, None, None)
            events.append("returned")

    anyio.run(main, backend=backend)

    blocks_loop = how in ("close", "with")
    assert events == (["returned", "kept"] if blocks_loop else ["kept", "returned"])
    queue_has(client, path, 0)


async def let_other_tasks_run():
    for _ in range(100):
        await anyio.lowlevel.checkpoint()


@pytest.mark.parametrize("form", ["gather", "wait_for", "create_task"])
def test_shielded_work_of_another_task_keeps_the_lock_and_the_block(
    form, coordinator, client, path, monkeypatch
):
    monkeypatch.setattr("quorate.library.callers._CANCEL_AGAIN_S", 0)
    events, tasks = [], []

    async def step(tenure):
        coordinator.close(wait=False)
        await let_other_tasks_run()
        await tenure.shield(let_other_tasks_run())
        events.append(is_kept(coordinator, client, tenure))

    async def work(tenure):
        try:
            await tenure.shield(step(tenure))
        except asyncio.CancelledError:
            await tenure.shield(step(tenure))
            raise

    async def main():
        async for tenure in coordinator.election(path):
            async with tenure:
                match form:
                    case "gather":
                        await asyncio.gather(work(tenure), asyncio.Event().wait())
                    case "wait_for":
                        await asyncio.wait_for(work(tenure), 3600)
                    case "create_task":
                        tasks.extend(asyncio.create_task(work(tenure)) for _ in range(2))
        events.append("left")

    asyncio.run(main())

    assert events == [True, True, "left"]
    queue_has(client, path, 0)


@both_backends
def test_a_task_that_outlives_the_block_finishes_its_step_and_starts_no_other(
    backend, coordinator, client, path
):
    kept = []

    async def step(tenure, started):
        started.set()
        await let_other_tasks_run()
        kept.append(is_kept(coordinator, client, tenure))

    async def work(tenure, started):
        await tenure.shield(step(tenure, started))
        with pytest.raises(quorate.LockLost):
            await tenure.shield(let_other_tasks_run())

    async def main():
        async with anyio.create_task_group() as tasks:
            with coordinator.lock(path) as tenure:  # a blocking block cannot wait for the step
                started = anyio.Event()
                tasks.start_soon(work, tenure, started)
                await started.wait()
            await tenure.shield(anyio.lowlevel.checkpoint())
        queue_has(client, path, 0)

    anyio.run(main, backend=backend)

    assert kept == [True]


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


_INTERRUPTED_JOIN = """
def hang():
    for tenure in election:
        main = threading.main_thread().ident
        while sys._current_frames()[main].f_code.co_name not in ("join", "_wait_for_tstate_lock"):
            exits.wait(0.01)
        while not exits.wait(0.1):
            signal.pthread_kill(main, signal.SIGTERM)
        threading.Event().wait()
signal.signal(signal.SIGTERM, lambda *_: exits.is_set() or exit_again())
coordinator.start()
thread = threading.Thread(target=hang, daemon=True)
thread.start()
thread.join()
"""


def test_the_exit_after_an_interrupted_join_neither_hangs_nor_releases_a_working_thread(server, client, path):
    program = _PROGRAM.replace("close_timeout=3600", "close_timeout=0") + _INTERRUPTED_JOIN

    ran = run_program(program, server.hosts, path)

    assert ran.returncode == 0
    assert len(client.get_children(path)) == 1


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


def test_an_exit_from_within_trios_scheduler_keeps_the_lock_of_a_shielded_thread(server, client, path):
    program = _PROGRAM.replace("close_timeout=3600", "close_timeout=0") + _EXIT_AMID_TRIO
    program = program.replace("[2]):\n        trio", "[2]) as tenure:\n        trio")
    step = "trio.to_thread.run_sync(exits.wait)"

    run_program(program.replace("trio.sleep_forever()", f"tenure.shield({step})"), server.hosts, path)

    assert len(client.get_children(path)) == 1


@pytest.mark.parametrize("name", ["Coordinator", "Feed"])
def test_gevent_is_refused_by_name(server, name):
    program = "from gevent import monkey; monkey.patch_all()\n"
    program += f"import quorate\nwith quorate.{name}('{server.hosts}'): pass"

    assert f"A {name} cannot run in a process that gevent has patched." in run_program(program).stderr
