"""`inspect` finds the end of a log as Kafka will, and refuses what it does not understand."""

import struct

import pytest

from quorate.disks.kafka_disks.inventory import Replica
from tests.procedures.offline_migration.hosts import FIRST, HEX, Host, batch, id_of, message, producers, tree

THREE = ((None, b"a"), (None, b"b"), (None, b"c"))
SECOND = "00000000000000000003.log"


@pytest.fixture
def host(tmp_path):
    return Host.make(tmp_path)


def only_replica(host):
    (replica,) = host.inspect().inventory.directories[0].replicas
    return replica


def test_inspect_reads_a_replica_and_changes_nothing(host):
    files = {FIRST: batch(0, THREE, epoch=2, producer=7), "leader-epoch-checkpoint": b"0\n1\n2 0\n"}
    host.replica("my.topic-1-12", files, topic_id=id_of("t"))
    host.replica(f"gone-0.{HEX}-delete")
    host.replica(f"aside-0.{HEX}-stray")
    before = tree(host.root)

    assert only_replica(host) == Replica("my.topic-1", 12, id_of("t"), 2, 3, 7, 2)
    assert host.inspect().inventory.directories[0].strays == (f"aside-0.{HEX}-stray",)
    assert tree(host.root) == before


@pytest.mark.parametrize("clean", [True, False])
@pytest.mark.parametrize(
    ("files", "end", "oldest"),
    [
        ({}, 0, -1),
        ({FIRST: b""}, 0, -1),
        ({FIRST: bytes(4096)}, 0, -1),
        ({SECOND: b""}, 3, -1),
        ({FIRST: batch(0, THREE), SECOND: b""}, 3, 2),
        ({FIRST: batch(0, THREE) + bytes(4096)}, 3, 2),
        ({FIRST: message(0, 0) + message(9, 0)}, 10, 0),
        ({FIRST: message(2, 1), SECOND: batch(3, THREE)}, 6, 1),
        ({FIRST: batch(0, [(None, bytes(3_000_000))])}, 1, 2),
    ],
    ids=["none", "empty", "zeros", "all-deleted", "rolled", "preallocated", "v0", "v1-then-v2", "large"],
)
def test_inspect_finds_the_end_offset(host, files, end, oldest, clean):
    host.replica("t-0", files)
    if not clean:
        host.crash()

    replica = only_replica(host)

    assert (replica.end_offset, replica.message_format) == (end, oldest)
    assert any("v0 or v1" in warning for warning in host.inspect().warnings) == (oldest in (0, 1))


@pytest.mark.parametrize(
    "last", [batch(3, producer=99), message(3, 0), message(3, 1)], ids=["v2", "v0", "v1"]
)
def test_inspect_ends_before_a_torn_or_damaged_batch(host, last):
    host.crash()
    flipped = [last[:at] + bytes([last[at] ^ 0x40]) + last[at + 1 :] for at in range(16, len(last))]
    for tail in [last[:cut] for cut in range(8, len(last))] + flipped:
        host.replica("t-0", {FIRST: batch(0, THREE) + tail})
        found = host.inspect()

        assert found.inventory.directories[0].replicas == (Replica("t", 0, None, 0, 3, -1, 2),)
        assert any("will truncate the log at offset 3" in warning for warning in found.warnings)


def test_an_unclean_stop_is_a_warning_and_checks_all_from_the_recovery_point(host):
    files = {FIRST: batch(0) + batch(1)[:-1], SECOND: batch(3), "00000000000000000004.snapshot": producers()}
    host.replica("t-0", files)
    host.crash()

    assert only_replica(host).end_offset == 1
    assert "was not shut down cleanly" in host.inspect().warnings[0]
    assert "delete 1 later segment" in host.inspect().warnings[1]
    assert not host.inspect().inventory.directories[0].clean_shutdown
    (host.dirs[0] / "recovery-point-offset-checkpoint").write_text("0\n1\nt 0 3\n")
    assert only_replica(host).end_offset == 4


def test_damage_that_kafka_would_not_look_for_blocks(host):
    path = host.replica("t-0", {FIRST: batch(0) + batch(1)[:-1]})

    assert host.blocked(host.inspect).path == str(path / FIRST)


@pytest.mark.parametrize("wrong_by", [0, 1])
def test_the_index_is_used_only_if_it_points_at_a_batch(host, wrong_by):
    start = bytes(len(batch(0))) if wrong_by == 0 else batch(0)  # unreadable, unless the index skips it
    index = struct.pack(">II", 1, len(start) + wrong_by) + bytes(80)
    files = {FIRST: start + batch(1) + batch(2), FIRST[:-3] + "index": index}
    host.replica("t-0", files | {"00000000000000000003.snapshot": producers()})

    assert only_replica(host).end_offset == 3


