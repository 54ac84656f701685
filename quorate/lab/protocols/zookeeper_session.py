"""Implements a ZooKeeper server and a minimal client session as simulated processes for the lab's lessons. The
server wraps Quorate's production ZooKeeper service, and both use ZooKeeper's wire format (pure).

The packets of a connection are numbered. After a lost packet the connection delivers nothing more, so the client hears
silence and connects again, as over TCP.
"""

import abc
import random
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final

import attrs

from quorate.ensemble.in_memory import InMemory, MemoryLink
from quorate.ensemble.live_sessions import SESSION_ID_BITS
from quorate.ensemble.settings import MemberSettings
from quorate.lab.protocols.process import DeadlineReached, Effects, Event, Received
from quorate.metadata.ids import NodeId
from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.messages import PASSWORD_BYTES, PING_XID, WATCH_XID, OpCode, read_connect
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Transaction

SERVER: Final = NodeId(1)
SESSION_MS: Final = 3000
PING: Final = "Ping"
WATCH_FIRED: Final = "Watch fired"
_PING_MS: Final = SESSION_MS // 3
_SILENCE_MS: Final = 2 * SESSION_MS // 3
_PASSWORD: Final = bytes(PASSWORD_BYTES)

Callback = Callable[[Reader | None, Effects], None]
"""Takes the body of a response. None: the request failed."""


@attrs.frozen
class Packet:
    connection: int
    number: int
    data: bytes
    label: str


@attrs.define
class Connection:
    """One end of a connection."""

    opened_ms: int
    sent: int = 0
    received: int = 0

    def packet(self, data: bytes, label: str) -> Packet:
        self.sent += 1
        return Packet(self.opened_ms, self.sent, data, label)

    def accept_if_next(self, packet: Packet) -> bool:
        """Counts the packet as received if it is the next one of this connection, and returns whether it is."""
        is_next = (packet.connection, packet.number) == (self.opened_ms, self.received + 1)
        self.received += is_next
        return is_next


def request(kind: OpCode) -> Writer:
    """The header of a request. Responses come in order, so all requests have one xid."""
    return Writer().i32(PING_XID if kind is OpCode.PING else 1).i32(kind)


class Server:
    """A single ZooKeeper server that represents the whole ensemble. Its disk holds the transactions."""

    def __init__(self, disk: Iterable[object], now_ms: int) -> None:
        self.state: ServerState[Any] = ServerState()
        for transaction in disk:
            if isinstance(transaction, Transaction):
                self.state.replay(transaction)
        settings = MemberSettings(min_timeout_ms=SESSION_MS, max_timeout_ms=SESSION_MS)
        self._member = InMemory(settings, self.state, now_ms=now_ms, rng=_SmallSessionIds(self.state))
        self._peers: dict[NodeId, tuple[MemoryLink, Connection]] = {}

    @property
    def deadline_ms(self) -> int | None:
        return self._member.next_deadline()

    def step(self, event: Event, now_ms: int) -> Effects:
        effects, member = Effects(), self._member
        member.time_ms = now_ms
        if isinstance(event, Received) and isinstance(event.message, Packet):
            self._receive(event.sender, event.message)
        member.run()
        for entry in member.take_entries():
            effects.store.append(entry.transaction)
            if not entry.origin and entry.transaction.session:
                session = entry.transaction.session
                effects.notes.append(f"ends the silent session {session}, and deletes its ephemeral znodes")
        for target, (link, connection) in self._peers.items():
            for data in link.take_messages():
                label = {PING_XID: PING, WATCH_XID: WATCH_FIRED}.get(Reader(data).i32(), "Response")
                effects.send.append((target, connection.packet(data, label)))
        return effects

    def _receive(self, sender: NodeId, packet: Packet) -> None:
        peer, member = self._peers.get(sender), self._member.member
        if peer and peer[1].accept_if_next(packet):
            member.receive(peer[0].connection, [packet.data])
        elif packet.number == 1 and (peer is None or packet.connection > peer[1].opened_ms):
            if peer:
                member.on_gone(peer[0].connection)
            link = MemoryLink(str(sender))
            self._peers[sender] = link, Connection(packet.connection, received=1)
            member.connect(link.connection, read_connect(packet.data))


class _SmallSessionIds(random.Random):
    """Gives sessions small ids, which a reader can follow, and all the same password."""

    def __init__(self, state: ServerState[Any]) -> None:
        super().__init__(0)
        self._state = state

    def getrandbits(self, k: int, /) -> int:
        return self._state.last_zxid % 2**32 + 1 if k == SESSION_ID_BITS else super().getrandbits(k)

    def randbytes(self, n: int) -> bytes:
        return _PASSWORD


class Session(abc.ABC):
    """Connects, pings, and opens a new session when its session has expired."""

    def __init__(self, start_ms: int) -> None:
        self.session = 0
        self._due_ms = start_ms
        self._heard_ms = start_ms - _SILENCE_MS
        self._connection = Connection(-1)
        self._callbacks: deque[Callback] = deque()

    @abc.abstractmethod
    def on_connected(self, effects: Effects) -> None: ...

    @abc.abstractmethod
    def on_disconnected(self, effects: Effects) -> None: ...

    @abc.abstractmethod
    def on_watch(self, effects: Effects) -> None: ...

    @property
    def deadline_ms(self) -> int:
        return min(self._due_ms, self._heard_ms + _SILENCE_MS)

    def send_request(self, body: Writer, label: str, callback: Callback, effects: Effects) -> None:
        self._callbacks.append(callback)
        self._send(body, label, effects)

    def step(self, event: Event, now_ms: int) -> Effects:
        effects = Effects()
        match event:
            case DeadlineReached() if now_ms >= self._heard_ms + _SILENCE_MS:
                self._connect(now_ms, effects)
            case DeadlineReached() if now_ms >= self._due_ms:
                self._due_ms = now_ms + _PING_MS
                self._send(request(OpCode.PING), PING, effects)
            case Received(_, Packet() as packet) if self._connection.accept_if_next(packet):
                self._heard_ms = now_ms
                if packet.number == 1:
                    self._on_connect_response(Reader(packet.data), now_ms, effects)
                else:
                    self._on_response(Reader(packet.data), effects)
            case _:
                pass
        return effects

    def _connect(self, now_ms: int, effects: Effects) -> None:
        self.on_disconnected(effects)
        self._callbacks.clear()
        self._connection, self._heard_ms, self._due_ms = Connection(now_ms), now_ms, now_ms + _PING_MS
        self._send(
            Writer().i32(0).i64(0).i32(SESSION_MS).i64(self.session).buffer(_PASSWORD), "Connect", effects
        )

    def _on_connect_response(self, response: Reader, now_ms: int, effects: Effects) -> None:
        _version, _timeout_ms, self.session = response.i32(), response.i32(), response.i64()
        if self.session:
            effects.notes.append(f"is connected in session {self.session}")
            self.on_connected(effects)
        else:
            effects.notes.append("learns that its session has expired")
            self._connect(now_ms, effects)

    def _on_response(self, response: Reader, effects: Effects) -> None:
        xid, _zxid, error = response.i32(), response.i64(), response.i32()
        if xid == WATCH_XID:
            self.on_watch(effects)
        elif xid != PING_XID:
            self._callbacks.popleft()(None if error else response, effects)

    def _send(self, body: Writer, label: str, effects: Effects) -> None:
        effects.send.append((SERVER, self._connection.packet(body.done(), label)))
