"""Drives a pure state machine, such as the broker's lifecycle or request forwarding: passes events and timeouts to its
`step` function, and executes the effects that it returns (shell).

An effect may cause the next event at once (a connection that fails before `send` returns). Events are therefore
queued and processed one by one, in order, each with all its effects.
"""

from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import trio

from quorate.metadata.clock import now_ms
from quorate.network.supervision import survive

_PAUSE_MS: Final = 100
"""The pause after a failed step, which may have left its deadline in the past."""


class StepDriver[Event, Effect]:
    """Feeds events to a state machine and executes its effects. `take` is synchronous; `run` only handles the
    deadlines.
    """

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
        self._is_processing = False
        self._pause_until_ms = 0
        self._armed_ms: int | None = None
        self._deadline_moved_up = trio.lowlevel.ParkingLot()

    def take(self, event: Event) -> None:
        """Processes the event and those that it causes; a call from within an effect only queues it."""
        self._events.append(event)
        if self._is_processing:
            return
        self._is_processing = True
        try:
            while self._events:
                self._process(self._events.popleft())
        finally:
            self._is_processing = False
        deadline = self._next_deadline()
        if deadline is not None and (self._armed_ms is None or deadline < self._armed_ms):
            self._deadline_moved_up.unpark()

    def _process(self, event: Event) -> None:
        """Runs one step and its effects. An error must not reach the caller, which may be the Raft node or another
        request.
        """
        try:
            effects = self._step(event, now_ms())
        except Exception as error:  # noqa: BLE001  `survive` decides
            survive(f"processing {type(event).__name__}", error)
            self._pause_until_ms = now_ms() + _PAUSE_MS
            return
        for effect in effects:
            try:
                self._carry_out(effect)
            except Exception as error:  # noqa: BLE001  the other effects still happen
                survive(f"executing {type(effect).__name__}", error)

    async def run(self) -> None:
        """Delivers the `time_passed` event at each deadline, until cancelled."""
        while True:
            self._armed_ms = self._next_deadline()
            # Half a millisecond late: converting to float seconds and back may round down to before the deadline.
            limit = float("inf") if self._armed_ms is None else (self._armed_ms + 0.5) / 1000
            with trio.CancelScope(deadline=limit):
                await self._deadline_moved_up.park()
            deadline = self._next_deadline()
            if deadline is not None and deadline <= now_ms():
                self.take(self._time_passed)
                if self._pause_until_ms > now_ms():
                    await trio.sleep_until(self._pause_until_ms / 1000)
