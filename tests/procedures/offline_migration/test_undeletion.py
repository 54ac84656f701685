"""`undelete`: logs begin where they did at the stop, and never get a gap."""

import json

import attrs
import pytest

from quorate.procedures.offline_migration.formats import PartitionPlan, write_manifest
from quorate.procedures.offline_migration.repairs.undeletion import undelete_broker
from tests.cli.commands.documented_json import EXAMPLES
from tests.procedures.offline_migration.hosts import Host, batch, silent, tree
from tests.rigs.json_examples import members

CHECKPOINT = "log-start-offset-checkpoint"


def retained(root, deleted, live, *, start=0, configs=None, checkpoint=None):
    """A broker in KRaft mode whose retention has renamed these segments, of one message each."""
    host = Host.make(root)
    path = host.replica("or-ders-0", {f"{live:020}.log": b""})
    manifest = host.manifest()
    topic = attrs.evolve(
        manifest.topics["or-ders"],
        partitions=(PartitionPlan(1, live),),
        start_offsets=(start,),
        configs=configs or {},
    )
    manifest = attrs.evolve(manifest, topics={"or-ders": topic})
    host.prepare(manifest)
    host.start_in_kraft_mode()
    for base in deleted:
        (path / f"{base:020}.log.deleted").write_bytes(batch(base))
        (path / f"{base:020}.txnindex.deleted").touch()
    (host.dirs[0] / CHECKPOINT).write_text(f"0\n2\nor-ders 0 {checkpoint or live}\nlater 3 7\n")
    return host, manifest, path


@pytest.mark.parametrize(
    ("deleted", "live", "more", "bases", "start", "missing"),
    [
        ([0, 1, 2], 3, {}, [0, 1, 2], 0, 0),
        ([0, 1, 2], 3, {"start": 1}, [1, 2], 1, 0),  # the first was hidden before the stop
        ([], 0, {"checkpoint": 2}, [], 0, 0),  # a follower has only learned the leader's start
        ([1, 2], 3, {}, [1, 2], 1, 1),
        ([0, 1], 5, {}, [], 5, 5),  # a follower has skipped ahead
        ([0, 1], 5, {"configs": {"cleanup.policy": "compact,delete"}}, [0, 1], 0, 0),
    ],
)
def test_segments_return_down_to_the_start_of_the_stop(tmp_path, deleted, live, more, bases, start, missing):
    host, manifest, path = retained(tmp_path, deleted, live, **more)

    (one,) = undelete_broker(host.config, manifest, dry_run=False, progress=silent).replicas

    assert (one.start_offset, one.missing) == (start, missing)
    assert sorted(int(file.stem) for file in path.glob("*.log")) == [*bases, live]
    assert sorted(int(file.stem) for file in path.glob("*.txnindex")) == bases
    assert (host.dirs[0] / CHECKPOINT).read_text() == f"0\n2\nor-ders 0 {start}\nlater 3 7\n"


def test_the_command_reports_can_be_repeated_and_fails_on_a_loss(tmp_path, run):
    host, manifest, _ = retained(tmp_path / "host", [1, 2], 3)
    write_manifest(tmp_path / "manifest", manifest)
    write_manifest(tmp_path / "other", attrs.evolve(manifest, backup_sha256="other"))
    line, before = ["migrate", "offline", "undelete", str(host.new_config), "--manifest"], tree(host.root)

    assert "not prepared with this manifest" in run(*line, str(tmp_path / "other")).err
    dry = run(*line, str(tmp_path / "manifest"), "--dry-run", "--output", "json")
    assert members(json.loads(dry.out)) == members(json.loads(EXAMPLES["migrate offline undelete"]))
    assert tree(host.root) == before
    first, again = (run(*line, str(tmp_path / "manifest")) for _ in range(2))

    assert [(one.code, one.out.splitlines()[0]) for one in (first, again)] == [
        (10, "Broker 1 got 2 segments back."),
        (10, "Broker 1 got 0 segments back."),
    ]


def test_segments_also_return_on_a_reverted_disk(tmp_path):
    host, manifest, _ = retained(tmp_path, [0, 1], 2)
    host.revert((3, 9, 2))

    (one,) = undelete_broker(host.config, manifest, dry_run=False, progress=silent).replicas

    assert (one.bases, one.missing) == ((1, 0), 0)
