"""`storage take-over` and `hand-back` on directories that Kafka has written."""

import errno
import json
import os
import shutil
import subprocess
import sys
import uuid
from contextlib import closing

import attrs
import pytest

from quorate.disks.metadata_logs import kraft_import, kraft_log
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.disks.metadata_logs.swap_steps import Swap
from quorate.disks.metadata_logs.voter_swap import swap_voter
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import uuid_to_text
from quorate.metadata.records import (
    BeginTransactionRecord,
    FeatureLevelRecord,
    FeatureRange,
    KRaftVersionRecord,
    PartitionRecord,
    TopicRecord,
    Voter,
    VotersRecord,
)
from quorate.metadata.records.control import KRAFT_VERSIONS
from quorate.metadata.records.features import LIGHTWEIGHT, kafka_levels
from quorate.procedures.recovery.recover import choose
from quorate.procedures.recovery.recovery_text import loss_warnings
from quorate.procedures.recovery.sources import read_sources
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.retired import TAKE_OVER
from tests.cli.commands.documented_json import check_documented
from tests.disks.metadata_logs.crash_states import read_tree
from tests.disks.metadata_logs.swap_rig import (
    DYNAMIC,
    ID,
    STATIC,
    Host,
    append_in_kafka,
    assert_refused,
    broker,
    contents,
)
from tests.rigs.commands import call_main


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("role", ["leader", "candidate", "follower"])
@pytest.mark.parametrize("recording", [STATIC, "log-4.3.1", DYNAMIC])
def test_a_round_trip_keeps_the_log_the_vote_and_the_identity(tmp_path, recording, role):
    host = Host(tmp_path, recording)
    own = host.meta.node_id
    leader, voted = {"leader": (own, own), "candidate": (-1, own), "follower": (3002, 3003)}[role]
    host.set_kafka_vote(leaderEpoch=9, leaderId=leader, votedId=voted)
    if recording == DYNAMIC:
        host.set_kafka_vote(votedDirectoryId=uuid_to_text(ID))
    records, vote, info = contents(host.kafka), host.kafka_vote(), kraft_log.describe(host.partition)

    host.take_over().checked()
    with closing(host.open_quorate()) as opened:
        assert (opened.election, opened.election.was_voter, opened.election.origin) == (
            info.election,
            True,
            None,
        )
        assert opened.meta.static_voters == (() if recording == DYNAMIC else (3001, 3002, 3003))
    host.hand_back("--offline").checked()

    assert contents(host.kafka) == contents(host.quorate) == records
    assert (host.kafka_vote(), kraft_log.read_identity(host.kafka)) == (vote, host.meta)


def test_round_trips_with_nested_directories_keep_and_name_every_old_log(host):
    host.quorate = host.kafka / "quorate-3001"
    for number in range(2):
        taken = json.loads(host.take_over("--output", "json").checked().out)
        host.append_in_quorate(TopicRecord(name=f"new-{number}", topic_id=uuid.UUID(int=500 + number)))
        handed = json.loads(host.hand_back("--output", "json").checked().out)

    check_documented("storage take-over", taken)
    check_documented("storage hand-back", handed)
    logs = [*taken["old_logs"], *handed["old_logs"], host.kafka]
    assert [LogFiles.at(host.disk / log).image().offset for log in logs] == [305, 304, 305, 306]
    assert "finished already" in host.hand_back().checked().out


def test_a_torn_tail_is_dropped_and_a_transaction_stays_open(host):
    append_in_kafka(host, BeginTransactionRecord(), TopicRecord(name="open", topic_id=ID))
    append_in_kafka(host, TopicRecord(name="torn", topic_id=ID), cut=-3)

    assert "307@4" in host.take_over().checked().out
    assert "307@4" in host.hand_back().checked().out
    assert LogFiles.at(host.kafka).built().transaction_open


def test_a_diverged_log_behind_a_fetched_snapshot_is_dropped(host):
    snapshot = next(host.partition.glob("*.checkpoint"))
    snapshot.rename(snapshot.with_name(f"{255:020}-{5:010}.checkpoint"))
    host.set_kafka_vote(leaderEpoch=5)

    assert "255@5" in host.take_over().checked().out
    assert "255@5" in host.hand_back().checked().out


@pytest.mark.parametrize("is_listed", [True, False])
def test_after_an_upgrade_of_kraft_version_the_log_names_the_voters(host, is_listed):
    directory_id = host.meta.directory_id if is_listed else ID
    voter = Voter(
        voter_id=3001, voter_directory_id=directory_id, endpoints=(), kraft_version_feature=KRAFT_VERSIONS
    )
    append_in_kafka(
        host, KRaftVersionRecord(k_raft_version=1), VotersRecord(voters=(voter,)), is_control=True
    )
    if not is_listed:
        assert_refused(host, host.take_over, "not that of a voter")
        return
    host.take_over().checked()
    assert_refused(host, lambda: host.hand_back("--config", host.config, "--timeout", "0.1"), "--offline")
    assert "no leader has admitted" in host.hand_back("--offline").checked().err
    assert host.kafka_vote()["data_version"] == 1


