"""Who goes next on a busy member: which connection, and whether clients or committed records (pure)."""

from collections.abc import Callable
from typing import Final

from quorate.ensemble.connection import Connection


class Turns:
    """Connections that wait. Between two turns of heavy ones, each light one that was waiting has its turn.

    So a light client waits for one heavy request, however many clients send such requests.
    """

    def __init__(self) -> None:
        self._light: Final[dict[Connection, None]] = {}
        self._heavy: Final[dict[Connection, None]] = {}
        self._light_turns: int | None = None
        """Those that are left before the next heavy one. None: not counted yet."""

    def __len__(self) -> int:
        return len(self._light) + len(self._heavy)

    def add(self, connection: Connection, *, is_heavy: bool) -> None:
        """One that waits already keeps its place."""
        if connection not in self._light and connection not in self._heavy:
            (self._heavy if is_heavy else self._light)[connection] = None

    def discard(self, connection: Connection) -> None:
        self._light.pop(connection, None)
        self._heavy.pop(connection, None)

    def pop(self) -> Connection | None:
        queue = self._light
        if self._heavy:
            turns = len(queue) if self._light_turns is None else self._light_turns
            queue, self._light_turns = (queue, turns - 1) if queue and turns else (self._heavy, None)
        connection = next(iter(queue), None)
        if connection is not None:
            del queue[connection]
        return connection


class Share:
    """After clients have had their steps, the member applies all that is committed before it serves them again.

    Whatever they ask, it is therefore behind by no more than is committed during these steps and one long request.
    """

    def __init__(self, steps: int, committed: Callable[[], int], applied: Callable[[], int]) -> None:
        """Both functions give offsets."""
        self.steps = 0
        """That clients have had so far."""
        self._allowed, self._committed, self._applied = steps, committed, applied
        self._ends_at = steps
        self._awaited: int | None = None

    def is_used(self) -> bool:
        """Whether clients must wait."""
        if self.steps < self._ends_at:
            return False
        if self._awaited is None:
            self._awaited = self._committed()
        if self._applied() < self._awaited:
            return True
        self._ends_at, self._awaited = self.steps + self._allowed, None
        return False
