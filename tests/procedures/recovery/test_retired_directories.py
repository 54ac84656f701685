"""`storage recover`, `join`, `set-aside` and `format` on a host that has tried Quorate and gone back to Kafka."""

import os
import random
import shutil
import uuid

import pytest

from quorate.cli.terminal.node_files import load_controller
from quorate.disks.metadata_logs.retired_logs import set_aside_if_peer_is_lost
from quorate.disks.metadata_logs.set_aside import set_aside_folders
from quorate.disks.metadata_logs.swap_steps import Swap
from quorate.disks.metadata_logs.voter_swap import swap_voter
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import quorum_name, uuid_to_text
from quorate.metadata.records import TopicRecord
from quorate.procedures.recovery.joining import join
from quorate.raft.core.safeguards.recovery_ids import Generation
from quorate.raft.log import segments
from quorate.raft.log.errors import StorageRefused
from quorate.raft.log.identity import read_meta, read_swap_mark
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER, RetiredDirectory
from tests.disks.metadata_logs.crash_states import crash_states, restore
from tests.disks.metadata_logs.swap_rig import ID, Host, assert_refused, contents
from tests.rigs.commands import call_main
from tests.rigs.sizes import size

LOST = "--other-directory-lost"
RECOVERY = uuid.UUID(int=2**100)


@pytest.fixture
def host(tmp_path, monkeypatch):
    small = segments.LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
    monkeypatch.setattr(segments, "LogConfig", lambda: small)
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _: None)
    host = Host(tmp_path)
    host.survivor = shutil.copytree(host.kafka, tmp_path / "survivor")
    host.take_over().checked()
    host.append_in_quorate(TopicRecord(name="trial", topic_id=ID))
    host.swap(HAND_BACK)
    host.records = contents(host.quorate)
    return host


def set_aside(host, *options):
    return call_main("storage", "set-aside", host.config, *options)


def format_anew(host):
    return call_main(
        "storage", "format", host.config, "--cluster-id", host.meta.cluster_id, "--ignore-formatted"
    )


def recover(host, *sources):
    options = ("--config", host.config, "--yes", "--ignore-live-voters", "--accept-message-loss")
    return call_main("storage", "recover", *(sources or [host.survivor]), *options)


def join_recovery(host, cluster_id=None):
    quorum = Generation(quorum_name(cluster_id or host.meta.cluster_id, RECOVERY), 2**30)
    return join(RealFiles(), load_controller(host.config), quorum, random.Random(1))


def assert_is_new_voter(host):
    meta = read_meta(RealFiles(), host.quorate)
    assert meta.recovery_id is not None
    assert meta.directory_id != host.meta.directory_id
    host.open_quorate().close()
    (folder,) = host.disk.glob("quorate*/.set-aside-1")
    assert contents(folder) == host.records
    assert read_swap_mark(folder) is not None


@pytest.mark.parametrize(
    "sources", [["survivor"], ["survivor", "quorate"], ["quorate"], ["kafka", "quorate"]]
)
def test_recover_reuses_the_directory_and_the_newest_log(host, sources):
    ran = recover(host, *(getattr(host, name) for name in sources)).checked()

    assert_is_new_voter(host)
    assert f"an old controller can still start on {host.kafka}" in ran.err
    assert "trial" in call_main("image", "ls", "/topics/byName", "--directory", host.quorate).checked().out
    assert "it is retired" in ran.out
    assert "damaged" not in ran.out
    (chosen,) = [line.split()[-1] for line in ran.out.splitlines() if line.startswith("chosen")]
    assert chosen == str(host.kafka if "kafka" in sources else host.quorate)


def test_join_moves_the_log_aside_only_for_its_own_cluster(host):
    with pytest.raises(Refused, match="another cluster"):
        join_recovery(host, "another")
    assert join_recovery(host).kept == host.quorate / ".set-aside-1"
    assert_is_new_voter(host)


def test_a_lost_disk_is_replaced_only_with_the_option_and_without_the_other_directory(host):
    assert_refused(host, lambda: set_aside(host, LOST), "The other directory is not lost")
    shutil.rmtree(host.kafka)
    for refused in (format_anew, set_aside, lambda host: set_aside(host, "--force")):
        assert_refused(host, lambda refused=refused: refused(host), LOST)

    set_aside(host, LOST).checked()
    assert "no log to set aside" in set_aside(host, LOST).checked().out
    format_anew(host).checked()

    assert read_meta(RealFiles(), host.quorate).directory_id != host.meta.directory_id
    assert [*map(contents, set_aside_folders(host.quorate))] == [host.records]


