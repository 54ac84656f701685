"""Clients that pipeline drawn requests, and move their sessions from member to member."""

import contextlib
import random
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

import trio
from kazoo.protocol import serialization as kazoo

from quorate.zookeeper.messages import WATCH_XID
from tests.e2e.session_model.calls import Call, Event, Result, draw_batch, request_of, result_of
from tests.e2e.session_model.judge import History
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import PATIENCE_S, RawClient, RawSession
from tests.rigs.zookeeper_requests import Reply, create, encoded

_CLIENTS: Final = 6
TIMEOUT_MS: Final = 40_000


class Round:
    """The clients' work below one new znode. A seed fixes the draws, but not the timing."""

    def __init__(self, seed: int, ports: Sequence[int], doomed_port: int | None = None) -> None:
        """The member at `doomed_port` will lose responses, so every write that is sent to it leaves a mark."""
        self._history = History(f"/round-{seed}")
        self._rng = random.Random(seed)
        self._ports = ports
        self._doomed_port = doomed_port
        self._newest_zxid = 0
        self._answered = 0
        self._is_over = False

    async def run(self, calls: int, fault: Callable[[], Awaitable[None]] | None = None) -> History:
        """Waits for so many responses. With a fault, it then causes that, and waits for as many again."""
        root = self._history.root
        client = await self._connect(RawSession())
        async with client.stream:
            await client.do(create(root), create(f"{root}/marks"))
        async with trio.open_nursery() as nursery:
            for _ in range(_CLIENTS):
                nursery.start_soon(self._run_session, random.Random(self._rng.random()))
            await self._until_answered(calls)
            if fault is not None:
                await fault()
                await self._until_answered(self._answered + calls)
            self._is_over = True
        return self._history

    async def _until_answered(self, count: int) -> None:
        await until(lambda: self._answered >= count, every_s=0.01)

    async def _connect(self, former: RawSession) -> RawClient:
        """Opens or resumes the session on any member that serves."""
        with trio.fail_after(PATIENCE_S):
            while True:
                with contextlib.suppress(OSError, trio.BrokenResourceError):
                    async with contextlib.AsyncExitStack() as stack:
                        stream = await trio.open_tcp_stream("127.0.0.1", self._rng.choice(self._ports))
                        client = RawClient(await stack.enter_async_context(stream))
                        if await client.connect(former.session, former.password, timeout_ms=TIMEOUT_MS):
                            assert client.timeout_ms, "a session has expired"
                            stack.pop_all()
                            return client
                await trio.sleep(0.05)

    async def _run_session(self, rng: random.Random) -> None:
        sent: list[Call] = []
        self._history.sessions.append(sent)
        client = RawSession()
        while not self._is_over:
            client = await self._connect(client)
            async with client.stream:
                with contextlib.suppress(OSError, trio.BrokenResourceError):
                    await self._converse(client, rng, sent)
        # Once the session has moved, no write of its former connections can still be applied.
        client = await self._connect(client)
        async with client.stream:
            await _look_up_marks(client, sent)

    async def _converse(self, client: RawClient, rng: random.Random, sent: list[Call]) -> None:
        arrivals: list[Call | Event] = []
        self._history.connections.append(arrivals)
        _host, port = client.stream.socket.getpeername()
        logged_in: frozenset[str] = frozenset()
        for _ in range(rng.randint(5, 80)):
            batch = draw_batch(rng, self._history.root, with_marks=port == self._doomed_port)
            for call in batch:
                call.logged_in = logged_in
                call.sent_after_zxid = self._newest_zxid
                if call.kind == "login":
                    logged_in |= {call.user}
            sent += batch
            await client.pipeline([encoded(xid, request_of(call)) for xid, call in enumerate(batch, 1)])
            for xid, call in enumerate(batch, 1):
                reply = await _next_response(client, arrivals)
                assert reply.xid == xid, f"response {reply.xid} came in place of {xid}, for {call}"
                if call.kind != "login":  # Its response has no zxid.
                    call.zxid = reply.zxid
                    call.result = result_of(call, reply)
                    arrivals.append(call)
                    self._newest_zxid = max(self._newest_zxid, reply.zxid)
                    self._answered += 1
            if self._is_over:
                return


async def _next_response(client: RawClient, arrivals: list[Call | Event]) -> Reply:
    """Adds the events before it to `arrivals`."""
    while (message := await client.receive()) is not None:
        reply = Reply.of(message)
        if reply.xid != WATCH_XID:
            return reply
        arrivals.append(Event(*reply.event()))
    raise trio.BrokenResourceError


async def _look_up_marks(client: RawClient, sent: list[Call]) -> None:
    """Completes each unanswered write that has left its mark. The others have changed nothing."""
    for call in sent:
        if call.zxid is None and call.mark is not None:
            reply = await client.call(kazoo.Exists(call.mark, None))
            if not reply.error:
                call.zxid = reply.read().stat().czxid
                call.result = Result()
