"""Rules that other servers of ZooKeeper's protocol have broken. Each test fails with the bug that is planted for it.

The rules about several members are planted in the simulator (tests/sim).
"""

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import make_digest_acl

from quorate.ensemble.connections import Connections
from quorate.ensemble.leader import Leader
from quorate.ensemble.reads import Reads
from quorate.ensemble.records import write_entry
from quorate.ensemble.serving import RequestScheduler
from quorate.ensemble.settings import MemberSettings, Server
from quorate.metadata.errors import InvariantViolated
from quorate.metadata.records.batch import MAX_BATCH_BYTES, MAX_STORED_BATCH_BYTES
from quorate.metadata.steps import finish
from quorate.zookeeper.messages import PING_XID, WATCH_XID
from quorate.zookeeper.pending_write import PendingWrite
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.watches import WatchTable
from quorate.zookeeper.znodes import ErrorCode, EventType
from tests.ensemble.memory_rig import TIMEOUT_MS, MemoryRig
from tests.lab.models.mutation import mutated
from tests.rigs.zookeeper_requests import (
    CREATORS,
    EPHEMERAL,
    PERSISTENT,
    PING,
    RECURSIVE,
    add_watch,
    create,
    delete,
    digest,
    multi,
    set_data,
)

CREATED, DELETED, CHANGED, CHILDREN = EventType


def largest_record(rig: MemoryRig) -> int:
    """In bytes, since the last call."""
    return max(len(finish(write_entry(entry))) for entry in rig.host.take_entries())


