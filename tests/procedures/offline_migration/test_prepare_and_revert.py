"""`prepare` and `revert` on a broker's host: their results, their refusals, and a kill at every write."""

import itertools
import json
import os
import shutil
import subprocess
import sys

import attrs
import pytest

from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.procedures.backups.backup import write_backup
from quorate.procedures.offline_migration.formats import Controller, write_manifest
from quorate.zookeeper.kafka_znodes.secrets import EncoderSettings, encode_secret
from tests.cli.commands.documented_json import EXAMPLES
from tests.procedures.offline_migration.hosts import CLUSTER, FIRST, HEX, Host, batch, id_of, tree
from tests.procedures.offline_migration.populated_host import (
    host,
    is_killed_at,
    manifest,
    no_flushes,
    populated,
    running_broker,
)
from tests.procedures.offline_migration.stopped import broker, config, converting
from tests.procedures.offline_migration.stopped import tree as tree_of
from tests.rigs.json_examples import members

__all__ = ["host", "manifest", "no_flushes"]  # fixtures

TRY_LOCK = "import fcntl, sys; fcntl.lockf(open(sys.argv[1], 'a'), fcntl.LOCK_EX | fcntl.LOCK_NB)"


def test_prepare_gives_every_replica_its_topic_id_and_touches_nothing_else(host, manifest):
    before, times = tree(host.root), {path: path.stat().st_mtime_ns for path in host.root.rglob("*.log")}

    host.prepare(manifest)

    after = tree(host.root)
    assert {path for path in before | after if before.get(path) != after.get(path)} == {
        "data-0/orders-0/partition.metadata",
        "data-1/orders-2/partition.metadata",
        *(f"data-{n}/{name}" for n in (0, 1) for name in ("meta.properties", "quorate-offline.journal")),
        "server.kraft.properties",
    }
    contents = {path.read_text() for path in host.root.rglob("partition.metadata")}
    assert contents == {f"version: 0\ntopic_id: {id_of('orders')}"}
    assert {path: path.stat().st_mtime_ns for path in times} == times


def test_prepare_writes_version_1_with_the_cluster_id_and_keeps_a_directory_id(tmp_path):
    host = populated(tmp_path, cluster_id=None)
    with (host.dirs[1] / "meta.properties").open("a") as file:
        file.write(f"directory.id={id_of('kept')}\n")

    host.prepare()

    assert [(one / "meta.properties").read_text() for one in host.dirs] == [
        f"version=1\ncluster.id={CLUSTER}\nnode.id=1\ndirectory.id={id_of(name)}\n"
        for name in ("data-0", "kept")
    ]


def test_a_generated_broker_id_becomes_the_node_id(host):
    host.config.write_text(host.config.read_text().replace("broker.id=1\n", "broker.id=-1\n"))
    for directory in host.dirs:
        (directory / "meta.properties").write_text("version=0\nbroker.id=1001\n")

    host.prepare()

    assert "\nnode.id=1001\n" in host.new_config.read_text()
    assert "\nbroker.id" not in host.new_config.read_text()


def test_new_files_have_the_owner_and_mode_of_their_surroundings(host):
    replica, meta = host.dirs[0] / "orders-0", host.dirs[0] / "meta.properties"
    owner = (1234, 5678) if os.geteuid() == 0 else (os.geteuid(), max(os.getgroups(), default=os.getegid()))
    for path, mode in ((replica, 0o750), (meta, 0o604), (host.config, 0o600)):
        os.chown(path, *owner)
        path.chmod(mode)

    host.prepare()

    stats = [path.stat() for path in (replica / "partition.metadata", meta, host.new_config)]
    assert [stat.st_mode & 0o777 for stat in stats] == [0o640, 0o604, 0o600]
    assert {(stat.st_uid, stat.st_gid) for stat in stats} == {owner}