@pytest.mark.parametrize(("checkpoint", "highest"), [(b"0\n2\n1 0\n9 1\n", 9), (b"0\n1\n1 0\n", 4), (b"", 4)])
def test_the_leader_epoch_is_the_highest_of_checkpoint_and_log(host, checkpoint, highest):
    host.replica("t-0", {FIRST: batch(0, epoch=4), "leader-epoch-checkpoint": checkpoint})

    assert only_replica(host).leader_epoch == highest


@pytest.mark.parametrize(
    ("snapshot", "tail", "highest"),
    [(producers(5, 4000), 6, 4000), (producers(5), 7000, 7000), (producers(4000)[:-1] + b"!", 6, 30)],
    ids=["snapshot", "tail", "damaged-snapshot"],
)
def test_the_producer_id_is_the_highest_of_snapshot_and_log(host, snapshot, tail, highest):
    files = {FIRST: batch(0, THREE, producer=30), SECOND: batch(3, producer=tail)}
    host.replica("t-0", files | {"00000000000000000003.snapshot": snapshot})

    assert only_replica(host).producer_id == highest


@pytest.mark.parametrize(
    ("path", "data", "code"),
    [
        ("data-0/t-0/partition.metadata", "version: 1\ntopic_id: " + id_of("t"), "unreadable"),
        ("data-0/t-0/leader-epoch-checkpoint", "0\n2\n1 0\n", "unreadable"),
        ("data-0/t-0/leader-epoch-checkpoint", "0\n1\n1 x\n", "unreadable"),
        ("data-0/t-0/leader-epoch-checkpoint", "0\n1\n4294967296 0\n", "unreadable"),
        ("data-1/meta.properties", "version=0\nbroker.id=2\n", "identity"),
        ("data-1/meta.properties", "version=0\nbroker.id=1\ncluster.id=other\n", "identity"),
        ("data-1/meta.properties", "version=1\nnode.id=1\n", "kraft-directory"),
        ("data-1/meta.properties", "version=0\nbroker.id=1\nnew=key\n", "unreadable"),
        ("data-1/meta.properties", "", "unreadable"),
        ("data-1/quorate-offline.journal", "{}", "unreadable"),
        ("data-1/t-0/x", "", "duplicate"),
        ("data-1/lost+found/x", "", "unknown-directory"),
        (f"data-1/t-0.{HEX}-future/x", "", "future"),
        ("data-1/__cluster_metadata-0/x", "", "started-unprepared"),
        ("server.properties", "log.dirs=data-0\n", "log-dirs"),
        ("server.properties", "broker.id=1\n", "log-dirs"),
    ],
)
def test_inspect_refuses_what_it_does_not_understand(host, path, data, code):
    host.replica("t-0")
    (host.root / path).parent.mkdir(exist_ok=True)
    (host.root / path).write_text(data)

    blocker = host.blocked(host.inspect)

    assert blocker.code == code
    assert str(host.root / path).startswith(blocker.path.removesuffix("/meta.properties"))


@pytest.mark.parametrize("step", ["inspect", "prepare", "revert"])
def test_a_replica_that_was_not_closed_blocks_until_its_directory_is_to_be_recovered(host, step):
    entry = struct.pack(">qI", 1_700_000_000_000, 0)
    index = host.replica("t-0") / FIRST.replace(".log", ".timeindex")
    index.write_bytes(bytes(12) + entry)
    manifest = host.manifest()
    run = (lambda: host.prepare(manifest)) if step == "prepare" else getattr(host, step)
    index.write_bytes(entry + bytes(1200))

    blocker = host.blocked(run)

    assert (blocker.code, blocker.path) == ("not-closed", f"{host.dirs[0]}/.kafka_cleanshutdown")
    (host.dirs[0] / ".kafka_cleanshutdown").unlink()
    run()


def test_a_disk_that_is_not_mounted_blocks(host):
    (host.dirs[1] / "meta.properties").unlink()

    assert host.blocked(host.inspect).code == "no-identity"


def test_after_the_first_start_inspect_lists_the_strays(host):
    host.replica("t-0")
    host.replica("doomed-0", at=1)
    manifest, before = host.manifest(strays=["doomed-0"]), host.inspect()
    host.prepare(manifest)
    assert host.inspect() == before
    host.start_in_kraft_mode()

    inventory = host.inspect().inventory

    assert inventory.after_start
    assert [one.strays for one in inventory.directories] == [(), (f"doomed-0.{HEX}-stray",)]
