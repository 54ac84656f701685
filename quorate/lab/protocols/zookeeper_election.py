"""ZooKeeper's recipe for leader election, and a store that fences old leaders (pure).

`zookeeper.lock_queue` follows the same recipe with trio tasks, which cannot run in simulated time.
"""

from collections import deque
from collections.abc import Iterable
from functools import partial
from typing import Final

import attrs

from quorate.lab.protocols.process import Effects, Event, Received, WriteRequested
from quorate.lab.protocols.zookeeper_session import Session, request
from quorate.metadata.ids import NodeId
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.jute import Reader
from quorate.zookeeper.messages import OpCode

QUEUE: Final = "/election"
WORK_MS: Final = 300
"""The time between a leader's check that it leads and the sending of its write."""
_EPHEMERAL_SEQUENTIAL: Final = 3


def number_of(znode: str) -> int:
    return int(znode.rpartition("-")[2])


def owner_of(znode: str) -> str:
    return znode.partition("-")[0]


class Candidate(Session):
    """A session that takes part in the election.

    Its znode is named NAME-SESSION-NUMBER, so it finds the znode even if the create response is lost.
    """

    def __init__(self, name: str, start_ms: int, *, herd: bool = False) -> None:
        super().__init__(start_ms)
        self.znode = ""
        self.watched = ""
        self.token = 0
        """While it leads: the zxid that created its znode. Each leader has a higher one than the leader before."""
        self._name = name
        self._herd = herd

    def on_connected(self, effects: Effects) -> None:
        self._list(effects)

    def on_disconnected(self, effects: Effects) -> None:
        if self.token:
            effects.notes.append("stops leading: it has not heard from ZooKeeper")
        self.token, self.znode, self.watched = 0, "", ""

    def on_watch(self, effects: Effects) -> None:
        if self.watched:
            effects.notes.append(f"is woken: znode {number_of(self.watched)} is gone")
            self.watched = ""
            self._list(effects)  # the deleted znode may have been in the middle of the queue

    def on_elected(self, effects: Effects) -> None:
        effects.results.append(self.znode)
        effects.notes.append(f"leads with token {self.token}: its znode has the lowest number")

    def _list(self, effects: Effects) -> None:
        self.send_request(
            request(OpCode.GET_CHILDREN).text(QUEUE).flag(False), "List znodes", self._on_list, effects
        )

    def _on_list(self, response: Reader | None, effects: Effects) -> None:
        if response is None:
            return
        queue, prefix = sorted(response.texts(), key=number_of), f"{self._name}-{self.session}-"
        self.znode = next((znode for znode in queue if znode.startswith(prefix)), "")
        if not self.znode:
            create = request(OpCode.CREATE).text(f"{QUEUE}/{prefix}").buffer(None).acl(OPEN)
            self.send_request(
                create.i32(_EPHEMERAL_SEQUENTIAL), "Create znode", lambda _, then: self._list(then), effects
            )
            return
        position = queue.index(self.znode)
        target = queue[0 if self._herd or position == 0 else position - 1]
        exists = request(OpCode.EXISTS).text(f"{QUEUE}/{target}").flag(position > 0)
        label = f"Watch znode {number_of(target)}" if position else "Read token"
        self.send_request(exists, label, partial(self._on_exists, target), effects)

    def _on_exists(self, target: str, response: Reader | None, effects: Effects) -> None:
        if response is None:
            self._list(effects)
        elif target == self.znode:
            self.token = response.stat().czxid
            self.on_elected(effects)
        else:
            self.watched = target
            effects.notes.append(f"has znode {number_of(self.znode)}, and watches znode {number_of(target)}")


@attrs.frozen
class Put:
    token: int
    value: str


class Worker(Candidate):
    """A candidate that writes to the store while it leads."""

    def __init__(self, name: str, start_ms: int, store: NodeId, *, herd: bool) -> None:
        super().__init__(name, start_ms, herd=herd)
        self._store = store
        self._work: deque[tuple[int, Put]] = deque()

    @property
    def deadline_ms(self) -> int:
        return min(super().deadline_ms, self._work[0][0]) if self._work else super().deadline_ms

    def step(self, event: Event, now_ms: int) -> Effects:
        if isinstance(event, WriteRequested):
            if not self.token:
                return Effects(notes=[f"rejects the write of {event.value}: it is not the leader"])
            self._work.append((now_ms + WORK_MS, Put(self.token, event.value)))
            return Effects(notes=[f"checks that it leads, and prepares to write {event.value}"])
        effects = super().step(event, now_ms)
        while self._work and self._work[0][0] <= now_ms:
            _, put = self._work.popleft()
            effects.send.append((self._store, put))
            effects.notes.insert(0, f"sends {put.value} with token {put.token}")
        return effects


class Store:
    """The resource that only the leader should write to. Its results are the rejected writes."""

    deadline_ms = None

    def __init__(self, disk: Iterable[object], *, fenced: bool) -> None:
        self.puts = [record for record in disk if isinstance(record, Put)]
        self.fenced = fenced

    def step(self, event: Event, now_ms: int) -> Effects:
        if not (isinstance(event, Received) and isinstance(put := event.message, Put)):
            return Effects()
        highest = max((stored.token for stored in self.puts), default=0)
        if self.fenced and put.token < highest:
            return Effects(
                results=[put], notes=[f"rejects {put.value}: token {put.token} is below {highest}"]
            )
        self.puts.append(put)
        return Effects(store=[put], notes=[f"stores {put.value} with token {put.token}"])
