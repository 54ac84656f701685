"""`storage set-aside` and `storage join`: repeated, interrupted, too early, and on the wrong node."""

import itertools
import random
import uuid

import pytest

from quorate.cli.terminal.node_files import load_controller
from quorate.disks.metadata_logs.kraft_log import read_election
from quorate.disks.metadata_logs.set_aside import (
    current_or_set_aside_log,
    set_aside,
    set_aside_folders,
    set_aside_for_kafka_broker,
)
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles
from quorate.metadata.ids import quorum_name
from quorate.procedures.recovery.joining import join
from quorate.raft.core.safeguards.recovery_ids import Generation
from quorate.raft.log.errors import HalfSetAside
from quorate.raft.log.identity import DirectoryLock, read_meta
from tests.cli.commands.documented_json import check_documented
from tests.procedures.offline_migration.hosts import CLUSTER, FIRST
from tests.rigs.commands import call_main

LOG = "__cluster_metadata-0"
RECOVERY = uuid.UUID(int=2**100)


class Killed(BaseException):
    pass


class KilledFiles(RealFiles):
    def __init__(self, renames):
        super().__init__()
        self._left = renames

    def rename(self, source, target):
        if self._left == 0:
            raise Killed
        self._left -= 1
        super().rename(source, target)


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.glob("[!.]*") if path.is_file()}


def metadata_log(site, broker=1):
    site.format_broker(broker)
    log = site.store(broker, LOG, end=5, epoch=3)
    (log / "quorum-state").write_text('{"leaderId":7,"leaderEpoch":3}')
    return log


def restored(site):
    site.restore()
    return site.directory.with_suffix(".properties")


def test_kafkas_broker_keeps_its_messages_and_gets_the_new_epoch(site):
    log, replica = metadata_log(site), site.store(1, "orders-0")
    before, words = contents(log), ("storage", "set-aside", site.broker_config(1))

    assert "needs --epoch" in site.run(*words, code=2)["what"]
    first, again = site.run(*words, "--epoch", 9999), site.run(*words, "--epoch", 1003)

    check_documented("storage set-aside", first)
    assert (first["moved_to"], again["moved_to"]) == ([str(current_or_set_aside_log(log.parent))], [])
    assert contents(current_or_set_aside_log(log.parent) / LOG) == before
    assert contents(current_or_set_aside_log(log.parent)) == contents(log.parent)
    assert (list(contents(log)), read_election(log)[0].epoch) == (["quorum-state"], 1003)
    assert (replica / FIRST).exists()


def test_a_second_log_gets_a_folder_of_its_own(site):
    for _ in range(2):
        directory = metadata_log(site).parent
        assert current_or_set_aside_log(directory) == directory
        set_aside_for_kafka_broker(RealFiles(), directory, 1003)

    assert [one.name for one in set_aside_folders(directory)] == [".set-aside-1", ".set-aside-2"]
    assert current_or_set_aside_log(directory).name == ".set-aside-2"


def test_an_interrupted_run_leaves_kafkas_broker_whole_or_unable_to_start(site):
    for renames in itertools.count():
        log = metadata_log(site, 10 + renames)
        before = contents(log)
        try:
            set_aside_for_kafka_broker(KilledFiles(renames), log.parent, 1003)
            break
        except Killed:
            assert contents(log).items() >= before.items() or read_election(log)[0] is None
        set_aside_for_kafka_broker(RealFiles(), log.parent, 1003)
        assert [contents(one / LOG) for one in set_aside_folders(log.parent)] == [before]
        assert read_election(log)[0].epoch == 1003
    assert renames > len(before)


def test_an_interrupted_run_blocks_the_controller_until_it_is_repeated(site):
    for renames in itertools.count():
        config = restored(site)
        before = contents(site.directory)
        try:
            set_aside(KilledFiles(renames), site.directory)
            break
        except Killed:
            refused = site.run("storage", "format", config, "-t", CLUSTER, "--standalone", code=1)
        assert "half set aside" in refused["what"]
        with pytest.raises(HalfSetAside):
            current_or_set_aside_log(site.directory)
        site.run("storage", "set-aside", config)
        assert (contents(site.directory), contents(current_or_set_aside_log(site.directory))) == ({}, before)
    assert renames > len(before)


def test_set_aside_refuses_running_nodes(site):
    config, log = restored(site), metadata_log(site)

    with DirectoryLock.held(RealFiles(), site.directory), DirectoryLock.held(RealFiles(), log.parent):
        for words in ((config, "--force"), (site.broker_config(1), "--epoch", 1003)):
            assert site.run("storage", "set-aside", *words, code=1)["what"] == "The node is running."


def test_the_result_of_a_recovery_needs_force_and_foreign_files_stay(site):
    config = restored(site)
    (site.directory / "node.pem").write_text("key")

    assert "only voter" in site.run("storage", "set-aside", config, code=1)["what"]
    site.run("storage", "set-aside", config, "--force")

    assert list(contents(site.directory)) == ["node.pem"]
    assert site.run("storage", "set-aside", config)["moved_to"] == []


@pytest.mark.parametrize("roles", ["broker,controller", "controller"])
def test_set_aside_refuses_a_voter_of_kafka_that_has_partitions(site, roles):
    log = metadata_log(site)
    site.store(1, "orders-0")
    site.format_broker(1, f"process.roles={roles}")

    site.run("storage", "set-aside", site.broker_config(1), code=1)

    assert (log / FIRST).exists()


def test_recover_does_not_list_an_empty_directory_as_a_broker(site):
    empty = site.root / "empty"
    empty.mkdir()

    ran = call_main("storage", "recover", site.copied_log(1), empty, "--dry-run")

    assert f" - - - - - {empty} " in " ".join(ran.out.split()), ran.transcript


def test_kafkas_controller_is_left_unformatted(site):
    directory = metadata_log(site).parent
    site.format_broker(1, "process.roles=controller")

    for _ in range(2):
        site.run("storage", "set-aside", site.broker_config(1))

    assert list(directory.glob("[!.]*")) == []
    assert (current_or_set_aside_log(directory) / LOG / FIRST).exists()


def test_an_interrupted_join_can_be_repeated(site):
    quorum = Generation(quorum_name(CLUSTER, RECOVERY), 2**30)
    for renames in itertools.count():
        config = load_controller(restored(site))
        before = contents(site.directory)
        try:
            join(KilledFiles(renames), config, quorum, random.Random(1))
            break
        except Killed:
            join(RealFiles(), config, quorum, random.Random(1))
        assert read_meta(RealFiles(), site.directory).recovery_id == RECOVERY
        assert (site.directory / "joins").exists()
        assert contents(current_or_set_aside_log(site.directory)) == before
    assert renames > len(before)


@pytest.mark.parametrize(("cluster", "epoch"), [("another", 2**30), (CLUSTER, 1)])
def test_join_keeps_the_log_of_another_cluster_or_a_later_recovery(site, cluster, epoch):
    config = load_controller(restored(site))

    with pytest.raises(Refused):
        join(RealFiles(), config, Generation(quorum_name(cluster, RECOVERY), epoch), random.Random(1))

    assert set_aside_folders(site.directory) == []
