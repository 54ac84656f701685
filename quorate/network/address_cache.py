"""A cache of DNS lookups, which also decides how long a connection waits for one (pure).

1. Every connection asks for a lookup, so a node that has moved is found at once while DNS is healthy.
2. A name has at most one lookup in flight. Its answer is kept even if nobody waits for it any more.
3. A connection to a name with known addresses waits only briefly, and then uses those addresses.
4. A failure of the resolver keeps the known addresses. The answer that a name does not exist removes them, because
   they may belong to somebody else by now.

`lookups.py` runs the lookups.
"""

from typing import Final

import attrs

REFRESH_WAIT_MS: Final = 100
"""Connections wait this long for newer addresses, counted from the start of the lookup."""
MAX_NAMES: Final = 1024


@attrs.frozen(kw_only=True)
class Answer[ResolvedAddress]:
    """The last successfully resolved addresses of a name, if any."""

    results: tuple[ResolvedAddress, ...]
    problem: str | None
    """Why the addresses are missing or may be outdated, or None if the latest lookup returned them."""


@attrs.define
class _Entry[ResolvedAddress]:
    results: tuple[ResolvedAddress, ...] = ()
    problem: str | None = None
    began_ms: int | None = None
    """When the lookup in flight began. None: there is none."""


class AddressCache[Name, ResolvedAddress]:
    """Caches the addresses of names, and tracks their lookups.

    A connection calls `begin`, waits for the lookup for at most `wait_ms`, and then reads `answer`.
    """

    def __init__(self) -> None:
        self._entries: dict[Name, _Entry[ResolvedAddress]] = {}
        """The entries by name, least recently used first."""

    def begin(self, name: Name, now_ms: int) -> bool:
        """Returns whether the caller must start a lookup, whose result it then reports to `on_found` or
        `on_failed`.
        """
        if name not in self._entries and not self._make_room():
            return False
        entry = self._entries.pop(name, None) or _Entry[ResolvedAddress]()
        self._entries[name] = entry
        if entry.began_ms is not None:
            return False
        entry.began_ms = now_ms
        return True

    def wait_ms(self, name: Name, now_ms: int, patience_ms: int) -> int:
        """Returns how long a connection should wait for the lookup in flight, at most `patience_ms`."""
        entry = self._entries.get(name)
        if entry is None or entry.began_ms is None:
            return 0
        if not entry.results:
            return patience_ms
        remaining_ms = max(0, entry.began_ms + REFRESH_WAIT_MS - now_ms)
        return min(remaining_ms, patience_ms)

    def on_found(self, name: Name, addresses: tuple[ResolvedAddress, ...]) -> None:
        """Records the result of a lookup. An empty one means that the name does not exist."""
        self._entries[name] = _Entry(results=addresses, problem=None if addresses else "DNS does not know it")

    def on_failed(self, name: Name, reason: str) -> None:
        entry = self._entries[name]
        entry.began_ms = None
        entry.problem = f"the DNS lookup failed: {reason}"

    def answer(self, name: Name) -> Answer[ResolvedAddress]:
        entry = self._entries.get(name)
        if entry is None:
            return Answer(results=(), problem="too many DNS lookups are waiting")
        if entry.began_ms is not None and entry.problem is None:
            return Answer(results=entry.results, problem="DNS has not answered yet")
        return Answer(results=entry.results, problem=entry.problem)

    def _make_room(self) -> bool:
        """Evicts a name if the cache is full, and returns whether there is room.

        A name stays while its lookup is in flight, so `MAX_NAMES` bounds the waiting lookups too.
        """
        if len(self._entries) < MAX_NAMES:
            return True
        for name, entry in self._entries.items():
            if entry.began_ms is None:
                del self._entries[name]
                return True
        return False