def test_a_dynamic_password_comes_from_the_backup_into_a_private_file(host, tmp_path):
    key = "listener.name.client.plain.sasl.jaas.config"
    host.config.write_text(f"{host.config.read_text()}{key}=revoked\n")
    host.config.chmod(0o644)
    stored = tree_of(
        {"/config/brokers/1": config({key: encode_secret("current", "s", EncoderSettings(), bytes)})}
    )
    image = converting(
        stored, broker(1, config={"password.encoder.secret": None}), broker(2), secrets=("s",)
    ).image
    written = write_backup(tmp_path / "backup", CLUSTER, image, None)
    manifest = host.manifest(broker_configs={"1": {key: None}}, backup_sha256=written.sha256)

    assert host.blocked(host.prepare, manifest).code == "dynamic-password"
    with pytest.raises(Refused, match="not the manifest's"):
        host.prepare(attrs.evolve(manifest, backup_sha256="other"), backup=tmp_path / "backup")
    host.prepare(manifest, backup=tmp_path / "backup")

    assert f"\n{key}=current\n" in host.new_config.read_text()
    assert "revoked" not in host.new_config.read_text()
    assert host.new_config.stat().st_mode & 0o777 == 0o600


def test_an_edited_file_without_a_dynamic_value_blocks(host):
    manifest = host.manifest(broker_configs={"": {"num.replica.fetchers": "4"}})
    host.prepare(manifest)
    host.new_config.write_text(host.new_config.read_text().replace("fetchers=4", "fetchers=1"))

    assert host.blocked(host.prepare, manifest).code == "config-outdated"


def test_the_inventory_has_start_offsets_and_the_file_without_secrets(tmp_path):
    host = Host.make(tmp_path, settings="ssl.key.password=hunter2\nplugin.key=hunter2\nsuper.users=User:a\n")
    host.replica("rolled-0", {f"{7:020}.log": batch(7)})
    host.replica("purged-0", {FIRST: batch(0) + batch(1)})
    host.replica("whole-0")
    (host.dirs[0] / "log-start-offset-checkpoint").write_text("0\n1\npurged 0 1\n")

    inventory = host.inspect().inventory

    assert inventory.directories[0].start_offsets == {"rolled-0": 7, "purged-0": 1}
    assert inventory.config["super.users"] == "User:a"
    assert "hunter2" not in repr(inventory)


def test_another_user_is_refused(host, manifest, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: os.getuid() + 1)
    with pytest.raises(Exception, match="run it as the broker's user, or as root"):
        host.prepare(manifest)


def test_a_dry_run_writes_nothing(host, manifest):
    before = tree(host.root)
    host.prepare(manifest, dry_run=True)
    assert tree(host.root) == before

    host.prepare(manifest)
    prepared = tree(host.root)
    host.revert(dry_run=True)
    assert tree(host.root) == prepared


def test_a_running_broker_blocks_every_step_but_the_list_of_strays(host, manifest):
    with running_broker(host.dirs[1]) as pid:
        for step in (
            host.inspect,
            lambda: host.prepare(manifest),
            lambda: host.prepare(manifest, dry_run=True),
            host.revert,
        ):
            blocker = host.blocked(step)
            assert (blocker.code, blocker.path) == ("running", f"{host.dirs[1]}/.lock")
            assert str(pid) in blocker.message
    host.prepare(manifest)
    host.start_in_kraft_mode()
    with running_broker(host.dirs[1]):
        assert host.inspect().inventory.after_start


def test_no_broker_gets_the_lock_during_prepare(host, manifest, monkeypatch):
    codes = []

    def try_to_start(fd):
        for one in host.dirs:
            command = [sys.executable, "-S", "-c", TRY_LOCK, one / ".lock"]
            codes.append(subprocess.run(command, capture_output=True, check=False).returncode)
        return True

    monkeypatch.setattr(system, "sync_file_system", try_to_start)
    host.prepare(manifest)

    assert codes == [1, 1]


@pytest.mark.parametrize(
    "change",
    [
        lambda host: host.replica("orders-0", {FIRST: batch(0) + batch(1)}),
        lambda host: host.replica("orders-0", {FIRST: batch(0, [(None, b"other")])}),  # of the same size
        lambda host: host.replica("orders-0", {"leader-epoch-checkpoint": b"0\n1\n5 1\n"}),
        lambda host: host.replica("new-0"),
        lambda host: shutil.rmtree(host.dirs[0] / "orders-0"),
        lambda host: host.config.write_text(host.config.read_text() + "delete.topic.enable=false\n"),
        lambda host: host.config.write_text(host.config.read_text() + f"log.dirs={host.dirs[0]}\n"),
    ],
)
def test_prepare_refuses_what_changed_since_the_inventory(host, manifest, change):
    change(host)

    assert host.blocked(host.prepare, manifest).code == "changed"


