"""Isolates a `quorate.testing` cluster from the program under test. It runs the cluster on a trio event loop in a
separate thread, redirects its log output to a file, and undoes its `gc.freeze()` afterwards.
"""

import contextlib
import gc
import pathlib
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from typing import Final, TextIO

import structlog
import trio
from structlog.typing import EventDict

_LOG: Final = trio.lowlevel.RunVar[TextIO | None]("cluster log", default=None)
_TIMESTAMP: Final = structlog.processors.TimeStamper(fmt="iso", utc=True)
_RENDER: Final = structlog.dev.ConsoleRenderer(
    colors=False, exception_formatter=structlog.dev.plain_traceback
)


@contextlib.contextmanager
def in_thread[T](
    manager: contextlib.AbstractAsyncContextManager[T],
) -> Iterator[tuple[T, trio.lowlevel.TrioToken]]:
    """Enters `manager` in a new trio thread, and cancels it at the end of the block, also while it still enters."""
    loop: Future[tuple[trio.lowlevel.TrioToken, trio.CancelScope]] = Future()
    entered: Future[T] = Future()
    failures: list[BaseException] = []

    async def main() -> None:
        with trio.CancelScope() as scope:
            loop.set_result((trio.lowlevel.current_trio_token(), scope))
            async with manager as value:
                entered.set_result(value)
                await trio.sleep_forever()

    def run() -> None:
        try:
            trio.run(main)
        except BaseException as error:  # noqa: BLE001 - raised again in the caller's thread
            failures.append(_ungrouped(error))
            for future in (loop, entered):
                if not future.done():
                    future.set_exception(failures[0])

    thread = threading.Thread(target=run, name="quorate-cluster", daemon=True)
    thread.start()
    token, scope = loop.result()
    try:
        yield entered.result(), token
    finally:
        with contextlib.suppress(trio.RunFinishedError):
            token.run_sync_soon(scope.cancel)
        thread.join()
    if failures:
        raise failures[0]


def call[T](token: trio.lowlevel.TrioToken, function: Callable[..., Awaitable[T]], *arguments: object) -> T:
    """Runs an async function in the cluster's thread. Unlike `trio.from_thread.run`, it also works from trio code."""
    result: Future[T] = Future()

    async def run() -> None:
        try:
            result.set_result(await function(*arguments))
        except Exception as error:  # noqa: BLE001 - raised again in the caller's thread
            result.set_exception(error)
        finally:
            result.cancel()

    token.run_sync_soon(trio.lowlevel.spawn_system_task, run)
    return result.result()


def _ungrouped(error: BaseException) -> BaseException:
    while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


@contextlib.contextmanager
def logging_to(path: pathlib.Path) -> Iterator[None]:
    """Sends the log lines of this event loop to a file. The program's own use of structlog is unchanged."""
    processors = structlog.get_config()["processors"]
    if not isinstance(processors, list):
        processors = list(processors)
        structlog.configure(processors=processors)
    with path.open("a", buffering=1, encoding="utf-8") as log:
        previous = _LOG.set(log)
        # In place, because loggers that are already bound share this list.
        processors.insert(0, _divert)
        try:
            yield
        finally:
            with contextlib.suppress(ValueError):
                processors.remove(_divert)
            _LOG.reset(previous)


def _divert(logger: object, level: str, event: EventDict) -> EventDict:
    try:
        log = _LOG.get()
    except RuntimeError:  # this thread does not run trio
        return event
    if log is None:
        return event
    if level != "debug":
        event = {**structlog.contextvars.get_contextvars(), **event, "level": level}
        log.write(_RENDER(logger, level, _TIMESTAMP(logger, level, event)) + "\n")
    raise structlog.DropEvent


@contextlib.contextmanager
def collectable_afterwards() -> Iterator[None]:
    """Undoes the `gc.freeze()` of nodes, which would keep every finished cluster in memory."""
    try:
        yield
    finally:
        gc.unfreeze()
