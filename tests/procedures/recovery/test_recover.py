"""Recovery and restore: the choice of a log, the report of losses, and the new directory."""

import json
import os
import pathlib
import random
import re
import shutil

import attrs
import pytest

from quorate.cli.entry import main
from quorate.disks.metadata_logs.diff import compare
from quorate.disks.metadata_logs.export import exported
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.verify import verify_directory
from quorate.metadata.command_errors import Refused, WrongUsage
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import Endpoint, Epoch, NodeId, Offset, OffsetAndEpoch, uuid_to_text
from quorate.metadata.image.writer import digest
from quorate.metadata.records import BeginTransactionRecord, NoOpRecord
from quorate.network.addresses import Address
from quorate.network.connection import Failure, FailureKind
from quorate.procedures.backups.backup import read_backup, write_backup
from quorate.procedures.recovery import old_voters, recover, recovered_controller, restore, sources
from quorate.procedures.recovery.attempts import OFFSETS_SKIPPED
from quorate.procedures.recovery.new_quorum import SourceChanged
from quorate.procedures.recovery.plan import plan_initial_metadata
from quorate.raft.core.safeguards.recovery_ids import EPOCHS_SKIPPED
from quorate.raft.log.directory import (
    FormatPlan,
    Quorum,
    describe_directory,
    discard_copy,
    format_directory,
    open_directory,
)
from quorate.raft.log.errors import AlreadyFormatted
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.initial_voters import InitialVoter
from quorate.raft.log.layout import BOOTSTRAP
from quorate.raft.log.quorum_state_file import QuorumStateFile
from tests.cli.command import check_golden
from tests.cli.commands.documented_json import check_documented
from tests.disks.directories import CLUSTER, Disk, topic
from tests.rigs.commands import call_main, quorate

_CLOSED_PORT = 9  # discard: nobody listens on it here


@pytest.fixture
def disks(tmp_path):
    """One log, and another that agrees with it up to offset 6 and then diverges: longer, but in a lower epoch."""
    one = Disk(tmp_path / "one", port=_CLOSED_PORT)
    other = Disk.copy_of(one, tmp_path / "other")
    one.lead(3)
    one.write([topic("kept")])
    other.lead(2)
    other.write([topic("gone"), topic("gone too")])
    other.write([NoOpRecord()])
    return one, other


def _broker(disk, path):
    """The same log as a broker would hold it."""
    made = Disk.copy_of(disk, path)
    (path / BOOTSTRAP).unlink()
    return made


@pytest.mark.parametrize(
    ("history_id", "said"), [(1, "All voters' logs were given"), (2, "Not given: the logs")]
)
def test_a_voter_of_another_history_does_not_vouch_for_the_chosen_log(disks, history_id, said):
    standby, voter = disks
    meta = attrs.evolve(describe_directory(standby.path).meta, node_id=NodeId(7))
    (standby.path / "meta.properties").write_bytes(meta.encode())
    for disk, stored_id in ((standby, 1), (voter, history_id)):
        elections = QuorumStateFile(RealFiles(), disk.path)
        elections.write(attrs.evolve(elections.read(), history_id=stored_id))

    report = call_main("storage", "recover", standby.path, voter.path, "--from", standby.path, "--dry-run")

    assert said in report.checked().out


def test_logs_diverge_at_the_first_different_batch(disks):
    one, other = disks
    found = compare(one.path, other.path)

    assert found.at == OffsetAndEpoch(Offset(6), Epoch(1))
    assert (found.compared_from, found.diverge, found.same) == (0, True, False)
    assert (found.left.first, found.left.end, found.left.epochs) == (6, 8, (3,))
    assert found.left.types == {"LEADER_CHANGE_RECORD": 1, "TOPIC_RECORD": 1}
    assert found.right.types == {"LEADER_CHANGE_RECORD": 1, "TOPIC_RECORD": 2, "NO_OP_RECORD": 1}


def test_a_log_that_merely_ends_earlier_does_not_diverge(disks, tmp_path):
    one, _ = disks
    more = Disk.copy_of(one, tmp_path / "more")
    more.write([topic("new")])
    found = compare(one.path, more.path)

    assert (found.at.offset, found.left.count, found.right.count, found.diverge) == (8, 0, 1, False)
    assert compare(one.path, one.path).same


