"""The bounds of request handling, without sockets: the work of one step, and the limits of memory."""

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, Id

from quorate.ensemble.in_memory import MemoryLink
from quorate.ensemble.records import Entry, read_entry, write_entry
from quorate.ensemble.snapshot import BLOCK_BYTES, SnapshotEncoder
from quorate.metadata.steps import finish
from quorate.zookeeper.acls import MAX_ACL_BYTES, MAX_ACL_ENTRIES, Acl, Identity
from quorate.zookeeper.client.multi_read import MultiRead
from quorate.zookeeper.messages import OpCode
from quorate.zookeeper.paths import MAX_PATH_BYTES, MAX_PATH_NAMES
from quorate.zookeeper.transactions import Created, Transaction
from quorate.zookeeper.watches import WatchKind, watch_bytes
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.memory_rig import TIMEOUT_MS, MemoryRig
from tests.rigs import zookeeper_requests as requests
from tests.rigs.zookeeper_requests import (
    EPHEMERAL,
    PING,
    RECURSIVE,
    add_watch,
    count_descendants,
    create,
    create_with_ttl,
    delete,
    digest,
    get_ephemerals,
    set_data,
    set_watches,
)

MANY = 8000
MAX_CALLS = 30_000
"""Function calls in a turn with one step of a connection and one of the leader."""
PATHS = [f"/d/{index:05}" for index in range(MANY)]
LONGEST_ACL = [ACL(31, Id("sasl", f"u{index}")) for index in range(MAX_ACL_ENTRIES - 1)] + [
    ACL(31, Id("world", "anyone"))
]


class Rig(MemoryRig):
    def __init__(self, **limits) -> None:
        super().__init__(**limits)
        self.request = self.client.request
        self.request(create("/d"))

    def fill(self, flags: int = 0) -> None:
        self.client.write_all([create(path, flags) for path in PATHS])

    def sending(self, *asked):
        frames = [requests.encoded(1, one) for one in asked]
        return lambda: self.client.send(*frames)

    def watchers(self, count: int, path: str, *kinds: WatchKind) -> None:
        for _ in range(count):
            connection = MemoryLink("").connection
            for kind in kinds:
                self.state.watches.add(kind, path, connection)


def multi(rig):
    return rig.sending(requests.multi(map(create, PATHS)))


def failing_multi(rig):
    return rig.sending(requests.multi([kazoo.CheckVersion("/no", 0)] * MANY))


def many_multis_below_a_step(rig):
    return rig.sending(*[requests.multi([delete("/no")] * 250)] * 16)


def multi_with_long_acls(rig):
    return rig.sending(requests.multi(create(path, 0, LONGEST_ACL) for path in PATHS[:60]))