TAKE_OVER_MISTAKES = {
    "lists other voters": lambda host: host.set_kafka_vote(currentVoters=[{"voterId": 3001}]),
    "not that of a voter": lambda host: host.set_kafka_vote(currentVoters=[{"voterId": 3002}]),
    "older than the log": lambda host: host.set_kafka_vote(leaderEpoch=3),
    "vote of this controller is unknown": lambda host: (host.partition / "quorum-state").unlink(),
    "belongs to node 3001": lambda host: host.settings.update({"node.id": "3002"}),
    "belongs to cluster": lambda host: host.settings.update({"cluster.id": uuid_to_text(ID)}),
    "combined mode": lambda host: append_in_kafka(host, broker(3001)),
    "x.version": lambda host: append_in_kafka(host, FeatureLevelRecord(name="x.version", feature_level=1)),
    "it has no __cluster_metadata-0": lambda host: shutil.rmtree(host.partition),
    "is damaged": lambda host: os.truncate(next(host.partition.glob("*.checkpoint")), 500),
    "it is the source": lambda host: setattr(host, "quorate", host.partition / ".."),
    "--write-from": lambda host: setattr(host, "quorate", host.kafka),
    "--config of the same controller": lambda host: host.settings.update({"node.id": "3003"}),
    "it is formatted": lambda host: shutil.copytree(host.kafka, host.quorate),
    "it holds notes": lambda host: (host.quorate / "notes").mkdir(parents=True),
}


@pytest.mark.parametrize("text", TAKE_OVER_MISTAKES)
def test_take_over_refuses_a_mistake_and_changes_nothing(host, text):
    TAKE_OVER_MISTAKES[text](host)
    assert_refused(host, host.take_over, text)


def test_take_over_without_a_leader_names_the_offline_option(host):
    assert_refused(host, lambda: host.take_over("--timeout", "0.1", offline=False), "add --offline")


def test_only_a_dry_run_works_while_the_controller_runs(host):
    for run, source in ((host.take_over, host.kafka), (host.hand_back, host.quorate)):
        with DirectoryLock.held(RealFiles(), source):
            assert "A process is using" in run().err
            before = read_tree(host.disk)
            assert "Would move" in run("--dry-run").checked().out
            assert read_tree(host.disk) == before
        run().checked()


def test_a_dry_run_of_hand_back_needs_space_for_the_converted_log(host, monkeypatch, tmp_path):
    twin = Host(tmp_path / "twin")
    for voter in (host, twin):
        voter.swap(TAKE_OVER)
    twin.hand_back().checked()
    (snapshot,), (segment,) = twin.partition.glob("*.checkpoint"), twin.partition.glob("*.log")
    needed = snapshot.stat().st_size + segment.stat().st_size + 2**20

    monkeypatch.setattr(RealFiles, "free_bytes", lambda *_: needed)
    host.hand_back("--dry-run").checked()
    monkeypatch.setattr(RealFiles, "free_bytes", lambda *_: needed - 1)
    assert_refused(host, lambda: host.hand_back("--dry-run"), "it needs 2 MiB, and 1 MiB are free")
    host.hand_back().checked()


def test_a_dry_run_of_hand_back_accepts_a_target_that_does_not_exist_yet(host):
    host.swap(TAKE_OVER)
    host.kafka = host.disk / "new" / "kafka"

    assert "Would move" in host.hand_back("--dry-run").checked().out
    assert not host.kafka.parent.exists()


def test_kafkas_lock_is_held_even_after_a_reader_has_closed_the_file(host):
    def try_to_lock(_):
        kraft_log.running_on(host.kafka)
        program = "import fcntl; fcntl.lockf(open('.lock', 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
        ran = subprocess.run(
            [sys.executable, "-Sc", program], cwd=host.kafka, capture_output=True, check=False
        )
        assert b"BlockingIOError" in ran.stderr

    swap_voter(Swap(TAKE_OVER, host.kafka, host.quorate), try_to_lock, dry_run=False)


