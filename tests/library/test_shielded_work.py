"""How shielded work delays the release of a lock when the program leaves tasks behind. No server is needed."""

import asyncio
import contextlib
from types import SimpleNamespace

import anyio
import pytest

from quorate import LockLost
from quorate.library.coordination.attempts import Attempt, HeldLock
from quorate.library.coordination.deadline import Deadline
from quorate.library.coordination.tenure import Tenure
from quorate.library.coordination.ticket import Ticket
from quorate.library.unlisted_tasks import gathered

both_backends = pytest.mark.parametrize("backend", ["asyncio", "trio"])
ENDLESS = range(10)
"""Stands for `while True`, so that a failing test does not hang."""


class Holder:
    """A tenure whose release is confirmed at once. It records for each step whether the lock was kept."""

    def __init__(self):
        self.attempt = Attempt("/lock", "holder", cancel=lambda _scope: self.attempt.finish(None))
        held = HeldLock(None, Deadline(lambda: 0, 3600))
        self.attempt.acquired.set_result(held)
        self.tenure = Tenure(Ticket(SimpleNamespace(can_run=True), self.attempt), held)
        self.steps = []

    async def step(self, name="step"):
        for _ in range(30):
            await anyio.lowlevel.checkpoint()
        self.steps.append(f"{name} without the lock" if self.attempt.released.done() else name)

    async def leave_behind(self, worker):
        """Leaves the block during the worker's first step."""

        async def run(task_status):
            task_status.started()
            with contextlib.suppress(LockLost):
                await worker()

        async with anyio.create_task_group() as tasks, self.tenure:
            await tasks.start(run)
        assert self.attempt.released.done()


class Request:
    """An awaitable that starts when it is awaited, as those of HTTP and database clients do."""

    def __init__(self, send):
        self._send = send

    def __await__(self):
        return self._send().__await__()


@both_backends
def test_a_forgotten_loop_over_awaitables_starts_no_further_step(backend):
    holder = Holder()

    async def worker():
        for _ in ENDLESS:
            await holder.tenure.shield(Request(holder.step))

    anyio.run(holder.leave_behind, worker, backend=backend)

    assert holder.steps == ["step"]


@pytest.mark.parametrize("start", [asyncio.gather, asyncio.create_task])
def test_a_forgotten_loop_over_futures_ends_after_the_step_that_it_has_started(start):
    holder = Holder()

    async def worker():
        for _ in ENDLESS:
            await holder.tenure.shield(start(holder.step()))

    asyncio.run(holder.leave_behind(worker))

    assert holder.steps == ["step", "step"]


@both_backends
def test_a_forgotten_loop_that_rolls_back_and_retries_cleans_up_once(backend):
    holder = Holder()

    async def worker():
        for _ in ENDLESS:
            try:
                await holder.tenure.shield(holder.step())
            except LockLost:
                await holder.tenure.shield(holder.step("rollback"))
                await holder.tenure.shield(holder.step("report"))

    anyio.run(holder.leave_behind, worker, backend=backend)

    assert holder.steps == ["step", "rollback", "report"]


@both_backends
def test_a_failed_check_in_one_cleanup_does_not_skip_the_next(backend):
    holder = Holder()

    async def worker():
        try:
            await holder.tenure.shield(holder.step())
            holder.tenure.check()
        finally:
            try:
                await holder.tenure.shield(holder.step("flush"))
                holder.tenure.check()
            finally:
                await holder.tenure.shield(holder.step("close"))

    anyio.run(holder.leave_behind, worker, backend=backend)

    assert holder.steps == ["step", "flush", "close"]


@both_backends
def test_an_exception_handler_around_the_event_loop_does_not_make_each_step_a_cleanup(backend):
    holder = Holder()

    async def worker():
        for _ in ENDLESS:
            await holder.tenure.shield(holder.step())

    try:
        asyncio.get_running_loop()
    except RuntimeError:
        anyio.run(holder.leave_behind, worker, backend=backend)

    assert holder.steps == ["step"]


def test_asyncio_still_shows_the_tasks_of_a_gather():
    """`gathered` reads the undocumented `_children`, and would silently find nothing if Python renamed it."""

    async def main():
        first, second = (asyncio.create_task(asyncio.sleep(0)) for _ in range(2))
        inner = asyncio.gather(second)
        outer = asyncio.gather(first, inner)
        await outer
        assert list(gathered(outer)) == [first, inner, second]

    asyncio.run(main())


def test_a_shielded_gather_keeps_the_lock_for_its_other_steps_when_one_fails():
    holder = Holder()

    async def fail():
        raise ValueError("bad row")

    async def main():
        async with holder.tenure:
            with pytest.raises(ValueError, match="bad row"):
                await holder.tenure.shield(asyncio.gather(fail(), holder.step()))
            assert holder.steps == []

    asyncio.run(main())

    assert holder.steps == ["step"]
    assert holder.attempt.released.done()


@pytest.mark.parametrize("is_in_step", [True, False])
def test_the_lock_is_kept_while_a_cancellation_travels_through_nested_tasks_to_a_cleanup(is_in_step):
    holder = Holder()

    async def interrupted():
        holder.attempt.interrupt("closed")
        await (holder.tenure.shield(holder.step()) if is_in_step else asyncio.Event().wait())

    async def batch():
        await asyncio.gather(interrupted())

    async def worker():
        try:
            await asyncio.wait_for(batch(), 3600)
        finally:
            await holder.tenure.shield(holder.step("cleanup"))

    async def main():
        async with holder.tenure:
            task = asyncio.create_task(worker())
            await asyncio.gather(task, asyncio.Event().wait())
        await asyncio.wait([task])

    asyncio.run(main())

    assert holder.steps[-1] == "cleanup"
