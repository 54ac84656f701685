"""How a passed deadline reaches blocking code, asyncio and trio. The deadline's clock is the test's."""

import asyncio
import contextlib
import itertools
import threading

import anyio
import pytest

from quorate.library.callers import cancelled_at, shielded
from quorate.library.coordination.deadline import Deadline
from quorate.library.coordination.tenure import _EndEvent
from tests.library.rig import both_loops


class Clock:
    now = 0.0

    def __call__(self):
        return self.now


@pytest.fixture
def clock():
    return Clock()


def test_a_proof_after_the_deadline_does_not_revive_it(clock):
    deadline = Deadline(clock, 5)
    clock.now = 5

    deadline.move_to(100)

    assert deadline.why_ended() is not None


@pytest.mark.parametrize("look", ["is_set", "wait"])
def test_the_event_reads_the_clock_itself(clock, look):
    event = _EndEvent(Deadline(clock, 5))
    assert not event.wait(0)

    clock.now = 5

    assert getattr(event, look)()


@both_loops
def test_an_end_in_another_thread_cancels_only_the_block(run, clock):
    deadline = Deadline(clock, 3600)

    async def main(sleep):
        with cancelled_at(deadline):
            threading.Thread(target=deadline.end, args=("lost",)).start()
            await sleep(3600)
        await sleep(0)
        return "went on"

    assert run(main) == "went on"


@both_loops
def test_after_a_pause_the_block_takes_no_further_step(run, clock):
    """No other thread tells it. Its own sleep is over too when the process continues."""
    deadline = Deadline(clock, 0)
    clock.now = -1e-9
    steps = []

    async def main(sleep):
        with cancelled_at(deadline):
            clock.now = 60
            await sleep(1e-6)
            steps.append("one more")

    run(main)

    assert steps == []


@both_loops
def test_a_deadline_that_has_moved_while_the_loop_was_blocked_cancels_nothing(run, clock):
    deadline = Deadline(clock, 1e-9)

    async def main(sleep):
        with cancelled_at(deadline):
            deadline.move_to(3600)
            clock.now = 60
            await sleep(1e-3)
            return "finished"

    assert run(main) == "finished"


@both_loops
def test_an_end_after_the_block_cancels_nothing(run, clock):
    deadline = Deadline(clock, 3600)

    async def main(sleep):
        with cancelled_at(deadline):
            deadline.end("lost")
        await sleep(1e-3)
        return "went on"

    assert run(main) == "went on"


def test_a_cancellation_from_outside_is_not_swallowed_with_the_loss(clock):
    deadline = Deadline(clock, 3600)

    async def main():
        with cancelled_at(deadline):
            deadline.end("lost")
            asyncio.get_running_loop().call_soon(asyncio.current_task().cancel)
            await asyncio.sleep(3600)

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(main())


def test_asyncios_timeout_works_after_a_loss(clock):
    deadline = Deadline(clock, 3600)

    async def main():
        async with asyncio.timeout(None) as timeout:
            with cancelled_at(deadline):
                deadline.end("lost")
                await asyncio.sleep(3600)
            timeout.reschedule(0)
            await asyncio.sleep(3600)

    with pytest.raises(TimeoutError):
        asyncio.run(main())


def test_the_event_is_true_once_it_is_set_and_cannot_be_changed(clock):
    event = _EndEvent(Deadline(clock, 5))
    for change in (event.set, event.clear):
        with pytest.raises(TypeError):
            change()
    assert not event

    clock.now = 5

    assert event


async def _fail():
    await asyncio.sleep(0)
    raise KeyError


def test_a_loss_after_a_handled_failure_in_a_task_group_ends_only_the_block(clock):
    deadline = Deadline(clock, 3600)

    async def main():
        with cancelled_at(deadline):
            with contextlib.suppress(ExceptionGroup):
                async with asyncio.TaskGroup() as group:
                    group.create_task(_fail())
            deadline.end("lost")
            await asyncio.sleep(3600)
        return "went on"

    assert asyncio.run(main()) == "went on"


