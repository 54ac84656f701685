"""Injects network faults into a local cluster: a TCP proxy in front of each voter delays, stalls, drops and resets
traffic (shell).

Voters listen on a hidden port and advertise their proxy's. The client id of the first request identifies the
caller, so each direction between two parties can fail alone. The rule for (A, B) covers A's requests to B and A's
responses to B.

A stalled direction delivers its bytes late. One that drops bytes has its connections reset when it is healed.
"""

import contextlib
import functools
import itertools
import random
import socket
import struct
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Final, NewType

import attrs
import trio

from quorate.network.ports import LOOPBACK

Party = NewType("Party", str)
"""A node's name ("controller-1"), or `CLIENTS`."""
CLIENTS: Final = Party("clients")

_CHUNK_BYTES: Final = 64 * 1024
_MAX_QUEUED_CHUNKS: Final = 64
"""The maximum number of chunks queued in one direction. Beyond it, the proxy stops reading from the sender."""
_ROUNDS_PER_ADMISSION: Final = 16
"""Rounds of trio's scheduler between two admissions: about what a new connection needs for its first response."""
_REQUEST_HEADER: Final = struct.Struct(">ihhih")
"""The start of a request: length, API key, version, correlation id, length of the client id."""


@attrs.frozen(kw_only=True)
class Rule:
    """How the proxy treats bytes from one party to another."""

    stalled: bool = False
    """Bytes wait until the rule changes."""
    swallows: bool = False
    """Bytes are read and dropped."""
    delay_s: tuple[float, float] = (0.0, 0.0)
    """Each chunk is delayed by a time in this range; the order is kept."""


NO_FAULT: Final = Rule()


