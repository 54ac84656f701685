"""Keeps a node running after an unexpected error: logs the error, and restarts a failed task with backoff (shell).

Only a `FatalError` stops the node, or an error while the Raft node processes its events, after which its state is
unknown. Any other error is logged with its stack by `survive`, and its effect is limited. A request gets
UNKNOWN_SERVER_ERROR (`Call.fail`, `Call.guard`). A connection is closed, and whoever opened it reconnects
(`surviving`). A task starts again after a pause (`keep_running`).
"""

import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final

import structlog
import trio

from quorate.metadata.errors import FatalError

_INITIAL_BACKOFF_S: Final = 0.1
_MAX_BACKOFF_S: Final = 30.0

_log = structlog.get_logger("node")


def survive(operation: str, error: Exception, **fields: Any) -> None:
    """Logs an unexpected error. Raises it instead if it is fatal, or is a group with a fatal one."""
    is_group_with_fatal = isinstance(error, ExceptionGroup) and error.subgroup(FatalError) is not None
    if isinstance(error, FatalError) or is_group_with_fatal:
        raise error
    _log.error("unexpected error", operation=operation, **fields, exc_info=error)


@contextlib.contextmanager
def surviving(operation: str) -> Iterator[None]:
    """Logs and suppresses any error in the block, unless it is fatal."""
    try:
        yield
    except Exception as error:  # noqa: BLE001  `survive` decides
        survive(operation, error)


async def keep_running(operation: str, task: Callable[..., Awaitable[object]], *arguments: Any) -> None:
    """Runs a task until it returns or is cancelled. After an error it starts again, with growing pauses."""
    pause_s = _INITIAL_BACKOFF_S
    while True:
        began = trio.current_time()
        try:
            await task(*arguments)
        except Exception as error:  # noqa: BLE001  `survive` decides
            survive(operation, error)
        else:
            return
        if trio.current_time() - began > _MAX_BACKOFF_S:
            pause_s = _INITIAL_BACKOFF_S
        await trio.sleep(pause_s)
        pause_s = min(2 * pause_s, _MAX_BACKOFF_S)


def supervise(
    nursery: trio.Nursery, operation: str, task: Callable[..., Awaitable[object]], *arguments: Any
) -> None:
    """Starts a task under `keep_running`."""
    nursery.start_soon(keep_running, operation, task, *arguments)