def test_logs_without_common_offsets_cannot_be_compared(disks, tmp_path):
    one, _ = disks
    short = Disk(tmp_path / "short", batches=(), port=_CLOSED_PORT)
    saved = write_backup(tmp_path / "backup", CLUSTER, LogFiles.at(one.path).image(), None)
    restored = _restore(saved, tmp_path / "restored")
    found = compare(restored.directory, short.path)

    assert found.compared_from is None
    assert (found.at.offset, found.same, found.right.count) == (1, False, 0)
    assert (found.left.first, found.left.end) == (restored.snapshot_id.offset, restored.snapshot_id.offset)


def test_logs_that_only_meet_at_a_snapshot_report_its_epoch(disks, tmp_path):
    disk, _ = disks
    backup = write_backup(tmp_path / "backup", CLUSTER, LogFiles.at(disk.path).image(), None)
    restored = _restore(backup, tmp_path / "restored")
    divergence = compare(restored.directory, restored.directory)

    assert divergence.at == restored.snapshot_id
    assert divergence.at.epoch > 0


def test_recover_prefers_a_later_epoch_to_a_longer_log(disks):
    one, other = disks
    shown = sources.read_sources([other.path, one.path])

    assert other.path != one.path
    assert sources.most_up_to_date(shown).directory == one.path


def test_choose_reports_the_lost_topics_and_a_new_epoch(disks, tmp_path):
    one, other = disks
    broker = _broker(other, tmp_path / "broker")
    shown = sources.read_sources([one.path, other.path, broker.path])
    choice = recover.choose(shown, None, epoch_above=0)

    assert [each.acknowledged for each in choice.comparisons] == [False, True]
    assert set(choice.stray.values()) == {"gone", "gone too"}
    assert choice.epoch == 3 + EPOCHS_SKIPPED
    assert recover.choose(shown, None, epoch_above=70).epoch == 70 + EPOCHS_SKIPPED
    the_other = recover.choose(shown, other.path, epoch_above=0)
    assert set(the_other.stray.values()) == {"kept"}
    assert the_other.epoch == 3 + EPOCHS_SKIPPED, "no epoch that any log knows is used again"


def test_a_newer_log_of_a_broker_goes_to_the_surviving_controller(disks, site, tmp_path):
    one, other = disks
    broker = _broker(one, tmp_path / "broker")
    done = site.run("storage", "recover", other.path, broker.path, "--yes")

    assert (done["chosen"], done["directory"]) == (str(broker.path), str(other.path))
    assert "kept" in LogFiles.at(other.path).image().topics.names()
    assert "gone" in LogFiles.at(pathlib.Path(done["old_directory"])).image().topics.names()


def test_without_any_controllers_directory_the_configuration_names_the_new_one(disks, site, tmp_path):
    words = ["storage", "recover", _broker(disks[0], tmp_path / "broker").path, "--yes"]

    assert "which controller" in site.run(*words, code=2)["what"]
    assert site.run(*words, "--dry-run")["voter"] is None
    assert not site.run(*words, "--config", site.controller_config())["holds_kafka_brokers"]
    assert describe_directory(site.directory).voters.ids == (3000,)
    assert "kept" in site.image().topics.names()


def test_recover_refuses_a_source_that_has_grown_since_the_report(disks):
    one, _ = disks
    choice = recover.choose(sources.read_sources([one.path]), None, 0)
    one.write([NoOpRecord()])
    with pytest.raises(SourceChanged, match="ends at 9@3 now, and ended at 8@3"):
        _create(choice)


def test_the_source_must_be_among_the_given_directories(disks):
    one, other = disks
    with pytest.raises(WrongUsage, match="not an argument"):
        recover.choose(sources.read_sources([one.path]), other.path, 0)


def test_a_damaged_directory_is_reported_and_not_chosen(disks):
    one, other = disks
    (one.path / "quorum-state").write_text("{}")
    content = bytearray(one.segment.read_bytes())
    content[60] ^= 0x40
    one.segment.write_bytes(content)
    shown = sources.read_sources([one.path, other.path])

    assert [each.is_complete for each in shown] == [False, True]
    assert sources.most_up_to_date(shown).directory == other.path


def test_recover_refuses_while_a_controller_is_running(disks):
    one, other = disks
    lock = DirectoryLock.take(RealFiles(), other.path)
    try:
        with pytest.raises(Refused, match="A controller is using"):
            sources.check_all_stopped(sources.read_sources([one.path, other.path]))
    finally:
        lock.release()
    sources.check_all_stopped(sources.read_sources([one.path, other.path]))