class Network:
    """Runs the proxies, and holds the fault rule of each direction. `party_of` maps a client id to its party."""

    def __init__(self, rng: random.Random, party_of: Callable[[str], Party]) -> None:
        self.counts: Counter[str] = Counter()
        """Counts of the faults that connections met."""
        self._rng, self._party_of = rng, party_of
        self._rules: dict[tuple[Party, Party], Rule] = {}
        self._changed = trio.Event()
        self._links: set[_Link] = set()

    def rule(self, sender: Party, receiver: Party) -> Rule:
        return self._rules.get((sender, receiver), NO_FAULT)

    def set(self, senders: Iterable[Party], receivers: Iterable[Party], rule: Rule) -> None:
        """Sets the rule for each of these directions, except from a party to itself."""
        for direction in itertools.product(tuple(senders), tuple(receivers)):
            if direction[0] != direction[1]:
                self._rules[direction] = rule
        self._notify_rule_change()

    def separate(self, parties: Iterable[Party], others: Iterable[Party], rule: Rule) -> None:
        """Sets the rule between two groups of parties, in both directions."""
        parties, others = tuple(parties), tuple(others)
        self.set(parties, others, rule)
        self.set(others, parties, rule)

    def heal(self) -> None:
        """Clears all rules, and resets the connections that lost bytes."""
        self._rules.clear()
        for link in tuple(self._links):
            if link.torn:
                self.counts["reset: bytes were lost on it"] += 1
                link.reset()
        self._notify_rule_change()

    def reset(self, parties: Iterable[Party]) -> int:
        """Resets every connection from or to these parties, and returns their number."""
        links = self._links_of(parties)
        for link in links:
            link.reset()
        self.counts["reset"] += len(links)
        return len(links)

    def half_close(self, parties: Iterable[Party]) -> int:
        """Closes one random direction of every connection from or to these parties, and returns their number."""
        links = self._links_of(parties)
        for link in links:
            link.half_close(self._rng.random() < 0.5)
        self.counts["half-closed"] += len(links)
        return len(links)

    def _links_of(self, parties: Iterable[Party]) -> list[_Link]:
        selected_parties = frozenset(parties)
        return sorted(
            (link for link in self._links if selected_parties & {link.source, link.target}),
            key=lambda link: link.number,
        )

    def _notify_rule_change(self) -> None:
        changed, self._changed = self._changed, trio.Event()
        changed.set()

    async def serve(
        self,
        target: Party,
        port: int,
        real_port: int,
        *,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Runs the proxy of one node."""
        async with trio.open_nursery() as nursery:
            admission = Admission()

            async def accepted(stream: trio.SocketStream) -> None:
                await self._forward(stream, admission, target, real_port)

            nursery.start_soon(admission.run)
            await nursery.start(functools.partial(trio.serve_tcp, accepted, port, host=LOOPBACK))
            task_status.started()

    async def _forward(
        self, stream: trio.SocketStream, admission: Admission, target: Party, real_port: int
    ) -> None:
        """Forwards one connection until it ends."""
        async with stream:
            try:
                first = await _first_request(stream)
                source = self._party_of(client_id_of(first))
                # A stalled network delivers late even if the caller has disconnected, so a stall skips the
                # admission.
                if not self.rule(source, target).stalled and not await admission.admits(stream):
                    self.counts["closed by the caller while the proxy was busy"] += 1
                    return
                await self.passable(source, target)
                upstream = await trio.open_tcp_stream(LOOPBACK, real_port)
            except OSError, trio.BrokenResourceError, ValueError:
                _reset(stream)
                return
            self.counts["carried"] += 1
            async with upstream:
                link = _Link(self, source, target, stream, upstream)
                self._links.add(link)
                try:
                    await link.run(first)
                finally:
                    self._links.discard(link)

    async def passable(self, sender: Party, receiver: Party) -> Rule:
        """Waits until a direction is not stalled, and returns its rule."""
        while (rule := self.rule(sender, receiver)).stalled:
            await self._changed.wait()
        return rule

    def delay_s(self, rule: Rule) -> float:
        return self._rng.uniform(*rule.delay_s) if rule.delay_s[1] else 0.0


class Admission:
    """Lets new connections in one at a time, mostly the newest first.

    A caller that times out connects again. A proxy that is short of CPU time, and takes the oldest connection first,
    would spend all of it on callers that have left. It would never catch up, and cut all nodes off without any rule.
    Every fourth turn goes to the oldest, so that callers which connect often do not starve the others.
    """

    def __init__(self) -> None:
        self._waiting: dict[trio.CancelScope, None] = {}
        self._arrivals = trio.Semaphore(0)

    async def admits(self, stream: trio.SocketStream) -> bool:
        """Waits for the connection's turn, or for more bytes.

        Returns False if the caller has closed the connection while other connections are waiting.
        """
        with trio.CancelScope() as waiting:
            self._waiting[waiting] = None
            self._arrivals.release()
            try:
                return bool(await stream.socket.recv(1, socket.MSG_PEEK)) or len(self._waiting) <= 1
            finally:
                self._waiting.pop(waiting, None)
        return True

    async def run(self) -> None:
        """Admits waiting connections until it is cancelled."""
        takes_oldest = itertools.cycle((False, False, False, True))
        while True:
            await self._arrivals.acquire()
            while self._waiting:
                admitted = next(iter(self._waiting) if next(takes_oldest) else reversed(self._waiting))
                del self._waiting[admitted]
                admitted.cancel()
                for _ in range(_ROUNDS_PER_ADMISSION):
                    await trio.lowlevel.checkpoint()


async def _first_request(stream: trio.SocketStream) -> bytes:
    """The first bytes of a connection, at least up to the client id.

    Raises:
        ValueError: it ended before.
    """
    data = b""
    while len(data) < _REQUEST_HEADER.size or len(data) < _REQUEST_HEADER.size + max(
        0, _REQUEST_HEADER.unpack_from(data)[4]
    ):
        more = await stream.receive_some(_CHUNK_BYTES)
        if not more:
            raise ValueError("no request came")
        data += more
    return data


def client_id_of(first: bytes) -> str:
    """Returns the client id in a connection's first request."""
    length = max(0, _REQUEST_HEADER.unpack_from(first)[4])
    return first[_REQUEST_HEADER.size : _REQUEST_HEADER.size + length].decode(errors="replace")


def _reset(stream: trio.SocketStream) -> None:
    """Closes a connection with a TCP reset."""
    with contextlib.suppress(OSError):  # macOS refuses options after the peer's reset
        stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    stream.socket.close()


class _Link:
    """One proxied connection: `source` opened it, and its requests go to `target`."""

    _numbers = itertools.count()

    def __init__(
        self,
        network: Network,
        source: Party,
        target: Party,
        downstream: trio.SocketStream,
        upstream: trio.SocketStream,
    ) -> None:
        self.number = next(self._numbers)
        self.source, self.target = source, target
        self._torn: set[trio.SocketStream] = set()
        self._network = network
        self._downstream, self._upstream = downstream, upstream
        self._half_closed: set[trio.SocketStream] = set()
        self._cancel_scope = trio.CancelScope()
        self._was_reset = False

    @property
    def torn(self) -> bool:
        """Whether it lost bytes, and so cannot continue."""
        return bool(self._torn)

    async def run(self, first: bytes) -> None:
        with self._cancel_scope:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._forward_direction, self._downstream, self._upstream, first)
                nursery.start_soon(self._forward_direction, self._upstream, self._downstream, b"")
        if self._was_reset:
            _reset(self._downstream)
            _reset(self._upstream)

    def reset(self) -> None:
        self._was_reset = True
        self._cancel_scope.cancel()

    def half_close(self, towards_target: bool) -> None:
        """Sends EOF to that side and forwards nothing more to it."""
        output_stream = self._upstream if towards_target else self._downstream
        self._half_closed.add(output_stream)
        with contextlib.suppress(OSError):  # it is closed already
            output_stream.socket.shutdown(socket.SHUT_WR)

    async def _forward_direction(
        self, input_stream: trio.SocketStream, output_stream: trio.SocketStream, first: bytes
    ) -> None:
        """Forwards one direction. A reset of one end is passed to the other as soon as the rule allows."""
        send, receive = trio.open_memory_channel[tuple[float, bytes]](_MAX_QUEUED_CHUNKS)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._read_chunks, input_stream, output_stream, send, first)
                await self._deliver(output_stream, receive)
                nursery.cancel_scope.cancel()
        except* trio.BrokenResourceError, trio.ClosedResourceError:
            self.reset()

    async def _read_chunks(
        self,
        input_stream: trio.SocketStream,
        output_stream: trio.SocketStream,
        send: trio.MemorySendChannel[tuple[float, bytes]],
        first: bytes,
    ) -> None:
        sender, receiver = self._sender_and_receiver(output_stream)
        async with send:
            data: bytes | bytearray = first or await input_stream.receive_some(_CHUNK_BYTES)
            while data:
                delay_s = self._network.delay_s(self._network.rule(sender, receiver))
                await send.send((trio.current_time() + delay_s, bytes(data)))
                data = await input_stream.receive_some(_CHUNK_BYTES)

    async def _deliver(
        self, output_stream: trio.SocketStream, receive: trio.MemoryReceiveChannel[tuple[float, bytes]]
    ) -> None:
        sender, receiver = self._sender_and_receiver(output_stream)
        async for due, data in receive:
            await trio.sleep_until(due)
            rule = await self._network.passable(sender, receiver)
            if rule.swallows:
                self._torn.add(output_stream)
            if output_stream not in self._torn and output_stream not in self._half_closed:
                await output_stream.send_all(data)
        await self._network.passable(sender, receiver)
        if output_stream not in self._half_closed:
            await output_stream.send_eof()

    def _sender_and_receiver(self, output_stream: trio.SocketStream) -> tuple[Party, Party]:
        return (self.source, self.target) if output_stream is self._upstream else (self.target, self.source)
