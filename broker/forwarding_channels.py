"""Shares a broker's forwarding capacity among the principals of its clients (pure).

A controller responds to the envelopes of one connection in order, so a slow envelope delays all later ones. A
broker therefore has several connections, called channels. A principal keeps its channel while it has requests,
which keeps them in order. The principals of one channel take turns. Beyond its first waiting request, a principal
may use only as much queue capacity as it leaves free for others.
"""

import heapq
from typing import Final, NewType

import attrs

CHANNELS: Final = 4
"""A channel connects at its first request, so a broker with one busy principal has one connection."""
MAX_IN_FLIGHT: Final = 64
"""Envelopes in flight per channel. Below a listener's limit per connection, so the listener never throttles."""
MAX_WAITING: Final = 10_000
MAX_WAITING_BYTES: Final = 64 * 1024 * 1024
"""Both limit the requests that wait for a controller together with those whose responses wait for the image."""
_MAX_WITHDRAWN: Final = 100

Ticket = NewType("Ticket", int)
"""Identifies a client's request; later requests have higher tickets. The shell assigns it."""

Principal = bytes | None
"""A serialized principal, as in an envelope."""


@attrs.define
class Waiting:
    """Requests that wait for a controller, and responses that wait for the image."""

    count: int = 0
    size_bytes: int = 0


@attrs.define
class _Channel:
    number: int
    requests: int = 0
    in_flight: int = 0
    turns: dict[Principal, None] = attrs.field(factory=dict)
    """The principals with queued requests, in the order of their next turns."""


@attrs.define
class _Share:
    """The requests of one principal."""

    channel: _Channel
    requests: int = 0
    waiting: Waiting = attrs.field(factory=Waiting)
    queued: set[Ticket] = attrs.field(factory=set)
    order: list[Ticket] = attrs.field(factory=list)
    """A heap, so that a retry goes before later requests. Tickets that are no longer queued are skipped."""


class Channels:
    """Decides which request is admitted, which is sent next, and in which channel."""

    def __init__(self, count: int) -> None:
        self._channels = [_Channel(number) for number in range(count)]
        self._shares: dict[Principal, _Share] = {}
        self.waiting: Final = Waiting()

    def has_room_for(self, principal: Principal, size_bytes: int) -> bool:
        free_slots = MAX_WAITING - self.waiting.count - 1
        bytes_left = MAX_WAITING_BYTES - self.waiting.size_bytes - size_bytes
        if free_slots < 0 or bytes_left < 0:
            return False
        share = self._shares.get(principal)
        if share is None or share.waiting.count == 0:
            return True
        return share.waiting.count + 1 <= free_slots and share.waiting.size_bytes + size_bytes <= bytes_left

    def admit(self, principal: Principal) -> None:
        """Counts a request until `release`. A principal without requests gets the channel that has the fewest."""
        if principal not in self._shares:
            self._shares[principal] = _Share(min(self._channels, key=lambda channel: channel.requests))
        share = self._shares[principal]
        share.requests += 1
        share.channel.requests += 1

    def release(self, principal: Principal) -> None:
        share = self._shares[principal]
        share.requests -= 1
        share.channel.requests -= 1
        if share.requests == 0:
            del self._shares[principal]

    def begin_wait(self, principal: Principal, size_bytes: int) -> None:
        for waiting in (self.waiting, self._shares[principal].waiting):
            waiting.count += 1
            waiting.size_bytes += size_bytes

    def end_wait(self, principal: Principal, size_bytes: int) -> None:
        for waiting in (self.waiting, self._shares[principal].waiting):
            waiting.count -= 1
            waiting.size_bytes -= size_bytes

    def enqueue(self, principal: Principal, ticket: Ticket) -> None:
        share = self._shares[principal]
        share.queued.add(ticket)
        heapq.heappush(share.order, ticket)
        share.channel.turns.setdefault(principal)

    def withdraw(self, principal: Principal, ticket: Ticket) -> None:
        """Removes a queued request that will not be sent."""
        share = self._shares[principal]
        share.queued.remove(ticket)
        if not share.queued:
            del share.channel.turns[principal]
        if len(share.order) > 2 * len(share.queued) + _MAX_WITHDRAWN:
            share.order = sorted(share.queued)

    def take_next(self) -> Ticket | None:
        """Returns the request to send now, if there is one. It is in flight until `end_flight`."""
        channel = next(
            (channel for channel in self._channels if channel.turns and channel.in_flight < MAX_IN_FLIGHT),
            None,
        )
        if channel is None:
            return None
        principal = next(iter(channel.turns))
        share = self._shares[principal]
        ticket = heapq.heappop(share.order)
        while ticket not in share.queued:
            ticket = heapq.heappop(share.order)
        share.queued.remove(ticket)
        del channel.turns[principal]
        if share.queued:
            channel.turns[principal] = None
        channel.in_flight += 1
        return ticket

    def end_flight(self, principal: Principal) -> None:
        self._shares[principal].channel.in_flight -= 1

    def channel_of(self, principal: Principal) -> int:
        return self._shares[principal].channel.number
