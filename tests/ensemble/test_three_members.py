"""The largest legal requests and careless clients on three members: they cost no election and no member."""

import contextlib
import re
from collections.abc import AsyncIterator

import pytest
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.limits import ServerLimits
from quorate.ensemble.settings import MemberSettings
from quorate.zookeeper.paths import MAX_PATH_BYTES, MAX_PATH_BYTES_TIMES_NAMES, MAX_PATH_NAMES
from quorate.zookeeper.pending_write import MAX_WRITE_ACL_BYTES
from quorate.zookeeper.znodes import JUTE_MAXBUFFER, ErrorCode, EventType
from tests.ensemble.running_members import ServerRig, running_members
from tests.rigs.sizes import size
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import RawClient
from tests.rigs.zookeeper_requests import (
    CREATORS,
    EPHEMERAL,
    RECURSIVE,
    add_watch,
    count_descendants,
    create,
    delete,
    digest,
    encoded,
    multi,
    set_data,
)

pytestmark = pytest.mark.slow

FETCH_TIMEOUT_MS = size(20_000, full=2000)
"""The members share one event loop. Only a machine without other load can keep the default."""


class Three:
    def __init__(self, rigs: list[ServerRig]) -> None:
        self.rigs = self.follower, self.other, self.leader = sorted(
            rigs, key=lambda rig: rig.running.node.leads
        )

    async def clients(self) -> list[RawClient]:
        return [await rig.connected() for rig in self.rigs]

    async def until_all(self, condition) -> None:
        await until(lambda: all(map(condition, self.rigs)))


@contextlib.asynccontextmanager
async def three_members(tmp_path, limits: ServerLimits) -> AsyncIterator[Three]:
    """Afterwards the same member leads, and all have the same tree."""
    settings = MemberSettings(min_timeout_ms=600_000, max_timeout_ms=600_000, limits=limits)
    async with (
        running_members(tmp_path, 3, settings, fetch_timeout_ms=FETCH_TIMEOUT_MS) as members,
        contextlib.AsyncExitStack() as stack,
    ):
        made = Three([ServerRig(one, stack) for one in members])
        epoch = made.leader.member.leader.epoch
        yield made
        for client in await made.clients():
            await client.do(create(f"/after-{client.session}"))
        await made.until_all(lambda rig: rig.member.state.last_zxid == made.leader.member.state.last_zxid)
        assert {one.node.leader.epoch for one in members} == {epoch}
        assert len({(len(one.member.state.tree), one.member.state.tree.size_bytes) for one in members}) == 1


@pytest.fixture
async def three(tmp_path) -> AsyncIterator[Three]:
    async with three_members(tmp_path, ServerLimits()) as made:
        yield made


def fitting(request) -> int:
    """So many fit into a multi."""
    empty = len(encoded(1, multi([])))
    return (JUTE_MAXBUFFER - empty) // (len(encoded(1, multi([request]))) - empty)


