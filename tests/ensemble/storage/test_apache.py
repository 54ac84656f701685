"""Apache's directories: those that real servers wrote, and damaged ones."""

import gzip
import zlib
from pathlib import Path
from typing import Final

import pytest

from quorate.ensemble.storage.apache_directory import read_apache_directory
from quorate.ensemble.storage.apache_format import read_snapshot
from quorate.ensemble.storage.compression import TooLarge, unpacked
from quorate.ensemble.storage.source import SourceRefused, SourceTree
from quorate.metadata.files import RealFiles
from quorate.zookeeper.acls import OPEN, READ_ONLY, Acl
from quorate.zookeeper.znodes import CONTAINER
from tests.ensemble.storage import artefacts
from tests.ensemble.storage.artefacts import of_clients, picture
from tests.ensemble.storage.building import (
    apache_create,
    apache_header,
    apache_log,
    apache_node,
    apache_snapshot,
)

A, B, C = (apache_create(zxid, f"/{name}") for zxid, name in enumerate("abc", 1))
EPOCH: Final = 1 << 32


def read(directory: Path, contents: dict[str, bytes], *, with_logs: bool = True) -> SourceTree:
    for name, content in contents.items():
        (directory / name).write_bytes(content)
    return read_apache_directory(RealFiles(), directory, directory if with_logs else None)


def names(source: SourceTree) -> str:
    return "".join(name for name in source.state.tree.children("/") if name != "zookeeper")


def zxid_of(path: Path) -> int:
    return int(path.name.split(".")[1], 16)


@pytest.mark.parametrize("name", artefacts.APACHE)
def test_every_snapshot_of_a_real_server_gives_the_tree_that_it_served(name: str, tmp_path: Path) -> None:
    served, snapshots = artefacts.unpack(name, tmp_path), tmp_path / "data" / "version-2"
    logs = artefacts.logs_in(tmp_path)
    fuzzy = 0
    for path in [*sorted(snapshots.glob("snapshot.*"), key=zxid_of, reverse=True), None]:
        found = read_apache_directory(RealFiles(), snapshots, logs)
        tree, nodes = picture(found.state), found.state.tree.nodes

        assert found.snapshot == (path and path.name)
        assert of_clients(tree) == of_clients(served["tree"])
        assert found.notes == ("quotas have no effect, but their znodes are kept: /busy",)
        assert {one: session.password for one, session in found.state.sessions.items()}[
            served["session"][0]
        ] == b""
        if name != "3.4.14":
            lifetimes = {one: node.lifetime for one, node in nodes.items() if one.startswith("/early/")}
            assert {one: lifetime for one, lifetime in lifetimes.items() if lifetime} == {
                "/early/container": CONTAINER,
                "/early/ttl": 864_000_000_000,
            }
        if name.endswith("ensemble"):
            assert tree["/zookeeper/config"][0] == served["tree"]["/zookeeper/config"][0]
        if path is not None:
            stored = read_snapshot(unpacked(path.read_bytes(), 10**7)).nodes.values()
            fuzzy += any(max(node.mzxid, node.pzxid) > zxid_of(path) for node in stored)
            path.unlink()
    assert fuzzy


