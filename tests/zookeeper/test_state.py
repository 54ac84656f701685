"""The server's memory: what a write does and what it leaves alone; sessions; watches. ZooKeeper's Programmer's Guide
and the check-list of what an embedded tree must honour."""

from collections.abc import Sequence
from typing import Final

import pytest

from quorate.zookeeper.acls import OPEN, Acl, Identity, Permission, digest_identity
from quorate.zookeeper.pending_write import SetAcl, Write
from quorate.zookeeper.state import Committed, ServerState
from quorate.zookeeper.transactions import Created
from quorate.zookeeper.tree import Node, tree_of
from quorate.zookeeper.znodes import (
    Check,
    Create,
    Delete,
    ErrorCode,
    EventType,
    MultiFailed,
    SetData,
    Stat,
    WatchEvent,
    Znode,
    ZooKeeperError,
)

ME: Final = 0x10
YOU: Final = 0x20


class StateRig:
    """A state with two sessions and a clock for the stats."""

    def __init__(self) -> None:
        self.state: ServerState[str] = ServerState()
        self.time = 1000
        for session in (ME, YOU):
            self.state.open_session(session, 4000, b"p" * 16, time_ms=self.time)

    def do(self, op: Write, session: int = ME, identities: tuple[Identity, ...] = ()) -> Committed[str]:
        self.time += 1
        return self.state.write(session, op, time_ms=self.time, identities=identities)

    def multi(self, *ops: Write, session: int = ME) -> Committed[str]:
        self.time += 1
        return self.state.multi(session, ops, time_ms=self.time)

    def make(self, *paths: str) -> None:
        for path in paths:
            self.do(Create(path))

    def rejection(self, op: Write, identities: tuple[Identity, ...] = ()) -> ErrorCode:
        before = self.contents()
        with pytest.raises(ZooKeeperError) as rejected:
            self.do(op, identities=identities)
        assert self.contents() == before, "a rejected write left a trace"
        return rejected.value.code

    def stat(self, path: str) -> Stat:
        return self.state.get(path).stat

    def contents(self) -> dict[str, object]:
        shown: dict[str, object] = {
            path: (node.data, node.stat(), node.creates) for path, node in self.state.tree.nodes.items()
        }
        return {**shown, "zxid": self.state.last_zxid, "watches": self.state.watches.count()}


@pytest.fixture
def rig() -> StateRig:
    return StateRig()


def events_of(committed: Committed[str]) -> Sequence[tuple[str, EventType, str]]:
    return [(who, event.type, event.path) for who, event in committed.events]


def created(committed: Committed[str]) -> list[str]:
    return [change.path for change in committed.transaction.changes if isinstance(change, Created)]


def test_each_write_updates_the_stats_that_it_affects(rig: StateRig) -> None:
    first = rig.do(Create("/a", b"1"))

    zxid = first.transaction.zxid
    assert first.results == [("/a", Stat(zxid, zxid, 1001, 1001, 0, 0, 0, 0, 1, 0, zxid))]

    child = rig.do(Create("/a/b")).transaction.zxid
    assert rig.stat("/a") == Stat(zxid, zxid, 1001, 1001, 0, 1, 0, 0, 1, 1, child)

    changed = rig.do(SetData("/a", b"22")).transaction.zxid
    assert rig.stat("/a") == Stat(zxid, changed, 1001, 1003, 1, 1, 0, 0, 2, 1, child)

    gone = rig.do(Delete("/a/b")).transaction.zxid
    assert rig.stat("/a") == Stat(zxid, changed, 1001, 1003, 1, 2, 0, 0, 2, 0, gone)
    assert [zxid, child, changed, gone] == list(range(3, 7))


def test_null_data_is_not_empty_data(rig: StateRig) -> None:
    rig.do(Create("/null", None))
    rig.do(Create("/empty", b""))

    assert rig.state.get("/null").data is None
    assert rig.state.get("/empty").data == b""
    assert rig.stat("/null").data_length == rig.stat("/empty").data_length == 0


def test_recreated_znode_starts_at_version_0(rig: StateRig) -> None:
    rig.make("/a")
    rig.do(SetData("/a", b"x"))
    before = rig.stat("/a")
    rig.do(Delete("/a"))
    rig.make("/a")

    assert (before.version, rig.stat("/a").version) == (1, 0)
    assert rig.stat("/a").czxid > before.mzxid