def test_prepare_accepts_a_start_of_the_old_broker_that_served_nothing(host):
    epochs = "leader-epoch-checkpoint"
    host.replica("orders-0", {FIRST: batch(0) + bytes(500), epochs: b"0\n2\n0 0\n5 1\n"})
    manifest = host.manifest()

    host.replica("orders-0", {FIRST: batch(0), epochs: b"0\n1\n0 0\n", f"{1:020}.log": b""})
    host.crash()

    host.prepare(manifest)


def test_a_lost_segment_changes_the_fingerprint(host):
    replica = host.replica("orders-0", {f"{n:020}.log": batch(n) for n in range(3)})
    manifest = host.manifest()
    (replica / f"{1:020}.log").unlink()

    assert host.blocked(host.prepare, manifest).code == "changed"


def test_a_read_only_directory_blocks_inspect_and_a_dry_run(host, manifest):
    host.dirs[1].chmod(0o555)

    assert host.blocked(host.inspect).code == "read-only"
    assert host.blocked(lambda: host.prepare(manifest, dry_run=True)).code == "read-only"
    host.dirs[1].chmod(0o755)


def test_prepare_refuses_a_topic_id_that_differs(host, manifest):
    path = host.replica("orders-0", {}, topic_id=id_of("an earlier topic"))

    blocker = host.blocked(host.prepare, manifest)

    assert (blocker.code, blocker.path) == ("topic-id", f"{path}/partition.metadata")


def with_first_directory(manifest, **changes):
    (broker,) = manifest.brokers
    directories = (attrs.evolve(broker.directories[0], **changes), broker.directories[1])
    return attrs.evolve(manifest, brokers=(attrs.evolve(broker, directories=directories),))


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (lambda manifest: attrs.evolve(manifest, cluster_id="other"), "other-cluster"),
        (lambda manifest: attrs.evolve(manifest, brokers=()), "no-inventory"),
        (
            lambda manifest: attrs.evolve(manifest, controllers=(Controller(id=1, host="c", port=1),)),
            "controller-id",
        ),
        (lambda manifest: with_first_directory(manifest, replicas={"orders": (1,)}), "replicas"),
        (lambda manifest: with_first_directory(manifest, replicas={"orders": (0, 1, 7)}), "replicas"),
    ],
)
def test_prepare_refuses_a_manifest_that_does_not_fit(host, manifest, change, code):
    assert host.blocked(host.prepare, change(manifest)).code == code


def test_prepare_keeps_the_directory_id_of_an_early_start_unless_it_is_anothers(host, manifest):
    meta = host.dirs[0] / "meta.properties"
    old = meta.read_text()
    meta.write_text(f"{old}directory.id={id_of('data-1')}\n")
    assert host.blocked(host.prepare, manifest).code == "directory-id"

    meta.write_text(f"{old}directory.id={id_of('drawn')}\n")
    host.prepare(manifest)

    assert meta.read_text().endswith(f"directory.id={id_of('drawn')}\n")


def test_prepare_refuses_a_second_manifest_and_a_broker_that_has_started(host, manifest):
    host.prepare(manifest)
    assert host.blocked(host.prepare, attrs.evolve(manifest, tokens=1)).code == "other-manifest"
    host.start_in_kraft_mode()
    assert host.blocked(host.prepare, manifest).code == "started"


def test_a_blocker_in_the_configuration_leaves_the_disks_alone(tmp_path):
    host = populated(tmp_path, settings="log.segment.bytes=100000\n")

    assert host.blocked(host.prepare).code == "invalid-value"


