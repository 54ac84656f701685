"""One member over real sockets: sessions, requests, four letter words, flushes and snapshots."""

import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from pathlib import Path

import pytest
import structlog.testing
import trio
from kazoo.protocol import serialization as kazoo

from quorate.ensemble.main import running_server
from quorate.ensemble.reads import Reads
from quorate.ensemble.reads.fast_path import ShortReads
from quorate.ensemble.snapshot import SnapshotEncoder
from quorate.raft.core.log_interface import StorageFailed
from quorate.zookeeper.messages import PING_XID, WATCH_XID
from quorate.zookeeper.pending_write import PendingWrite
from quorate.zookeeper.znodes import ErrorCode
from tests.ensemble.running_members import TICK_MS, ServerRig, StallingDisk
from tests.rigs.waiting import until
from tests.rigs.zookeeper_client import RawClient
from tests.rigs.zookeeper_requests import PING, create, encoded


@pytest.fixture
async def rig(tmp_path: Path) -> AsyncIterator[ServerRig]:
    async with running_server(tmp_path) as running, AsyncExitStack() as stack:
        yield ServerRig(running, stack)


@pytest.fixture
async def quick(tmp_path: Path) -> AsyncIterator[ServerRig]:
    """Its sessions are short."""
    async with running_server(tmp_path, tick_ms=TICK_MS) as running, AsyncExitStack() as stack:
        yield ServerRig(running, stack)


class TestSessions:
    async def test_session_resumes_on_another_connection_without_watches(self, rig: ServerRig) -> None:
        first = await rig.connected()
        await first.request(1, create("/e", 1))
        await first.request(2, kazoo.GetData("/e", True))
        await first.stream.aclose()
        second = await rig.connected(session=first.session, password=first.password)

        assert (second.session, second.password) == (first.session, first.password)
        assert rig.has("/e")
        await second.send(1, kazoo.SetData("/e", b"", -1))
        assert (await second.response())[0] == 1, "the watch was the first connection's"

    async def test_resuming_a_session_closes_its_former_connection(self, rig: ServerRig) -> None:
        first = await rig.connected()
        await rig.connected(session=first.session, password=first.password)

        assert await first.receive() is None

    @pytest.mark.parametrize("which", ["password", "session"])
    async def test_resuming_fails_with_a_wrong_password_or_session_id(
        self, rig: ServerRig, which: str
    ) -> None:
        first = await rig.connected()
        session = first.session if which == "password" else first.session + 1
        thief = await rig.connected(session=session, password=b"?" * 16)

        assert thief.timeout_ms == 0  # which is how a client learns that its session is over
        assert await thief.receive() is None
        assert await first.request(1, kazoo.Exists("/", None)) == 0

    async def test_client_with_a_newer_zxid_is_refused(self, rig: ServerRig) -> None:
        """It would go back in time: this server has lost something, or is another one."""
        wire = await rig.open()

        assert not await wire.connect(zxid=rig.member.state.last_zxid + 99)

    async def test_silent_session_expires_with_its_ephemerals(self, quick: ServerRig) -> None:
        assert (await quick.connected(timeout_ms=1)).timeout_ms == 2 * TICK_MS
        wire, other = await quick.connected(), await quick.connected()
        await wire.request(1, create("/e", 1))
        await other.request(1, kazoo.Exists("/e", True))

        while (xid := await self._ping(other)) == PING_XID:
            pass
        assert xid == WATCH_XID
        assert await wire.receive() is None
        assert not quick.has("/e")
        again = await quick.connected(session=wire.session, password=wire.password)
        assert again.timeout_ms == 0

    async def test_pings_keep_a_session_alive(self, quick: ServerRig) -> None:
        wire = await quick.connected(
            timeout_ms=20 * TICK_MS
        )  # the longest: a stalled machine must not end it
        await wire.request(1, create("/e", 1))
        expired = await quick.connected(timeout_ms=20 * TICK_MS)
        while expired.session in quick.member.state.sessions:
            assert await self._ping(wire) == PING_XID

        assert await expired.receive() is None
        assert quick.has("/e")

    async def _ping(self, wire: RawClient) -> int:
        """The xid of the next message."""
        await trio.sleep(TICK_MS / 1000)
        await wire.frame(PING)
        return (await wire.response())[0]

    async def test_requests_after_a_close_are_not_served(self, rig: ServerRig) -> None:
        wire = await rig.connected()
        asked = (kazoo.CloseInstance, create("/a"), kazoo.Exists("/", None), kazoo.Sync("/"))
        await wire.pipeline([encoded(xid, request) for xid, request in enumerate(asked)])

        assert (await wire.response())[::2] == (0, 0)
        assert await wire.receive() is None
        assert await (await rig.connected()).request(1, kazoo.Exists("/a", None)) == ErrorCode.NO_NODE

    async def test_close_request_deletes_ephemerals_and_ends_the_connection(self, rig: ServerRig) -> None:
        wire = await rig.connected()
        await wire.request(1, create("/e", 1))
        assert await wire.request(2, kazoo.CloseInstance) == 0

        assert await wire.receive() is None
        assert not rig.has("/e")

    async def test_session_survives_a_server_restart(self, tmp_path: Path) -> None:
        async with running_server(tmp_path) as running, AsyncExitStack() as stack:
            rig = ServerRig(running, stack)
            first = await rig.connected()
            await first.request(1, create("/e", 1))
            zxid = (await first.call(create("/a"))).zxid
        async with running_server(tmp_path) as running, AsyncExitStack() as stack:
            rig = ServerRig(running, stack)
            assert running.replayed >= 3
            again = await rig.connected(session=first.session, password=first.password, zxid=zxid)
            assert again.session == first.session
            assert rig.has("/e")
            assert await again.request(1, kazoo.CloseInstance) == 0
            assert (rig.has("/e"), rig.has("/a")) == (False, True)


