"""Shares event loop time and request memory among the connections of one listener (shell).

A small request is decoded immediately. So is a medium one, unless this event loop iteration (a turn) has already
decoded `TURN_BYTES`; its connection then waits for a later turn. A large request waits for the memory budget, and
is decoded in a worker thread.

The received bytes that await decoding, or the rest of their frame, are limited too.
"""

from typing import Final, Protocol

import trio

from quorate.metadata.protocol.brokers import AlterPartitionRequest
from quorate.metadata.protocol.isr_rows import SKIMMED_VERSION
from quorate.metadata.protocol.sizes import LARGE_REQUEST_BYTES
from quorate.network.workers import NO_FULL_COLLECTIONS

SMALL_REQUEST_BYTES: Final = 512
"""The largest request that never waits for other connections. Votes, heartbeats and Fetch requests are smaller."""
TURN_BYTES: Final = 64 * 1024
BUDGET_BYTES: Final = 8 * 1024 * 1024
"""The total size of the large requests in progress. Decoded, they may take fifty times as much memory."""
MAX_RECEIVED_BYTES: Final = 256 * 1024 * 1024
"""The total size of the requests that are not decoded yet. It is raised to hold at least four frames."""
MAX_CHARGE_BYTES: Final = BUDGET_BYTES // 4
"""The most that one request counts against the budget.

A frame of this size may already reach the limit on elements, so a larger one takes little more memory.
"""
_HUGE_BYTES: Final = 256 * 1024
"""Full garbage collections are deferred while a request above this size is in progress.

Decoding it would trigger one, and visiting a million objects blocks the event loop for a fifth of a second.
"""
_SKIMMED_HEADER: Final = AlterPartitionRequest.api_key.to_bytes(2) + SKIMMED_VERSION.to_bytes(2)


def is_large(frame: bytes) -> bool:
    """Tells whether a request waits for the memory budget, and is decoded in a worker thread.

    AlterPartition is only skimmed, which takes less time than a handover to the thread. One that cannot be skimmed
    takes no longer than a turn of medium requests.
    """
    return len(frame) > (TURN_BYTES if frame.startswith(_SKIMMED_HEADER) else LARGE_REQUEST_BYTES)


class Sender(Protocol):
    """A connection that sends requests, as the intake sees it."""

    def cut(self, why: str) -> None:
        """Closes the connection, because of its client's behaviour."""
        ...


class Intake:
    """Decides when a connection may decode its next request, so that none takes all of a listener's time or memory."""

    def __init__(self, frame_bytes: int) -> None:
        self._turns = trio.Lock()  # fair: connections continue in turn
        self._turn_bytes = 0
        self._reservation_lock = trio.Lock()
        self._freed = trio.lowlevel.ParkingLot()
        self._used_bytes = 0
        self._received: dict[Sender, int] = {}
        self._received_bytes = 0
        self._max_received_bytes = max(MAX_RECEIVED_BYTES, 4 * frame_bytes)

    def try_charge_this_turn(self, frame: bytes) -> bool:
        """Counts a request above `SMALL_REQUEST_BYTES` against this turn. Returns False if it must wait instead."""
        if is_large(frame) or self._turn_bytes >= TURN_BYTES:
            return False
        self._turn_bytes += len(frame)
        return True

    async def next_turn(self) -> None:
        """Waits for a later turn of the loop. Each turn continues one connection."""
        async with self._turns:
            self._turn_bytes = 0

    async def reserve(self, frame_bytes: int) -> None:
        """Waits until a large request may be in progress, in the order of arrival."""
        charge = min(frame_bytes, MAX_CHARGE_BYTES)
        async with self._reservation_lock:
            while self._used_bytes + charge > BUDGET_BYTES:
                await self._freed.park()
            self._used_bytes += charge
        if frame_bytes > _HUGE_BYTES:
            NO_FULL_COLLECTIONS.hold()

    def release(self, frame_bytes: int) -> None:
        self._used_bytes -= min(frame_bytes, MAX_CHARGE_BYTES)
        self._freed.unpark()
        if frame_bytes > _HUGE_BYTES:
            NO_FULL_COLLECTIONS.release()

    def set_received(self, sender: Sender, count: int) -> None:
        """Records a connection's undecoded bytes. Above the total limit, the connection with the most is closed."""
        self._received_bytes += count - self._received.pop(sender, 0)
        if count:
            self._received[sender] = count
        if self._received_bytes > self._max_received_bytes:
            largest_sender = max(self._received, key=self._received.__getitem__)
            sender_bytes = self._received.pop(largest_sender)
            self._received_bytes -= sender_bytes
            largest_sender.cut(
                f"the client has {sender_bytes} bytes of incomplete or waiting requests, the most of all clients; "
                f"together they have more than {self._max_received_bytes}"
            )
