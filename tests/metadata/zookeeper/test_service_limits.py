"""The bounds of request handling, without sockets: the work of one step, and the limits of memory."""

import sys

import pytest
from kazoo.protocol import serialization as kazoo
from kazoo.security import ACL, Id

from quorate.metadata.zookeeper.acls import MAX_ACL_BYTES, MAX_ACL_ENTRIES, Acl
from quorate.metadata.zookeeper.client import MultiRead
from quorate.metadata.zookeeper.jute import Reader, Writer
from quorate.metadata.zookeeper.limits import ServerLimits
from quorate.metadata.zookeeper.messages import WATCH_XID, Connect, Kind
from quorate.metadata.zookeeper.service import Client, ZooKeeperService
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.storage.journal import open_journal
from quorate.metadata.zookeeper.storage.snapshot import FRAME_BYTES, SnapshotEncoder
from quorate.metadata.zookeeper.transactions import Created, Transaction
from quorate.metadata.zookeeper.watches import watch_bytes
from quorate.metadata.zookeeper.znodes import Create, ErrorCode, SetData
from tests.metadata.zookeeper.raw_client import create, encoded

MANY = 12_000
MAX_CALLS = 20_000
"""Function calls in one step. Unsliced, each case below makes more than twice as many."""
PATHS = [f"/d/{index:05}" for index in range(MANY)]
LONGEST_ACL = [ACL(31, Id("sasl", f"u{index}")) for index in range(MAX_ACL_ENTRIES - 1)] + [
    ACL(31, Id("world", "anyone"))
]


class ServiceRig:
    def __init__(self, **limits) -> None:
        self.state = ServerState()
        self.service = ZooKeeperService(self.state, ServerLimits(**limits))
        self.client = self.connect()
        self.request(create("/d"))

    def connect(self, session: int = 0) -> Client:
        client = Client("127.0.0.1:1", ())
        request = Connect(0, 10_000, session, b"p", False)
        self.service.connect(
            client, request, session=self.state.last_zxid + 1, password=b"p", now_ms=0, time_ms=0
        )
        return client

    def steps(self, request, client=None):
        data = request if isinstance(request, bytes) else encoded(1, request)
        self.service.outgoing.clear()
        return self.service.handle_in_steps(client or self.client, data, now_ms=0, time_ms=0)

    def request(self, request, client=None) -> int:
        """The error code of the response."""
        list(self.steps(request, client))
        return Reader(self.service.outgoing[0].data, 16).i32()

    def fill(self, *, ephemeral: bool = False) -> None:
        self.state.multi(
            self.client.session, [Create(path, ephemeral=ephemeral) for path in PATHS], time_ms=0
        )

    def watch_all(self) -> None:
        for path in PATHS:
            self.state.watches.watch_data(path, self.client)

    def closed(self) -> list[Client]:
        return [one.client for one in self.service.outgoing if one.closes]


def most_calls_in_a_step(steps) -> int:
    calls = [0]

    def count(frame, event, arg) -> None:
        calls[-1] += event in ("call", "c_call")

    sys.setprofile(count)
    try:
        for _ in steps:
            calls += [0]
    finally:
        sys.setprofile(None)
    return max(calls)


def set_watches(data=(), exist=(), child=()) -> bytes:
    writer = Writer().i32(-8).i32(Kind.SET_WATCHES).i64(2**40)
    for paths in (data, exist, child):
        writer.i32(len(paths))
        for path in paths:
            writer.text(path)
    return writer.done()


def multi(rig):
    return rig.steps(kazoo.Transaction([create(path) for path in PATHS]))


def failing_multi(rig):
    return rig.steps(kazoo.Transaction([kazoo.CheckVersion("/no", 0)] * MANY))


def multi_with_long_acls(rig):
    return rig.steps(kazoo.Transaction([kazoo.Create(path, b"", LONGEST_ACL, 0) for path in PATHS[:60]]))


