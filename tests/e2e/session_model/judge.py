"""Compares what the clients have got with the model. Each violation begins with the name of its rule.

order    a session's zxids never fall, and each of its writes has a new one
write    a write has the model's result at its zxid
read     so has a read
sync     a response after a sync shows all that any client had seen before that sync
events   before each response, a connection has got exactly the events that are due
"""

import math
from collections import Counter, deque
from collections.abc import Iterator

import attrs

from tests.e2e.session_model.calls import READS, WRITES, Call, Event
from tests.e2e.session_model.tree import CHILDREN_CHANGED, DELETED, NO_NODE, Tree, Znode


@attrs.define
class History:
    root: str
    sessions: list[list[Call]] = attrs.Factory(list)
    """Each has its calls in the order of sending."""
    connections: list[list[Call | Event]] = attrs.Factory(list)
    """Each has its answered calls and its events in the order of arrival."""

    @property
    def calls(self) -> list[Call]:
        return [call for session in self.sessions for call in session]

    @property
    def known_zxid(self) -> float:
        """Up to here the tree is known. A write without a response and without a mark may have changed it later."""
        unanswered = [call for call in self.calls if call.kind in WRITES and call.zxid is None]
        return min((call.sent_after_zxid for call in unanswered if call.mark is None), default=math.inf)

    @property
    def judged(self) -> list[Call]:
        known_zxid = self.known_zxid
        return [call for call in self.calls if call.zxid is not None and call.zxid <= known_zxid]


def violations(history: History) -> Iterator[str]:
    for session in history.sessions:
        yield from _judge_order(session)
    trees = [Tree({history.root: Znode()}, zxid=0)]
    writes = [call for call in history.judged if call.kind in WRITES]
    for call in sorted(writes, key=lambda call: call.zxid):
        tree = Tree(trees[-1].znodes, call.zxid)
        expected = tree.write(call)
        if expected != call.result:
            yield f"write: the model has {expected} for {call}"
        if not expected.error:
            trees.append(tree)
    known_zxid = history.known_zxid
    for arrivals in history.connections:
        yield from _Connection(trees).judge(arrivals, known_zxid)


def _judge_order(session: list[Call]) -> Iterator[str]:
    last_zxid = 0
    synced_zxid = 0
    for call in session:
        if call.zxid is None:
            continue
        lowest_zxid = last_zxid + 1 if call.kind in WRITES else last_zxid
        if call.zxid < lowest_zxid:
            yield f"order: zxid {last_zxid} came before {call}"
        if call.zxid < synced_zxid:
            yield f"sync: zxid {synced_zxid} was seen before the sync that precedes {call}"
        last_zxid = call.zxid
        if call.kind == "sync":
            synced_zxid = call.sent_after_zxid


class _Connection:
    """Follows one connection, with its watches, through the series of trees."""

    def __init__(self, trees: list[Tree]) -> None:
        self._trees = deque(trees)
        """The first is that of the last response."""
        self._watches: set[tuple[str, str]] = set()
        self._watched_subtrees: tuple[str, ...] = ()

    def judge(self, arrivals: list[Call | Event], known_zxid: float) -> Iterator[str]:
        got: Counter[Event] = Counter()
        users_before: frozenset[str] = frozenset()
        for arrival in arrivals:
            if isinstance(arrival, Event):
                got[arrival] += 1
                continue
            if arrival.zxid > known_zxid:
                return
            fired = self._advance_to(arrival.zxid)
            # A login between two responses may have come before or after each of these events.
            due = Counter(event for event, znode in fired if znode.admits(users_before))
            allowed = Counter(event for event, znode in fired if znode.admits(arrival.logged_in))
            if not due <= got <= allowed:
                yield f"events: {list(due - got)} are missing, and {list(got - allowed)} not due, before {arrival}"
            got.clear()
            users_before = arrival.logged_in
            if arrival.kind == "watch_subtree":
                self._watched_subtrees += (f"{arrival.path}/",)
            elif arrival.kind in READS:
                yield from self._judge_read(arrival)

    def _judge_read(self, call: Call) -> Iterator[str]:
        expected = self._trees[0].read(call)
        if expected != call.result:
            yield f"read: the model has {expected!r:.300} for {call!r:.600}"
        awaits_creation = call.kind == "exists" and expected.error == NO_NODE
        if call.watches and (awaits_creation or not expected.error):
            self._watches.add(("children" if call.kind.startswith("list") else "data", call.path))

    def _advance_to(self, zxid: int) -> list[tuple[Event, Znode]]:
        """Returns the events on the way that are watched, and uses up their watches."""
        fired = []
        while len(self._trees) > 1 and self._trees[1].zxid <= zxid:
            self._trees.popleft()
            for event, znode in self._trees[0].events:
                kinds = {DELETED: ("data", "children"), CHILDREN_CHANGED: ("children",)}.get(
                    event.type, ("data",)
                )
                used = self._watches & {(kind, event.path) for kind in kinds}
                self._watches -= used
                is_in_subtree = f"{event.path}/".startswith(self._watched_subtrees)
                if used or (is_in_subtree and event.type != CHILDREN_CHANGED):
                    fired.append((event, znode))
        return fired
