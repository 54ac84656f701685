"""What `interface.ZooKeeper` promises, on every implementation and on a real ZooKeeper: the same results, the same
stats, the same errors."""

import random
import uuid
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from typing import Final

import pytest
import trio

from quorate.ensemble.settings import MemberSettings
from quorate.zookeeper.interface import ZooKeeper
from quorate.zookeeper.znodes import (
    Check,
    Create,
    Delete,
    ErrorCode,
    EventType,
    MultiFailed,
    Op,
    Result,
    SessionState,
    SetData,
    Stat,
    WatchEvent,
    ZooKeeperError,
)
from tests.contracts.zookeepers import Embedded, Ensemble, ThroughKazoo, members_in_a_thread, ours
from tests.rigs.zookeeper_servers import real_zookeeper

KINDS: Final = (
    "embedded",
    "ours",
    *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("three members", "real")),
)
_PATIENCE_S: Final = 30.0
"""Timeout for events and state changes."""


@pytest.fixture(scope="module")
def real_port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    with real_zookeeper(tmp_path_factory.mktemp("zookeeper")) as port:
        yield port


@pytest.fixture(scope="module")
def member_ports(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[int]]:
    with members_in_a_thread(
        tmp_path_factory.mktemp("members"), 3, MemberSettings(min_timeout_ms=30_000)
    ) as ports:
        yield ports


class SessionRig:
    """An ensemble, a session, and a znode of this test's own to work below."""

    def __init__(self, ensemble: Ensemble, session: ZooKeeper, stack: AsyncExitStack) -> None:
        self.ensemble = ensemble
        self.zk = session
        self._stack = stack

    async def another(self) -> ZooKeeper:
        return await self._stack.enter_async_context(self.ensemble.connect())


async def _ensemble(
    kind: str, request: pytest.FixtureRequest, stack: AsyncExitStack, *, chroot: bool = True
) -> Ensemble:
    if kind == "embedded":
        return Embedded()
    if kind == "real":
        ports: list[int] = [request.getfixturevalue("real_port")]
    elif kind == "three members":
        ports = request.getfixturevalue("member_ports")
    else:
        ports = [await stack.enter_async_context(ours(request.getfixturevalue("tmp_path")))]
    if kind == "ours" or not chroot:
        return ThroughKazoo(ports)
    # these are shared: each test has a tree of its own
    own = f"/{uuid.uuid4().hex}"
    async with ThroughKazoo(ports).connect() as session:
        await session.create(own)
    return ThroughKazoo(ports, own)


@pytest.fixture(params=KINDS)
async def rig(request: pytest.FixtureRequest) -> AsyncIterator[SessionRig]:
    async with AsyncExitStack() as stack:
        ensemble = await _ensemble(request.param, request, stack)
        session = await stack.enter_async_context(ensemble.connect())
        yield SessionRig(ensemble, session, stack)


async def rejection(doing: object) -> ErrorCode:
    with pytest.raises(ZooKeeperError) as rejected:
        await doing  # type: ignore[misc]
    return rejected.value.code


class Events(list[tuple[EventType, str]]):
    """The events of a watch; can be waited for."""

    def __init__(self) -> None:
        super().__init__()
        self._event = trio.Event()

    def __call__(self, event: WatchEvent) -> None:
        self.append((event.type, event.path))
        self._event.set()

    async def wait(self, count: int = 1) -> list[tuple[EventType, str]]:
        with trio.fail_after(_PATIENCE_S):
            while len(self) < count:
                self._event = trio.Event()
                await self._event.wait()
        return list(self)


class States:
    """What a session reported of itself since this was made; each is waited for after the one before."""

    def __init__(self, zk: ZooKeeper) -> None:
        self._send, self._receive = trio.open_memory_channel[SessionState](100)
        zk.on_state(self._send.send_nowait)

    async def wait(self, wanted: SessionState) -> None:
        with trio.fail_after(_PATIENCE_S):
            async for state in self._receive:
                if state is wanted:
                    return