def test_a_full_disk_leaves_the_source_usable_and_frees_the_copy(host, monkeypatch):
    def fail(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as patch:
        patch.setattr(kraft_import, "write_log", fail)
        assert "take-over failed: No space" in host.take_over().err
    assert kraft_log.describe(host.partition).election is not None
    assert not any(host.quorate.glob("0*"))
    assert_refused(host, host.hand_back, "take-over of this voter is not finished")
    host.take_over().checked()


def test_a_format_during_the_copy_leaves_the_source_usable(host, monkeypatch):
    write_log = kraft_import.write_log

    def format_meanwhile(*args):
        shutil.copy(host.kafka / "meta.properties", host.quorate)
        return write_log(*args)

    monkeypatch.setattr(kraft_import, "write_log", format_meanwhile)
    assert "formatted during the copy" in host.take_over().err
    assert kraft_log.describe(host.partition).election is not None
    assert (host.quorate / ".lock").is_dir()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_root_gives_all_new_files_to_the_owner_of_the_source(host):
    for path in host.disk.rglob("*"):
        os.chown(path, 1234, 1235)
    host.take_over().checked()
    host.hand_back().checked()
    assert {(path.stat().st_uid, path.stat().st_gid) for path in host.disk.rglob("*")} == {(1234, 1235)}


def test_hand_back_refuses_a_voter_that_has_lost_its_log(host):
    host.take_over().checked()
    with closing(host.open_quorate()) as opened:
        opened.elections.write(attrs.evolve(opened.election, has_lost_log=True))
    assert_refused(host, host.hand_back, "has not caught up")


def test_hand_back_refuses_the_retired_directory_of_another_voter(host, tmp_path):
    other = Host(tmp_path / "other", DYNAMIC)
    other.take_over().checked()
    host.take_over().checked()
    host.kafka = other.kafka
    assert_refused(other, host.hand_back, f"belongs to node {other.meta.node_id} ")


def test_another_voters_live_directory_is_named_as_such(host, tmp_path):
    other = Host(tmp_path / "other", DYNAMIC)
    host.swap(TAKE_OVER)
    host.kafka = other.kafka
    assert_refused(other, host.hand_back, f"belongs to node {other.meta.node_id} ")
    other.quorate = host.quorate
    assert_refused(host, other.take_over, "belongs to node 3001 ")


@pytest.mark.parametrize("name", ["kafka", "mistyped"])
def test_hand_back_points_out_a_new_directory(host, name):
    host.swap(TAKE_OVER)
    host.kafka = host.disk / name
    assert ("is new to it" in host.hand_back().checked().out) == (name == "mistyped")


def test_hand_back_refuses_lightweight_brokers(host):
    host.take_over().checked()
    host.append_in_quorate(
        broker(9, FeatureRange(name=LIGHTWEIGHT, min_supported_version=1, max_supported_version=1))
    )
    assert_refused(host, host.hand_back, "broker 9 is lightweight")


@pytest.mark.parametrize(
    ("name", "levels"), [("metadata.version", [22]), ("metadata.version", [22, 21]), ("group.version", [1])]
)
def test_hand_back_refuses_levels_that_the_kafka_release_cannot_replay(host, name, levels):
    host.take_over().checked()
    host.append_in_quorate(*(FeatureLevelRecord(name=name, feature_level=level) for level in levels))
    assert_refused(host, host.hand_back, f"the log has {name} {levels[0]}")
    host.hand_back("--kafka-release", "4.0.1").checked()


@pytest.mark.parametrize("recording", [STATIC, "log-4.3.1", DYNAMIC])
def test_the_levels_of_a_release_are_those_that_its_controllers_register(tmp_path, recording):
    host = Host(tmp_path, recording)
    features = LogFiles.at(host.kafka).image().cluster.registered_controllers[host.meta.node_id].features
    levels = {name: supported.max_supported_version for name, supported in features.items()}
    assert kafka_levels(levels["metadata.version"]) == levels


def test_an_offline_hand_back_refuses_a_fenced_leader(tmp_path):
    host = Host(tmp_path, DYNAMIC)
    host.take_over().checked()
    partition = PartitionRecord(
        partition_id=0, topic_id=ID, replicas=(9,), isr=(9,), leader=9, leader_epoch=0, partition_epoch=0
    )
    host.append_in_quorate(broker(9), TopicRecord(name="half", topic_id=ID), partition)
    assert_refused(host, lambda: host.hand_back("--offline"), "broker 9 are only partly updated")


@pytest.mark.parametrize("side", ["kafka", "quorate"])
def test_commands_explain_a_retired_directory(host, tmp_path, side):
    host.take_over().checked()
    if side == "quorate":
        host.hand_back().checked()
    directory, config = getattr(host, side), host.config
    config.write_text(config.read_text().replace(str(host.quorate), str(directory)))
    for line in (
        f"storage info {directory}",
        f"log verify {directory}",
        f"storage format {config} --cluster-id {host.meta.cluster_id} --no-initial-controllers --ignore-formatted",
        f"storage import-kraft {directory} --config {config}",
        f"storage export-kraft {directory} --into {tmp_path}/new --node-id 1 --static 1",
        f"storage set-aside {config}",
        f"storage forget-successor {config}",
    ):
        assert_refused(host, lambda line=line: call_main(*line.split()), "This directory is retired")
    call_main("log", "dump", directory).checked()


def test_a_recovery_from_a_retired_directory_warns_of_lost_writes(host):
    host.set_kafka_vote(currentVoters=[{"voterId": 3001}])
    host.swap(TAKE_OVER)

    current, retired = (choose(read_sources([path]), None, 0) for path in (host.quorate, host.kafka))

    assert loss_warnings(current) == []
    assert "acknowledged writes may be missing" in loss_warnings(retired)[0]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")
def test_a_take_over_by_a_third_user_names_kafkas_user(tmp_path, monkeypatch):
    host = Host(tmp_path)
    vote = host.partition / "quorum-state"
    os.chown(vote, 1234, 1235)
    monkeypatch.setattr(os, "fchown", lambda *_: None)  # as for any user but root

    assert f"chown -R 1234:1235 {host.quorate} {vote}" in host.take_over().checked().err