def multi_read(rig):
    return rig.steps(MultiRead(Kind.GET_DATA, ["/d", "/no"] * (MANY // 2)))


def get_children(rig):
    rig.fill()
    return rig.steps(kazoo.GetChildren("/d", None))


def multi_read_of_children(rig):
    rig.fill()
    return rig.steps(MultiRead(Kind.GET_CHILDREN, ["/d"]))


def restoring_watches(rig):
    return rig.steps(set_watches(data=PATHS, exist=PATHS))


def write_with_many_watchers(rig):
    for _ in PATHS:
        rig.state.watches.watch_data("/d", Client("", ()))
        rig.state.watches.watch_children("/d", Client("", ()))
    return rig.steps(kazoo.Delete("/d", -1))


def closing_a_session(rig):
    rig.fill(ephemeral=True)
    return rig.steps(kazoo.CloseInstance)


def expiry(rig):
    rig.fill(ephemeral=True)
    return rig.service.expire_in_steps(rig.client.session, time_ms=0)


def disconnect(rig):
    rig.watch_all()
    return rig.service.disconnected_in_steps(rig.client)


@pytest.mark.slow
@pytest.mark.parametrize(
    "work",
    [
        multi,
        failing_multi,
        multi_with_long_acls,
        multi_read,
        get_children,
        multi_read_of_children,
        restoring_watches,
        write_with_many_watchers,
        closing_a_session,
        expiry,
        disconnect,
    ],
)
def test_large_work_is_done_in_bounded_steps(work) -> None:
    assert most_calls_in_a_step(work(ServiceRig())) < MAX_CALLS


def test_large_transaction_is_journaled_in_bounded_steps(tmp_path) -> None:
    journal, _, _ = open_journal(tmp_path)
    transaction = Transaction(1, 0, 1, tuple(Created(path, None, (), 0) for path in PATHS))
    try:
        assert most_calls_in_a_step(journal.append_in_steps(transaction)) < MAX_CALLS
    finally:
        journal.close()


def test_snapshot_frames_stay_small_although_large_znodes_change() -> None:
    rig, data = ServiceRig(), bytes(100_000)
    rig.state.multi(rig.client.session, [Create(path, data) for path in PATHS[:50]], time_ms=0)
    encoder = SnapshotEncoder(rig.state)
    rig.state.multi(rig.client.session, [SetData(path, b"") for path in PATHS[:50]], time_ms=0)
    sizes = [len(frame) for frame in iter(lambda: encoder.next_frame(1000), None)]

    assert max(sizes) < FRAME_BYTES + len(data) + 1000
    assert sum(sizes) > 50 * len(data)


def test_get_children_above_the_response_limit_is_rejected_without_a_watch() -> None:
    rig = ServiceRig(response_bytes=50_000)
    rig.fill()

    assert rig.request(kazoo.GetChildren("/d", True)) == ErrorCode.MARSHALLING_ERROR
    assert (len(rig.service.outgoing), rig.state.watches.count(), len(rig.service.warnings)) == (1, 0, 1)
    assert rig.request(kazoo.GetChildren("/", True)) == 0


def test_multi_read_above_the_response_limit_is_rejected() -> None:
    rig = ServiceRig(response_bytes=50_000)
    rig.request(kazoo.SetData("/d", bytes(10_000), -1))

    assert rig.request(MultiRead(Kind.GET_DATA, ["/d"] * 4)) == 0
    assert rig.request(MultiRead(Kind.GET_DATA, ["/d"] * 5)) == ErrorCode.UNIMPLEMENTED


def test_watch_above_the_limit_of_its_connection_is_rejected_until_one_fires() -> None:
    rig = ServiceRig(client_watch_bytes=2 * watch_bytes("/a"))
    other = rig.connect()
    codes = [rig.request(kazoo.Exists(path, True)) for path in ("/a", "/a", "/b", "/c")]

    assert codes == [ErrorCode.NO_NODE] * 3 + [ErrorCode.QUOTA_EXCEEDED]
    assert rig.request(kazoo.GetData("/d", None)) == rig.request(kazoo.GetData("/d", True), other) == 0
    rig.request(create("/a"), other)
    assert rig.request(kazoo.GetChildren("/d", True)) == 0


def test_watch_limit_counts_the_bytes_of_paths() -> None:
    rig = ServiceRig(client_watch_bytes=10_000)

    assert rig.request(kazoo.Exists("/" + "\u4e2d" * 4000, True)) == ErrorCode.QUOTA_EXCEEDED


def test_set_watches_above_the_limit_closes_the_connection_and_keeps_the_session() -> None:
    rig = ServiceRig(client_watch_bytes=100_000)
    session = rig.client.session
    list(rig.steps(set_watches(exist=PATHS[:300])))

    assert (rig.closed(), rig.state.watches.total_bytes) == ([rig.client], 0)
    assert rig.connect(session).session == session


def test_set_watches_handles_every_path_of_long_lists_once() -> None:
    rig = ServiceRig()
    rig.request(set_watches(data=PATHS[:300], exist=PATHS[300:700], child=PATHS[700:1100]))
    events = [one.data for one in rig.service.outgoing if Reader(one.data, 4).i32() == WATCH_XID]

    assert [Reader(data, 28).text() for data in events] == PATHS[:300] + PATHS[700:1100]
    assert rig.state.watches.count() == 400


def test_limit_of_all_watches_closes_the_connection_with_the_most() -> None:
    rig = ServiceRig(watch_bytes=3 * watch_bytes("/a"))
    modest = rig.connect()
    for path in ("/a", "/b", "/c"):
        rig.request(kazoo.Exists(path, True))

    assert rig.request(kazoo.GetData("/d", True), modest) == 0
    assert rig.closed() == [rig.client]
    assert rig.state.watches.bytes_by_watcher == {modest: watch_bytes("/d")}


def test_fired_watches_free_their_bytes() -> None:
    rig = ServiceRig()
    for request in (kazoo.GetData("/d", True), kazoo.GetChildren("/d", True), kazoo.GetChildren("/", True)):
        rig.request(request)
    rig.request(kazoo.Delete("/d", -1))
    watches = rig.state.watches

    assert (watches.count(), watches.total_bytes, watches.bytes_by_watcher) == (0, 0, {})


def test_identity_above_the_limit_closes_the_connection() -> None:
    rig = ServiceRig(identities=2)
    codes = [rig.request(kazoo.Auth(0, "digest", f"{name}:x")) for name in "abac"]

    assert codes == [0, 0, 0, ErrorCode.AUTH_FAILED]
    assert (rig.closed(), len(rig.client.identities)) == ([rig.client], 2)
    assert rig.request(kazoo.Auth(0, "digest", "n" * 2000 + ":x"), rig.connect()) == ErrorCode.AUTH_FAILED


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
    rig = ServiceRig()
    for name in "abcde":
        rig.request(kazoo.Auth(0, "digest", f"{name}:x"))

    assert rig.request(kazoo.Create("/a", b"", acl, 0)) == ErrorCode.INVALID_ACL
    assert rig.request(kazoo.SetACL("/d", acl, -1)) == ErrorCode.INVALID_ACL
    assert rig.request(kazoo.SetACL("/d", LONGEST_ACL, -1)) == 0


def test_multi_whose_acls_expand_beyond_the_limit_is_rejected() -> None:
    rig = ServiceRig()
    for name in "abcdefgh":
        rig.request(kazoo.Auth(0, "digest", f"{name * 900}:x"))
    creates = [kazoo.Create(path, b"", [ACL(31, Id("auth", ""))], 0) for path in PATHS[:1000]]
    rig.request(kazoo.Transaction(creates))
    assert rig.state.tree.children("/d") == []

    rig.request(kazoo.Transaction(creates[:100]))
    assert len(rig.state.tree.children("/d")) == 100


def test_stored_acl_above_the_limits_is_recovered(tmp_path) -> None:
    acl = tuple(Acl(31, "sasl", f"user-{index}") for index in range(2000))
    journal, _, _ = open_journal(tmp_path)
    journal.append(Transaction(1, 0, 1, (Created("/a", None, acl, 0),)))
    journal.seal()
    journal.flush()
    journal.close()
    journal, state, _ = open_journal(tmp_path)
    journal.close()

    assert state.tree.nodes["/a"].stored_acl == acl
