"""Three clients of one server or ensemble, and what they observe, in a form that is equal on equal servers.

A zxid is replaced by the number of the step that made it, and a session id by the order of its opening.
"""

import struct
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import attrs
import trio
from kazoo.protocol import serialization as kazoo

from quorate.zookeeper.jute import Reader, Writer
from quorate.zookeeper.messages import WATCH_XID, OpCode
from quorate.zookeeper.znodes import ErrorCode
from tests.rigs.zookeeper_client import Port, RawClient
from tests.rigs.zookeeper_requests import Raw, Reply, encoded

SECRETS: Final = (None, b"ann:red", b"no colon \xff\xed\xa0\x80")
"""The digest login of each client."""
_TIMEOUT_MS: Final = 40_000
_FAILED_OP: Final = -1


class Ask(NamedTuple):
    client: int
    request: Any
    xid: int = 1


class Move(NamedTuple):
    """The client misses the write of another one. Then it resumes its session, and restores watches."""

    client: int
    missed: Any
    watches: Sequence[Sequence[str]]
    """The five lists of SetWatches2."""


Step = Ask | Move


class Observed(NamedTuple):
    error: int | None
    """None: there was no response."""
    is_closed: bool
    response: object
    events: list[list[tuple[object, ...]]]
    """Of each client."""


def auth(scheme: str, secret: bytes | None) -> Raw:
    return Raw(OpCode.AUTH, Writer().i32(0).text(scheme).buffer(secret).done())