def _recover(disk, *others, into=None):
    shown = sources.read_sources([disk.path, *(other.path for other in others)])
    choice = recover.choose(shown, disk.path, 0)
    return choice, _create(choice, into)


def _create(choice, into=None, seed=2):
    beginning = plan_initial_metadata(choice, None, now_ms=0)
    voter = recovered_controller.checked_voter(recovered_controller.new_voter(choice, None), beginning, into)
    return recovered_controller.recover(choice, beginning, voter, into, random.Random(seed))


def test_the_recovered_directory_is_a_single_voter_quorum(disks):
    one, other = disks
    before = {path.name: path.read_bytes() for path in one.path.iterdir() if path.name != ".lock"}
    image = LogFiles.at(one.path).image()
    choice, done = _recover(one, other)

    kept = {path.name: path.read_bytes() for path in done.aside.iterdir() if path.name != ".lock"}
    assert kept == before, "the old directory is as it was, under another name"
    verify_directory(done.directory)
    info = describe_directory(done.directory)
    voters = info.voters
    assert voters.ids == (1,)
    assert voters.key(NodeId(1)).directory_id == info.meta.directory_id
    assert info.meta.directory_id != choice.info.meta.directory_id, (
        "an old copy must not pass for the new voter"
    )
    assert info.meta.recovery_id == done.record.recovery_id
    assert (info.election.epoch, info.election.leader_id) == (choice.epoch, None)
    assert info.log.end == OffsetAndEpoch(Offset(8 + OFFSETS_SKIPPED), choice.epoch)
    assert info.log.start == info.log.end.offset, "no broker is served an older state"
    after = LogFiles.at(done.directory).image()
    assert after.recoveries == (done.record,)
    assert attrs.evolve(after, recoveries=(), recovery_state=None).same_metadata(image)
    assert done.record.digest == digest(image)
    assert len(done.record.shown) == 2


def test_recover_into_a_new_directory_leaves_the_source_in_place(disks, tmp_path):
    one, _ = disks
    _, done = _recover(one, into=tmp_path / "new")

    assert done.aside is None
    assert describe_directory(one.path).meta.recovery_id is None
    with pytest.raises(AlreadyFormatted, match="The directory is not empty") as raised:
        _recover(one, into=tmp_path / "new")
    assert "generate new directory ids" in str(raised.value)


def test_recover_refuses_to_rename_a_mount_point(disks, monkeypatch):
    one, _ = disks
    before = sorted(one.path.parent.iterdir())
    monkeypatch.setattr(pathlib.Path, "is_mount", lambda path: path == one.path)

    with pytest.raises(Refused, match="--into"):
        _recover(one)
    assert sorted(one.path.parent.iterdir()) == before


def test_recover_drops_an_open_transaction(disks):
    one, _ = disks
    one.write([BeginTransactionRecord(name="half")])
    one.write([topic("never")])
    _, done = _recover(one)
    image = LogFiles.at(done.directory).image()

    assert image.recoveries == (done.record,)
    assert "never" not in set(image.topics.names())


def test_a_second_recovery_records_the_id_of_the_first(disks):
    one, _ = disks
    _, first = _recover(one)
    again = recover.choose(sources.read_sources([one.path]), None, 0)
    second = _create(again, seed=3)

    assert second.record.previous_recovery_id == first.record.recovery_id
    assert second.record.epoch == first.record.epoch + EPOCHS_SKIPPED


def test_discard_copy_empties_the_log_and_keeps_the_election_state(disks):
    one, _ = disks
    with one.opened() as log:
        one.snapshot(log, 6, [topic("a")])
    recovery_id = describe_directory(one.path).meta.directory_id
    discard_copy(one.path, recovery_id)
    opened = open_directory(one.path, node_id=NodeId(1), is_controller=True)
    summary = opened.log.summary()
    opened.close()

    assert opened.meta.recovery_id == recovery_id
    assert (summary.end.offset, summary.snapshots, summary.control) == (0, (), ())
    assert opened.election.epoch == 3, "the election state is kept"


def test_an_export_has_every_record_and_ends_with_the_digest(disks):
    one, _ = disks
    lines = list(exported(one.path, describe_directory(one.path)))

    assert [lines[0]["kind"], lines[-1]["kind"]] == ["directory", "end"]
    assert [line["offset"] for line in lines[1:-1]] == list(range(8))
    assert lines[-1]["records"] == 8
    assert lines[-1]["image_digest"] == digest(LogFiles.at(one.path).image()).hex()