@pytest.mark.parametrize("is_finished", [True, False])
def test_a_voter_that_has_moved_on_is_not_lost(host, monkeypatch, is_finished):
    third = host.disk / "third"
    if not is_finished:
        monkeypatch.setattr(Swap, "commit", lambda *_: None)
    swap_voter(Swap(TAKE_OVER, host.kafka, third), lambda _: None, dry_run=False)
    assert_refused(host, lambda: set_aside(host, LOST), f"is not lost. where: {third}")

    shutil.rmtree(third)
    set_aside(host, LOST).checked()


def test_a_voter_with_a_new_directory_id_is_not_lost(host):
    meta = host.kafka / "meta.properties"
    meta.write_text(meta.read_text().replace(uuid_to_text(host.meta.directory_id), uuid_to_text(RECOVERY)))
    assert_refused(host, lambda: set_aside(host, LOST), "is not lost")


def test_a_recovered_controller_is_another_voter(host):
    host.swap(TAKE_OVER)
    recover(host, host.quorate).checked()
    assert set_aside_if_peer_is_lost(host.kafka, is_declared_lost=True) == host.kafka / ".set-aside-1"


def test_a_retired_kafka_directory_is_set_aside_like_a_kafka_controllers(host):
    host.swap(TAKE_OVER)
    shutil.rmtree(host.quorate)
    host.config.write_text(f"process.roles=controller\nlog.dirs={host.kafka}\n")
    assert_refused(host, lambda: set_aside(host), LOST)
    for _ in range(2):
        assert "The Kafka controller does not start" in set_aside(host, LOST).checked().out
    assert contents(host.kafka / ".set-aside-1") == host.records


@pytest.mark.slow
@pytest.mark.parametrize("command", [TAKE_OVER, HAND_BACK])
def test_an_unfinished_swap_stays_refused(host, command):
    if command == HAND_BACK:
        host.swap(TAKE_OVER)
    states, _ = crash_states(host.disk, lambda: host.swap(command))
    unfinished = [
        state
        for state in states
        if any(
            b"swap=unfinished" in (content or (b"",))[0]
            for name, content in state.items()
            if name.endswith("ties")
        )
        and b"swap=" in state["quorate/meta.properties"][0]
    ]
    assert len(unfinished) > 5
    for state in (unfinished[0], unfinished[len(unfinished) // 2], unfinished[-1]):
        restore(host.disk, state)
        assert_refused(host, lambda: set_aside(host, LOST), "is not finished")
        assert_refused(host, lambda: recover(host), "is not finished")
        with pytest.raises(RetiredDirectory, match="is not finished"):
            join_recovery(host)


@pytest.mark.slow
def test_an_interrupted_set_aside_can_be_repeated_and_nothing_starts_meanwhile(host):
    shutil.rmtree(host.kafka)
    states, _ = crash_states(
        host.disk, lambda: set_aside_if_peer_is_lost(host.quorate, is_declared_lost=True)
    )
    assert len(states) > 8
    for state in states:
        restore(host.disk, state)
        with pytest.raises(StorageRefused):
            host.open_quorate()
        if not set_aside_folders(host.quorate):
            assert format_anew(host).code != 0
            assert LOST in set_aside(host).err
        set_aside(host, LOST).checked()
        assert [*map(contents, set_aside_folders(host.quorate))] == [host.records]
        format_anew(host).checked()


@pytest.mark.slow
@pytest.mark.parametrize(
    "action", [lambda host: recover(host).checked(), join_recovery], ids=["recover", "join"]
)
def test_an_interrupted_recovery_can_be_repeated(host, action):
    shutil.rmtree(host.kafka)
    states, _ = crash_states(host.disk, lambda: action(host))
    for state in states[:: size(4, full=1)]:
        restore(host.disk, state)
        action(host)
        assert_is_new_voter(host)
        if action is not join_recovery:
            assert "trial" in call_main("image", "ls", "/topics/byName", "--directory", host.quorate).out
