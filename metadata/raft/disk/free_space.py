"""The free space of the metadata disk, and its floor (`quorate.free.space.floor.bytes`)."""

from collections.abc import Callable


class NoRoom(Exception):
    """A snapshot would take disk space that the log needs."""


class FreeSpace:
    """Below the floor a node does not fetch, and a leader resigns if it can; it recovers at a quarter above it."""

    def __init__(self, measure: Callable[[], int], floor_bytes: int) -> None:
        self.floor_bytes = floor_bytes
        self.free_bytes: int | None = None
        """At the last `check`."""
        self.is_low = False
        self._measure = measure

    def check(self) -> bool:
        """Measures again. True: `is_low` has changed."""
        was_low = self.is_low
        needed = self.floor_bytes * 5 // 4 if was_low else self.floor_bytes
        self.free_bytes = self._measure()
        self.is_low = self.free_bytes < needed
        return self.is_low != was_low

    def require(self, size: int) -> None:
        """Checks that a snapshot may grow by `size` bytes: it must not take a working node below the floor.

        A node that is below the floor already gives half of it, because retention frees the log only after a snapshot.

        Raises:
            NoRoom: it may not.
        """
        kept = self.floor_bytes // 2 if self.is_low else self.floor_bytes
        free = self._measure()
        if free < kept + size:
            raise NoRoom(
                f"the disk has {free} bytes free, and {kept} are kept for the log (quorate.free.space.floor.bytes); "
                "make room on this file system"
            )