def test_an_export_begins_with_the_newest_snapshot(disks):
    one, _ = disks
    records = [record for batch in LogFiles.at(one.path).batches() for record in batch.records()]
    with one.opened() as log:
        one.snapshot(log, 6, [record for record in records[1:6] if not isinstance(record, NoOpRecord)])
    lines = list(exported(one.path, describe_directory(one.path)))

    assert [line["kind"] for line in lines[1:-1]] == ["snapshot"] * 6 + ["record"] * 2
    assert lines[-1]["image_digest"] == digest(LogFiles.at(one.path).image()).hex()


# --- backups


@pytest.fixture
def backup(disks, tmp_path):
    one, _ = disks
    path = tmp_path / "backup"
    return path, write_backup(path, CLUSTER, LogFiles.at(one.path).image(), None)


def _restore(found, directory, node_id=1, epoch_above=0, **wanted):
    given = {
        "endpoint": Endpoint("CONTROLLER", "localhost", 9090 + node_id),
        "initial": (),
        "cluster_id": None,
        "rng": random.Random(node_id),
    }
    return restore.restore(
        found,
        plan_initial_metadata(recover.choice_of_backup(directory, found, epoch_above), None, now_ms=0),
        directory=directory,
        node_id=NodeId(node_id),
        **(given | wanted),
    )


def test_a_backup_has_the_same_metadata_and_is_never_overwritten(backup, disks):
    path, saved = backup

    assert read_backup(path) == saved
    assert saved.image.same_metadata(LogFiles.at(disks[0].path).image())
    with pytest.raises(Refused, match="already exists"):
        write_backup(path, "x", saved.image, None)


@pytest.mark.parametrize("place", [-1, -200, 30, 300])
def test_a_backup_with_a_changed_byte_is_invalid(backup, place):
    path, _ = backup
    content = bytearray(path.read_bytes())
    content[place] ^= 0x01
    path.write_bytes(content)
    with pytest.raises(Refused, match="The backup is invalid"):
        read_backup(path)


def test_a_truncated_backup_is_invalid(backup):
    path, _ = backup
    path.write_bytes(path.read_bytes()[:-10])
    with pytest.raises(Refused, match="SHA-256"):
        read_backup(path)


def test_no_beginning_of_a_backup_is_valid(backup):
    """An interrupted copy can end at any byte, also between two batches."""
    path, _ = backup
    for size in reversed(range(path.stat().st_size)):
        os.truncate(path, size)
        with pytest.raises(Refused, match="The backup is invalid"):
            read_backup(path)


def test_a_restored_log_starts_far_above_the_backups_offset_and_epoch(backup, tmp_path):
    _, saved = backup
    done = _restore(saved, tmp_path / "restored", epoch_above=40)
    verify_directory(done.directory)
    info = describe_directory(done.directory)

    assert done.snapshot_id.offset == saved.snapshot_id.offset + OFFSETS_SKIPPED
    assert done.snapshot_id.epoch == 40 + EPOCHS_SKIPPED
    assert info.log.end == done.snapshot_id
    assert info.voters.ids == (1,)
    image = LogFiles.at(done.directory).image()
    assert image.recoveries == (done.record,)
    assert attrs.evolve(image, recoveries=(), recovery_state=None).same_metadata(saved.image)


def test_several_restored_voters_hold_the_same_bytes(backup, tmp_path):
    _, saved = backup
    ids = [uuid_to_text(describe_directory(path).meta.directory_id) for path in _formatted(tmp_path, 2)]
    initial = [InitialVoter.parse(f"{n + 1}@localhost:{9091 + n}:{text}") for n, text in enumerate(ids)]
    made = [_restore(saved, tmp_path / f"restored-{n}", n, initial=initial) for n in (1, 2)]

    assert made[0].record == made[1].record
    name = f"{made[0].snapshot_id.offset:020}-{made[0].snapshot_id.epoch:010}.checkpoint"
    first, second = ((tmp_path / f"restored-{n}" / name).read_bytes() for n in (1, 2))
    assert first == second
    assert describe_directory(made[1].directory).voters.ids == (1, 2)


