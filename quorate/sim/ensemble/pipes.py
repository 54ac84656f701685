"""Simulates the TCP connection between a ZooKeeper client and a server, with delays, retransmissions, limited
bandwidth, backpressure and resets.
"""

import random
from collections import deque
from collections.abc import Callable
from typing import Final

from quorate.ensemble.connection import Connection
from quorate.ensemble.member import Member
from quorate.metadata.ids import NodeId
from quorate.metadata.protocol.framing import FrameBuffer
from quorate.sim.node import SimNode
from quorate.sim.wires import RESEND_MS
from quorate.zookeeper.messages import read_connect

MAX_DELAY_MS: Final = 5
"""The longest delay of a message to a client. A slower one is lost, with all after it: leases assume a bound."""


class Pipe:
    """A connection from a client to one incarnation of a member. It implements the member's `Link`.

    What the client has sent may arrive long after it has given the connection up.
    """

    def __init__(
        self,
        client_id: NodeId,
        node: SimNode,
        bytes_per_s: int,
        rng: random.Random,
        receive: Callable[[Pipe, bytes | None], None],
    ) -> None:
        """`bytes_per_s` limits the traffic to the client, unless it is 0. `receive` gets each message, then None."""
        self.node: Final = node
        self.connection: Final = Connection(self, f"c{client_id}", ())
        self.may_read_ahead: Final = client_id % 2 == 1
        self._client_id, self._bytes_per_s, self._rng, self._receive = client_id, bytes_per_s, rng, receive
        self._incarnation = node.incarnation
        self._upstream: deque[tuple[int, bytes | None]] = deque()
        """The frames in flight to the member, each with the time at which it was sent."""
        self._unread: list[bytes | None] = []
        self._is_in_flight = self._is_reading = self._is_lost = self._has_connected = False
        self._frames = FrameBuffer()
        self._unsent: deque[bytes] = deque()
        self._queue_limit = rng.choice([5, 1000]) if bytes_per_s else 0
        """The link is congested above this number of unsent messages."""
        self._is_writing = self._is_congested = False
        self._is_closing = False
        self._downstream: deque[bytes | None] = deque()

    # ---- from the client -----------------------------------------------------------------------------

    @property
    def delay_ms(self) -> int:
        """The age of the oldest message that has not reached the member's socket."""
        return self.node.schedule.now_ms - self._upstream[0][0] if self._upstream else 0

    @property
    def unread_bytes(self) -> int:
        return sum(len(frame) for frame in self._unread if frame is not None)

    def write(self, frame: bytes | None) -> None:
        """Sends a frame to the member. None closes the connection."""
        self._upstream.append((self.node.schedule.now_ms, frame))
        self._schedule_arrival()

    def run_in_thread(self, work: Callable[[], None]) -> None:
        work()

    def resume(self) -> None:
        if self._unread and not self._is_reading and not self.connection.is_full:
            self._is_reading = True
            self.node.replica.after(0, self._read)
        if self._unsent and not self._is_writing:
            self._is_writing = True
            self.node.replica.after(0, self._write_next)

    def _schedule_arrival(self) -> None:
        if not self._is_in_flight and self._upstream:
            self._is_in_flight = True
            self.node.schedule.at(self.node.network.arrival(self._client_id, self.node.id), self._arrive)

    def _arrive(self) -> None:
        node = self.node
        if not node.up or node.incarnation != self._incarnation:
            self.reset()
        elif node.network.lets_through(self._client_id, node.id):
            self._unread += [
                self._upstream.popleft()[1] for _ in range(self._rng.randint(1, len(self._upstream)))
            ]
            self._is_in_flight = False
            self._schedule_arrival()
            if not self._is_reading:
                self._is_reading = True
                node.when_running(self._read)
        else:
            node.schedule.after(self._rng.randint(*RESEND_MS), self._arrive)

    def _read(self) -> None:
        self._is_reading, member, connection = False, self.node.machine, self.connection
        if connection.is_full or not isinstance(member, Member):
            return
        unread, self._unread = self._unread, []
        frames = [frame for frame in unread if frame is not None]
        self.node.trace.act(self.node.name, f"{len(frames)} messages of c{self._client_id}")
        if frames and not self._has_connected:
            self._has_connected = True
            member.connect(connection, read_connect(frames.pop(0)))
        if frames:
            member.receive(connection, frames)
        if None in unread:
            member.on_gone(connection)

    # ---- to the client -------------------------------------------------------------------------------

    @property
    def is_congested(self) -> bool:
        return self._is_congested or len(self._unsent) > self._queue_limit

    def reserve(self, size_bytes: int) -> bool:
        """Grants output memory. Every third client is refused while any of its output is unsent."""
        return self._client_id % 3 != 0 or not self._unsent

    def send(self, data: bytes) -> None:
        self._frames.feed(data)
        for frame in iter(self._frames.next_frame, None):
            if self._is_writing or self._unsent:
                self._unsent.append(frame)
            else:
                self._transmit(frame)
        if not self._is_congested and self._rng.random() < 0.05:
            self._is_congested = True
            self.node.replica.after(self._rng.randint(0, 50), self._drain)

    def _transmit(self, frame: bytes) -> None:
        self._deliver(frame)
        if self._bytes_per_s:
            self._is_writing = True
            self.node.replica.after(1000 * len(frame) // self._bytes_per_s, self._on_transmitted)

    def _on_transmitted(self) -> None:
        if not self._is_lost:  # otherwise nothing is acknowledged, and the socket stays full
            self._member().on_writable(self.connection)
            self._write_next()

    def _write_next(self) -> None:
        """Transmits the next unsent frame, as `ClientSocket.run_writer` does."""
        self._is_writing = False
        if self._unsent and self._member().may_send(self.connection):
            self._transmit(self._unsent.popleft())
            if not self._unsent and self._is_closing:
                self.reset()

    def _drain(self) -> None:
        self._is_congested = False
        if not self._is_lost:
            self._member().on_writable(self.connection)

    def _member(self) -> Member:
        member = self.node.machine
        assert isinstance(member, Member)
        return member

    def close(self) -> None:
        """Closes the connection, lingering for unsent output as `ClientSocket.aclose` does after the member's call."""
        if not self._unsent:
            self.reset()
            return
        self._is_closing = True
        after = self.node.replica.after
        after(0, lambda: after(self._member().linger_ms(self.connection), self.reset))

    def reset(self) -> None:
        self._unsent.clear()
        self._deliver(None)

    def _deliver(self, message: bytes | None) -> None:
        self._is_lost = self._is_lost or (self.node.id, self._client_id) in self.node.network.cut
        if not self._is_lost:
            self._downstream.append(message)
            delay_ms = self._rng.randint(1, MAX_DELAY_MS)
            self.node.schedule.after(delay_ms, lambda: self._receive(self, self._downstream.popleft()))
