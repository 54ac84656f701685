"""A deadline for a stall measures the stall, and not the queue before it."""

import threading
from functools import partial

import pytest
import trio
import trio.testing

from quorate.network.queue_thread import QueueThread, Stalled


async def test_a_long_queue_that_moves_is_no_stall_and_needs_no_turn_of_the_loop(mock_clock):
    thread = QueueThread(stall_s=5)
    begun = threading.Semaphore(0)
    may_end = threading.Semaphore(0)

    def step():
        begun.release()
        assert may_end.acquire(timeout=60)

    async with trio.open_nursery() as nursery:
        for _ in range(10):
            nursery.start_soon(thread.run, step)
        await trio.testing.wait_all_tasks_blocked()
        for _ in range(10):
            assert begun.acquire(timeout=60)  # This blocks the loop.
            for _second in range(4):
                mock_clock.jump(1)
                await trio.testing.wait_all_tasks_blocked()
            may_end.release()


async def test_a_stall_fails_those_who_wait_and_their_steps_never_run(autojump_clock):
    thread = QueueThread(stall_s=5)
    barrier = threading.Barrier(2, timeout=60)
    ran = []

    async def stalls(work):
        with pytest.raises(Stalled):
            await thread.run(work)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(stalls, lambda: (barrier.wait(), barrier.wait()))
        await trio.sleep(0.5)
        barrier.wait()
        await stalls(partial(ran.append, "abandoned"))
    autojump_clock.autojump_threshold = 60
    barrier.wait()
    await thread.run(partial(ran.append, "later"))

    assert ran == ["later"]


async def test_an_error_reaches_only_its_caller():
    thread = QueueThread()
    with pytest.raises(ZeroDivisionError):
        await thread.run(lambda: 1 / 0)
    assert await thread.run(lambda: 7) == 7