class Side:
    def __init__(self, ports: Sequence[Port], *, closes_late: bool = False) -> None:
        """`closes_late`: after a request of an unknown type, a busy server of Apache may answer one more."""
        self._ports, self._closes_late = ports, closes_late
        self._clients: dict[int, RawClient] = {}
        self._events: dict[int, list[Reply]] = {client: [] for client in range(len(SECRETS))}
        self._step = 0
        self._steps: dict[int, int] = {}
        self._sessions: dict[int, str] = {}
        self._seen_zxid = 0

    async def open(self) -> None:
        for client in self._events:
            await self._connect(client)

    async def close(self) -> None:
        for client, connection in self._clients.items():
            await self._exchange(client, kazoo.CloseInstance)
            await connection.stream.aclose()

    async def take(self, step: Step) -> Observed:
        self._step += 1
        if isinstance(step, Move):
            return await self._move(step)
        client, request = step.client, step.request
        reply = await self._exchange(client, request, step.xid)
        self._note_zxid(reply)
        is_ending = request.type == OpCode.CLOSE
        is_closed = is_ending or not await self._catch_up(client)
        if self._closes_late and not is_closed and reply and reply.error == ErrorCode.UNIMPLEMENTED:
            is_closed = not await self._catch_up(client)
        if is_closed:
            await self._connect(client, resumes=not is_ending)
        events = await self._take_events(has_caught_up=client)
        if is_ending:  # the ephemerals of a session end in any order
            events = [sorted(one, key=repr) for one in events]
        if reply is None:
            return Observed(None, is_closed, None, events)
        body = None if reply.error else self._whole_result(request.type, reply.body)
        return Observed(reply.error, is_closed, (reply.xid, min(reply.zxid, 1), body), events)

    async def _move(self, move: Move) -> Observed:
        other, seen_zxid = (move.client + 1) % len(SECRETS), self._seen_zxid
        await self._connect(move.client, resumes=True)
        self._note_zxid(reply := await self._exchange(other, move.missed))
        await self._catch_up(move.client)
        writer = Writer().i64(seen_zxid)
        for paths in move.watches:
            writer.i32(len(paths))
            for path in paths:
                writer.text(path)
        restored = await self._exchange(move.client, Raw(OpCode.SET_WATCHES_2, writer.done()), -8)
        assert reply is not None
        assert restored is not None
        return Observed(reply.error, False, (restored.xid, restored.error), await self._take_events())

    def _note_zxid(self, reply: Reply | None) -> None:
        if reply is not None and reply.zxid > 0:
            self._steps.setdefault(reply.zxid, self._step)

    async def _connect(self, client: int, *, resumes: bool = False) -> None:
        """At the next member."""
        former = self._clients.get(client)
        options = {"session": former.session, "password": former.password} if former and resumes else {}
        port = self._ports[(client + self._step) % len(self._ports)]
        connection = self._clients[client] = await port.connected(timeout_ms=_TIMEOUT_MS, **options)
        assert connection.timeout_ms == _TIMEOUT_MS
        if former is not None:
            await former.stream.aclose()
        self._sessions.setdefault(connection.session, f"session {len(self._sessions)}")
        if SECRETS[client] is not None:
            await connection.do(auth("digest", SECRETS[client]))

    async def _exchange(self, client: int, request: Any, xid: int = 1) -> Reply | None:
        """None: the server has closed the connection."""
        connection = self._clients[client]
        try:
            await connection.frame(encoded(xid, request))
        except trio.BrokenResourceError:
            return None
        while (message := await connection.receive()) is not None:
            if (reply := Reply.of(message)).xid != WATCH_XID:
                self._seen_zxid = max(self._seen_zxid, reply.zxid)
                return reply
            self._events[client].append(reply)
        return None

    async def _catch_up(self, client: int) -> bool:
        """The events of all writes so far come before this response. False: the connection is closed."""
        request = kazoo.Sync("/") if len(self._ports) > 1 else kazoo.Exists("/", None)
        return await self._exchange(client, request) is not None

    async def _take_events(self, has_caught_up: int | None = None) -> list[list[tuple[object, ...]]]:
        found: list[list[tuple[object, ...]]] = []
        for client, events in self._events.items():
            assert client == has_caught_up or await self._catch_up(client)
            found.append([(*one.event(), self._steps.get(one.zxid, one.zxid)) for one in events])
            events.clear()
        return found

    def _whole_result(self, kind: int, body: bytes) -> object:
        reader = Reader(body)
        return self._result(kind, reader), body[reader.position :]

    def _result(self, kind: int, reader: Reader) -> object:
        if kind in (OpCode.MULTI, OpCode.MULTI_READ):
            results = []
            while not (head := reader.fields(struct.Struct("!ibi")))[1]:
                results.append(
                    (head, reader.i32() if head[0] == _FAILED_OP else self._result(head[0], reader))
                )
            return results, head

        def stat() -> object:
            one, step = reader.stat(), self._steps.get
            owner = self._sessions.get(one.ephemeral_owner, one.ephemeral_owner)
            zxids = {"czxid": step(one.czxid), "mzxid": step(one.mzxid), "pzxid": step(one.pzxid)}
            times = {"ctime": one.ctime > 0, "mtime": one.mtime > 0}
            return {**attrs.asdict(one), **zxids, **times, "ephemeral_owner": owner}

        def names() -> object:
            return sorted(reader.texts())

        def identities() -> object:
            return sorted((reader.text(), reader.text()) for _ in range(reader.count()))

        with_stat = (OpCode.GET_DATA, OpCode.CREATE_2, OpCode.CREATE_CONTAINER, OpCode.CREATE_TTL)
        fields: dict[int, Sequence[Callable[[], object]]] = {
            **dict.fromkeys((OpCode.EXISTS, OpCode.SET_DATA, OpCode.SET_ACL), (stat,)),
            **dict.fromkeys((OpCode.GET_CHILDREN, OpCode.GET_EPHEMERALS), (names,)),
            **dict.fromkeys(with_stat, (reader.buffer, stat)),
            OpCode.CREATE: [reader.buffer],
            OpCode.GET_ACL: [reader.acl, stat],
            OpCode.GET_CHILDREN_2: [names, stat],
            OpCode.WHO_AM_I: [identities],
        }
        return [read() for read in fields.get(kind, ())]