class TestRequests:
    async def test_responses_keep_the_order_of_requests(self, rig: ServerRig) -> None:
        """Reads behind writes that wait for the disk too."""
        wire = await rig.connected()
        for xid in range(1, 101):
            await wire.send(xid, create(f"/{xid}") if xid % 2 else kazoo.Exists(f"/{xid - 1}", None))
        responses = [await wire.response() for _ in range(100)]

        assert [xid for xid, _, _ in responses] == list(range(1, 101))
        assert {error for _, _, error in responses} == {0}
        zxids = [zxid for _, zxid, _ in responses]
        assert zxids == sorted(zxids)

    async def test_unknown_request_type_ends_the_connection_and_keeps_the_session(
        self, rig: ServerRig
    ) -> None:
        wire = await rig.connected()
        await wire.frame(kazoo.int_int_struct.pack(5, 77))

        assert await wire.response() == (5, -1, -6)
        assert await wire.receive() is None
        assert (await rig.connected(session=wire.session, password=wire.password)).timeout_ms

    @pytest.mark.parametrize("data", [b"\x7f\xff\xff\xff", b"\0\0\0\3abc"], ids=["too long", "no header"])
    async def test_invalid_frame_closes_only_its_connection(self, rig: ServerRig, data: bytes) -> None:
        wire = await rig.connected()
        await wire.stream.send_all(data)

        assert await wire.receive() is None
        assert await (await rig.connected()).request(1, kazoo.Exists("/", None)) == 0

    async def test_set_watches_restores_watches(self, rig: ServerRig) -> None:
        """SetWatches, as the Java client sends it."""
        wire = await rig.connected()
        body = kazoo.long_struct.pack(rig.member.state.last_zxid) + b"".join(
            [
                kazoo.int_struct.pack(1) + kazoo.write_string("/"),
                kazoo.int_struct.pack(1) + kazoo.write_string("/new"),
                kazoo.int_struct.pack(0),
            ]
        )
        await wire.frame(kazoo.int_int_struct.pack(-8, 101) + body)
        assert (await wire.response())[0] == -8
        await wire.send(1, create("/new"))

        assert [(await wire.response())[0] for _ in range(2)] == [WATCH_XID, 1]

    async def test_null_credentials_close_the_connection(self, rig: ServerRig) -> None:
        wire = await rig.connected()
        await wire.send(-4, kazoo.Auth(0, "digest", None))

        assert await wire.response() == (-4, 0, -115)
        assert await wire.receive() is None


class TestFourLetterWords:
    async def test_four_letter_words_report_the_servers_state(self, rig: ServerRig) -> None:
        wire = await rig.connected()
        zxid = (await wire.call(create("/a"))).zxid

        assert await rig.four_letter_word(b"ruok") == "imok"
        assert await rig.four_letter_word(b"isro") == "rw"
        srvr = await rig.four_letter_word(b"srvr")
        assert f"Zxid: {zxid:#x}\nMode: standalone\nNode count: 5\n" in srvr
        stat = await rig.four_letter_word(b"stat")
        assert re.search(r"\nClients:\n /127.0.0.1:\d+\[1\]\(queued=0,recved=1,sent=2\)\n", stat)
        mntr = dict(line.split("\t") for line in (await rig.four_letter_word(b"mntr")).splitlines())
        assert (mntr["zk_znode_count"], mntr["zk_server_state"], mntr["zk_global_sessions"]) == (
            "5",
            "standalone",
            "1",
        )
        assert "not in the whitelist" in await rig.four_letter_word(b"dump")