async def test_largest_frame_record_and_path(three: Three) -> None:
    writer, reader, _ = await three.clients()
    data = bytes(JUTE_MAXBUFFER - len(encoded(1, set_data("/a", b""))))
    await writer.do(create("/a"))
    await writer.pipeline([encoded(xid, set_data("/a", data)) for xid in range(4)])
    assert [(await writer.response())[::2] for _ in range(4)] == [(xid, 0) for xid in range(4)]
    await reader.do(kazoo.Sync("/"), add_watch("/", RECURSIVE))
    assert (await reader.call(kazoo.GetData("/a", None))).read().buffer() == data

    longest = "/" + "x" * (MAX_PATH_BYTES - 1)
    await writer.do(create(longest))
    assert await reader.synced_events() == [(EventType.CREATED, longest)]

    await writer.do(*(digest(f"{name * 950}:x") for name in "abcdefghijklmnop"))
    creates = [create(f"/{index}", 0, CREATORS) for index in range(MAX_WRITE_ACL_BYTES // (16 * 997))]
    filler = set_data("/a", bytes(JUTE_MAXBUFFER - len(encoded(1, multi([*creates, set_data("/a", b"")])))))
    await writer.do(multi([*creates, filler]))
    await three.until_all(lambda rig: rig.has(creates[-1].path))

    with contextlib.suppress(trio.BrokenResourceError):
        await writer.send(1, set_data("/a", data + b"x"))
    assert await writer.receive() is None


async def test_largest_multi_list_of_children_and_close(three: Three) -> None:
    owner, reader, _ = await three.clients()
    child = create("/a/", EPHEMERAL | 2)
    count = size(1, full=10) * fitting(child)
    await owner.do(create("/a"), *[multi([child] * fitting(child))] * size(1, full=10))
    await reader.do(kazoo.Sync("/"), add_watch("/a", RECURSIVE))

    assert len((await reader.call(kazoo.GetChildren("/a", None))).read().texts()) == count
    assert (await reader.call(count_descendants("/a"))).read().i32() == count
    await owner.do(kazoo.CloseInstance)
    assert len(await reader.synced_events()) == count
    await reader.do(delete("/a"))


async def test_largest_fan_out_closes_only_the_watchers_beyond_the_limit(tmp_path) -> None:
    limits = ServerLimits(transaction_events=size(20_000, full=ServerLimits().transaction_events))
    async with three_members(tmp_path, limits) as three:
        writer, watchers = await three.other.connected(), []
        await writer.do(create("/a"))
        for _ in range(100):
            watchers.append(await three.leader.connected())
            await watchers[-1].do(add_watch("/", RECURSIVE))
        changes = limits.transaction_events // len(watchers)

        await writer.do(multi([set_data("/a")] * changes))
        assert len(await watchers[-1].synced_events()) == changes
        assert len(three.leader.member.connections.all()) == len(watchers)
        await writer.do(multi([set_data("/a")] * (changes + 1)))
        await until(lambda: not three.leader.member.connections.all())


@pytest.mark.full
async def test_deepest_and_longest_paths_below_a_recursive_watch(three: Three) -> None:
    writer, *others = await three.clients()
    name = "/" + "x" * (MAX_PATH_BYTES_TIMES_NAMES // MAX_PATH_NAMES**2 - 1)
    await writer.do(*(create(name * count) for count in range(1, MAX_PATH_NAMES)))
    parent = name * (MAX_PATH_NAMES - 1)
    await writer.do(*(create(f"{parent}/{index}", EPHEMERAL) for index in range(100)))
    for client in (writer, *others):
        await client.do(add_watch("/other", RECURSIVE))

    assert (await writer.call(create(name * (MAX_PATH_NAMES + 1)))).error == ErrorCode.BAD_ARGUMENTS
    assert (await writer.call(create(name * MAX_PATH_NAMES + "x"))).error == ErrorCode.BAD_ARGUMENTS
    await writer.do(kazoo.CloseInstance)


async def test_careless_clients_delay_nobody_and_lose_no_write(three: Three) -> None:
    deaf, flooding, careful = [await three.follower.connected() for _ in range(3)]
    await careful.do(create("/large"), set_data("/large", bytes(500_000)), create("/count"))
    await deaf.pipeline([encoded(1, kazoo.GetData("/large", None))] * 2000)
    count = size(2500, full=100_000)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(flooding.pipeline, [encoded(xid, set_data("/count")) for xid in range(count)])
        await careful.do(set_data("/large"))
        assert [(await flooding.response())[::2] for _ in range(count)] == [(xid, 0) for xid in range(count)]
    assert three.follower.member.state.tree.nodes["/count"].version == count

    for index, rig in enumerate((three.follower, three.leader)):
        writing, closing = await rig.connected(), await rig.connected()
        await writing.pipeline([encoded(1, create(f"/{name}{index}", EPHEMERAL)) for name in "ab"])
        await closing.pipeline([encoded(1, create(f"/c{index}", EPHEMERAL)), encoded(2, kazoo.CloseInstance)])
        for client in (writing, closing):
            await client.stream.send_eof()
        await until(lambda: closing.session not in rig.member.state.sessions and rig.has(f"/b{index}"))  # noqa: B023
        assert (rig.has(f"/a{index}"), rig.has(f"/c{index}")) == (True, False)


async def test_config_lists_the_voters_without_client_addresses_that_were_not_written(three: Three) -> None:
    """CURATOR-384."""
    reply = await (await three.follower.connected()).call(kazoo.GetData("/zookeeper/config", None))

    servers = "".join(rf"server\.{one}=127\.0\.0\.1:\d+:\d+:participant\n" for one in (1, 2, 3))
    assert re.fullmatch(rf"{servers}version=[0-9a-f]+", reply.read().text())