def _formatted(tmp_path, count):
    for n in range(count):
        path = tmp_path / f"ids-{n}"
        plan = FormatPlan(
            directory=path,
            cluster_id=CLUSTER,
            node_id=NodeId(n),
            listener="CONTROLLER",
            is_controller=True,
            quorum=Quorum.NONE,
        )
        format_directory(plan, random.Random(n))
        yield path


# --- the output of the commands


@pytest.fixture
def output_of(tmp_path, monkeypatch):
    def run(*words):
        ran = quorate(*words, cwd=tmp_path)
        text = f"exit code {ran.code}\n{ran.out}{ran.err}".replace(str(tmp_path), "DIR")
        text = re.sub(r"[0-9a-f]{66}", "DIGEST", text)
        return re.sub(r"(recovered-|before-|[Rr]ecovery id )[\w-]{22}", r"\1ID", text)

    return run


def test_recover_dry_run_prints_its_golden_report(disks, output_of, tmp_path):
    _broker(disks[1], tmp_path / "broker")
    check_golden("recover-report", output_of("storage", "recover", "one", "other", "broker", "--dry-run"))


def test_recover_prints_the_result_and_the_next_steps(disks, output_of):
    check_golden("recover-done", output_of("storage", "recover", "one", "--yes"))


def test_recover_warns_of_a_path_that_does_not_exist(disks, output_of):
    printed = output_of("storage", "recover", "one", "ohter", "--dry-run")

    assert printed.count("warning: DIR/ohter does not exist") == printed.count("warning:") == 1


def test_recover_without_confirmation_changes_nothing(disks, output_of, tmp_path):
    check_golden("error-recover-unasked", output_of("storage", "recover", "one"))
    assert [path.name for path in tmp_path.iterdir() if "before" in path.name] == []


def test_recover_refuses_an_empty_directory_and_a_source_that_was_not_given(output_of, tmp_path, disks):
    shutil.rmtree(tmp_path / "other")
    (tmp_path / "empty").mkdir()
    check_golden("error-recover-nothing", output_of("storage", "recover", "empty"))
    check_golden(
        "error-recover-not-shown", output_of("storage", "recover", "one", "--from", "empty", "--yes")
    )


@pytest.mark.slow
def test_log_diff_prints_the_divergence_or_that_logs_are_equal(disks, output_of):
    check_golden("log-diff", output_of("log", "diff", "one", "other"))
    check_golden("log-diff-same", output_of("log", "diff", "one", "one"))


def test_log_verify_continues_after_a_damaged_directory(disks, output_of, tmp_path):
    (tmp_path / "other" / "quorum-state").unlink()
    text = output_of("log", "verify", "other", "one")
    assert text.startswith("exit code 1\nother: DAMAGED\n")
    assert "\none: node 1 of cluster" in text
    assert "1 of 2 directories failed verification." in text


def test_recover_and_log_diff_report_the_divergence_as_json(disks, capsys):
    one, other = disks
    assert main(["storage", "recover", str(one.path), str(other.path), "--dry-run", "--output", "json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["comparisons"][0]["part_at"] == {"offset": 6, "epoch": 1}
    assert report["recovery_id"] is None
    check_documented("storage recover", report)
    assert main(["log", "diff", str(one.path), str(other.path), "--output", "json"]) == 10
    assert json.loads(capsys.readouterr().out)["parting"]["diverge"] is True


@pytest.mark.parametrize(
    "kind", [FailureKind.RESET, FailureKind.NOT_KAFKA, FailureKind.AUTHENTICATION_FAILED]
)
def test_recover_refuses_if_an_unidentified_process_listens_at_a_voters_address(kind: FailureKind) -> None:
    """A controller that wants TLS or a login may be alive, and lead."""
    responses = {NodeId(1): Failure(kind=kind, written=False, text="it wants TLS")}

    with pytest.raises(Refused, match="could not be identified") as caught:
        old_voters.check_no_unidentified_process(responses, {NodeId(1): Address("h", 1)})
    assert "it wants TLS" in str(caught.value)
    assert "--command-config" in str(caught.value)


@pytest.mark.parametrize("kind", [FailureKind.REFUSED, FailureKind.UNREACHABLE, FailureKind.TIMED_OUT])
def test_an_unreachable_voter_does_not_stop_a_recovery(kind: FailureKind) -> None:
    responses = {NodeId(1): Failure(kind=kind, written=False, text="nothing listens")}

    old_voters.check_no_unidentified_process(responses, {NodeId(1): Address("h", 1)})