@pytest.mark.parametrize(
    ("op", "code"),
    [
        (Create("/a"), ErrorCode.NODE_EXISTS),
        (Create("/"), ErrorCode.NODE_EXISTS),
        (Create("/no/a"), ErrorCode.NO_NODE),
        (Create("/mine/a"), ErrorCode.NO_CHILDREN_FOR_EPHEMERALS),
        (Create("a"), ErrorCode.BAD_ARGUMENTS),
        (Create("/a/"), ErrorCode.BAD_ARGUMENTS),
        (Create("/a/."), ErrorCode.BAD_ARGUMENTS),
        (Create("/a/\0"), ErrorCode.BAD_ARGUMENTS),
        (Create("/a/\x1f"), ErrorCode.BAD_ARGUMENTS),
        (Create("/a/\uf000"), ErrorCode.BAD_ARGUMENTS),
        (Create("/a/\U0001f600"), ErrorCode.BAD_ARGUMENTS),
        (Create("/x", acl=()), ErrorCode.INVALID_ACL),
        (Create("/x", acl=(Acl(31, "auth", ""),)), ErrorCode.INVALID_ACL),
        (Create("/no/x", acl=(Acl(31, "moon", "x"),)), ErrorCode.INVALID_ACL),
        (SetData("/no", b""), ErrorCode.NO_NODE),
        (SetData("/a", b"", 7), ErrorCode.BAD_VERSION),
        (SetData("/a/", b"", 7), ErrorCode.BAD_ARGUMENTS),
        (Delete("/no"), ErrorCode.NO_NODE),
        (Delete("/a", 7), ErrorCode.BAD_VERSION),
        (Delete("/a"), ErrorCode.NOT_EMPTY),
        (Delete("/"), ErrorCode.BAD_ARGUMENTS),
        (Delete("/zookeeper"), ErrorCode.BAD_ARGUMENTS),
        (Check("/no", 0), ErrorCode.NO_NODE),
        (Check("/a", 7), ErrorCode.BAD_VERSION),
    ],
)
def test_rejected_write_changes_nothing(rig: StateRig, op: Write, code: ErrorCode) -> None:
    rig.make("/a", "/a/b")
    rig.do(Create("/mine", ephemeral=True))

    assert rig.rejection(op) is code


def test_reads_of_a_missing_znode_fail_and_set_no_watch(rig: StateRig) -> None:
    with pytest.raises(ZooKeeperError, match="NO_NODE /no"):
        rig.state.get("/no", "me")
    with pytest.raises(ZooKeeperError, match="NO_NODE /no"):
        rig.state.children("/no", "me")
    assert rig.state.exists("/no") is None
    assert rig.state.watches.count() == 0


class TestSequences:
    def test_sequence_number_counts_all_created_children(self, rig: StateRig) -> None:
        rig.make("/q", "/q/plain")
        first = rig.do(Create("/q/n-", sequential=True))
        rig.do(Delete("/q/n-0000000001"))
        second = rig.do(Create("/q/", sequential=True))

        assert created(first) == ["/q/n-0000000001"]
        assert created(second) == ["/q/0000000002"]
        assert rig.stat("/q").cversion == 4  # three creations and a deletion

    def test_rejected_multi_takes_no_sequence_number(self, rig: StateRig) -> None:
        rig.make("/q")
        with pytest.raises(MultiFailed):
            rig.multi(Create("/q/n-", sequential=True), Check("/no", 0))

        assert created(rig.do(Create("/q/n-", sequential=True))) == ["/q/n-0000000000"]

    def test_ops_of_a_multi_get_consecutive_sequence_numbers(self, rig: StateRig) -> None:
        rig.make("/q")
        done = rig.multi(*(Create("/q/n-", sequential=True) for _ in range(3)))

        assert created(done) == ["/q/n-0000000000", "/q/n-0000000001", "/q/n-0000000002"]

    def test_sequence_number_overflows_like_javas_int(self, rig: StateRig) -> None:
        rig.make("/q")
        rig.state.tree.nodes["/q"].creates = 2**31 - 1

        names = [created(rig.do(Create("/q/n", sequential=True))) for _ in range(2)]
        assert names == [["/q/n2147483647"], ["/q/n-2147483648"]]