def test_a_file_of_the_operator_is_never_overwritten_or_deleted(host, manifest):
    host.new_config.write_text("mine")
    assert host.blocked(host.prepare, manifest).code == "config-exists"
    host.revert()
    host.new_config.unlink()
    host.prepare(manifest)
    host.prepare(manifest, settings={"num.io.threads": "3"})
    edited = host.new_config.read_text().replace("num.io.threads=3", "num.io.threads=4")
    host.new_config.write_text(edited)

    assert host.prepare(manifest).keeps_edited_config
    assert host.revert().kept_config.read_text() == edited
    assert not host.new_config.exists()


def test_each_stage_is_durable_before_the_next(host, manifest, monkeypatch):
    events = []
    monkeypatch.setattr(system, "fsync", lambda fd: events.append("fsync"))
    monkeypatch.setattr(system, "sync_file_system", lambda fd: events.append("syncfs") or True)
    replace = os.replace
    monkeypatch.setattr(
        os, "replace", lambda old, new: events.append(os.path.basename(new)) or replace(old, new)
    )

    host.prepare(manifest)

    journal, meta, config = (
        ["fsync", name, "fsync"]
        for name in ("quorate-offline.journal", "meta.properties", host.new_config.name)
    )
    assert events == [*journal, *journal, *meta, *meta, "syncfs", *config]


def test_without_syncfs_each_file_and_directory_is_flushed(host, manifest, monkeypatch):
    flushed = set()
    monkeypatch.setattr(system, "sync_file_system", lambda fd: False)
    monkeypatch.setattr(system, "fsync", lambda fd: flushed.add(os.fstat(fd).st_ino))

    host.prepare(manifest)

    replicas = (host.dirs[0] / "orders-0", host.dirs[1] / "orders-2")
    assert {path.stat().st_ino for one in replicas for path in (one, one / "partition.metadata")} <= flushed


@pytest.mark.parametrize("crashed", [False, True])
def test_revert_before_the_first_start_restores_every_byte(host, crashed):
    if crashed:
        host.crash()
    before = tree(host.root)
    host.prepare()

    assert not host.revert().after_start
    assert tree(host.root) == before
    assert not host.revert().journals
    assert tree(host.root) == before


def test_revert_after_the_first_start_keeps_the_replicas_and_restores_the_identity(host, manifest):
    before = tree(host.root)
    host.prepare(manifest)
    host.start_in_kraft_mode()
    host.replica("orders-0", {FIRST: batch(0) + batch(1)})

    assert host.revert().after_start

    after = tree(host.root)
    assert {path for path in before | after if before.get(path) != after.get(path)} == {
        "data-0/orders-0/partition.metadata",
        f"data-0/orders-0/{FIRST}",
        "data-1/orders-2/partition.metadata",
        *(f"data-{n}/quorate-offline.reverted" for n in (0, 1)),
    }


def test_prepare_undoes_a_revert_after_the_start_until_the_old_broker_has_written(host, manifest):
    host.prepare(manifest)
    host.start_in_kraft_mode()
    host.replica("later-0", topic_id=id_of("later"))
    files = [host.new_config, *(one / "meta.properties" for one in host.dirs)]
    prepared = [path.read_bytes() for path in files]
    host.revert((3, 9, 2))

    host.prepare(manifest)

    assert [path.read_bytes() for path in files] == prepared
    assert (host.inspect().inventory.after_start, host.inspect().inventory.metadata_end) == (True, 1)
    assert host.revert((3, 9, 2)).after_start
    host.replica("later-0", {FIRST: batch(0) + batch(1)})
    assert host.blocked(host.prepare, manifest).code == "changed"


@pytest.mark.parametrize(
    ("line", "fits", "does_not"),
    [
        ("authorizer.class.name=kafka.security.auth.SimpleAclAuthorizer", (2, 8, 2), (3, 0, 0)),
        ("authorizer.class.name=kafka.security.authorizer.AclAuthorizer", (2, 4, 0), (2, 3, 1)),
        (
            "principal.builder.class=org.apache.kafka.common.security.auth.DefaultPrincipalBuilder",
            (2, 8, 2),
            (3, 9, 2),
        ),
        ("port=9099", (2, 8, 2), (3, 9, 2)),
        ("advertised.host.name=b", (2, 8, 2), (3, 9, 2)),
        ("inter.broker.protocol.version=3.5-IV2", (3, 5, 0), (3, 4, 1)),
        ("delegation.token.secret.key=x", (2, 8, 0), (2, 7, 2)),
    ],
)
def test_revert_refuses_a_release_that_does_not_fit_the_old_file(tmp_path, line, fits, does_not):
    host = populated(tmp_path, settings=line)
    host.prepare(host.manifest(source_release=".".join(map(str, fits))))

    assert host.blocked(host.revert, does_not).code == "old-config"
    assert host.revert(fits).journals


