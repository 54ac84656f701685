"""Checks the safety invariants of a simulated ZooKeeper ensemble against a reference tree, which executes the
clients' writes one by one in log order.

The reference has no uncommitted state, leader or network. The committed records, the servers' trees and sessions,
and the clients' reads are compared with it.
"""

from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Sequence
from typing import Any, Final

from quorate.ensemble.records import Entry
from quorate.metadata.errors import check
from quorate.metadata.steps import finish
from quorate.zookeeper.messages import Multi, OpCode, read_request
from quorate.zookeeper.paths import parent_of
from quorate.zookeeper.pending_write import PendingWrite, Write
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Change, Created, DataSet, Deleted, SessionClosed
from quorate.zookeeper.watches import WatchKind
from quorate.zookeeper.znodes import ErrorCode, ZooKeeperError

type View = dict[str, tuple[bytes | None, tuple[int, ...], tuple[str, ...]]]
"""Maps each path to the znode's data, stat fields and children."""


def view_of(state: ServerState[Any]) -> View:
    return {
        path: (
            node.data,
            (
                node.mzxid,
                node.czxid,
                node.pzxid,
                node.version,
                node.creates,
                node.owner,
                node.lifetime,
                node.mtime,
            ),
            tuple(node.children or ()),
        )
        for path, node in state.tree.nodes.items()
    }


def _sessions_of(state: ServerState[Any]) -> dict[int, tuple[int, int, int]]:
    return {
        session_id: (session_state.timeout_ms, session_state.attachment, session_state.number)
        for session_id, session_state in state.sessions.items()
    }


