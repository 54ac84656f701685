"""Passes results from kazoo's thread to the event loop, so that neither waits for the other (shell)."""

import contextlib
import copy
from collections import deque
from collections.abc import Callable
from typing import Any, Final

import trio
from kazoo.handlers.threading import KazooTimeoutError


class Response:
    """Replaces kazoo's `AsyncResult`, which holds a lock while it runs callbacks. The first outcome counts."""

    def __init__(self) -> None:
        self.generation: int | None = None
        """The connection (`Client.generation`) on which the request must be sent, or None for any connection."""
        self._outcomes: Final[list[tuple[Any, Exception | None]]] = []
        self._callbacks: Final[deque[Callable[[Response], object]]] = deque()

    @property
    def exception(self) -> Exception | None:
        """The request's error, if any. kazoo reads it when it refuses a create."""
        return self._outcomes[0][1] if self._outcomes else None

    def set(self, value: Any = None) -> None:
        self._outcomes.append((value, None))
        self._call_back()

    def set_exception(self, error: Exception) -> None:
        self._outcomes.append((None, error))
        self._call_back()

    def rawlink(self, callback: Callable[[Response], object]) -> None:
        """Registers a callback that is called once, in either thread, when there is an outcome."""
        self._callbacks.append(callback)
        self._call_back()

    def get(self) -> Any:
        """Returns the result or raises the error, without waiting. Raises KazooTimeoutError if there is neither."""
        if not self._outcomes:
            raise KazooTimeoutError
        value, error = self._outcomes[0]
        if error is not None:
            raise copy.copy(error)  # the stored error would form a reference cycle with its traceback
        return value

    def _call_back(self) -> None:
        while self._outcomes:
            try:
                callback = self._callbacks.popleft()
            except IndexError:
                return
            callback(self)


class LoopCalls:
    """Runs callbacks from any thread, in order, in the event loop that created it. A burst wakes the loop once."""

    def __init__(self) -> None:
        self._token: Final = trio.lowlevel.current_trio_token()
        self._queued: Final[deque[Callable[[], None]]] = deque()
        self._is_scheduled = False

    def put(self, callback: Callable[[], None], *_: object) -> None:
        """Queues a callback for the event loop. Any thread may call it."""
        self._queued.append(callback)
        if not self._is_scheduled:
            self._is_scheduled = True
            with contextlib.suppress(trio.RunFinishedError):
                self._token.run_sync_soon(self._run_queued)

    def _run_queued(self) -> None:
        self._is_scheduled = False
        for _ in range(len(self._queued)):
            run_callback(self._queued.popleft())


def run_callback(callback: Callable[[], None]) -> None:
    """Runs a callback and passes its errors to `survive`, because an error that escapes stops the event loop."""
    try:
        callback()
    except Exception as error:  # noqa: BLE001  `survive` decides
        from quorate.network.supervision import survive  # its logging takes long to import

        survive("a callback of the ZooKeeper session", error)