class TestMulti:
    def test_multi_has_one_zxid_and_later_ops_see_earlier_ones(self, rig: StateRig) -> None:
        before = rig.state.last_zxid
        done = rig.multi(
            Create("/a", b"1"), Create("/a/b"), Check("/a", 0), SetData("/a", b"2", 0), Check("/a", 1)
        )

        assert done.transaction.zxid == before + 1 == rig.state.last_zxid
        assert {rig.stat(path).czxid for path in ("/a", "/a/b")} == {before + 1}
        assert rig.state.get("/a").data == b"2"
        assert done.results[3].version == 1  # type: ignore[union-attr]

    def test_multi_can_delete_and_recreate_a_znode(self, rig: StateRig) -> None:
        """Kafka claims `/controller` that way."""
        rig.make("/a")
        rig.do(SetData("/a", b"old"))
        done = rig.multi(Delete("/a"), Create("/a", b"new"))

        stat = rig.stat("/a")
        assert (stat.version, stat.czxid) == (0, done.transaction.zxid)
        assert rig.state.get("/a").data == b"new"

    @pytest.mark.parametrize("place", [0, 1, 2])
    def test_multi_changes_nothing_whichever_op_fails(self, rig: StateRig, place: int) -> None:
        rig.make("/a")
        rig.state.children("/", "watcher")
        ops: list[Write] = [Create("/x"), SetData("/a", b"new"), Delete("/a")]
        ops.insert(place, Check("/a", 77))
        before = rig.contents()

        with pytest.raises(MultiFailed) as failed:
            rig.multi(*ops)

        assert (failed.value.code, failed.value.path, failed.value.index) == (
            ErrorCode.BAD_VERSION,
            "/a",
            place,
        )
        assert rig.contents() == before

    def test_later_ops_of_a_multi_see_its_deletions(self, rig: StateRig) -> None:
        rig.make("/a", "/a/b")

        with pytest.raises(MultiFailed) as failed:
            rig.multi(Delete("/a/b"), Delete("/a"), SetData("/a", b""))
        assert (failed.value.code, failed.value.index) == (ErrorCode.NO_NODE, 2)
        rig.multi(Delete("/a/b"), Delete("/a"))
        assert rig.state.exists("/a") is None


class TestSessions:
    def test_closing_a_session_deletes_its_ephemerals_with_one_zxid(self, rig: StateRig) -> None:
        rig.make("/a")
        for path in ("/a/1", "/a/2", "/3"):
            rig.do(Create(path, ephemeral=True))
        rig.do(Create("/a/yours", ephemeral=True), YOU)
        assert rig.stat("/a/1").ephemeral_owner == ME

        ended = rig.state.close_session(ME, time_ms=5)

        assert rig.state.tree.children("/a") == ["yours"]
        assert rig.state.exists("/3") is None
        assert rig.stat("/a").pzxid == ended.transaction.zxid == rig.state.last_zxid

    def test_writes_of_a_closed_session_are_rejected(self, rig: StateRig) -> None:
        rig.state.close_session(ME, time_ms=5)

        assert rig.rejection(Create("/a")) is ErrorCode.SESSION_EXPIRED
        with pytest.raises(ZooKeeperError, match="SESSION_EXPIRED"):
            rig.multi(Check("/", 0))


class TestWatches:
    def test_each_kind_of_watch_fires_once(self, rig: StateRig) -> None:
        state = rig.state
        rig.make("/a")
        state.get("/a", "data")
        state.children("/a", "child")
        state.exists("/a/b", "exists")

        assert events_of(rig.do(Create("/a/b"))) == [
            ("exists", EventType.CREATED, "/a/b"),
            ("child", EventType.CHILDREN_CHANGED, "/a"),
        ]
        assert events_of(rig.do(SetData("/a", b"x"))) == [("data", EventType.DATA_CHANGED, "/a")]
        assert events_of(rig.do(SetData("/a", b"y"))) == []
        assert state.watches.count() == 0

    def test_a_deletion_notifies_a_client_with_both_watches_once(self, rig: StateRig) -> None:
        rig.make("/a")
        rig.state.get("/a", "me")
        rig.state.children("/a", "me")
        rig.state.children("/a", "child")
        rig.state.children("/", "root")

        assert events_of(rig.do(Delete("/a"))) == [
            ("me", EventType.DELETED, "/a"),
            ("child", EventType.DELETED, "/a"),
            ("root", EventType.CHILDREN_CHANGED, "/"),
        ]

    def test_child_watch_ignores_grandchildren_and_data(self, rig: StateRig) -> None:
        rig.make("/a", "/a/b")
        rig.state.children("/a", "me")

        assert events_of(rig.do(Create("/a/b/c"))) == []
        assert events_of(rig.do(SetData("/a/b", b"x"))) == []

    def test_multi_fires_watches_in_the_order_of_its_ops(self, rig: StateRig) -> None:
        rig.make("/a")
        rig.state.get("/a", "me")
        rig.state.exists("/b", "me")

        assert events_of(rig.multi(Create("/b"), SetData("/a", b"1"), SetData("/a", b"2"))) == [
            ("me", EventType.CREATED, "/b"),
            ("me", EventType.DATA_CHANGED, "/a"),
        ]

    def test_forgotten_watcher_gets_no_events(self, rig: StateRig) -> None:
        rig.make("/a")
        rig.state.get("/a", "me")
        rig.state.children("/a", "me")
        rig.state.watches.forget("me")

        assert rig.state.watches.count() == 0
        assert events_of(rig.do(Delete("/a"))) == []

    def test_closing_a_session_fires_the_watches_of_its_ephemerals(self, rig: StateRig) -> None:
        rig.do(Create("/e", ephemeral=True))
        rig.state.exists("/e", "you")

        assert events_of(rig.state.close_session(ME, time_ms=1)) == [("you", EventType.DELETED, "/e")]

    def test_set_watches_returns_missed_events_and_sets_the_rest(self, rig: StateRig) -> None:
        rig.make("/same", "/changed", "/gone", "/grown", "/still")
        seen = rig.state.last_zxid
        rig.do(SetData("/changed", b"x"))
        rig.do(Delete("/gone"))
        rig.make("/born", "/grown/child")

        missed = rig.state.set_watches(
            seen,
            ["/same", "/changed", "/gone"],
            ["/born", "/unborn"],
            ["/still", "/grown", "/gone"],
            "me",
        )

        assert missed == [
            WatchEvent(EventType.DATA_CHANGED, "/changed"),
            WatchEvent(EventType.DELETED, "/gone"),
            WatchEvent(EventType.CREATED, "/born"),
            WatchEvent(EventType.CHILDREN_CHANGED, "/grown"),
            WatchEvent(EventType.DELETED, "/gone"),
        ]
        assert events_of(rig.do(SetData("/same", b""))) == [("me", EventType.DATA_CHANGED, "/same")]
        assert events_of(rig.do(Create("/unborn"))) == [("me", EventType.CREATED, "/unborn")]
        assert events_of(rig.do(Create("/still/x"))) == [("me", EventType.CHILDREN_CHANGED, "/still")]


