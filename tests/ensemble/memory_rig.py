"""A member in memory, with clients whose requests and time a test decides."""

import itertools
import random
import sys
from typing import Any

from quorate.ensemble.in_memory import InMemory, MemoryLink
from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.settings import MemberSettings
from quorate.zookeeper.messages import WATCH_XID, Connect
from tests.rigs.zookeeper_requests import Reply, encoded, multi

TIMEOUT_MS = 12_000


class MemoryClient:
    def __init__(self, host: InMemory, session: int, password: bytes, timeout_ms: int) -> None:
        self._host = host
        self.link = MemoryLink("127.0.0.1:1")
        self.connection = self.link.connection
        host.member.connect(self.connection, Connect(0, timeout_ms, session, password, False))
        host.run()
        self.password = b"".join(self.link.take_messages())[20:]
        self.session = self.connection.session

    def send(self, *requests: Any) -> None:
        """Their xids count from 1. Bytes are a whole request."""
        frames = [one if isinstance(one, bytes) else encoded(xid, one) for xid, one in enumerate(requests, 1)]
        self._host.member.receive(self.connection, frames)

    def replies(self) -> list[Reply]:
        """Those since the last call, with events."""
        return [Reply.of(message) for message in self.link.take_messages()]

    def ask(self, *requests: Any) -> list[Reply]:
        self.send(*requests)
        self._host.run()
        return self.replies()

    def request(self, request: Any) -> int:
        """The error code of the response."""
        return self.ask(request)[-1].error

    def write_all(self, requests: list[Any], at_once: int = 5000) -> None:
        for start in range(0, len(requests), at_once):
            (reply,) = self.ask(multi(requests[start : start + at_once]))
            assert reply.read().i32() != -1

    def events(self) -> list[tuple[int, str]]:
        return [one.event() for one in self.replies() if one.xid == WATCH_XID]


class MemoryRig:
    def __init__(self, settings: MemberSettings | None = None, **limits: int) -> None:
        self.host = InMemory(settings or MemberSettings(limits=ServerLimits(**limits)), rng=random.Random(1))
        self.member, self.state = self.host.member, self.host.member.state
        self.client = self.connect()

    def connect(self, former: MemoryClient | None = None, timeout_ms: int = TIMEOUT_MS) -> MemoryClient:
        """It resumes the session of `former`."""
        session, password = (0, b"") if former is None else (former.session, former.password)
        return MemoryClient(self.host, session, password, timeout_ms)

    def wait(self, duration_ms: int) -> None:
        """Takes each turn when it is due, so that the leader notices no pause."""
        host, end_ms = self.host, self.host.time_ms + duration_ms
        while host.time_ms < end_ms:
            due_ms = host.next_deadline()
            host.time_ms = end_ms if due_ms is None else min(max(due_ms, host.time_ms), end_ms)
            host.run()

    def has(self, path: str) -> bool:
        return path in self.state.tree.nodes

    def most_calls_in_a_step(self, begin) -> int:
        """Counts the function calls of `begin`, and of each step that follows."""
        calls = [0]

        def count(frame, event, arg) -> None:
            calls[-1] += event in ("call", "c_call")

        sys.setprofile(count)
        try:
            begin()
            for _ in itertools.chain([None], self.host.steps()):
                calls += [0]
        finally:
            sys.setprofile(None)
        return max(calls)
