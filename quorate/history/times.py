"""Finds the state of a metadata log for a time, for `quorate history` and for the web console (pure).

The times of a log are those of its leaders' clocks, so they can jump or go back. The search therefore follows the
order of the log, and looks for each place where the times pass the wanted one.
"""

import enum
from collections.abc import Callable
from typing import Final, NamedTuple

from quorate.history.moments import Moment
from quorate.metadata.command_errors import Refused
from quorate.metadata.ids import OffsetAndEpoch
from quorate.metadata.image.image import MetadataImage

MAX_SILENCE_MS: Final = 30_000
"""A quorum appends a record twice a second, so after a longer silence it was down, or its clock has jumped."""
_MAX_STATES: Final = 10


class TickKind(enum.Enum):
    BATCH = enum.auto()
    IDLE = enum.auto()
    """The last of any number of batches that have no state of their own, and each of which `follows_steadily`."""
    SNAPSHOT = enum.auto()
    RECOVERY = enum.auto()
    """A snapshot that a recovery wrote. The log knows nothing of the time until its next record."""


class Tick(NamedTuple):
    """The last offset of a batch or a snapshot, and its time. A snapshot without a time has 0."""

    offset: int
    time_ms: int
    kind: TickKind = TickKind.BATCH


class Wording(NamedTuple):
    """How a refusal tells its reader to choose an offset, and to open a backup."""

    offset: str
    backup: str


class TimedState(NamedTuple):
    """The image after a tick."""

    tick: Tick
    image: MetadataImage
    resumed: Tick | None = None
    """The first batch after a recovery, if the wanted time is in the gap before it."""


def follows_steadily(previous_ms: int, time_ms: int) -> bool:
    return 0 <= time_ms - previous_ms <= MAX_SILENCE_MS


def append_idle(ticks: list[Tick], tick: Tick) -> None:
    """Appends the tick of a batch that has no state of its own, or extends the last tick by it."""
    previous = ticks[-1] if ticks else None
    is_steady = (
        previous is not None
        and previous.kind in (TickKind.BATCH, TickKind.IDLE)
        and (tick.kind is TickKind.IDLE or follows_steadily(previous.time_ms, tick.time_ms))
    )
    if not is_steady:
        ticks.append(tick)
    elif ticks[-1].kind is TickKind.IDLE:
        ticks[-1] = tick._replace(kind=TickKind.IDLE)
    else:
        ticks.append(tick._replace(kind=TickKind.IDLE))


def snapshot_tick(id: OffsetAndEpoch, image: MetadataImage) -> Tick:
    kind = TickKind.RECOVERY if begins_recovery(id, image) else TickKind.SNAPSHOT
    return Tick(id.offset - 1, max(0, image.provenance.append_time_ms), kind)


def begins_recovery(id: OffsetAndEpoch, image: MetadataImage) -> bool:
    """Tells whether a recovery wrote the snapshot with this id and this image."""
    return bool(image.recoveries) and image.recoveries[-1].epoch == id.epoch


def too_late(moment: Moment, end: Moment, remedy: str | None = None) -> Refused:
    why = "it is empty" if end.offset is None else f"it ends at {end}"
    return Refused(f"The log does not reach {moment}.", why=why, remedy=remedy)


class TimeFinder:
    """Takes the ticks of a log in their order, and keeps the states that can be the one at a time.

    `image_after` is asked only for the tick that was taken last, so a replay need not keep earlier images.
    The states before `first_offset` are no longer known, so a time that may be one of theirs has no state.
    """

    def __init__(
        self, time_ms: int, image_after: Callable[[Tick], MetadataImage], *, first_offset: int = -1
    ) -> None:
        self._time_ms, self._image_after, self._first_offset = time_ms, image_after, first_offset
        self._passed: list[TimedState] = []
        """The different states in which a running clock has passed the time."""
        self._skipped: list[TimedState] = []
        """The different states in which the log was silent over the time."""
        self._previous: Tick | None = None
        self._latest: Tick | None = None
        """The tick with the latest time up to the wanted one."""
        self._latest_image: MetadataImage | None = None
        """Its image, once another tick has followed it."""

    def take(self, tick: Tick) -> bool:
        """Takes a snapshot, or a batch before it is replayed. Returns False at a snapshot after the time."""
        previous, self._previous = self._previous, tick
        if tick.kind in (TickKind.SNAPSHOT, TickKind.RECOVERY):
            is_later = tick.time_ms > self._time_ms and tick.offset >= 0
            self._previous = self._latest = tick if 0 < tick.time_ms <= self._time_ms else None
            self._latest_image = None
            return not is_later
        if previous and previous.time_ms <= self._time_ms < tick.time_ms:
            is_steady = tick.kind is TickKind.IDLE or follows_steadily(previous.time_ms, tick.time_ms)
            is_in_gap = previous.kind is TickKind.RECOVERY and previous.time_ms < self._time_ms
            state = TimedState(previous, self._image_after(previous), tick if is_in_gap else None)
            _add_if_new(self._passed if is_steady else self._skipped, state)
        if (self._latest.time_ms if self._latest else 0) <= tick.time_ms <= self._time_ms:
            self._latest, self._latest_image = tick, None
        elif self._latest and self._latest_image is None:
            self._latest_image = self._image_after(self._latest)
        return True

    def state(self, wording: Wording, *, is_current: bool) -> TimedState | None:
        """Returns the state at the time, or None if the log begins later. A clock's jump over it hides no state.

        A running cluster's log `is_current`, so nothing has changed since its end. A directory may lack later changes.

        Raises:
            Refused: the log has several states for the time, has lost it in a recovery, or ends before it.
        """
        passed, end = self._passed.copy(), self._previous
        if end and end.time_ms == self._time_ms:
            _add_if_new(passed, TimedState(end, self._image_after(end)))
        if states := passed or self._skipped:
            return self._only_state(states, wording) if states[0].tick.offset >= self._first_offset else None
        if self._latest is None or self._latest.offset < self._first_offset:
            return None
        if self._latest_image is not None:
            return TimedState(self._latest, self._latest_image)
        if not is_current:
            raise too_late(Moment(time_ms=self._time_ms), Moment(self._latest.offset, self._latest.time_ms))
        return TimedState(self._latest, self._image_after(self._latest))

    def _only_state(self, states: list[TimedState], wording: Wording) -> TimedState:
        wanted, (first, *others) = Moment(time_ms=self._time_ms), states
        if others:
            raise Refused(
                f"The log passes {wanted} more than once.",
                why="a controller's clock was set back, and the states at that time differ",
                remedy=f"choose {' or '.join(f'{wording.offset} {state.tick.offset}' for state in states)}",
            )
        if first.resumed:
            kept = Moment(first.tick.offset, first.tick.time_ms)
            raise Refused(
                f"The log has no state for {wanted}.",
                why=f"the quorum was recovered from {kept},\nand the changes from then until "
                f"{Moment(time_ms=first.resumed.time_ms)} are lost",
                remedy=f"choose {wording.offset} {kept.offset} for the state that was recovered, or {wording.offset} "
                f"{first.resumed.offset}\nfor the first one after it. A later backup may have more: {wording.backup}",
            )
        return first


def _add_if_new(states: list[TimedState], state: TimedState) -> None:
    if len(states) < _MAX_STATES and not any(state.image.same_metadata(other.image) for other in states):
        states.append(state)