def test_close_names_the_session_and_not_its_ephemerals() -> None:
    """ZOOKEEPER-4306: their paths exceed a batch."""
    rig = MemoryRig()
    paths = [f"/{index}{'x' * 60_000}" for index in range(MAX_STORED_BATCH_BYTES // 60_000 + 1)]
    for path in paths:
        rig.client.request(create(path, EPHEMERAL))
    rig.host.take_entries()

    assert rig.client.request(kazoo.CloseInstance) == 0
    assert (largest_record(rig) < 100, any(map(rig.has, paths))) == (True, False)


def test_size_of_a_record_is_checked_after_expanding_acls() -> None:
    """ZOOKEEPER-2101."""
    rig = MemoryRig()
    for name in "abcdefghijklmnop":
        rig.client.request(digest(f"{name * 900}:x"))
    creates = [create(f"/{index}", 0, CREATORS) for index in range(MAX_BATCH_BYTES // (16 * 900))]

    (refused,) = rig.client.ask(multi(creates))
    assert ((-1, ErrorCode.INVALID_ACL) in refused.results(), rig.has("/0")) == (True, False)
    rig.client.write_all(creates[:10])
    assert largest_record(rig) < MAX_BATCH_BYTES


def test_ephemerals_end_through_the_ordinary_delete() -> None:
    """zetcd 88: the parent's stat and watches follow, and it can be deleted."""
    rig = MemoryRig()
    other = rig.connect()
    rig.client.ask(create("/a"), create("/a/e", EPHEMERAL))
    other.request(kazoo.GetChildren("/a", True))

    closed = rig.client.ask(kazoo.CloseInstance)[0].zxid
    assert other.events() == [(CHILDREN, "/a")]
    stat = other.ask(kazoo.Exists("/a", None))[0].read().stat()
    assert (stat.num_children, stat.cversion, stat.pzxid) == (0, 2, closed)
    assert other.request(delete("/a")) == 0


def test_parent_is_empty_for_a_write_that_follows_an_uncommitted_close() -> None:
    rig = MemoryRig()
    other = rig.connect()
    rig.client.request(create("/a"))
    rig.client.send(create("/a/e", EPHEMERAL), kazoo.CloseInstance)

    assert other.request(delete("/a")) == 0


def test_read_waits_only_in_its_own_queue() -> None:
    """ClickHouse 99484: neither another session's write nor its close holds it back."""
    rig = MemoryRig()
    reader = rig.connect()
    rig.client.send(create("/a"), kazoo.CloseInstance)
    reader.send(kazoo.Exists("/a", None))
    assert [one.error for one in reader.replies()] == [ErrorCode.NO_NODE]  # before any record is committed

    assert [one.error for one in reader.ask(create("/b"), kazoo.Exists("/a", None))] == [0, 0]


def test_read_is_answered_before_its_watch_fires() -> None:
    """ClickHouse 28197: a client registers its watcher with the answer, and drops an event that comes earlier."""
    rig = MemoryRig()
    writer = rig.connect()
    writer.write_all([create("/a"), *(create(f"/a/{index}") for index in range(7000))])
    writer.send(create("/a/new"))
    rig.client.send(kazoo.GetChildren("/a", True))  # its answer takes several turns
    assert rig.client.replies() == []

    replies = rig.client.ask()
    assert [one.xid for one in replies] == [1, WATCH_XID]
    assert len(replies[0].read().texts()) == 7000


def test_event_overtakes_no_earlier_answer() -> None:
    rig = MemoryRig()
    rig.client.request(kazoo.Exists("/b", True))
    rig.client.send(create("/a"), create("/b"), kazoo.Exists("/b", None))

    assert [one.xid for one in rig.client.ask()] == [1, WATCH_XID, 2, 3]


def test_each_event_needs_the_permission_to_read() -> None:
    """ZOOKEEPER-4799."""
    rig = MemoryRig()
    watcher = rig.connect()
    watcher.ask(add_watch("/", RECURSIVE), kazoo.Exists("/secret", True))
    acl = [make_digest_acl("alice", "a", all=True)]
    rig.client.ask(digest("alice:a"), create("/secret", 0, acl), set_data("/secret"), create("/open"))

    assert watcher.events() == [(CREATED, "/open")]


def test_recursive_watch_gets_no_child_events() -> None:
    """ZOOKEEPER-4475."""
    rig = MemoryRig()
    watcher = rig.connect()
    watcher.request(add_watch("/a", RECURSIVE))
    rig.client.ask(create("/a"), create("/a/b"), delete("/a/b"))

    assert watcher.events() == [(CREATED, "/a"), (CREATED, "/a/b"), (DELETED, "/a/b")]


def test_add_watch_is_answered_with_four_bytes() -> None:
    """ClickHouse 98499."""
    assert MemoryRig().client.ask(add_watch("/a", PERSISTENT))[0].body == bytes(4)


def test_only_written_client_addresses_are_published() -> None:
    """CURATOR-384. The voters' lines are in test_three_members.py."""
    servers = {
        2: Server(host="b", port=2888, election_port=3888, is_observer=True),
        3: Server(host="c", port=2888, election_port=3888, is_observer=True, client_address="c.example:2181"),
    }
    (reply,) = MemoryRig(MemberSettings(servers=servers)).client.ask(kazoo.GetData("/zookeeper/config", None))

    assert reply.read().text().splitlines()[:2] == [
        "server.2=b:2888:3888:observer",
        "server.3=c:2888:3888:observer;c.example:2181",
    ]


def test_ping_is_answered_although_an_event_waits() -> None:
    """kazoo drops a connection whose ping has no answer, whatever else arrives."""
    rig = MemoryRig()
    rig.client.request(kazoo.Exists("/a", True))
    rig.wait(TIMEOUT_MS // 2)
    rig.client.link.unread_bytes = len(PING)
    rig.connect().request(create("/a"))

    assert [one.xid for one in rig.client.ask(PING)] == [WATCH_XID, PING_XID]


BUGS = {
    test_close_names_the_session_and_not_its_ephemerals: (
        Leader._close_session,
        "[SessionClosed(session_id)]",
        "[*map(PendingWrite(self._state.tree, 0, ()).remove, self._state.tree.owned[session_id])]",
    ),
    test_size_of_a_record_is_checked_after_expanding_acls: (
        PendingWrite._expanded,
        "acl_bytes(stored)",
        "acl_bytes(acl)",
    ),
    test_ephemerals_end_through_the_ordinary_delete: (
        ServerState._with_ephemerals,
        "yield from map(Deleted, [*self.tree.owned.get(closed.session, ())])",
        "[self.tree.nodes.pop(path) for path in self.tree.owned.pop(closed.session, ())]",
    ),
    test_parent_is_empty_for_a_write_that_follows_an_uncommitted_close: (
        Leader._close_session,
        "pending.remove(path)",
        "node.exists = False",
    ),
    test_read_waits_only_in_its_own_queue: (
        RequestScheduler._may_answer,
        "if connection.is_congested",
        "if any(other.requests.forwarded for other in self._owner.all())",
    ),
    test_read_is_answered_before_its_watch_fires: (
        RequestScheduler._finish_turn,
        "while self._turn is not None:",
        "while False:",
    ),
    test_event_overtakes_no_earlier_answer: (
        Connections.notify,
        "self.send(connection, data)",
        "connection.link.send(data)",
    ),
    test_each_event_needs_the_permission_to_read: (
        Connections.notify,
        " or not permits(acl, Permission.READ, connection.read_identities)",
        "",
    ),
    test_recursive_watch_gets_no_child_events: (
        WatchTable.watchers_of,
        " and event_type is not EventType.CHILDREN_CHANGED",
        "",
    ),
    test_add_watch_is_answered_with_four_bytes: (
        Reads._change_watches,
        "write_number(xid, zxid, 0)",
        "write_ok(xid, zxid)",
    ),
    test_only_written_client_addresses_are_published: (
        Server.line,
        'clients = ""',
        'clients = ";0.0.0.0:2181"',
    ),
    test_ping_is_answered_although_an_event_waits: (
        Connections.receive,
        "self.send(connection, messages",
        "connection.outbox.pieces or self.send(connection, messages",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("test", BUGS, ids=lambda test: test.__name__)
def test_planted_bug_fails_its_test(test) -> None:
    with mutated(*BUGS[test]), pytest.raises((AssertionError, InvariantViolated)):
        test()
