"""Simulates DNS lookups that take longer than the connection timeout, as when the first name server is down.

Each process has the production `AddressCache`. A connection lasts until one of its two processes exits.
"""

from collections.abc import Callable
from typing import Final

from quorate.metadata.ids import NodeId
from quorate.network.address_cache import AddressCache
from quorate.sim.node import SimNode
from quorate.sim.schedule import Schedule

_LOOKUP_MS: Final = 5_000
_Process = tuple[NodeId, int]
"""A node and its incarnation."""


class SlowLookups:
    def __init__(self, schedule: Schedule) -> None:
        self._schedule = schedule
        self._caches: dict[_Process, AddressCache[NodeId, NodeId]] = {}
        self._connected: set[tuple[_Process, _Process]] = set()

    def connect(self, source: SimNode, target: SimNode, send: Callable[[], None]) -> None:
        """Calls `send` once there is a connection. Without an address the request is lost, and times out."""
        incarnation = source.incarnation
        caller, callee = (source.id, incarnation), (target.id, target.incarnation)
        if (caller, callee) in self._connected:
            send()
            return
        schedule = self._schedule
        cache = self._caches.setdefault(caller, AddressCache())
        if cache.begin(target.id, schedule.now_ms):
            schedule.after(_LOOKUP_MS, lambda: cache.on_found(target.id, (target.id,)))

        def attempt_connection() -> None:
            if source.up and source.incarnation == incarnation and cache.answer(target.id).results:
                self._connected.add((caller, callee))
                send()

        schedule.after(
            cache.wait_ms(target.id, schedule.now_ms, source.config.request_timeout_ms), attempt_connection
        )
