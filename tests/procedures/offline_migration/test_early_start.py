"""`prepare` and `revert` on disks that a broker in KRaft mode has used before they were prepared."""

# ruff: noqa: F811  the fixtures are imported

import attrs
import pytest

from tests.procedures.offline_migration.hosts import FIRST, HEX, batch, id_of
from tests.procedures.offline_migration.populated_host import host, manifest  # noqa: F401


def test_prepare_accepts_new_leader_epochs_only_of_an_early_start_that_wrote_no_message(host, manifest):
    replica, meta = host.dirs[0] / "orders-0", host.dirs[0] / "meta.properties"
    (replica / "leader-epoch-checkpoint").write_text("0\n1\n99 1000\n")
    assert host.blocked(host.prepare, manifest).code == "changed"

    meta.write_text(f"{meta.read_text()}directory.id={id_of('drawn')}\n")
    segment = max(replica.glob("*.log"))
    segment.write_bytes((messages := segment.read_bytes()) * 2)
    assert host.blocked(host.prepare, manifest).code == "changed"

    segment.write_bytes(messages)
    host.prepare(manifest)
    assert host.new_config.exists()


@pytest.mark.parametrize("was_reverted", [False, True])
def test_prepare_refuses_new_leader_epochs_under_a_directory_id_that_is_not_new(host, manifest, was_reverted):
    meta = host.dirs[0] / "meta.properties"
    meta.write_text(f"{meta.read_text()}directory.id={id_of('drawn')}\n")
    if was_reverted:
        host.prepare(manifest)
        (host.dirs[0] / "__cluster_metadata-0").mkdir()
        host.revert((3, 9, 2))
    else:
        manifest = host.manifest()
    (host.dirs[0] / "orders-0" / "leader-epoch-checkpoint").write_text("0\n1\n99 1000\n")
    assert host.blocked(host.prepare, manifest).code == "changed"


@pytest.mark.parametrize("release", [None, (2, 8, 2)])
@pytest.mark.parametrize("is_prepared", [False, True])
def test_revert_after_an_early_start_refuses_what_the_old_release_cannot_read(host, is_prepared, release):
    offsets = host.replica("__consumer_offsets-0", {FIRST: b""}, topic_id=id_of("__consumer_offsets"))
    manifest, meta = host.manifest(), host.dirs[0] / "meta.properties"
    meta.write_text(f"{meta.read_text()}directory.id={id_of('drawn')}\n")
    if is_prepared:
        host.prepare(manifest)
        (host.dirs[0] / "__cluster_metadata-0").mkdir()
    commit_of_version_4 = (b"\0\1\0\1g\0\1t\0\0\0\0", b"\0\4" + bytes(22))
    (offsets / FIRST).write_bytes(batch(0, (commit_of_version_4,)))
    assert host.blocked(host.revert, release).code == "too-new"

    (offsets / FIRST).write_bytes(b"")
    (host.dirs[1] / "doomed-0").rename(host.dirs[1] / f"doomed-0.{HEX}-stray")
    assert host.blocked(host.revert, release).code == "stray"
    host.revert((3, 9, 2))


@pytest.mark.parametrize("release", [None, (2, 8, 2)])
@pytest.mark.parametrize("stage", ["unprepared", "prepared", "started"])
def test_revert_says_that_the_stray_of_an_early_start_may_be_the_last_copy(host, manifest, stage, release):
    meta = host.dirs[0] / "meta.properties"
    meta.write_text(f"{meta.read_text()}directory.id={id_of('drawn')}\n")
    host.replica(f"orders-0.{HEX}-stray")
    if stage != "unprepared":
        host.prepare(manifest)
    if stage == "started":
        (host.dirs[0] / "__cluster_metadata-0").mkdir()

    assert "last copy of the messages: compare it with orders-0" in host.blocked(host.revert, release).remedy


def test_revert_checks_a_reverted_disk_against_an_older_release(host, manifest):
    host.prepare(manifest)
    (host.dirs[0] / "__cluster_metadata-0").mkdir()
    host.replica(f"orders-0.{HEX}-stray")
    host.revert((3, 9, 2))

    assert host.blocked(host.revert, (2, 8, 2)).code == "stray"
    host.revert(None)


def test_a_second_revert_gives_an_announced_stray_its_name_back(host, manifest):
    host.prepare(manifest)
    host.start_in_kraft_mode()
    assert host.revert((3, 9, 2)).unannounced_strays == ()

    host.revert((2, 8, 2))

    assert [path.name for path in host.dirs[1].glob("doomed*")] == ["doomed-0"]
    host.prepare(manifest)


def test_revert_refuses_a_stray_on_a_prepared_disk_without_a_directory_id(host, manifest):
    host.replica(f"orders-0.{HEX}-stray")
    host.prepare(manifest)

    assert host.blocked(host.revert, (2, 8, 2)).code == "stray"


def test_revert_to_3_9_names_a_stray_and_refuses_if_its_replica_is_shorter(host, manifest):
    host.prepare(manifest)
    stray = host.replica(f"orders-0.{HEX}-stray")
    assert host.revert((3, 9, 2), dry_run=True).unannounced_strays == (str(stray),)

    host.replica("orders-0", {FIRST: b""})

    assert "offline repair" in host.blocked(host.revert, (3, 9, 2)).remedy


def test_prepare_refuses_a_start_offset_above_the_manifests(host, manifest):
    def starting_at(offset):
        orders = attrs.evolve(manifest.topics["orders"], start_offsets=(offset, 0, 0))
        return attrs.evolve(manifest, topics={"orders": orders})

    (host.dirs[0] / "log-start-offset-checkpoint").write_text("0\n1\norders 0 1\n")

    assert host.blocked(host.prepare, starting_at(0)).code == "start-raised"
    host.prepare(starting_at(1))
