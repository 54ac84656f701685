"""The embedded ZooKeeper's faults: each does exactly what its name says, and nothing else."""

import random
from typing import Final

import pytest

from quorate.zookeeper.znodes import (
    Create,
    ErrorCode,
    EventType,
    SessionState,
    Stat,
    WatchEvent,
    Znode,
    ZooKeeperError,
)
from tests.zookeeper.faulty import Fault, FaultyServer, FaultyZooKeeper

CONNECTED: Final = SessionState.CONNECTED


class TwoClients:
    def __init__(self) -> None:
        self.server = FaultyServer()
        self.zk = self.server.connect()
        self.other = self.server.connect()
        self.states: list[SessionState] = []
        self.events: list[tuple[EventType, str]] = []
        self.zk.on_state(self.states.append)

    def record(self, event: WatchEvent) -> None:
        self.events.append((event.type, event.path))

    async def inject(self, fault: Fault) -> ErrorCode:
        """In a creation of /a."""
        self.server.fault = lambda call: fault if call.paths == ("/a",) and call.writes else None
        with pytest.raises(ZooKeeperError) as raised:
            await self.zk.create("/a")
        self.server.fault = lambda call: None
        assert raised.value.outcome_unknown
        return raised.value.code


@pytest.fixture
def rig() -> TwoClients:
    return TwoClients()


@pytest.mark.parametrize(
    ("fault", "code", "is_done"),
    [
        (Fault.LOSS_BEFORE, ErrorCode.CONNECTION_LOSS, False),
        (Fault.LOSS_AFTER, ErrorCode.CONNECTION_LOSS, True),
        (Fault.EXPIRY_BEFORE, ErrorCode.SESSION_EXPIRED, False),
        (Fault.EXPIRY_AFTER, ErrorCode.SESSION_EXPIRED, True),
    ],
)
async def test_injected_fault_fails_the_call_and_drops_watches(
    rig: TwoClients, fault: Fault, code: ErrorCode, is_done: bool
) -> None:
    session = rig.zk.session_id
    await rig.zk.create("/e", ephemeral=True)
    await rig.zk.exists("/x", rig.record)

    assert await rig.inject(fault) is code

    assert (await rig.other.exists("/a") is not None) is is_done
    expired = code is ErrorCode.SESSION_EXPIRED
    assert (await rig.other.exists("/e") is None) is expired
    assert (rig.zk.session_id != session) is expired
    assert rig.states == [SessionState.LOST if expired else SessionState.SUSPENDED, CONNECTED]
    await rig.other.create("/x")
    assert rig.events == [], "watches end with their connection"


async def test_rejected_write_with_a_lost_response_raises_connection_loss(rig: TwoClients) -> None:
    await rig.zk.create("/a")

    assert await rig.inject(Fault.LOSS_AFTER) is ErrorCode.CONNECTION_LOSS


async def test_disconnected_client_fails_at_once_and_expires_after_its_timeout(rig: TwoClients) -> None:
    await rig.zk.create("/e", ephemeral=True)
    rig.zk.disconnect()
    with pytest.raises(ZooKeeperError, match="CONNECTION_LOSS /e"):
        await rig.zk.get("/e")
    rig.server.advance(18_000)
    assert await rig.other.exists("/e") is not None
    rig.server.advance(2_000)
    assert await rig.other.exists("/e") is None
    assert rig.states == [SessionState.SUSPENDED], "the client learns of the expiry only when it reconnects"

    rig.zk.reconnect()
    assert rig.states == [SessionState.SUSPENDED, SessionState.LOST, CONNECTED]
    await rig.zk.create("/e", ephemeral=True)


async def test_connected_session_never_expires(rig: TwoClients) -> None:
    await rig.zk.create("/e", ephemeral=True)
    for _ in range(10):
        rig.server.advance(18_000)

    assert await rig.zk.exists("/e") is not None


class TestLagging:
    async def test_lagging_client_reads_old_data_until_sync(self, rig: TwoClients) -> None:
        await rig.other.create("/a", b"old")
        rig.zk.lag()
        await rig.other.set("/a", b"new")
        await rig.other.create("/b")

        assert (await rig.zk.get("/a")).data == b"old"
        assert await rig.zk.exists("/b") is None
        assert set(await rig.zk.children("/")) == {"zookeeper", "a"}
        await rig.zk.sync()
        assert (await rig.zk.get("/a")).data == b"new"
        assert await rig.zk.get("/b") == await rig.other.get("/b")

    async def test_lagging_client_catches_up_at_its_own_write(self, rig: TwoClients) -> None:
        rig.zk.lag()
        await rig.other.create("/a")
        with pytest.raises(ZooKeeperError, match="NODE_EXISTS"):  # writes are decided by the newest state
            await rig.zk.create("/a")
        assert await rig.zk.exists("/a") is None
        await rig.zk.create("/mine")

        assert await rig.zk.exists("/a") is not None

    async def test_lagging_client_gets_events_in_order_when_it_catches_up(self, rig: TwoClients) -> None:
        await rig.zk.exists("/before", rig.record)
        rig.zk.lag()
        await rig.zk.exists("/during", rig.record)
        await rig.zk.exists("/never", rig.record)
        await rig.other.create("/during")
        await rig.other.create("/before")
        assert rig.events == []

        rig.zk.catch_up()
        assert rig.events == [(EventType.CREATED, "/during"), (EventType.CREATED, "/before")]
        await rig.other.create("/never")
        assert rig.events[2:] == [(EventType.CREATED, "/never")]

    async def test_connection_loss_ends_the_lag_and_drops_watches(self, rig: TwoClients) -> None:
        rig.zk.lag()
        await rig.zk.exists("/x", rig.record)
        await rig.other.create("/x")
        await rig.inject(Fault.LOSS_BEFORE)

        assert await rig.zk.exists("/x") is not None
        assert rig.events == []


async def test_server_made_from_a_dump_keeps_its_stats() -> None:
    """With zxids and owners: Kafka's broker epochs are czxids."""
    stat = Stat(7, 9, 1, 2, 3, 4, 5, 0, 1, 2, 11)
    child = Stat(8, 8, 1, 1, 0, 0, 0, 77, 0, 0, 8)
    root = Stat(0, 0, 0, 0, 0, -1, 0, 0, 0, 2, 0)
    tree = {
        "/": Znode("/", b"", root),
        "/a": Znode("/a", b"x", stat),
        "/a/e": Znode("/a/e", None, child),
        "/a/f": Znode("/a/f", None, child),
    }
    server = FaultyServer(tree)
    zk: FaultyZooKeeper = server.connect()

    assert await zk.get_many(["/a", "/a/e", "/a/f"]) == [tree["/a"], tree["/a/e"], tree["/a/f"]]
    assert set(server.znodes()) == set(tree)
    assert await zk.create("/a/n", sequential=True) == "/a/n0000000003"  # (4 + 2) / 2 were created
    assert (await zk.get("/a/n0000000003")).stat.czxid == 13  # after 11 and the session
    server.expire(77)
    assert await zk.children("/a") == ["n0000000003"]


async def test_shuffling_server_lists_children_in_varying_order() -> None:
    server = FaultyServer(shuffle=random.Random(1))
    zk = server.connect()
    await zk.multi([Create(f"/{index}") for index in range(20)])

    first, second = await zk.children("/"), await zk.children("/")
    assert first != second
    assert sorted(first) == sorted(second)
