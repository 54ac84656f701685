"""Runs a step object (`step(event, now) -> effects`, `next_deadline()`) on events and timeouts (shell).

An effect may cause the next event at once (a connection that fails before `send` returns). Events are therefore
queued and processed one by one, in order, each with all its effects.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Generic, TypeVar

import trio

from quorate.metadata.clock import now_ms

Event = TypeVar("Event")
Effect = TypeVar("Effect")


class Driver(Generic[Event, Effect]):
    """`take` is synchronous; `run` only handles the deadlines."""

    def __init__(
        self,
        *,
        step: Callable[[Event, int], Sequence[Effect]],
        next_deadline: Callable[[], int | None],
        carry_out: Callable[[Effect], None],
        time_passed: Event,
    ) -> None:
        self._step = step
        self._next_deadline = next_deadline
        self._carry_out = carry_out
        self._time_passed = time_passed
        self._events: deque[Event] = deque()
        self._taking = False
        self._armed_ms: int | None = None
        self._earlier = trio.lowlevel.ParkingLot()

    def take(self, event: Event) -> None:
        """Processes the event and those that it causes; a call from within an effect only queues it."""
        self._events.append(event)
        if self._taking:
            return
        self._taking = True
        try:
            while self._events:
                for effect in self._step(self._events.popleft(), now_ms()):
                    self._carry_out(effect)
        finally:
            self._taking = False
        deadline = self._next_deadline()
        if deadline is not None and (self._armed_ms is None or deadline < self._armed_ms):
            self._earlier.unpark()

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            self._armed_ms = self._next_deadline()
            # Half a millisecond late: converting to float seconds and back may round down to before the deadline.
            limit = float("inf") if self._armed_ms is None else (self._armed_ms + 0.5) / 1000
            with trio.CancelScope(deadline=limit):
                await self._earlier.park()
            deadline = self._next_deadline()
            if deadline is not None and deadline <= now_ms():
                self.take(self._time_passed)