class EnsembleInvariants:
    """Keeps the reference tree, and checks the members' entries, states and reads against it."""

    def __init__(self, marks: Counter[str]) -> None:
        self.reference: Final[ServerState[Any]] = ServerState()
        self.entries: Final[dict[int, Entry]] = {}
        self.views: Final = {0: view_of(self.reference)}
        """The reference tree at each zxid."""
        self.seen_zxid = 0
        """The highest zxid that any client has seen in a response."""
        self.writes: Final[dict[int, Sequence[bytes]]] = {}
        """The logged requests that each client sent, by attachment (the id of one connection of a session)."""
        self.full_epochs: Final[set[int]] = set()
        """The epochs whose leader had a full disk, and so may have rejected writes that grow the tree."""
        self.on_expiry: Callable[[int], None] = lambda session: None
        self.on_apply: Callable[[str, int], None] = lambda name, zxid: None
        self._sessions: Final = {0: _sessions_of(self.reference)}
        self._changed_at: Final[dict[tuple[WatchKind, str], list[int]]] = defaultdict(list)
        self._write_zxids: Final[dict[int, list[int]]] = defaultdict(list)
        """The zxids of each attachment's writes."""
        self._marks = marks

    def on_entry(self, name: str, entry: Entry) -> None:
        """Checks an entry that a member is about to apply. Applies it to the reference tree if it is new."""
        transaction, reference = entry.transaction, self.reference
        self.on_apply(name, transaction.zxid)
        if transaction.zxid <= reference.last_zxid:
            check(
                self.entries.get(transaction.zxid) == entry,
                f"{name} applies a second record with zxid {transaction.zxid:#x}",
            )
            return
        if entry.number:
            self._check_write(entry)
            self._write_zxids[entry.origin].append(transaction.zxid)
        elif not entry.origin:
            self._check_leader_record(entry)
        self._note_changes(entry)
        reference.replay(transaction)
        if entry.number and transaction.session in reference.sessions:
            reference.sessions[transaction.session].number = entry.number
        orphans = reference.tree.owned.keys() - reference.sessions.keys()
        check(not orphans, f"record {transaction.zxid:#x} leaves an ephemeral without its session")
        self.entries[transaction.zxid], self.views[transaction.zxid] = entry, view_of(reference)
        self._sessions[transaction.zxid] = _sessions_of(reference)

    def on_state(self, name: str, state: ServerState[Any]) -> None:
        zxid = state.last_zxid
        is_equal = self.views.get(zxid) == view_of(state) and self._sessions[zxid] == _sessions_of(state)
        check(is_equal, f"{name} has another tree or other sessions at zxid {zxid:#x} than the log gives")

    def on_read(self, name: str, attachment: int, writes_before: int, zxid: int) -> None:
        """Checks that a read sees all earlier writes of its connection, and none of the later ones."""
        writes_seen = bisect_right(self._write_zxids[attachment], zxid)
        check(writes_seen >= writes_before, f"a read of {name} misses an earlier write of its session")
        check(writes_seen <= writes_before, f"a read of {name} sees a later write of its session")

    def has_changed(self, kind: WatchKind, path: str, after: int, up_to: int) -> bool:
        """Whether a record between these zxids fires such a watch."""
        zxids = self._changed_at[kind, path]
        return bisect_right(zxids, up_to) > bisect_right(zxids, after)

    def _check_write(self, entry: Entry) -> None:
        zxid, session_id = entry.transaction.zxid, entry.transaction.session
        session = self.reference.sessions.get(session_id)
        check(
            session is not None and session.attachment == entry.origin,
            f"record {zxid:#x} is a write of a session that has ended, or has another connection since",
        )
        check(
            session is not None and entry.number == session.number + 1,
            f"record {zxid:#x} skips or repeats a write of its session",
        )
        is_full = entry.error is ErrorCode.QUOTA_EXCEEDED and zxid >> 32 in self.full_epochs
        expected = self._expected_result(
            session_id, self.writes[entry.origin][entry.number - 1], is_full=is_full
        )
        check(
            expected == (entry.error, entry.transaction.changes),
            f"record {zxid:#x} is not the result of its request after all records before it: {expected!r:.200}",
        )
        self._marks["write refused" if entry.error else "write committed"] += 1

    def _expected_result(
        self, session: int, frame: bytes, *, is_full: bool
    ) -> tuple[ErrorCode, tuple[Change, ...]]:
        request, pending = (
            finish(read_request(frame)),
            PendingWrite(self.reference.tree, session, (), is_full=is_full),
        )
        try:
            if isinstance(request.body, Multi):
                return ErrorCode.OK, tuple(finish(pending.add_all(request.body.ops)))
            if isinstance(request.body, Write):
                return ErrorCode.OK, (pending.add(request.body),)
        except ZooKeeperError as error:
            return error.code, ()
        return ErrorCode.OK, (SessionClosed(session),) if request.kind is OpCode.CLOSE else ()

    def _check_leader_record(self, entry: Entry) -> None:
        """Checks a record that the leader wrote by itself: a session expiry, or a container or TTL deletion."""
        for change in entry.transaction.changes:
            if isinstance(change, SessionClosed):
                self._marks["session expires"] += 1
                self.on_expiry(change.session)
            elif isinstance(change, Deleted):
                self._marks["container or TTL node deleted"] += 1
                node = self.reference.tree.nodes.get(change.path)
                check(
                    node is not None and bool(node.lifetime) and not node.children,
                    f"the leader deletes {change.path}, which is not an empty container or TTL node",
                )

    def _note_changes(self, entry: Entry) -> None:
        zxid, owned = entry.transaction.zxid, self.reference.tree.owned
        for logged in entry.transaction.changes:
            is_close = isinstance(logged, SessionClosed)
            for change in map(Deleted, owned.get(entry.transaction.session, ())) if is_close else (logged,):
                if isinstance(change, Created | Deleted | DataSet):
                    self._changed_at[WatchKind.DATA, change.path].append(zxid)
                if isinstance(change, Created | Deleted):
                    self._changed_at[WatchKind.CHILDREN, parent_of(change.path)].append(zxid)
                if isinstance(change, Deleted):
                    self._changed_at[WatchKind.CHILDREN, change.path].append(zxid)
