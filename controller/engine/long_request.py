"""Wraps an expensive controller request, so that its handler can run in a worker thread instead of the event loop.

The handler and the replay of its records read immutable values only. Other requests and tasks wait meanwhile, so the
result still fits when it arrives. Raft, reads, and heartbeats that change nothing go on.

Fencing a broker does not wait. Its records, like those that Raft appends, make the result obsolete: it is discarded,
and the request runs again.
"""

from collections.abc import Callable

from quorate.controller.engine.uncommitted import RecordGroup
from quorate.controller.handlers.context import Context
from quorate.controller.handlers.result import ControllerResult
from quorate.metadata.errors import InvariantViolated

Prepared = tuple[ControllerResult[object], list[RecordGroup]]
"""The result of a handler, and its records after their replay."""


class LongRequest:
    """A request handler to run outside the event loop. The shell calls `run` once, in any thread, and then gives
    the controller a turn.
    """

    def __init__(self, context: Context, prepare: Callable[[], Prepared]) -> None:
        self.context = context
        self._prepare = prepare
        self._result: Prepared | Exception | None = None

    def run(self) -> None:
        try:
            self._result = self._prepare()
        except Exception as error:  # noqa: BLE001  `result` raises it in the controller's turn
            self._result = error

    def fail(self, error: Exception) -> None:
        """Fails the request as if its handler had raised the error. The shell calls this if it could not run the
        handler.
        """
        self._result = error

    @property
    def is_done(self) -> bool:
        return self._result is not None

    def result(self) -> Prepared:
        """Returns the handler's result, or raises its exception. May be called only once."""
        try:
            if self._result is None:
                raise InvariantViolated("the result of a request that still runs")
            if isinstance(self._result, Exception):
                raise self._result
            return self._result
        finally:
            self._result = (
                None  # a traceback refers to this object, and the cycle would keep the request alive
            )
