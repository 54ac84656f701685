"""Hides the work that a lock holder protects with `Tenure.shield`, and the tasks that it starts, from
`asyncio.all_tasks`, so that a shutdown does not cancel them (shell).

The end of `asyncio.run` cancels every listed task, as many shutdown routines do. A cancelled `to_thread` looks finished
while its thread keeps running, so its lock would be released too early.
asyncio documents `_register_task` and `_unregister_task`, despite their names.
"""

import asyncio
import contextvars
from collections.abc import Awaitable, Iterator
from typing import Any, Final


def gathered(work: object) -> Iterator[asyncio.Future[Any]]:
    """Yields the futures inside `work` if it is a `gather`, which starts its tasks before it is awaited."""
    if asyncio.isfuture(work):
        for child in getattr(work, "_children", ()):
            yield child
            yield from gathered(child)


class _TaskTree:
    """The unfinished tasks of one piece of shielded work."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop: Final = loop
        self._tasks: Final[set[asyncio.Task[Any]]] = set()
        self._is_finished = False

    def hide(self, future: asyncio.Future[Any]) -> None:
        if self._is_finished or future.get_loop() is not self._loop:
            return
        if isinstance(future, asyncio.Task):
            asyncio.tasks._unregister_task(future)
            self._tasks.add(future)
            future.add_done_callback(self._tasks.discard)

    def finish(self) -> None:
        """Lists the tasks that outlive the work again, such as those of a connection pool."""
        self._is_finished = True
        while self._tasks:
            asyncio.tasks._register_task(self._tasks.pop())


_current_tree: Final[contextvars.ContextVar[_TaskTree | None]] = contextvars.ContextVar("tasks", default=None)


class _TaskFactory:
    """A loop's task factory while shielded work runs. It never replaces a factory of the application."""

    def __init__(self) -> None:
        self.trees: Final[set[_TaskTree]] = set()

    def __call__(
        self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any
    ) -> asyncio.Task[Any]:
        task: asyncio.Task[Any] = asyncio.Task(coroutine, loop=loop, **options)
        tree = _current_tree.get()
        if tree is not None:
            tree.hide(task)
        return task


def start_unlisted[T](work: Awaitable[T]) -> asyncio.Future[T]:
    """Schedules `work` like `asyncio.ensure_future`, and hides its tasks until it is done."""
    loop = asyncio.get_running_loop()
    tree = _TaskTree(loop)
    previous = _current_tree.set(tree)
    try:
        future = asyncio.ensure_future(work)
    finally:
        _current_tree.reset(previous)
    for task in (future, *gathered(future)):
        tree.hide(task)
    installed: object = loop.get_task_factory()
    factory = installed if isinstance(installed, _TaskFactory) else _TaskFactory()
    factory.trees.add(tree)
    if installed is None:
        loop.set_task_factory(factory)

    def finish(_future: object) -> None:
        tree.finish()
        factory.trees.discard(tree)
        if not factory.trees and loop.get_task_factory() is factory:
            loop.set_task_factory(None)

    future.add_done_callback(finish)
    return future