class TestAcls:
    ALICE: Final = digest_identity(b"alice:secret")

    def test_digest_identity_equals_zookeepers(self) -> None:
        """As `DigestAuthenticationProvider.generateDigest("super:test")` in its documentation."""
        assert digest_identity(b"super:test") == Identity("digest", "super:D/InIHSb7yEEbrWz8b9l71RjZJU=")
        assert digest_identity(b"test") == Identity("digest", "test:qUqP5cyxm6YcTAhz05Hph5gvu9M=")

    def test_acl_grants_only_listed_permissions_to_listed_identities(self, rig: StateRig) -> None:
        mine = (
            Acl(Permission.READ | Permission.CREATE, "digest", self.ALICE.id),
            Acl(Permission.READ, "ip", "10.0.0.0/8"),
        )
        rig.do(Create("/a", b"x", acl=mine))

        with pytest.raises(ZooKeeperError, match="NO_AUTH"):
            rig.state.get("/a")
        with pytest.raises(ZooKeeperError, match="NO_AUTH"):
            rig.state.exists("/a")
        assert rig.state.get("/a", identities=[Identity("ip", "10.1.2.3")]).data == b"x"
        assert rig.state.get("/a", identities=[self.ALICE]).data == b"x"
        assert rig.rejection(SetData("/a", b""), (self.ALICE,)) is ErrorCode.NO_AUTH
        assert rig.rejection(Create("/a/b"), (Identity("ip", "10.1.2.3"),)) is ErrorCode.NO_AUTH
        rig.do(Create("/a/b"), identities=(self.ALICE,))
        assert rig.rejection(Delete("/a/b"), (self.ALICE,)) is ErrorCode.NO_AUTH

    def test_auth_scheme_expands_to_the_caller_and_get_acl_hides_digests(self, rig: StateRig) -> None:
        rig.make("/a")
        acl = (Acl(Permission.ALL, "auth", ""), Acl(Permission.READ, "world", "anyone"))
        done = rig.do(SetAcl("/a", acl, 0), identities=(self.ALICE,))

        assert rig.stat("/a").aversion == 1
        assert done.results[0] == rig.stat("/a")
        assert rig.state.acl("/a", [self.ALICE])[0][0] == Acl(31, "digest", self.ALICE.id)
        assert rig.state.acl("/a")[0][0] == Acl(31, "digest", "alice:x")
        assert rig.rejection(SetAcl("/a", OPEN, 0), (self.ALICE,)) is ErrorCode.BAD_VERSION
        assert rig.rejection(SetAcl("/a", OPEN)) is ErrorCode.NO_AUTH


def test_version_skips_minus_1(rig: StateRig) -> None:
    """ZOOKEEPER-4743."""
    rig.make("/a")
    rig.state.tree.nodes["/a"].version = -2

    rig.do(SetData("/a", b"", -2))
    assert rig.stat("/a").version == 0


@pytest.mark.parametrize("creates", [0, 7, 2**30 - 1, 2**30, 2**31 - 1])
def test_a_tree_from_a_dump_goes_on_with_its_sequence_numbers(creates: int) -> None:
    node = Node(b"", OPEN, 0, 1, 1)
    node.creates = creates

    assert tree_of({"/a": Znode("/a", b"", node.stat())}).nodes["/a"].creates == creates