def multi_read(rig):
    return rig.sending(MultiRead(OpCode.GET_DATA, ["/d", "/no"] * (MANY // 2)))


def multi_read_of_a_long_acl(rig):
    networks = [ACL(31, Id("ip", f"10.0.{index}.0/24")) for index in range(64)]
    rig.request(kazoo.SetACL("/d", networks, -1))
    rig.client.connection.identities = (Identity("ip", "127.0.0.1"),)
    return rig.sending(MultiRead(OpCode.GET_DATA, ["/d"] * 256))


def lists_of_znodes(rig):
    rig.fill(EPHEMERAL)
    children = kazoo.GetChildren("/d", None), MultiRead(OpCode.GET_CHILDREN, ["/d"])
    return rig.sending(*children, count_descendants("/d"), get_ephemerals("/"))


def restoring_watches(rig):
    return rig.sending(set_watches(data=PATHS[:4000], exist=PATHS[:4000], recursive=PATHS[:4000]))


def write_with_many_watchers(rig):
    rig.watchers(MANY, "/d", WatchKind.DATA, WatchKind.CHILDREN)
    return rig.sending(delete("/d"))


def watchers_of_a_long_acl(rig):
    rig.request(kazoo.SetACL("/d", LONGEST_ACL, -1))
    rig.watchers(250, "/d", WatchKind.DATA)
    for one in rig.state.watches.bytes_by_watcher:
        one.identities = (Identity("sasl", "another"),) * 2
    return rig.sending(set_data("/d"))


def deep_paths_below_a_recursive_watch(rig):
    paths = ["/d" * names for names in range(2, 700)]
    rig.client.write_all([*map(create, paths)])
    rig.request(add_watch("/other", RECURSIVE))
    return rig.sending(requests.multi([set_data(paths[-1])] * 100))


def closing_a_session(rig):
    rig.fill(EPHEMERAL)
    return rig.sending(kazoo.CloseInstance)


def expiry(rig):
    rig.fill(EPHEMERAL)
    rig.wait(TIMEOUT_MS + TIMEOUT_MS // 8 - 1)
    return lambda: setattr(rig.host, "time_ms", rig.host.time_ms + 1000)


def deleting_ttl_nodes(rig):
    rig.client.write_all([create_with_ttl(path, 1) for path in PATHS[:1000]])
    return lambda: setattr(rig.host, "time_ms", rig.member.settings.lifetime_check_ms)


def disconnect(rig):
    for path in PATHS:
        rig.state.watches.add(WatchKind.DATA, path, rig.client.connection)
    return lambda: rig.member.on_gone(rig.client.connection)


@pytest.mark.slow
@pytest.mark.parametrize(
    "work",
    [
        multi,
        failing_multi,
        many_multis_below_a_step,
        multi_with_long_acls,
        multi_read,
        multi_read_of_a_long_acl,
        lists_of_znodes,
        restoring_watches,
        write_with_many_watchers,
        watchers_of_a_long_acl,
        deep_paths_below_a_recursive_watch,
        closing_a_session,
        expiry,
        deleting_ttl_nodes,
        disconnect,
    ],
)
def test_large_work_is_done_in_bounded_steps(work) -> None:
    rig = Rig(turn_requests=32)

    assert 1000 < rig.most_calls_in_a_step(work(rig)) < MAX_CALLS


def test_long_reads_of_one_connection_delay_a_write_by_one_or_two_of_them() -> None:
    rig = Rig()
    rig.client.write_all([*map(create, PATHS[:3000])])
    writer = rig.connect()
    rig.client.send(*[count_descendants("/d")] * 30)
    writer.send(create("/d/new"))
    rig.host.run()

    counts = [one.read().i32() for one in rig.client.replies()]
    assert (len(counts), counts[3:]) == (30, [3001] * 27)


def test_turn_serves_and_forwards_only_so_many_requests() -> None:
    rig = Rig(turn_requests=32, forward_requests=5)
    for read, count in ((kazoo.GetACL("/"), 32), (kazoo.Exists("/", None), 4 * 32)):
        rig.client.replies()
        rig.client.send(*[read] * 200)
        assert len(rig.client.replies()) == count
        rig.host.run()

    rig.client.send(*map(create, PATHS[:20]))
    assert rig.client.connection.delivery.sent_number == 1 + 5
    rig.host.run()
    assert len(rig.state.tree.children("/d")) == 20


def test_snapshot_blocks_stay_small_although_large_znodes_change() -> None:
    rig, data = Rig(), bytes(100_000)
    for path in PATHS[:50]:
        rig.client.ask(create(path), set_data(path, data))
    encoder = SnapshotEncoder(rig.state)
    rig.client.write_all([set_data(path, b"") for path in PATHS[:50]])
    sizes = [len(record.data) for record in encoder.records()]

    assert max(sizes) < BLOCK_BYTES + len(data) + 1000
    assert sum(sizes) > 50 * len(data)


def test_lists_above_the_response_limit_are_rejected_without_a_watch() -> None:
    rig = Rig(response_bytes=5000)
    rig.client.write_all([create(path, EPHEMERAL) for path in PATHS[:1000]])

    assert [one.error for one in rig.client.ask(kazoo.GetChildren("/d", True))] == [
        ErrorCode.MARSHALLING_ERROR
    ]
    assert (rig.state.watches.count(), len(rig.host.warnings)) == (0, 1)
    assert rig.request(get_ephemerals("/")) == ErrorCode.MARSHALLING_ERROR
    assert rig.request(kazoo.GetChildren("/", True)) == 0


def test_multi_read_above_the_response_limit_is_rejected() -> None:
    rig = Rig(response_bytes=50_000)
    rig.request(kazoo.SetData("/d", bytes(10_000), -1))

    assert rig.request(MultiRead(OpCode.GET_DATA, ["/d"] * 4)) == 0
    assert rig.request(MultiRead(OpCode.GET_DATA, ["/d"] * 5)) == ErrorCode.UNIMPLEMENTED


def test_watch_above_the_limit_of_its_connection_is_rejected_until_one_fires() -> None:
    rig = Rig(client_watch_bytes=2 * watch_bytes("/a"))
    other = rig.connect()
    codes = [rig.request(kazoo.Exists(path, True)) for path in ("/a", "/a", "/b", "/c")]

    assert codes == [ErrorCode.NO_NODE] * 3 + [ErrorCode.QUOTA_EXCEEDED]
    assert rig.request(add_watch("/c", RECURSIVE)) == ErrorCode.QUOTA_EXCEEDED
    assert rig.request(kazoo.GetData("/d", None)) == other.request(kazoo.GetData("/d", True)) == 0
    other.request(create("/a"))
    assert rig.request(kazoo.GetChildren("/d", True)) == 0


def test_watch_limit_counts_the_bytes_of_paths() -> None:
    rig = Rig(client_watch_bytes=10_000)

    assert rig.request(kazoo.Exists("/" + "\u4e2d" * 4000, True)) == ErrorCode.QUOTA_EXCEEDED


def test_set_watches_above_the_limit_closes_the_connection_and_keeps_the_session() -> None:
    rig = Rig(client_watch_bytes=100_000)
    rig.client.ask(set_watches(exist=PATHS[:300]))

    assert (rig.client.connection.is_closed, rig.state.watches.total_bytes) == (True, 0)
    assert rig.connect(rig.client).session == rig.client.session


def test_set_watches_handles_every_path_of_long_lists_once() -> None:
    rig = Rig()
    *events, _ = rig.client.ask(set_watches(data=PATHS[:300], exist=PATHS[300:700], child=PATHS[700:1100]))

    assert sorted(one.event()[1] for one in events) == PATHS[:300] + PATHS[700:1100]
    assert rig.state.watches.count() == 400


def test_limit_of_all_watches_closes_the_connection_with_the_most() -> None:
    rig = Rig(watch_bytes=3 * watch_bytes("/a"))
    modest = rig.connect()
    for path in ("/a", "/b", "/c"):
        rig.request(kazoo.Exists(path, True))

    assert modest.request(kazoo.GetData("/d", True)) == 0
    assert rig.client.connection.is_closed
    assert rig.state.watches.bytes_by_watcher == {modest.connection: watch_bytes("/d")}


def test_fired_watches_free_their_bytes() -> None:
    rig = Rig()
    for request in (kazoo.GetData("/d", True), kazoo.GetChildren("/d", True), kazoo.GetChildren("/", True)):
        rig.request(request)
    rig.request(kazoo.Delete("/d", -1))
    watches = rig.state.watches

    assert (watches.count(), watches.total_bytes, watches.bytes_by_watcher) == (0, 0, {})


def test_events_of_a_transaction_above_the_limit_close_their_connections() -> None:
    rig = Rig(transaction_events=10)
    watcher = rig.connect()
    watcher.request(add_watch("/d", RECURSIVE))
    for _ in range(2):
        rig.client.write_all([set_data("/d")] * 10)
    assert (len(watcher.events()), watcher.connection.is_closed) == (20, False)

    rig.client.write_all([set_data("/d")] * 11)
    assert (watcher.connection.is_closed, rig.client.connection.is_closed) == (True, False)
    assert rig.connect(watcher).session == watcher.session


def test_events_that_wait_for_a_lease_close_their_connection_at_the_limit() -> None:
    rig = Rig(client_queue_bytes=1000, response_bytes=1000)
    rig.request(add_watch("/d", RECURSIVE))
    rig.wait(TIMEOUT_MS // 2)
    rig.client.link.unread_bytes = 1
    writer = rig.connect()
    writer.write_all([set_data("/d")] * 5)
    assert (rig.client.events(), rig.client.connection.is_closed) == ([], False)

    writer.write_all([set_data("/d")] * 5)
    assert (rig.client.events(), rig.client.connection.is_closed) == ([], True)


def test_identity_above_the_limit_closes_the_connection() -> None:
    rig = Rig(identities=2)
    codes = [rig.request(digest(f"{name}:x")) for name in "abac"]

    assert codes == [0, 0, 0, ErrorCode.AUTH_FAILED]
    assert (rig.client.connection.is_closed, len(rig.client.connection.identities)) == (True, 2)
    assert rig.connect().request(digest("n" * 2000 + ":x")) == ErrorCode.AUTH_FAILED


@pytest.mark.parametrize(
    "acl",
    [
        [*LONGEST_ACL, ACL(1, Id("sasl", "more"))],
        [ACL(31, Id("sasl", "u" * MAX_ACL_BYTES))],
        [ACL(permissions, Id("auth", "")) for permissions in range(1, 32)],
        [ACL(31, Id("ip", "10.0.0.0/" + "0" * 5000))],
    ],
    ids=["entries", "bytes", "entries after expansion", "digits"],
)
def test_acl_above_the_limits_is_rejected(acl) -> None:
    rig = Rig()
    for name in "abcde":
        rig.request(digest(f"{name}:x"))

    assert rig.request(kazoo.Create("/a", b"", acl, 0)) == ErrorCode.INVALID_ACL
    assert rig.request(kazoo.SetACL("/d", acl, -1)) == ErrorCode.INVALID_ACL
    assert rig.request(kazoo.SetACL("/d", LONGEST_ACL, -1)) == 0


def test_stored_acl_above_the_limits_is_read() -> None:
    acl = tuple(Acl(31, "sasl", f"user-{index}") for index in range(2000))
    entry = Entry(Transaction(1, 0, 1, (Created("/a", None, acl, 0),)))

    assert finish(read_entry(finish(write_entry(entry)))) == entry


def test_path_above_the_limit_in_bytes_is_rejected() -> None:
    rig, longest = Rig(), "/" + "\u4e2d" * (MAX_PATH_BYTES // 3)

    assert len(longest.encode()) == MAX_PATH_BYTES
    assert [rig.request(create(path)) for path in (longest, longest + "x")] == [0, ErrorCode.BAD_ARGUMENTS]


def test_path_with_too_many_names_is_rejected() -> None:
    rig = Rig()
    rig.client.write_all([create("/d" * names) for names in range(2, MAX_PATH_NAMES + 1)], at_once=256)

    assert rig.request(create("/d" * (MAX_PATH_NAMES + 1))) == ErrorCode.BAD_ARGUMENTS


@pytest.mark.parametrize("full", ["tree", "disk"])
def test_full_tree_or_disk_admits_only_writes_that_do_not_grow_the_tree(full: str) -> None:
    rig = Rig(tree_bytes=10_000 if full == "tree" else 10**9)
    rig.request(set_data("/d", bytes(20_000)))
    rig.host.disk_low = full == "disk"
    growing = (create("/a"), set_data("/d", bytes(20_001)), kazoo.SetACL("/d", LONGEST_ACL, -1))

    assert [rig.request(one) for one in growing] == [ErrorCode.QUOTA_EXCEEDED] * 3
    assert rig.connect().request(set_data("/d", bytes(19_999))) == rig.request(delete("/d")) == 0
    rig.host.disk_low = False
    assert rig.request(create("/a")) == 0


def test_writes_wait_while_the_leader_drains_and_new_sessions_do_not() -> None:
    rig = Rig()
    rig.host.disk_low = rig.host.is_draining = True
    assert rig.client.ask(delete("/d")) == []
    assert rig.connect().session
    rig.host.is_draining = False
    rig.wait(250)

    assert [one.error for one in rig.client.replies()] == [0]


def test_a_member_that_is_left_behind_turns_new_clients_away() -> None:
    rig = Rig()
    rig.host.is_left_behind = True
    assert rig.connect().connection.is_closed
    rig.host.is_left_behind = False
    assert rig.connect().session


def test_session_above_the_limit_is_refused_and_others_may_resume() -> None:
    rig = Rig(sessions=2)
    second, third = rig.connect(), rig.connect()

    assert (third.session, third.connection.is_closed) == (0, True)
    assert "too many sessions" in rig.host.warnings[0]
    assert rig.connect(second).request(kazoo.CloseInstance) == 0
    assert rig.connect().session


@pytest.mark.parametrize("limits", [{"client_requests": 3}, {"client_request_bytes": 40}])
def test_connection_with_too_many_unanswered_requests_is_full_until_they_are_answered(limits) -> None:
    rig = Rig(**limits)
    rig.client.link.is_congested = True
    rig.client.ask(*[kazoo.Exists("/d", None)] * 2)
    assert not rig.client.connection.is_full
    rig.client.ask(kazoo.Exists("/d", None))
    assert rig.client.connection.is_full

    rig.client.link.is_congested = False
    rig.member.on_writable(rig.client.connection)
    assert (len(rig.client.ask()), rig.client.connection.is_full) == (3, False)


@pytest.mark.parametrize(
    ("is_spare", "is_congested", "limit"), [(True, False, 9), (False, False, 3), (True, True, 3)]
)
def test_member_reads_ahead_while_it_has_memory_and_the_client_takes_responses(
    is_spare: bool, is_congested: bool, limit: int
) -> None:
    """Unread requests count as signs of life, so under load they would keep a dead client's lock."""
    rig = Rig(client_requests=3, read_ahead_requests=9)
    client, connection = rig.client, rig.client.connection
    client.link.may_read_ahead, client.link.is_congested = is_spare, is_congested

    client.send(*[create(f"/a{number}") for number in range(limit - 1)])
    assert not connection.is_full
    client.send(create("/b"))
    assert connection.is_full
    assert len(connection.requests.forwarded) <= 3

    client.link.is_congested = False
    rig.member.on_writable(connection)
    assert len(client.ask()) == limit


def test_full_connection_goes_on_when_its_client_reads_after_its_lease_has_lapsed() -> None:
    """Its pings are not read, so they cannot renew the lease."""
    rig = Rig(client_requests=3)
    rig.client.link.is_congested = True
    rig.client.ask(*[kazoo.Exists("/d", None)] * 3)
    rig.wait(TIMEOUT_MS // 2)
    rig.client.link.is_congested = False
    rig.member.on_writable(rig.client.connection)
    rig.wait(1)

    assert len(rig.client.replies()) == 3


@pytest.mark.parametrize("message", [PING, create("/a")], ids=["pings", "writes"])
def test_pings_and_writes_of_a_client_that_does_not_read_wait_like_its_reads(message) -> None:
    rig = Rig(client_requests=3)
    rig.client.link.is_congested = True
    assert (rig.client.ask(*[message] * 3), rig.client.connection.is_full) == ([], True)

    rig.client.link.is_congested = False
    rig.member.on_writable(rig.client.connection)
    assert len(rig.client.ask()) == 3