class TestData:
    async def test_stat_follows_create_set_and_changes_of_children(self, rig: SessionRig) -> None:
        zk = rig.zk
        assert await zk.create("/a", b"1") == "/a"
        made = (await zk.get("/a")).stat
        assert made.czxid == made.mzxid == made.pzxid > 0
        assert made.ctime == made.mtime
        assert _counts(made) == (0, 0, 0, 0, 1, 0)

        await zk.create("/a/b")
        child = (await zk.get("/a/b")).stat
        changed = await zk.set("/a", b"22", 0)
        assert changed.czxid == made.czxid < child.czxid == changed.pzxid < changed.mzxid
        assert _counts(changed) == (1, 1, 0, 0, 2, 1)

        await zk.delete("/a/b")
        last = await zk.exists("/a")
        assert last is not None
        assert last.pzxid > changed.mzxid == last.mzxid
        assert _counts(last) == (1, 2, 0, 0, 2, 0)

    @pytest.mark.sampled(3)
    @pytest.mark.parametrize(
        "data", [None, b"", b"\x00\xff", b"x" * 100_000], ids=["null", "empty", "bytes", "much"]
    )
    async def test_null_empty_and_binary_data_are_preserved(
        self, rig: SessionRig, data: bytes | None
    ) -> None:
        await rig.zk.create("/single", data)
        await rig.zk.multi([Create("/multi", data)])
        await rig.zk.create("/set", b"other")
        await rig.zk.create("/set-in-multi", b"other")
        await rig.zk.set("/set", data)
        await rig.zk.multi([SetData("/set-in-multi", data)])

        found = await rig.zk.get_many(["/single", "/multi", "/set", "/set-in-multi"])
        assert [one and one.data for one in found] == [data] * 4
        assert [one.stat.data_length for one in found if one] == [len(data or b"")] * 4

    async def test_recreated_znode_starts_at_version_0(self, rig: SessionRig) -> None:
        await rig.zk.create("/a")
        before = await rig.zk.set("/a", b"x")
        await rig.zk.delete("/a", 1)
        await rig.zk.create("/a")

        after = (await rig.zk.get("/a")).stat
        assert (before.version, after.version) == (1, 0)
        assert after.czxid > before.mzxid

    async def test_calls_on_a_missing_znode_fail_and_set_no_watch(self, rig: SessionRig) -> None:
        events = Events()

        assert await rig.zk.exists("/no") is None
        assert await rejection(rig.zk.get("/no", events)) is ErrorCode.NO_NODE
        assert await rejection(rig.zk.children("/no", events)) is ErrorCode.NO_NODE
        assert await rejection(rig.zk.set("/no", b"")) is ErrorCode.NO_NODE
        assert await rejection(rig.zk.delete("/no")) is ErrorCode.NO_NODE
        assert await rejection(rig.zk.create("/no/a")) is ErrorCode.NO_NODE
        await rig.zk.create("/no")
        await rig.zk.set("/no", b"x")
        await rig.zk.sync()
        assert events == []

    async def test_invalid_writes_are_rejected_and_change_nothing(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/a", b"data")
        await zk.create("/a/b")
        await zk.create("/mine", ephemeral=True)
        before = await zk.get_many(["/a", "/a/b", "/mine"])

        assert await rejection(zk.create("/a")) is ErrorCode.NODE_EXISTS
        assert await rejection(zk.create("/mine/x")) is ErrorCode.NO_CHILDREN_FOR_EPHEMERALS
        assert await rejection(zk.create("/mine/x", ephemeral=True)) is ErrorCode.NO_CHILDREN_FOR_EPHEMERALS
        assert await rejection(zk.create("/x\x01")) is ErrorCode.BAD_ARGUMENTS
        assert await rejection(zk.create("/x\uf8ff")) is ErrorCode.BAD_ARGUMENTS
        assert await rejection(zk.create("/x\U0001f600")) is ErrorCode.BAD_ARGUMENTS
        assert await rejection(zk.set("/a", b"", 5)) is ErrorCode.BAD_VERSION
        assert await rejection(zk.delete("/a", 5)) is ErrorCode.BAD_VERSION
        assert await rejection(zk.delete("/a")) is ErrorCode.NOT_EMPTY

        assert await zk.get_many(["/a", "/a/b", "/mine"]) == before

    async def test_names_with_special_characters_are_accepted(self, rig: SessionRig) -> None:
        names = ["%2F", "<default>", "ä", "a b", "...", ".hidden", "\u4e2d", "*"]
        for name in names:
            await rig.zk.create(f"/{name}", name.encode())

        assert set(names) <= set(await rig.zk.children("/"))
        found = await rig.zk.get_many([f"/{name}" for name in names])
        assert [one and one.data for one in found] == [name.encode() for name in names]

    async def test_many_long_paths_are_read_at_once(self, rig: SessionRig) -> None:
        paths = [f"/{number}{'€' * 10_000}" for number in range(40)]
        for path in paths:
            await rig.zk.create(path, b"x")

        assert [one and one.data for one in await rig.zk.get_many(paths)] == [b"x"] * 40
        assert await rig.zk.children_many(paths) == [[]] * 40

    async def test_get_many_keeps_the_order_and_returns_none_for_missing_znodes(
        self, rig: SessionRig
    ) -> None:
        zk = rig.zk
        paths = [f"/n{index}" for index in range(1200)]
        await zk.multi([Create(path, path.encode()) for path in paths])
        await zk.multi([Create("/n7/x"), Create("/n7/\u4e2d"), Create("/n8/z")])
        asked = ["/no", *paths, "/no2"]

        found = await zk.get_many(asked)
        assert [one and one.path for one in found] == [None, *paths, None]
        assert [one and one.data for one in found] == [None, *(path.encode() for path in paths), None]
        assert found[8] == await zk.get("/n7")
        children = await zk.children_many(["/n6", "/no", "/n7", "/n8"])
        assert [one if one is None else sorted(one) for one in children] == [[], None, ["x", "\u4e2d"], ["z"]]
        assert await zk.get_many([]) == await zk.children_many([]) == []

    async def test_oversized_request_closes_the_connection_and_writes_nothing(self, rig: SessionRig) -> None:
        states = States(rig.zk)
        assert await rejection(rig.zk.create("/much", bytes(1_100_000))) is ErrorCode.CONNECTION_LOSS
        await states.wait(SessionState.SUSPENDED)
        await states.wait(SessionState.CONNECTED)

        assert await rig.zk.exists("/much") is None


@pytest.mark.parametrize("kind", ["embedded", "ours", "real"])
async def test_new_tree_has_zookeepers_reserved_znodes(kind: str, request: pytest.FixtureRequest) -> None:
    """ZooKeeper's own, as 3.8 has it."""
    async with AsyncExitStack() as stack:
        ensemble = await _ensemble(kind, request, stack, chroot=False)
        zk = await stack.enter_async_context(ensemble.connect())
        paths = ["/zookeeper", "/zookeeper/config", "/zookeeper/quota"]

        found = await zk.get_many(paths)
        assert [one and one.stat for one in found] == [
            Stat(0, 0, 0, 0, 0, -2, 0, 0, 0, 2, 0),
            Stat(0, 0, 0, 0, 0, 0, -1, 0, 0, 0, 0),
            Stat(0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0),
        ]
        assert sorted(await zk.children("/zookeeper")) == ["config", "quota"]
        for path in ("/", *paths):
            assert await rejection(zk.delete(path)) is ErrorCode.BAD_ARGUMENTS
        assert await rejection(zk.set("/zookeeper/config", b"")) is ErrorCode.NO_AUTH
        root = await zk.exists("/")
        assert root is not None
        assert (root.czxid, root.ephemeral_owner, root.version) == (0, 0, 0)


class TestSequences:
    async def test_sequence_number_counts_all_created_children(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/q")
        await zk.create("/q/plain")
        assert await zk.create("/q/n-", sequential=True) == "/q/n-0000000001"
        await zk.delete("/q/n-0000000001")
        assert await zk.create("/q/n-", ephemeral=True, sequential=True) == "/q/n-0000000002"
        with pytest.raises(MultiFailed):
            await zk.multi([Create("/q/n-", sequential=True), Check("/no", 0)])
        assert await zk.multi(
            [Create("/q/a-", sequential=True), Create("/q/plain2"), Create("/q/b-", sequential=True)]
        ) == ["/q/a-0000000003", "/q/plain2", "/q/b-0000000005"]

        stat = await zk.exists("/q")
        assert stat is not None
        assert (stat.cversion, stat.num_children) == (7, 5)


class TestMulti:
    async def test_ops_of_a_multi_see_earlier_ones_and_share_one_zxid(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/old", b"old")
        results = await zk.multi(
            [
                Create("/a", b"1"),
                Create("/a/b"),
                SetData("/a", b"2", 0),
                Check("/a", 1),
                Delete("/old"),
                Create("/old", None),
                Delete("/a/b", 0),
            ]
        )

        stat = await zk.exists("/a")
        again = await zk.get("/old")
        assert stat is not None
        assert stat.czxid == stat.mzxid == stat.pzxid == again.stat.czxid
        assert (again.data, again.stat.version) == (None, 0)
        assert _counts(stat) == (1, 2, 0, 0, 1, 0)
        assert [type(result).__name__ for result in results] == [
            "str",
            "str",
            "Stat",
            "NoneType",
            "NoneType",
            "str",
            "NoneType",
        ]
        set_result = results[2]
        assert isinstance(set_result, Stat)
        assert _counts(set_result) == (1, 1, 0, 0, 1, 1)  # as it was after this op, not at the end

    @pytest.mark.sampled(7)
    @pytest.mark.parametrize(
        ("bad", "code"),
        [
            (Check("/a", 7), ErrorCode.BAD_VERSION),
            (Check("/no", 7), ErrorCode.NO_NODE),
            (Create("/a"), ErrorCode.NODE_EXISTS),
            (Create("/x/y/z"), ErrorCode.NO_NODE),
            (SetData("/a", b"", 7), ErrorCode.BAD_VERSION),
            (Delete("/a"), ErrorCode.NOT_EMPTY),
        ],
    )
    @pytest.mark.parametrize("place", [0, 1, 2])
    async def test_failed_multi_changes_nothing_and_fires_no_watch(
        self, rig: SessionRig, bad: Op, code: ErrorCode, place: int
    ) -> None:
        zk = rig.zk
        await zk.create("/a")
        await zk.create("/a/b")
        before = await zk.get_many(["/", "/a", "/a/b"])
        events = Events()
        await zk.children("/", events)
        ops: list[Op] = [Create("/x"), SetData("/a/b", b"new")]
        ops.insert(place, bad)

        with pytest.raises(MultiFailed) as failed:
            await zk.multi(ops)

        assert (failed.value.code, failed.value.path, failed.value.index) == (code, bad.path, place)
        assert await zk.get_many(["/", "/a", "/a/b"]) == before
        assert await zk.exists("/x") is None
        assert events == []

    async def test_empty_multi_returns_no_results(self, rig: SessionRig) -> None:
        assert await rig.zk.multi([]) == []


class TestWatches:
    async def test_each_kind_of_watch_fires_once_before_the_response(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/a")
        data, child, exist = Events(), Events(), Events()
        await zk.get("/a", data)
        await zk.children("/a", child)
        assert await zk.exists("/a/b", exist) is None

        await zk.create("/a/b")
        assert (data, child, exist) == (
            [],
            [(EventType.CHILDREN_CHANGED, "/a")],
            [(EventType.CREATED, "/a/b")],
        )
        await zk.set("/a", b"x")
        assert data == [(EventType.DATA_CHANGED, "/a")]
        await zk.set("/a", b"y")
        await zk.create("/a/c")
        await zk.delete("/a/b")
        assert list(map(len, (data, child, exist))) == [1, 1, 1]

    async def test_deletion_fires_every_kind_of_watch(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/a")
        data, child, exist, parent = Events(), Events(), Events(), Events()
        await zk.get("/a", data)
        await zk.children("/a", child)
        await zk.exists("/a", exist)
        await zk.children("/", parent)

        await zk.delete("/a")
        assert data == child == exist == [(EventType.DELETED, "/a")]
        assert parent == [(EventType.CHILDREN_CHANGED, "/")]

    async def test_child_watch_ignores_grandchildren_and_data(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/a")
        await zk.create("/a/b")
        events = Events()
        await zk.children("/a", events)

        await zk.create("/a/b/c")
        await zk.set("/a/b", b"x")
        await zk.set("/a", b"x")
        assert events == []

    async def test_the_events_of_a_multi_come_in_its_order(self, rig: SessionRig) -> None:
        zk = rig.zk
        await zk.create("/a")
        events = Events()
        await zk.get("/a", events)
        await zk.exists("/b", events)
        await zk.children("/a", events)

        await zk.multi([Create("/b"), Create("/a/x"), SetData("/a", b""), SetData("/a", b"2")])
        assert events == [
            (EventType.CREATED, "/b"),
            (EventType.CHILDREN_CHANGED, "/a"),
            (EventType.DATA_CHANGED, "/a"),
        ]

    async def test_write_of_another_session_fires_a_watch(self, rig: SessionRig) -> None:
        other = await rig.another()
        events = Events()
        await rig.zk.exists("/a", events)
        await other.create("/a", b"1")

        assert await events.wait() == [(EventType.CREATED, "/a")]
        await rig.zk.sync()
        assert (await rig.zk.get("/a")).data == b"1"


class TestSessions:
    async def test_ephemerals_belong_to_their_session_and_are_deleted_with_it(self, rig: SessionRig) -> None:
        events = Events()
        async with rig.ensemble.connect() as other:
            assert other.state is SessionState.CONNECTED
            await other.create("/e1", ephemeral=True)
            await other.create("/e2", ephemeral=True)
            await rig.zk.sync()
            stat = await rig.zk.exists("/e1", events)
            assert stat is not None
            assert stat.ephemeral_owner == other.session_id != rig.zk.session_id
            before = await rig.zk.exists("/")
            assert before is not None

        assert await events.wait() == [(EventType.DELETED, "/e1")]
        after = await rig.zk.exists("/")
        assert after is not None
        assert (after.pzxid > before.pzxid, after.num_children) == (True, before.num_children - 2)
        assert after.cversion == before.cversion + 2

    async def test_a_lost_session_is_reported_and_followed_by_a_new_one(self, rig: SessionRig) -> None:
        zk = rig.zk
        events, states = Events(), States(zk)
        await zk.create("/e", ephemeral=True)
        await zk.create("/kept")
        await zk.get("/kept", events)
        before = zk.session_id

        await rig.ensemble.expire(zk)
        await states.wait(SessionState.LOST)
        await states.wait(SessionState.CONNECTED)

        assert zk.state is SessionState.CONNECTED
        assert zk.session_id != before
        assert await zk.exists("/e") is None
        await zk.set("/kept", b"x")
        assert events == []
        await zk.create("/e", ephemeral=True)
        stat = await zk.exists("/e")
        assert stat is not None
        assert stat.ephemeral_owner == zk.session_id


class TestRandomScript:
    """A long random script, drawn once, gives the same on every implementation."""

    @pytest.mark.slow
    async def test_random_script_gives_the_same_results_as_the_model(self, rig: SessionRig) -> None:
        async with Embedded().connect() as model:
            expected = _normal(await _play(model, 400))
        assert _normal(await _play(rig.zk, 400)) == expected


def _counts(stat: Stat) -> tuple[int, ...]:
    """What is no zxid and no time."""
    return (
        stat.version,
        stat.cversion,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )


_NAMES: Final = ("a", "b", "c")


def _draw(rng: random.Random, *, single: bool) -> Op:
    path = "".join(f"/{rng.choice(_NAMES)}" for _ in range(rng.randint(1, 3)))
    data = rng.choice([None, b"", b"x", b"yy"])
    version = rng.choice([-1, -1, 0, 1])
    match rng.randrange(6 if single else 7):
        case 0 | 1:
            return Create(path, data, sequential=rng.random() < 0.2)
        case 2 | 3:
            return SetData(path, data, version)
        case 4 | 5:
            return Delete(path, version)
        case _:
            return Check(path, version)


async def _play(zk: ZooKeeper, steps: int) -> list[object]:
    """Everything that was given back, with the whole tree now and then."""
    rng = random.Random(11)
    seen: list[object] = []
    for step in range(steps):
        if rng.random() < 0.3:
            ops = [_draw(rng, single=False) for _ in range(rng.randint(1, 4))]
        else:
            ops = [_draw(rng, single=True)]
        try:
            seen.append(await _execute(zk, ops))
        except MultiFailed as e:
            seen.append((e.code, e.path, e.index))
        except ZooKeeperError as e:
            seen.append((e.code, e.path))
        if step % 50 == 49:
            seen.append(await _tree(zk))
    return seen


async def _execute(zk: ZooKeeper, ops: list[Op]) -> list[Result]:
    match ops:
        case [Create(path, data, _, sequential)]:
            return [await zk.create(path, data, sequential=sequential)]
        case [SetData(path, data, version)]:
            return [await zk.set(path, data, version)]
        case [Delete(path, version)]:
            await zk.delete(path, version)
            return [None]
        case _:
            return await zk.multi(ops)


async def _tree(zk: ZooKeeper) -> list[object]:
    found: list[object] = []
    left = [f"/{name}" for name in sorted(await zk.children("/")) if name != "zookeeper"]
    while left:
        path = left.pop()
        found.append(await zk.get(path))
        left += [f"{path}/{name}" for name in sorted(await zk.children(path))]
    return found


def _normal(seen: list[object]) -> str:
    """Times taken out, and zxids as their rank: servers may differ in the zxids between them."""
    zxids: set[int] = set()
    for one in _flat(seen):
        if isinstance(one, Stat):
            zxids |= {one.czxid, one.mzxid, one.pzxid}
    rank = {zxid: index for index, zxid in enumerate(sorted(zxids))}
    return "\n".join(
        f"{rank[one.czxid]} {rank[one.mzxid]} {rank[one.pzxid]} {_counts(one)}"
        if isinstance(one, Stat)
        else repr(one)
        for one in _flat(seen)
    )


def _flat(seen: object) -> Iterator[object]:
    match seen:
        case list() | tuple():
            for one in seen:
                yield from _flat(one)
        case _ if hasattr(seen, "stat"):
            yield f"{seen.path} {seen.data!r}"
            yield seen.stat
        case _:
            yield seen
