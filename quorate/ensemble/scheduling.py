"""Decides which client connection a busy ZooKeeper server serves next, and how much time clients get in all (pure).

Clients share the server's time with the work of applying committed records.
"""

from collections.abc import Callable
from typing import Final

from quorate.ensemble.connection import Connection

_Queue = dict[Connection, None]
"""An ordered set of connections, from which any can be removed in constant time."""


class TurnQueue:
    """The connections that wait for a turn. One is *heavy* if its turn is expected to be long, and *light* otherwise.

    Before each turn of a heavy connection, every light one that is waiting has its turn. So a light client waits for
    one heavy request at most, however many clients send such requests.
    """

    def __init__(self) -> None:
        self._light: Final[_Queue] = {}
        self._heavy: _Queue = {}
        self._light_turns_left: int | None = None
        """The number of light turns before the next heavy one, or None until they have been counted."""

    def __len__(self) -> int:
        return len(self._light) + len(self._heavy)

    def add(self, connection: Connection, *, is_heavy: bool) -> None:
        """Queues a connection. One that waits already keeps its place."""
        if connection in self._light or connection in self._heavy:
            return
        queue = self._heavy if is_heavy else self._light
        queue[connection] = None

    def put_back(self, connection: Connection) -> None:
        """Gives the next heavy turn to a connection that could not use its own."""
        self._light.pop(connection, None)
        self._heavy = {connection: None} | self._heavy

    def discard(self, connection: Connection) -> None:
        self._light.pop(connection, None)
        self._heavy.pop(connection, None)

    def pop(self) -> Connection | None:
        """Removes and returns the connection whose turn it is."""
        if not self._heavy:
            return _pop_first(self._light)
        if self._light_turns_left is None:
            # Light connections that come later are not counted, or the heavy ones could wait forever.
            self._light_turns_left = len(self._light)
        if self._light_turns_left == 0 or not self._light:
            self._light_turns_left = None
            return _pop_first(self._heavy)
        self._light_turns_left -= 1
        return _pop_first(self._light)


def _pop_first(queue: _Queue) -> Connection | None:
    connection = next(iter(queue), None)
    if connection is not None:
        del queue[connection]
    return connection


class ClientTimeShare:
    """The clients' share of a member's time, counted in steps of work.

    Once clients have used their share, the member applies all that is committed before it serves them again. Whatever
    they ask, it therefore lags by no more than is committed during one share and one long request.
    """

    def __init__(self, steps: int, committed: Callable[[], int], applied: Callable[[], int]) -> None:
        """`steps` is the size of a share. Both functions return offsets of the log."""
        self.steps = 0
        """The number of steps that clients have had since the start."""
        self._steps_per_share = steps
        self._committed = committed
        self._applied = applied
        self._last_step = steps
        """The present share is used when `steps` reaches this number."""
        self._awaited_offset: int | None = None
        """The next share begins when the log is applied up to this offset. It is None while a share lasts."""

    def is_exhausted(self) -> bool:
        """Tells whether clients must wait for committed records."""
        return self._awaited_offset is not None and self._applied() < self._awaited_offset

    def on_turn_begun(self) -> None:
        """Begins the next share if the last one has ended. The caller has checked `is_exhausted`."""
        if self._awaited_offset is not None:
            self._awaited_offset = None
            self._last_step = self.steps + self._steps_per_share

    def on_step(self) -> None:
        self.steps += 1

    def on_short_turn(self) -> None:
        """Counts a whole turn of one step."""
        self.on_turn_begun()
        self.on_step()
        self.on_turn_ended()

    def on_turn_ended(self) -> None:
        """Ends the share if its steps are used. It never ends within a turn, since a request has the tree to itself."""
        if self.steps >= self._last_step:
            self._awaited_offset = self._committed()
