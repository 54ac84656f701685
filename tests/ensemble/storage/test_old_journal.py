"""The directories of releases 0.1: what a crash has left is read, and a loss is refused."""

from pathlib import Path
from typing import Any, Final

import pytest

from quorate.ensemble.storage.old_journal import FENCE, read_old_directory
from quorate.ensemble.storage.source import SourceRefused, SourceTree
from quorate.metadata.files import RealFiles
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.state import ServerState
from quorate.zookeeper.transactions import Created, Deleted, Transaction
from tests.ensemble.storage.building import (
    frame,
    journal,
    journal_payload,
    old_snapshot,
    old_snapshot_payloads,
)

A, B, C = (Transaction(n, 5, 0, (Created(f"/{name}", b"", OPEN, 0),)) for n, name in enumerate("abc", 1))
FIRST: Final = f"journal.{0:016x}"


def state_after(*transactions: Transaction) -> ServerState[Any]:
    state: ServerState[Any] = ServerState()
    for one in transactions:
        state.replay(one)
    return state


def read(directory: Path, contents: dict[str, bytes]) -> SourceTree:
    for name, content in contents.items():
        (directory / name).write_bytes(content)
    return read_old_directory(RealFiles(), directory)


def names(source: SourceTree) -> str:
    return "".join(name for name in source.state.tree.children("/") if name != "zookeeper")


@pytest.mark.parametrize("cut", [1, 5, 11, 20])
def test_a_torn_frame_is_left_out_and_reported(tmp_path: Path, cut: int) -> None:
    found = read(tmp_path, {FIRST: journal([A]) + journal([B])[:cut] + bytes(100)})

    assert (names(found), len(found.notes)) == ("a", 1)


def test_an_unflushed_frame_behind_a_lost_one_is_left_out(tmp_path: Path) -> None:
    """The kernel may write a later page first."""
    content = journal([A]) + bytes(len(journal([B]))) + frame(journal_payload(C, flushed_zxid=1))
    found = read(tmp_path, {FIRST: content})

    assert (names(found), len(found.notes)) == ("a", 1)


@pytest.mark.parametrize("byte", [0, 4, 8, 12, 30])
def test_a_damaged_acknowledged_frame_is_refused(tmp_path: Path, byte: int) -> None:
    content, start = bytearray(journal([A, B, C])), len(journal([A]))
    content[start + byte] ^= 0xFF

    with pytest.raises(SourceRefused, match=f"(?s)acknowledged are lost.*byte {start}.*zookeeper dump"):
        read(tmp_path, {FIRST: bytes(content)})


def test_a_torn_frame_is_refused_if_another_file_follows(tmp_path: Path) -> None:
    with pytest.raises(SourceRefused, match="acknowledged are lost"):
        read(tmp_path, {FIRST: journal([A, B])[:-3], f"journal.{2:016x}": b""})


def test_only_the_newest_finished_snapshot_and_the_journal_after_it_are_read(tmp_path: Path) -> None:
    unused = dict.fromkeys((FIRST, f"snapshot.{1:016x}", "snapshot.new", FENCE), b"damaged")
    used = {f"snapshot.{2:016x}": old_snapshot(state_after(A, B)), f"journal.{1:016x}": journal([B, C])}
    found = read(tmp_path, unused | used)

    assert (names(found), found.replayed, found.notes) == ("abc", 1, ())


@pytest.mark.parametrize(
    "content",
    [
        b"",
        old_snapshot(state_after(A)).replace(b"/a", b"/b"),
        b"".join(map(frame, old_snapshot_payloads(state_after(A))[:-1])),
    ],
    ids=["empty", "changed", "without footer"],
)
def test_a_damaged_snapshot_is_refused(tmp_path: Path, content: bytes) -> None:
    with pytest.raises(SourceRefused, match="newest snapshot is damaged"):
        read(tmp_path, {f"snapshot.{1:016x}": content})


@pytest.mark.parametrize("rest", [[C], []], ids=["with transactions", "empty"])
def test_a_missing_file_is_refused(tmp_path: Path, rest: list[Transaction]) -> None:
    with pytest.raises(SourceRefused, match="gap between zxid 0x0 and 0x3"):
        read(tmp_path, {f"journal.{2:016x}": journal(rest)})


def test_a_transaction_that_does_not_fit_the_tree_is_refused(tmp_path: Path) -> None:
    with pytest.raises(SourceRefused, match="Transaction 0x1 cannot be applied"):
        read(tmp_path, {FIRST: journal([Transaction(1, 5, 0, (Deleted("/a"),))])})