class TestDisk:
    async def test_responses_and_events_wait_for_the_flush(self, tmp_path: Path) -> None:
        """Until then, others read the state before it."""
        disk = StallingDisk()
        async with running_server(tmp_path, files=disk.files()) as running, AsyncExitStack() as stack:
            stack.callback(disk.running.set)
            rig = ServerRig(running, stack)
            writer, reader = await rig.connected(timeout_ms=40_000), await rig.connected(timeout_ms=40_000)
            await reader.request(1, kazoo.Exists("/a", True))
            disk.running.clear()
            await writer.send(1, create("/a"))
            await until(lambda: "/a" in rig.member.leader.overlay.nodes)
            assert await reader.request(2, kazoo.GetData("/a", None)) == ErrorCode.NO_NODE
            for wire in (writer, reader):
                with pytest.raises(BlockingIOError):
                    wire.stream.socket._sock.recv(1)  # type: ignore[attr-defined]

            disk.running.set()
            assert (await writer.response())[0] == 1
            assert (await reader.response())[0] == WATCH_XID

    async def test_failed_flush_ends_the_server(self, tmp_path: Path) -> None:
        with pytest.raises(BaseExceptionGroup) as ended:
            await self._serve_on_a_failing_disk(tmp_path)
        # perhaps twice: by the flush thread, and by whoever waited for it
        assert ended.value.split(StorageFailed)[1] is None

    async def _serve_on_a_failing_disk(self, directory: Path) -> None:
        disk = StallingDisk()
        async with running_server(directory, files=disk.files()) as running, AsyncExitStack() as stack:
            wire = await ServerRig(running, stack).connected()
            disk.failing = True
            await wire.send(1, create("/a"))
            assert await wire.receive() is None
            await trio.sleep_forever()

    async def test_removed_files_end_the_server(self, tmp_path: Path) -> None:
        async def serve_without_files() -> None:
            async with running_server(tmp_path):
                for file in await trio.Path(tmp_path).iterdir():
                    await file.unlink()
                await trio.sleep_forever()

        with pytest.raises(BaseExceptionGroup) as ended:
            await serve_without_files()
        assert ended.group_contains(StorageFailed, match="was removed while")

    async def test_snapshot_is_written_while_requests_are_served(self, tmp_path: Path) -> None:
        async with running_server(tmp_path) as running, AsyncExitStack() as stack:
            wire = await ServerRig(running, stack).connected()
            await wire.pipeline([encoded(xid, create(f"/{xid}")) for xid in range(3000)])
            assert {(await wire.response())[2] for _ in range(3000)} == {0}
            running.node.snapshots.schedule.bytes_since = 2**40
            await wire.pipeline([encoded(xid, create(f"/{xid}")) for xid in range(3000, 3500)])
            assert {(await wire.response())[2] for _ in range(500)} == {0}
            await until(lambda: running.node.snapshot_end > 3000)
            assert await wire.request(3501, create("/after")) == 0
        async with running_server(tmp_path) as running:
            assert 0 < running.replayed <= 502  # what had come before it began is in the snapshot
            assert len(running.member.state.tree) == 3505


async def test_snapshot_that_cannot_be_written_is_tried_again(rig: ServerRig, monkeypatch) -> None:
    def fail(_encoder):
        yield from ()
        raise OSError(5, "Input/output error")

    wire, node = await rig.connected(), rig.running.node
    with structlog.testing.capture_logs() as logs, monkeypatch.context() as patch:
        patch.setattr(SnapshotEncoder, "records", fail)
        node.snapshots.schedule.bytes_since = 2**40
        await until(lambda: any("could not be written" in line["event"] for line in logs))
        assert await wire.request(2, create("/meanwhile")) == 0
        before = node.snapshot_end

    await until(lambda: node.snapshot_end > before)
    assert rig.member.state.tree.before_change is None


@pytest.mark.parametrize(
    "requests",
    [[kazoo.GetACL("/a")], [kazoo.Exists("/a", None)], [kazoo.Exists("/a", None), create("/c")]],
    ids=["any read", "a short read", "a passed read"],
)
async def test_bug_in_a_read_closes_only_its_connection(rig: ServerRig, monkeypatch, requests) -> None:
    unlucky, other = await rig.connected(), await rig.connected()
    with monkeypatch.context() as patch:
        patch.setattr(Reads, "answer", lambda *_: 1 / 0)
        patch.setattr(ShortReads, "respond", lambda *_: 1 / 0)
        await unlucky.pipeline([encoded(xid, one) for xid, one in enumerate([create("/a"), *requests], 1)])
        assert (await unlucky.response())[0] == 1
        assert await unlucky.receive() is None

    assert await other.request(1, create("/b")) == 0


async def test_bug_in_a_write_costs_only_that_write(rig: ServerRig, monkeypatch) -> None:
    wire = await rig.connected()
    with monkeypatch.context() as patch:
        patch.setattr(PendingWrite, "add", lambda *_: 1 / 0)
        assert await wire.request(1, create("/a")) == ErrorCode.MARSHALLING_ERROR

    assert await wire.request(2, create("/a")) == 0


async def test_full_server_closes_connections_without_a_session_then_refuses(rig: ServerRig) -> None:
    rig.ports._max_connections = 2
    first, silent = await rig.connected(), await rig.open()

    second = await rig.connected()

    assert await silent.receive() is None
    assert await (await rig.open()).receive() is None
    assert [await first.request(1, create("/a")), await second.request(1, create("/b"))] == [0, 0]
