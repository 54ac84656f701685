"""The bounds of a member with sockets, by counts and bytes: a client that asks too much pays for it, and no other."""

import contextlib
from collections import Counter

import pytest
import structlog.testing
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.inspection import four_letter_words
from quorate.raft import node
from quorate.zookeeper.client.session import connected
from quorate.zookeeper.interface import ConnectSettings
from quorate.zookeeper.jute import Reader
from quorate.zookeeper.messages import PING_XID, WATCH_XID
from quorate.zookeeper.znodes import Create
from tests.ensemble.limited_server import KIB, LARGE, large_reads, serving, turns, with_large_znode
from tests.ensemble.running_members import StallingDisk
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import PATIENCE_S
from tests.rigs.zookeeper_requests import PING, create, encoded, set_data


def multi(count: int):
    return kazoo.Transaction([create(f"/n{index}") for index in range(count)])


async def per_loop_turn(measure, condition) -> list[int]:
    """By how much `measure()` grows between two turns of this task, which are two turns of any other at most."""
    growth, last = [], measure()
    with trio.fail_after(PATIENCE_S):
        while not condition():
            await trio.lowlevel.checkpoint()
            growth.append(measure() - last)
            last += growth[-1]
    return growth


async def test_requests_of_a_client_that_does_not_read_wait_until_it_reads(tmp_path) -> None:
    async with serving(tmp_path, client_queue_bytes=512 * KIB) as rig:
        client, other = await with_large_znode(rig), await rig.connected()
        await client.pipeline(large_reads(300))
        await until(lambda: rig.ports.buffers.total_bytes > 512 * KIB)
        await turns()

        assert rig.ports.buffers.total_bytes < 512 * KIB + 2 * LARGE
        assert await other.request(1, create("/a")) == 0
        assert [(await client.response())[0] for _ in range(300)] == list(range(300))
        await until(lambda: rig.ports.buffers.total_bytes == 0)