def test_a_block_that_swallows_its_cancellation_is_cancelled_again(clock, monkeypatch):
    monkeypatch.setattr("quorate.library.callers._CANCEL_AGAIN_S", 0)
    deadline = Deadline(clock, 3600)

    async def main():
        with cancelled_at(deadline):
            deadline.end("lost")
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.sleep(3600)
            await asyncio.sleep(3600)
        return asyncio.current_task().cancelling()

    assert asyncio.run(main()) == 0


def test_a_loss_during_the_cleanup_after_a_cancellation_does_not_swallow_that(clock):
    deadline = Deadline(clock, 3600)

    async def main():
        with cancelled_at(deadline):
            try:
                asyncio.current_task().cancel()
                await asyncio.sleep(3600)
            finally:
                deadline.end("lost")
                await asyncio.sleep(3600)

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(main())


def unattended_deadline():
    """It passes after twenty readings of its clock, and no other thread tells of that."""
    return Deadline(itertools.count(0, 0.001).__next__, 0.02)


def test_a_blocking_wait_ends_by_its_own_clock():
    assert unattended_deadline().wait(None)


@both_loops
def test_an_idle_block_is_cancelled_by_its_own_clock(run):
    async def main(sleep):
        with cancelled_at(unattended_deadline()):
            await sleep(3600)
            return "slept"
        return "cancelled"

    assert run(main) == "cancelled"


@both_loops
def test_a_shielded_cleanup_ends_inside_its_block(run, clock, monkeypatch):
    monkeypatch.setattr("quorate.library.callers._CANCEL_AGAIN_S", 0)
    deadline = Deadline(clock, 3600)
    events = []

    async def clean_up(sleep):
        for _ in range(50):
            await sleep(0)
        events.append("cleaned")

    async def main(sleep):
        with cancelled_at(deadline):
            try:
                deadline.end("lost")
                await sleep(3600)
            finally:
                await shielded(clean_up(sleep))
        events.append("left")

    run(main)

    assert events == ["cleaned", "left"]


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_a_loop_of_shielded_steps_is_cancelled_after_the_present_step(backend):
    steps = []

    async def step(scope):
        scope.cancel()
        await anyio.lowlevel.checkpoint()
        steps.append("whole")

    async def main():
        with anyio.CancelScope() as scope:
            for _ in range(3):
                await shielded(step(scope))

    anyio.run(main, backend=backend)

    assert steps == ["whole"]


def test_the_end_of_asyncio_run_does_not_cancel_shielded_work():
    steps, tasks = [], []

    async def step(begun):
        begun.set()
        for _ in range(50):
            await asyncio.sleep(0)
        steps.append("whole")

    async def main():
        begun = asyncio.Event()
        tasks.append(asyncio.create_task(shielded(step(begun))))
        await begun.wait()

    asyncio.run(main())

    assert steps == ["whole"]
    assert tasks[0].cancelled()


@pytest.mark.parametrize("form", ["gather", "task group"])
def test_the_end_of_asyncio_run_does_not_cancel_the_tasks_of_shielded_work(form):
    steps, tasks = [], []

    async def step(begun):
        begun.set()
        for _ in range(50):
            await asyncio.sleep(0)
        steps.append("whole")

    async def in_task_group(work):
        async with asyncio.TaskGroup() as group:
            group.create_task(work)

    async def main():
        begun = asyncio.Event()
        start = asyncio.gather if form == "gather" else in_task_group
        tasks.append(asyncio.create_task(shielded(start(step(begun)))))
        await begun.wait()

    asyncio.run(main())

    assert steps == ["whole"]


@pytest.mark.parametrize(
    "factory", [None, lambda loop, work, **options: asyncio.Task(work, loop=loop, **options)]
)
def test_shielded_work_leaves_the_task_factory_and_its_surviving_tasks_to_the_loop(factory):
    async def start_task():
        return asyncio.create_task(asyncio.Event().wait())

    async def main():
        loop = asyncio.get_running_loop()
        loop.set_task_factory(factory)
        survivor = await shielded(start_task())
        assert loop.get_task_factory() is factory
        return survivor

    assert asyncio.run(main()).cancelled()
