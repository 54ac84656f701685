"""`storage take-over` and `hand-back`, interrupted after every file operation, with and without loss of power."""

import contextlib
import os
import random
import shutil

import pytest

from quorate.metadata.files import RealFiles
from quorate.raft.core.election_state import ElectionState
from quorate.raft.log import segments
from quorate.raft.log.directory import FormatPlan, Quorum, format_directory
from quorate.raft.log.identity import read_swap_mark
from quorate.raft.log.quorum_state_file import QuorumStateFile
from quorate.raft.log.retired import HAND_BACK, TAKE_OVER, RetiredDirectory
from tests.disks.metadata_logs.crash_states import crash_states, restore
from tests.disks.metadata_logs.swap_rig import DYNAMIC, Host, contents, vote_in

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def cheap_disk(monkeypatch):
    """Flushes are only recorded, and little space is preallocated."""
    small = segments.LogConfig(preallocate_bytes=4096, reserve_bytes=4096)
    monkeypatch.setattr(segments, "LogConfig", lambda: small)
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _: None)


def has_identity(directory):
    path = directory / "meta.properties"
    return path.exists() and "version=1" in path.read_text().splitlines()


def assert_format_is_refused(host):
    plan = FormatPlan(
        directory=host.quorate,
        cluster_id=host.meta.cluster_id,
        node_id=host.meta.node_id,
        listener="CONTROLLER",
        is_controller=True,
        quorum=Quorum.NONE,
        ignore_formatted=True,
    )
    for action in (lambda: format_directory(plan, random.Random(0)), host.open_quorate):
        with pytest.raises(RetiredDirectory):
            action()


@pytest.mark.parametrize("is_target_retired", [False, True], ids=["new target", "retired target"])
@pytest.mark.parametrize("command", [TAKE_OVER, HAND_BACK])
def test_at_most_one_directory_starts_and_a_repetition_finishes(tmp_path, command, is_target_retired):
    host = Host(tmp_path, DYNAMIC)
    host.set_kafka_vote(leaderEpoch=9, leaderId=-1, votedId=2)
    records, first_vote = contents(host.kafka), vote_in(host, host.kafka)
    source, target = (host.kafka, host.quorate) if command == TAKE_OVER else (host.quorate, host.kafka)
    host.swap(TAKE_OVER)
    if command == TAKE_OVER:
        host.swap(HAND_BACK)
    if not is_target_retired:
        shutil.rmtree(target)

    states, flushed = crash_states(host.disk, lambda: host.swap(command))

    assert len(states) > 40
    restore(host.disk, flushed)
    assert has_identity(target)
    for state in states:
        restore(host.disk, state)
        vote = first_vote
        assert not (has_identity(source) and has_identity(target))
        if not (target / "meta.properties").exists():
            assert has_identity(source)
            assert not is_target_retired
            assert not any(target.rglob("0*"))
        if read_swap_mark(host.quorate) is not None:
            assert_format_is_refused(host)
        if vote_in(host, source) is not None:
            assert vote_in(host, target) is None
            assert not has_identity(target)
            vote = ElectionState(10, None, first_vote.voted)  # that process votes again
            if command == TAKE_OVER:
                host.set_kafka_vote(leaderEpoch=10)
            else:
                QuorumStateFile(RealFiles(), source).write(vote)

        host.swap(command)

        assert (has_identity(target), vote_in(host, target)) == (True, vote)
        assert not has_identity(source)
        assert (source / ".lock").is_dir()
        logs = [source, target, *target.glob(".retired-*")]
        assert [*map(contents, logs)] == [records] * (2 + is_target_retired)


def test_a_repetition_with_another_target_never_yields_two_voters(tmp_path):
    host = Host(tmp_path, DYNAMIC)
    first, second = host.quorate, host.disk / "other"
    winners = set()
    states, _ = crash_states(host.disk, lambda: host.swap(TAKE_OVER))
    for state in states[-25:]:
        restore(host.disk, state)
        for host.quorate in (second, first):
            with contextlib.suppress(RetiredDirectory):
                host.swap(TAKE_OVER)
        (winner,) = filter(has_identity, host.disk.iterdir())
        winners.add(winner)
    assert winners == {first, second}