def test_revert_refuses_a_stray_that_would_stop_an_old_broker(host, manifest):
    host.prepare(manifest)
    host.start_in_kraft_mode()
    host.replica("doomed-0", topic_id=id_of("a new topic of that name"))

    assert host.blocked(host.revert).path == f"{host.dirs[1]}/doomed-0.{HEX}-stray"
    assert not host.revert((3, 9, 2)).renames


def test_revert_refuses_a_log_directory_that_the_old_broker_lacks(host, manifest):
    host.prepare(manifest)
    host.start_in_kraft_mode()
    host.new_config.write_text(host.new_config.read_text().replace("log.dirs=", "log.dirs=/new,"))

    assert host.blocked(host.revert).path == "/new"


def started_with(root, topic, key, value, attributes=0, **more):
    host = Host.make(root, **more)
    host.replica(f"{topic}-0", {FIRST: batch(0, [(b"\0\0key", b"\0\0value")])})
    host.prepare()
    host.start_in_kraft_mode()
    pairs = [(b"\0\0key", None), (bytes([0, key]) + b"key", bytes([0, value]) + bytes(200))]
    marker = batch(3, [(b"\0\0\0\1", b"\0\x09")], attributes=0x30)
    host.replica(f"{topic}-0", {"00000000000000000001.log": batch(1, pairs, attributes=attributes) + marker})
    return host


@pytest.mark.parametrize("attributes", [0, 1], ids=["plain", "gzip"])
@pytest.mark.parametrize(
    ("topic", "key", "value", "too_old", "new_enough"),
    [
        ("__consumer_offsets", 1, 4, (3, 4, 0), (3, 4, 1)),
        ("__consumer_offsets", 1, 3, (2, 0, 1), (2, 1, 0)),
        ("__consumer_offsets", 2, 3, (2, 2, 2), (2, 3, 0)),
        ("__consumer_offsets", 3, 0, (2, 8, 2), (3, 4, 1)),
        ("__transaction_state", 0, 1, (2, 8, 2), (3, 4, 1)),
    ],
)
def test_revert_refuses_a_release_that_would_lose_groups_or_transactions(
    tmp_path, topic, key, value, too_old, new_enough, attributes
):
    host = started_with(tmp_path, topic, key, value, attributes)

    blocker = host.blocked(host.revert, too_old)

    assert (blocker.code, blocker.path) == ("too-new", f"{host.dirs[0]}/{topic}-0/00000000000000000001.log")
    assert ".".join(map(str, new_enough)) in blocker.remedy
    assert host.revert(new_enough).after_start


def test_without_a_release_revert_assumes_the_oldest_possible(tmp_path):
    old = started_with(tmp_path / "2.0", "__consumer_offsets", 1, 3, cluster_id=None)
    assert "Kafka 2.0.0, which this broker may have run" in old.blocked(old.revert).message
    assert started_with(tmp_path / "2.4", "__consumer_offsets", 1, 3).revert().release == (2, 4, 0)
    new = started_with(
        tmp_path / "3.5", "__consumer_offsets", 1, 4, settings="inter.broker.protocol.version=3.5-IV2"
    )
    assert new.revert().release == (3, 5, 0)


def test_revert_refuses_offsets_that_it_cannot_read(tmp_path):
    host = started_with(tmp_path, "__consumer_offsets", 1, 3, attributes=4)

    assert host.blocked(host.revert).code == "unchecked-records"


# --- a kill at every write


def check_no_broker_starts_too_early(host):
    if host.new_config.exists():
        assert all(
            b"topic_id" in (one / "partition.metadata").read_bytes() for one in host.root.glob("*/orders-?")
        )
        assert all("version=1" in (one / "meta.properties").read_text() for one in host.dirs)


