"""Journal and snapshots on disk: recovery after a crash, and refusal to start after a loss."""

import random
from pathlib import Path
from typing import Any, Final

import pytest

from quorate.metadata.raft.log.files import RealFiles
from quorate.metadata.raft.log.identity import DirectoryLocked
from quorate.metadata.zookeeper.state import ServerState
from quorate.metadata.zookeeper.storage.journal import Journal, JournalRefused, open_journal
from quorate.metadata.zookeeper.storage.journal_format import frame, frame_at, scan
from quorate.metadata.zookeeper.storage.snapshot import SnapshotEncoder
from quorate.metadata.zookeeper.znodes import Create, Delete, Op, SetData

SESSION: Final = 5


class JournalRig:
    """A journal that is kept as a server keeps it, without the server."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.open()
        self.write_session()

    def open(self) -> None:
        self.journal: Journal
        self.state: ServerState[Any]
        self.journal, self.state, self.found = open_journal(self.directory)

    def write_session(self) -> None:
        done = self.state.open_session(SESSION, 4000, b"password", now_ms=0, time_ms=1)
        self.journal.append(done.transaction)

    def do(self, *ops: Op, flush: bool = True) -> None:
        for op in ops:
            self.journal.append(self.state.write(SESSION, op, time_ms=2).transaction)
        if flush:
            self.flush()

    def flush(self) -> None:
        self.journal.seal()
        self.journal.flush()

    def reopen(self) -> None:
        self.journal.close()
        self.open()

    def snapshot(self) -> None:
        self.journal.roll()
        encoder = SnapshotEncoder(self.state)
        file = self.journal.open_snapshot()
        write_parts(encoder, file)
        self.journal.finish_snapshot(file, encoder.zxid)

    def contents(self) -> object:
        return contents(self.state)

    @property
    def newest(self) -> Path:
        return max(self.directory.glob("journal.*"))


def write_parts(encoder: SnapshotEncoder, file: Any) -> None:
    position = 0
    while (part := encoder.next_frame(3)) is not None:
        file.pwritev([part], position)
        position += len(part)


def contents(state: ServerState[Any]) -> object:
    nodes = {
        path: (node.data, node.stat(), node.creates, node.stored_acl)
        for path, node in state.tree.nodes.items()
    }
    sessions = {one.id: (one.timeout_ms, one.password) for one in state.sessions.sessions.values()}
    return nodes, sessions, state.tree.owned, state.last_zxid


@pytest.fixture
def rig(tmp_path: Path) -> JournalRig:
    return JournalRig(tmp_path / "zk")


def test_flushed_transactions_are_recovered(rig: JournalRig) -> None:
    rig.do(Create("/a", None), Create("/a/b", b""), Create("/a/e", b"x", ephemeral=True))
    rig.do(SetData("/a", b"y"), Create("/a/n", sequential=True), Delete("/a/b"))
    before = rig.contents()
    rig.reopen()

    assert rig.contents() == before
    assert (rig.found.snapshot_zxid, rig.found.transactions, rig.found.notes) == (0, 7, ())
    rig.do(Create("/more"))
    rig.reopen()
    assert "/more" in rig.state.tree.nodes


def test_unflushed_transactions_are_not_recovered(rig: JournalRig) -> None:
    rig.do(Create("/a"))
    rig.do(Create("/b"), flush=False)
    rig.reopen()

    assert "/a" in rig.state.tree.nodes
    assert "/b" not in rig.state.tree.nodes


def test_second_open_of_a_directory_is_refused(rig: JournalRig) -> None:
    with pytest.raises(DirectoryLocked):
        open_journal(rig.directory)


class TestTornTails:
    @pytest.mark.parametrize("cut", [1, 5, 11, 20])
    def test_torn_frame_is_truncated_and_reported(self, rig: JournalRig, cut: int) -> None:
        rig.do(Create("/a"))
        before, end = rig.contents(), self.end(rig)
        rig.do(Create("/b"), Create("/c"))
        with rig.newest.open("r+b") as file:
            file.truncate(end + cut)
        rig.reopen()

        assert rig.contents() == before
        assert len(rig.found.notes) == 1
        rig.do(Create("/d"))
        rig.reopen()
        assert rig.found.notes == ()
        assert "/d" in rig.state.tree.nodes

    def test_unflushed_frame_behind_a_lost_one_is_truncated(self, rig: JournalRig) -> None:
        """The kernel may write a later page first: a whole group behind a lost one, neither ever acknowledged."""
        rig.do(Create("/a"))
        before, end = rig.contents(), self.end(rig)
        rig.do(Create("/b"))
        middle = self.end(rig)
        rig.do(Create("/c"))
        data = bytearray(rig.newest.read_bytes())
        # as if /c had been written before anybody knew that /b was on disk
        payload = frame_at(bytes(data), middle)
        assert payload is not None
        ignorant = frame((rig.state.last_zxid - 2).to_bytes(8, "big") + payload[8:])
        data[middle : middle + len(ignorant)] = ignorant
        data[end:middle] = bytes(middle - end)
        rig.newest.write_bytes(data)
        rig.reopen()

        assert rig.contents() == before
        assert len(rig.found.notes) == 1

    @pytest.mark.parametrize("byte", [0, 4, 8, 12, 30])
    def test_open_refuses_a_damaged_acknowledged_frame(self, rig: JournalRig, byte: int) -> None:
        start = self.end(rig)
        rig.do(Create("/a"))
        rig.do(Create("/b"))
        data = bytearray(rig.newest.read_bytes())
        data[start + byte] ^= 0xFF
        rig.newest.write_bytes(data)
        rig.journal.close()

        with pytest.raises(JournalRefused, match=f"(?s)acknowledged are lost.*byte {start}") as refused:
            open_journal(rig.directory)
        assert "quorate zookeeper dump" in str(refused.value)

    @staticmethod
    def end(rig: JournalRig) -> int:
        rig.flush()
        data = rig.newest.read_bytes()
        return scan(data).end


class TestSnapshots:
    def test_snapshot_replaces_the_journal_before_it(self, rig: JournalRig) -> None:
        rig.do(*(Create(f"/{index}") for index in range(20)), Create("/e", ephemeral=True))
        rig.snapshot()
        rig.do(Create("/after"))
        before = rig.contents()
        rig.reopen()

        assert rig.contents() == before
        assert (rig.found.snapshot_zxid, rig.found.transactions) == (22, 1)
        assert len(list(rig.directory.glob("journal.*"))) == len(list(rig.directory.glob("snapshot.*"))) == 1

    def test_snapshot_is_consistent_despite_concurrent_writes(self, rig: JournalRig) -> None:
        """Everything that can change a znode, at a random moment of the snapshot; the journal after it is lost."""
        rng = random.Random(3)
        rig.do(*(Create(f"/{index}", b"old") for index in range(40)))
        rig.do(Create("/0/child"), Create("/late"), Create("/late/child", b"old"))
        expected = rig.contents()
        rig.journal.roll()
        encoder = SnapshotEncoder(rig.state)
        file = rig.journal.open_snapshot()
        position, index = 0, 0
        while (part := encoder.next_frame(4)) is not None:
            file.pwritev([part], position)
            position += len(part)
            for _ in range(3):
                path = f"/{rng.randrange(1, 40)}"
                op = rng.choice(
                    [SetData(path, b"new"), Create(f"/new{index}"), Create("/0/n", sequential=True)]
                )
                index += 1
                rig.do(op)
            if index == 6:
                rig.do(Delete("/0/child"), Delete("/late/child"), Delete("/late"))
        rig.journal.finish_snapshot(file, encoder.zxid)
        newest = rig.newest
        after = rig.contents()
        rig.reopen()
        assert rig.contents() == after
        rig.journal.close()
        newest.unlink()
        rig.open()

        assert rig.contents() == expected

    def test_unfinished_snapshot_is_ignored(self, rig: JournalRig) -> None:
        rig.do(Create("/a"))
        before = rig.contents()
        rig.journal.roll()
        encoder = SnapshotEncoder(rig.state)
        file = rig.journal.open_snapshot()
        first = encoder.next_frame(2)
        assert first is not None
        file.pwritev([first], 0)
        file.close()
        rig.reopen()

        assert rig.contents() == before

    def test_open_refuses_a_damaged_snapshot(self, rig: JournalRig) -> None:
        rig.do(Create("/a"))
        rig.snapshot()
        rig.journal.close()
        (path,) = rig.directory.glob("snapshot.*")
        data = bytearray(path.read_bytes())
        data[len(data) // 2] ^= 1
        path.write_bytes(data)

        with pytest.raises(JournalRefused, match="newest snapshot is damaged"):
            open_journal(rig.directory)

    def test_open_refuses_a_directory_with_a_missing_journal_file(self, rig: JournalRig) -> None:
        rig.do(Create("/a"))
        first = rig.newest
        rig.journal.roll()
        rig.do(Create("/b"))
        rig.journal.close()
        first.unlink()

        with pytest.raises(JournalRefused, match="gap between zxid 0x0 and 0x3"):
            open_journal(rig.directory)


def test_journal_bytes_match_the_released_format(rig: JournalRig) -> None:
    """A journal that was written once must be readable always."""
    rig.do(Create("/a", b"x", ephemeral=True))
    data = rig.newest.read_bytes()[: scan(rig.newest.read_bytes()).end]

    assert RealFiles().names(rig.directory)[-1] == "journal.0000000000000000"
    assert data[:4] == b"QZK1"
    assert int.from_bytes(data[4:8], "big") == len(data) - 12
    assert data[12:].hex() == (
        "0000000000000000"  # nothing was on disk before
        "0000000000000001000000000000000100000000000000050000000106"
        "000000000000000500000fa00000000870617373776f7264"
        "0000000000000002000000000000000200000000000000050000000101"
        "000000022f61000000017800000001"
        "0000001f00000005776f726c6400000006616e796f6e65"
        "0000000000000005"
    )