@pytest.mark.parametrize("name", ["3.5.10", "3.8.4-gz", "3.8.4-snappy"])
@pytest.mark.parametrize("damage", ["cut", "changed"])
def test_a_damaged_snapshot_is_named_and_an_older_one_is_read(name: str, damage: str, tmp_path: Path) -> None:
    served, snapshots = artefacts.unpack(name, tmp_path), tmp_path / "data" / "version-2"
    newest = max(snapshots.glob("snapshot.*"), key=zxid_of)
    content = bytearray(newest.read_bytes())
    content[len(content) // 2] ^= 0x55
    newest.write_bytes(content[: len(content) // 2] if damage == "cut" else content)
    found = read_apache_directory(RealFiles(), snapshots, artefacts.logs_in(tmp_path))

    assert of_clients(picture(found.state)) == of_clients(served["tree"])
    assert found.notes[0].startswith(f"{newest.name} is left out: ")


def test_the_log_that_begins_before_the_snapshot_is_replayed(tmp_path: Path) -> None:
    snapshot = apache_snapshot(apache_node("/a", zxid=1), apache_node("/b", zxid=2))
    found = read(tmp_path, {"log.1": b"not needed", "log.2": apache_log(B, C), "snapshot.2": snapshot})

    assert (names(found), found.replayed) == ("abc", 1)


@pytest.mark.parametrize("cut", [1, 5, 30, 70])
@pytest.mark.parametrize("zeros", [0, 500])
def test_a_torn_transaction_is_left_out_also_in_an_earlier_log(tmp_path: Path, cut: int, zeros: int) -> None:
    logs = {"log.1": apache_log(A, apache_create(2, "/x"))[:-cut] + bytes(zeros), "log.2": apache_log(B)}
    found = read(tmp_path, logs | {"log.3": b""})

    assert names(found) == "ab"
    assert [note.partition(":")[0] for note in found.notes] == ["log.1"]


@pytest.mark.parametrize("byte", [0, 7, 8, 11, 40, -1])
def test_a_damaged_transaction_before_intact_ones_is_refused(tmp_path: Path, byte: int) -> None:
    content, start = bytearray(apache_log(A, B, C)), len(apache_log(A))
    content[start + byte] ^= 0x40

    with pytest.raises(SourceRefused, match=r"(?s)A log is damaged.*log\.1.*at byte"):
        read(tmp_path, {"log.1": bytes(content)})


@pytest.mark.parametrize(
    ("contents", "text"),
    [
        ({}, "There is no data"),
        ({"snapshot.0": apache_snapshot()}, "--logs-from"),
        ({"snapshot.1": b"", "log.2": apache_log(B)}, "(?s)no intact snapshot.*snapshot.1 is left out"),
        ({"log.1": apache_log(A), "log.3": apache_log(C)}, "between zxid 0x1 and 0x3 are missing"),
        ({"snapshot.0": apache_snapshot(), "log.2": apache_log(B)}, "between zxid 0x0 and 0x2"),
        ({"log.1": apache_log(A, apache_create(EPOCH + 2, "/b"))}, "between zxid 0x1 and 0x100000002"),
        ({"log.1": apache_log(apache_header(1, 99).done())}, "its type 99 is unknown"),
        ({"log.1": b"something else"}, "not as a log"),
        ({"log.1": apache_log(apache_create(1, "/a/b"))}, "a child of /a, which is missing"),
        ({"snapshot.0": apache_snapshot(apache_node("/a", acl=5)), "log.1": b""}, "the ACL of /a"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_directory_that_lacks_writes_is_refused(
    tmp_path: Path, contents: dict[str, bytes], text: str
) -> None:
    with pytest.raises(SourceRefused, match=text):
        read(tmp_path, contents)


def test_an_empty_acl_is_open_and_the_log_supplies_one_that_the_snapshot_lacks(tmp_path: Path) -> None:
    snapshot = apache_snapshot(apache_node("/empty", acl=1), apache_node("/a", acl=2, zxid=1), acls={1: ()})
    log = apache_log(apache_create(1, "/a", acl=READ_ONLY), apache_create(2, "/b", acl=()))
    nodes = read(tmp_path, {"snapshot.0": snapshot, "log.1": log}).state.tree.nodes

    assert [nodes[path].stored_acl for path in ("/empty", "/a", "/b")] == [OPEN, READ_ONLY, OPEN]


def test_a_session_of_server_255_is_no_ttl_and_an_ephemeral_without_a_session_gets_one(
    tmp_path: Path,
) -> None:
    session = -(1 << 56) + 5
    owners = {"/held": session, "/ttl": session + 1, "/left": 9}
    snapshot = apache_snapshot(
        *(apache_node(path, owner=one) for path, one in owners.items()), sessions=[session]
    )
    state = read(tmp_path, {"snapshot.0": snapshot}, with_logs=False).state

    assert [(state.tree.nodes[path].owner, state.tree.nodes[path].lifetime) for path in owners] == [
        (session, 0),
        (0, 6),
        (9, 0),
    ]
    assert state.sessions.keys() == {session, 9}


def test_the_last_zxid_covers_the_snapshots_changes_and_the_accepted_epoch(tmp_path: Path) -> None:
    found = read(tmp_path, {"snapshot.0": apache_snapshot(apache_node("/c", zxid=3)), "log.1": apache_log(A)})

    assert found.state.last_zxid == 3
    assert "may be missing" in found.notes[0]
    assert read(tmp_path, {"currentEpoch": b"4", "acceptedEpoch": b"5\n"}).state.last_zxid == 5 * EPOCH


def test_large_znodes_and_foreign_schemes_are_named(tmp_path: Path) -> None:
    log = apache_log(apache_create(1, "/a", bytes(2**20)), apache_create(2, "/b", acl=(Acl(1, "key", "x"),)))
    large, foreign = read(tmp_path, {"log.1": log}).notes

    assert (large[-24:], foreign[-20:]) == ("raise jute.maxbuffer: /a", " match no client: /b")


def test_a_closed_session_changes_the_parent_of_an_ephemeral_that_the_snapshot_lacks(tmp_path: Path) -> None:
    """ZOOKEEPER-3145."""
    closed = apache_header(3, -11).i32(1).text("/a/gone").done()
    found = read(
        tmp_path, {"snapshot.2": apache_snapshot(apache_node("/a", zxid=1)), "log.3": apache_log(closed)}
    )

    assert found.state.tree.nodes["/a"].pzxid == 3


def test_unpacking_stops_at_the_limit() -> None:
    assert unpacked(gzip.compress(bytes(100)), 100) == bytes(100)
    with pytest.raises(TooLarge):
        unpacked(zlib.compress(bytes(10**6), wbits=31), 100)