@pytest.mark.slow
@pytest.mark.usefixtures("no_flushes")
def test_prepare_that_is_killed_at_any_write_can_be_repeated_or_reverted(host, manifest):
    before = tree(host.root)
    host.prepare(manifest)
    prepared = tree(host.root)
    host.revert()
    for point in itertools.count():
        if not is_killed_at(point, lambda: host.prepare(manifest)):
            break
        check_no_broker_starts_too_early(host)
        host.revert()
        assert tree(host.root) == before, point
        assert is_killed_at(point, lambda: host.prepare(manifest))
        host.prepare(manifest)
        assert tree(host.root) == prepared, point
        host.revert()
    assert point > 40


@pytest.mark.slow
@pytest.mark.usefixtures("no_flushes")
@pytest.mark.parametrize("started", [False, True])
def test_revert_that_is_killed_at_any_write_can_be_repeated(host, manifest, started, tmp_path):
    host.prepare(manifest)
    if started:
        host.start_in_kraft_mode()
    shutil.copytree(host.root, tmp_path / "kept")
    host.revert()
    reverted = tree(host.root)
    for point in itertools.count():
        shutil.rmtree(host.root)
        shutil.copytree(tmp_path / "kept", host.root)
        if not is_killed_at(point, host.revert):
            break
        check_no_broker_starts_too_early(host)
        host.revert()
        assert tree(host.root) == reverted, point
    assert point > 30


# --- the commands


def test_each_command_reports_and_names_the_next_step(host, manifest, run, tmp_path):
    write_manifest(tmp_path / "manifest.json", manifest)
    lines = (
        (["inspect", host.config, "--out", tmp_path / "1.json"], "offline convert"),
        (
            ["prepare", host.config, "--manifest", tmp_path / "manifest.json", "--dry-run"],
            "without --dry-run",
        ),
        (["prepare", host.config, "--manifest", tmp_path / "manifest.json"], f"start.sh {host.new_config}"),
        (["revert", host.config, "--release", "2.8"], "revert --zookeeper"),
    )
    for words, following in lines:
        text = run("migrate", "offline", *map(str, words))
        document = json.loads(run("migrate", "offline", *map(str, words), "--output", "json").out)

        assert (text.code, document["broker"]) == (0, 1), text.err
        assert text.out.splitlines()[-1] == f"Next: {document['next']}."
        assert following in document["next"]
        title = {
            "inspect": "migrate offline inspect",
            "prepare": "migrate offline prepare",
            "revert": "migrate offline revert SERVER_PROPERTIES",
        }[words[0]]
        assert members(document) == members(json.loads(EXAMPLES[title]))


def test_a_blocker_names_broker_path_and_remedy(host, run, tmp_path):
    path = host.replica(f"orders-0.{HEX}-future", at=1)

    ran = run(
        "migrate",
        "offline",
        "inspect",
        str(host.config),
        "--out",
        str(tmp_path / "1.json"),
        "--output",
        "json",
    )

    assert ran.code == 1
    assert all(
        part in ran.err for part in ("Broker 1 has 1 blocker", str(path), f"the replica is in {host.dirs[0]}")
    )
    assert json.loads(ran.out)["error"]["blockers"][0]["code"] == "future"
    assert not (tmp_path / "1.json").exists()


@pytest.mark.parametrize(
    "out", ["server.properties", f"data-0/orders-0/{FIRST}", "data-0/orders-0/new.json", "data-0"]
)
def test_inspect_does_not_write_over_the_brokers_files(host, run, out):
    before = tree(host.root)

    assert run("migrate", "offline", "inspect", str(host.config), "--out", str(host.root / out)).code == 1
    assert tree(host.root) == before


def test_revert_keeps_the_values_of_set_that_were_in_force(tmp_path):
    host = Host.make(tmp_path)
    host.prepare(settings={"log.retention.ms": "-1"})
    host.start_in_kraft_mode()

    assert "\nlog.retention.ms=-1\n" in host.revert().kept_config.read_text()