async def test_pipelined_requests_are_handled_a_few_at_a_time(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        client, traffic = await rig.connected(), rig.member.traffic
        await client.pipeline([encoded(1, kazoo.Exists("/", None))] * 3000)

        assert max(await per_loop_turn(lambda: traffic.sent, lambda: traffic.sent > 3000)) <= 4 * 256


async def test_large_multi_is_applied_in_steps_and_read_atomically(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        writer, reader, tree = await rig.connected(), await rig.connected(), rig.member.state.tree
        await writer.send(1, multi(10_000))
        growth = await per_loop_turn(tree.__len__, lambda: len(tree) > 1000)
        await reader.send(1, kazoo.GetChildren("/", None))
        growth += await per_loop_turn(tree.__len__, lambda: len(tree) == 10_004)

        assert max(growth) <= 4 * 256
        assert Reader(await reader.receive(), 16).i32() == 10_001
        assert (await writer.response())[2] == 0


async def test_ping_gets_a_response_during_a_long_turn(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        writer, idle, tree = await rig.connected(), await rig.connected(), rig.member.state.tree
        await writer.send(1, multi(10_000))
        await until(lambda: rig.has("/n0"), every_s=0)
        await idle.frame(PING)

        assert (await idle.response())[0] == PING_XID
        assert len(tree) < 10_004


async def test_multi_is_applied_whole_although_its_connection_ends(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        writer, other = await rig.connected(), await rig.connected()
        await writer.send(1, multi(5000))
        await until(lambda: rig.has("/n0"), every_s=0)
        next(iter(rig.ports._sockets.values())).abort()

        assert await other.request(1, kazoo.Exists("/n4999", None)) == 0
    async with serving(tmp_path) as rig:
        assert rig.has("/n4999")


async def test_events_are_sent_a_few_at_a_time(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        watcher, writer, traffic = await rig.connected(), await rig.connected(), rig.member.traffic
        await watcher.pipeline([encoded(1, kazoo.Exists(f"/n{index}", True)) for index in range(6000)])
        for _ in range(6000):
            await watcher.receive()
        await writer.send(1, multi(6000))

        assert max(await per_loop_turn(lambda: traffic.sent, lambda: traffic.writes)) <= 4 * 256
        assert Counter([(await watcher.response())[0] for _ in range(6000)]) == {WATCH_XID: 6000}


@pytest.mark.slow
async def test_full_buffers_close_the_client_that_does_not_read_its_events(tmp_path) -> None:
    async with serving(tmp_path, buffer_bytes=2048 * KIB) as rig:
        watcher, writer = await rig.connected(), await rig.connected()
        paths = [f"/{index}{'x' * 60 * KIB}" for index in range(300)]
        for path in paths:
            await watcher.request(1, kazoo.Exists(path, True))
        with structlog.testing.capture_logs() as logs:
            for path in paths:
                assert await writer.request(1, create(path)) == 0
                assert rig.ports.buffers.total_bytes <= 2048 * KIB

        assert rig.ports.connections == 1
        assert any("fullest buffers" in line["event"] for line in logs)


async def test_full_buffers_close_clients_with_incomplete_requests(tmp_path) -> None:
    async with serving(tmp_path, buffer_bytes=1024 * KIB) as rig:
        other = await rig.connected()
        for _ in range(4):
            client = await rig.connected()
            with contextlib.suppress(trio.BrokenResourceError):
                await client.stream.send_all((900 * KIB).to_bytes(4, "big") + bytes(600 * KIB))
        await until(lambda: rig.ports.connections <= 2)

        assert await other.request(1, create("/a")) == 0


async def test_clients_that_read_survive_nearly_full_buffers(tmp_path) -> None:
    async with serving(tmp_path, buffer_bytes=4096 * KIB) as rig:
        clients = [await with_large_znode(rig) for _ in range(4)]
        for client in clients:
            await client.pipeline(large_reads(100))
        await turns()

        for client in clients:
            assert [(await client.response())[0] for _ in range(100)] == list(range(100))


async def test_long_first_message_closes_the_connection(tmp_path) -> None:
    async with serving(tmp_path) as rig:
        client = await rig.open()
        with structlog.testing.capture_logs() as logs:
            await client.stream.send_all((100_000).to_bytes(4, "big"))
            assert await client.receive() is None
            await until(lambda: rig.ports.connections == 0)

        assert "neither a connect request" in logs[0]["why"]


async def test_stalled_flush_stops_all_writes_at_the_limits(tmp_path) -> None:
    disk = StallingDisk()
    async with serving(tmp_path, disk, uncommitted_bytes=512 * KIB, client_request_bytes=LARGE) as rig:
        clients, leader = [await with_large_znode(rig) for _ in range(12)], rig.member.leader
        disk.running.clear()
        async with trio.open_nursery() as nursery:
            for client in clients:
                writes = [encoded(xid, set_data("/large", bytes(LARGE))) for xid in range(3)]
                nursery.start_soon(client.pipeline, writes)
            await until(lambda: sum(one.is_full for one in rig.member.connections.all()) == 12)
            await until(lambda: leader.intake.size_bytes > 512 * KIB)
            await turns()

            assert leader.overlay.size_bytes < 512 * KIB + LARGE + KIB
            assert leader.intake.size_bytes < 512 * KIB + 2 * LARGE + KIB
            assert {one.requests.count for one in rig.member.connections.all()} == {1}
            disk.running.set()
        for client in clients:
            assert [(await client.response())[0] for _ in range(3)] == [0, 1, 2]


@pytest.mark.parametrize("message", [PING, encoded(1, kazoo.Exists("/", None))], ids=["pings", "reads"])
async def test_client_that_sends_without_end_and_never_reads_is_no_longer_read(tmp_path, message) -> None:
    async with serving(tmp_path, client_queue_bytes=64 * KIB) as rig, trio.open_nursery() as nursery:
        client, other = await with_large_znode(rig), await rig.connected()
        connection = rig.member.connections.all()[0]

        async def send_without_end() -> None:
            await client.pipeline(large_reads(100))  # their responses fill the kernel's buffers
            await until(lambda: connection.link.is_congested)
            while True:
                await client.pipeline([message] * 1000)

        nursery.start_soon(send_without_end)
        await until(lambda: connection.is_full)
        await turns()

        assert connection.requests.count < 1000 + 64 * KIB // len(message)
        assert rig.ports.buffers.total_bytes < 1024 * KIB
        assert await other.request(1, create("/a")) == 0
        nursery.cancel_scope.cancel()


async def test_overdue_flush_is_logged_and_shown_while_it_hangs(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(node, "_DISK_CHECK_S", 0.01)
    disk = StallingDisk()
    async with serving(tmp_path, disk) as rig:
        client = await rig.connected()
        monkeypatch.setattr(rig.running.node._core, "flush_timeout_ms", 200)
        with structlog.testing.capture_logs() as logs:
            disk.running.clear()
            await client.send(1, create("/a"))
            await until(lambda: any("the disk has stalled" in line["event"] for line in logs))

            assert await rig.four_letter_word(b"isro") == "ro"
            assert "\nFlush overdue: " in await rig.four_letter_word(b"srvr")
            assert int((await rig.four_letter_word(b"mntr")).split("zk_flush_overdue_ms\t")[1]) > 0
            disk.running.set()
            await until(lambda: any("overdue flush has ended" in line["event"] for line in logs))

        assert await rig.four_letter_word(b"isro") == "rw"
        assert "overdue" not in await rig.four_letter_word(b"stat")
        assert "zk_flush_overdue_ms\t0\n" in await rig.four_letter_word(b"mntr")


async def test_stat_lists_a_limited_number_of_clients(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(four_letter_words, "MAX_LISTED_CLIENTS", 2)
    async with serving(tmp_path) as rig:
        for _ in range(4):
            await rig.connected()
        stat = await rig.four_letter_word(b"stat")

        assert (stat.count("queued="), " and 3 more\n" in stat) == (2, True)


async def test_get_many_falls_back_to_single_reads_above_the_response_limit(tmp_path) -> None:
    async with (
        serving(tmp_path, response_bytes=3 * LARGE) as rig,
        connected(ConnectSettings(hosts=str(rig.running.address))) as zookeeper,
    ):
        await zookeeper.multi([Create("/large", bytes(LARGE))])

        assert [len(znode.data) for znode in await zookeeper.get_many(["/large"] * 10)] == [LARGE] * 10


@pytest.mark.parametrize("count", [0, 1, 3000])
async def test_kazoo_reads_responses_that_were_sent_in_pieces(tmp_path, count: int) -> None:
    async with (
        serving(tmp_path) as rig,
        connected(ConnectSettings(hosts=str(rig.running.address))) as zookeeper,
    ):
        paths = ["/d", *(f"/d/child-{index}" for index in range(count))]
        names = [path[3:] for path in paths[1:]]

        assert await zookeeper.multi([Create(path) for path in paths]) == paths
        assert await zookeeper.children("/d") == names
        assert await zookeeper.children_many(["/d", "/no", "/d"]) == [names, None, names]
