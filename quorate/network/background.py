"""Runs background tasks that are cancelled when a block of code exits (shell)."""

import contextlib
from collections.abc import AsyncIterator

import trio


@contextlib.asynccontextmanager
async def background_tasks() -> AsyncIterator[trio.Nursery]:
    """A nursery that is cancelled at the end of the block. The block's error is raised as it is, not in a group."""
    failure: Exception | None = None
    async with trio.open_nursery() as nursery:
        try:
            yield nursery
        except Exception as error:  # noqa: BLE001  raised again after the nursery has closed
            failure = error
        nursery.cancel_scope.cancel()
    if failure is not None:
        try:
            raise failure
        finally:
            del failure  # its traceback refers to this frame, which would be a reference cycle


def first_error(error: BaseException) -> BaseException:
    """The first error in nested exception groups."""
    return first_error(error.exceptions[0]) if isinstance(error, BaseExceptionGroup) else error
