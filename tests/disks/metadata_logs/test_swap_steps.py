"""The steps of a swap on tiny directories, without a log. `test_swap_crashes` has real ones."""

import contextlib
import errno
import os
import shutil
import uuid

import attrs
import pytest

from quorate.disks.metadata_logs.swap_steps import Swap, locked, readable_identity
from quorate.metadata import system
from quorate.metadata.command_errors import Refused
from quorate.metadata.files import RealFiles, replace_file
from quorate.metadata.ownership import Owner
from quorate.raft.log.errors import HalfSetAside
from quorate.raft.log.identity import MetaProperties, read_swap_mark
from quorate.raft.log.retired import HAND_BACK, RETIRED_FORMAT, TAKE_OVER, RetiredDirectory, Stage, SwapMark
from tests.disks.metadata_logs.crash_states import crash_states, read_tree, restore

META = MetaProperties(cluster_id="AbcdefghijklmnopqrstuA", node_id=3, directory_id=uuid.UUID(int=2**100))
KAFKA_META = b"".join(line for line in META.encode().splitlines(True) if not line.startswith(b"quorate"))
LOG, VOTE, SEGMENT = "__cluster_metadata-0", "quorum-state", f"{0:020}.log"
SERVICE, OTHER, ROOT = Owner(1234, 1235), Owner(2234, 2235), Owner(0, 0)
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give files away")


@pytest.fixture(autouse=True)
def no_flushes(monkeypatch):
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, lambda _: None)


@pytest.fixture
def swap(tmp_path):
    swap = Swap(TAKE_OVER, tmp_path / "kafka", tmp_path / "quorate")
    (swap.source / "meta.properties").write_bytes(fill(back(swap)))
    return swap


def back(swap):
    return Swap(HAND_BACK, swap.target, swap.source)


def log_of(swap):
    return swap.target / LOG if swap.command == HAND_BACK else swap.target


def fill(swap):
    RealFiles().make_directory(log_of(swap))
    for name in (SEGMENT, VOTE):
        assert not (log_of(swap) / name).exists()
        replace_file(RealFiles(), log_of(swap) / name, name.encode())
    return KAFKA_META if swap.command == HAND_BACK else META.encode()


def run(swap, write=fill):
    """Runs or finishes a swap, as `swap_voter` does."""
    with swap.keeping_owners(), locked(swap.source):
        if (mark := swap.decided()) is None:
            swap.move(META, 7, lambda: write(swap))
        elif swap.awaits_commit(mark):
            swap.commit(META, mark)


def mark(directory, stage, command=HAND_BACK, meta=META):
    directory.mkdir(exist_ok=True)
    content = (
        attrs.evolve(meta, format=RETIRED_FORMAT).encode() + SwapMark(stage, command, "1", "/x").encode()
    )
    (directory / "meta.properties").write_bytes(content)


def has_vote(swap):
    """Tells whether a process that has already read meta.properties could start on the swap's target."""
    vote = log_of(swap) / VOTE
    return vote.exists() and vote.read_bytes() == VOTE.encode() and not (swap.target / ".lock").is_dir()


def chown_all(directory, owner):
    for path in (directory, *directory.rglob("*")):
        os.chown(path, *owner)


def owners(directory):
    return {Owner.of(path) for path in directory.rglob("*")}


def test_a_retired_source_is_decided_whatever_its_vote_says(swap):
    mark(swap.source, Stage.RETIRED, TAKE_OVER)
    assert swap.decided().id == "1"
    assert not swap.awaits_commit(swap.decided())
    for stage, id in ((Stage.RETIRED, "1"), (Stage.UNFINISHED, "2")):
        mark(swap.target, stage)
        assert not swap.awaits_commit(attrs.evolve(swap.decided(), id=id))
        assert swap.has_partial_copy() == (stage is Stage.UNFINISHED)


@pytest.mark.parametrize(("stage", "command"), [(Stage.UNFINISHED, TAKE_OVER), (Stage.RETIRED, HAND_BACK)])
def test_a_copy_or_the_source_of_the_other_command_is_no_source(swap, stage, command):
    mark(swap.source, stage, command)
    with pytest.raises(RetiredDirectory):
        swap.decided()


def test_the_source_and_kafkas_log_are_no_targets(swap):
    for command, target, text in (
        (TAKE_OVER, swap.source, "--write-from"),
        (HAND_BACK, swap.source, "it is the source\n.*new or empty"),
        (TAKE_OVER, swap.source / LOG / "inside", "reserved for Kafka's log"),
    ):
        with pytest.raises(Refused, match=text):
            Swap(command, swap.source, target).check_target(META)


TARGETS = {
    "belongs to node 4": lambda path: mark(path, Stage.RETIRED, meta=attrs.evolve(META, node_id=4)),
    "of cluster other": lambda path: (path / "meta.properties").write_bytes(
        attrs.evolve(META, cluster_id="other").encode()
    ),
    "belongs to node 5": lambda path: (path / "meta.properties").write_bytes(
        KAFKA_META.replace(b"=3", b"=5")
    ),
    "into /x is still": lambda path: mark(path, Stage.RETIRING),
    "from /x is still": lambda path: mark(
        path, Stage.UNFINISHED, meta=attrs.evolve(META, directory_id=uuid.UUID(int=2**99))
    ),
    "it is formatted": lambda path: (path / "meta.properties").write_bytes(META.encode()),
    "a log is never overwritten": lambda path: (path / ".setting-aside").mkdir(),
    "half set aside": lambda path: (mark(path, Stage.RETIRED), (path / ".setting-aside").mkdir()),
    "it holds notes": lambda path: (path / "notes").touch(),
}


@pytest.mark.parametrize("text", TARGETS)
def test_a_used_target_is_refused_under_its_lock(swap, text):
    swap.target.mkdir()
    TARGETS[text](swap.target)
    with pytest.raises((Refused, RetiredDirectory, HalfSetAside), match=text):
        run(swap)
    assert readable_identity(swap.source) == META


def test_a_target_may_be_missing_or_contain_the_source(swap, tmp_path):
    swap.check_target(META)
    (tmp_path / "meta.properties.tmp").touch()
    (tmp_path / "lost+found").mkdir()
    run(Swap(TAKE_OVER, swap.source, tmp_path))
    assert readable_identity(tmp_path) == META
    assert (swap.source / LOG / SEGMENT).exists()


def test_a_failed_copy_is_removed_and_both_directories_are_locked_meanwhile(swap):
    def fail(swap):
        fill(swap)
        for directory in (swap.source, swap.target):
            with pytest.raises(Refused, match="A process is using"), locked(directory):
                pass
        raise OSError(errno.ENOSPC, "full")

    with pytest.raises(OSError, match="full"):
        run(swap, fail)
    assert sorted(os.listdir(swap.target)) == [".lock", ".swap-lock", "meta.properties"]
    assert read_swap_mark(swap.target).peer == str(swap.source)
    assert readable_identity(swap.source) == META


def test_a_format_during_the_copy_leaves_the_source_usable(swap):
    with pytest.raises(Refused, match="formatted during the copy"):
        run(swap, lambda swap: shutil.copy(swap.source / "meta.properties", swap.target) and fill(swap))
    assert readable_identity(swap.source) == META


@pytest.mark.parametrize(("holder", "text"), [(77, "by process 77"), (None, "by another process")])
def test_a_lock_file_that_was_deleted_meanwhile_does_not_count(swap, monkeypatch, holder, text):
    monkeypatch.setattr(system, "is_file_at", lambda *_: False)
    monkeypatch.setattr(system, "lock_holder", lambda _: holder)
    with pytest.raises(Refused, match=text):
        run(swap)


def test_a_new_target_has_the_mode_of_the_source_and_an_existing_one_keeps_its_own(swap):
    swap.source.chmod(0o750)
    run(swap)
    swap.source.chmod(0o755)
    run(back(swap))
    assert [path.stat().st_mode & 0o777 for path in (swap.target, swap.source)] == [0o750, 0o755]
    assert swap.owner_warnings(swap.owner()) == []


def test_a_repeated_commit_flushes_what_a_killed_one_may_have_left_unflushed(swap, monkeypatch):
    """A file system may also reorder the changes of one directory, which `crash_states` does not model."""
    run(swap)
    (swap.target / "meta.properties").rename(swap.target / ".meta.properties.new")
    flushes = []
    monkeypatch.setattr(
        RealFiles,
        "sync_directory",
        lambda _, path: flushes.append((path, (swap.target / "meta.properties").exists())),
    )

    swap.commit(META, swap.decided())

    assert flushes[0] == (swap.source / LOG, False)
    assert flushes[-2:] == [(swap.target, False), (swap.target, True)]


def test_the_folder_that_a_killed_run_has_made_is_flushed_before_the_old_log_moves(swap, monkeypatch):
    mark(swap.target, Stage.RETIRED)
    (swap.target / ".retired-1").mkdir()
    flushes = []
    monkeypatch.setattr(RealFiles, "sync_directory", lambda _, path: flushes.append(path))
    run(swap)
    assert flushes[0] == swap.target


def test_a_source_without_a_lock_file_can_be_committed(swap):
    swap.move(META, 7, lambda: fill(swap))
    assert (swap.source / ".lock").is_dir()


def test_a_quorate_identity_is_read_in_full(tmp_path):
    meta = attrs.evolve(META, static_voters=(3,))
    (tmp_path / "meta.properties").write_bytes(meta.encode())
    assert readable_identity(tmp_path) == meta


def test_a_source_without_a_vote_has_no_owner(swap):
    (swap.source / LOG / VOTE).unlink()
    with swap.keeping_owners():
        before = read_tree(swap.source)
    assert read_tree(swap.source) == before


@as_root
@pytest.mark.parametrize(
    ("prepared", "mode", "expected"),
    [
        (None, None, SERVICE),
        (OTHER, 0o700, SERVICE),
        (OTHER, 0o775, SERVICE),
        (Owner(0, SERVICE.gid), 0o750, SERVICE),
        (Owner(0, SERVICE.gid), 0o770, Owner(0, SERVICE.gid)),
        (Owner(SERVICE.uid, 0), 0o700, Owner(SERVICE.uid, 0)),
        (ROOT, 0o777, ROOT),
    ],
)
def test_a_take_over_gives_its_files_to_the_owner_of_kafkas_vote(swap, prepared, mode, expected):
    chown_all(swap.source, SERVICE)
    os.chown(swap.source, *ROOT)
    swap.source.chmod(0o777)
    if prepared is not None:
        mark(swap.target, Stage.RETIRED)
        (swap.target / ".swap-lock").touch()
        os.chown(swap.target, *prepared)
        swap.target.chmod(mode)

    run(swap)

    assert owners(swap.source) == owners(swap.target) == {SERVICE}
    assert Owner.of(swap.target) == expected
    assert swap.owner_warnings(swap.owner()) == []


@as_root
def test_new_parents_of_the_target_belong_to_that_owner_too(swap, tmp_path):
    chown_all(swap.source, SERVICE)
    run(attrs.evolve(swap, target=tmp_path / "new/quorate"))
    assert owners(tmp_path) == {SERVICE}


@as_root
def test_a_hand_back_uses_the_owner_of_the_retired_vote(swap):
    chown_all(swap.source / LOG, OTHER)
    run(swap)
    chown_all(swap.target, SERVICE)
    run(back(swap))
    assert owners(swap.source / LOG) == {OTHER}


@as_root
def test_a_hand_back_uses_the_newest_retired_vote_even_after_an_interruption(swap):
    def fail(swap):
        fill(swap)
        raise KeyboardInterrupt

    run(swap)
    run(back(swap))
    chown_all(swap.source / LOG, OTHER)
    run(swap)
    chown_all(swap.target, SERVICE)
    os.utime(swap.source / LOG / VOTE, (2**32, 2**32))
    with contextlib.suppress(KeyboardInterrupt):
        run(back(swap), fail)
    os.utime(swap.source / LOG / VOTE, (2**33, 2**33))
    chown_all(swap.source / LOG, ROOT)

    run(back(swap))

    assert owners(swap.source / LOG) == {OTHER}
    assert Owner.of(swap.source / "meta.properties") == OTHER


@as_root
@pytest.mark.parametrize(
    ("below", "prepared", "mode", "expected"),
    [
        ("", OTHER, 0o775, OTHER),
        ("", ROOT, 0o755, ROOT),
        ("", ROOT, 0o775, SERVICE),
        ("", ROOT, 0o757, SERVICE),
        ("new", OTHER, 0o755, OTHER),
        ("new", ROOT, 0o755, SERVICE),
    ],
)
def test_a_hand_back_into_a_new_directory_uses_its_owner(swap, tmp_path, below, prepared, mode, expected):
    chown_all(swap.source, SERVICE)
    run(swap)
    (volume := tmp_path / "volume").mkdir()
    os.chown(volume, *prepared)
    volume.chmod(mode)

    run(Swap(HAND_BACK, swap.target, volume / below))

    assert owners(volume) == {expected}


@as_root
def test_a_user_who_cannot_give_files_away_is_told_to(swap):
    run(swap)
    chown_all(swap.target, OTHER)
    assert swap.owner_warnings(ROOT) == []  # root can use any file
    assert swap.owner_warnings(SERVICE)[0].endswith(
        f"chown -R 1234:1235 {swap.target} {swap.source / LOG / VOTE}"
    )
    assert back(swap).owner_warnings(SERVICE)[0].endswith(f"chown -R 1234:1235 {swap.source}")


@pytest.mark.slow
@pytest.mark.parametrize("command", [TAKE_OVER, HAND_BACK])
def test_every_crash_leaves_at_most_one_voter_and_a_repetition_finishes(swap, tmp_path, command):
    reverse = back(swap)
    if command == HAND_BACK:
        run(swap)
        swap, reverse = reverse, swap

    states, flushed = crash_states(tmp_path, lambda: run(swap))

    restore(tmp_path, flushed)
    assert (readable_identity(swap.target), has_vote(swap)) == (META, True)
    for state in states:
        restore(tmp_path, state)
        assert not (has_vote(swap) and has_vote(reverse))
        if readable_identity(swap.target):
            assert has_vote(swap)
            assert read_swap_mark(swap.source).stage is Stage.RETIRED
        if not has_vote(reverse):
            assert readable_identity(swap.source) is None
        assert (swap.decided() is None) == has_vote(reverse)
        run(swap)
        assert (readable_identity(swap.target), has_vote(swap)) == (META, True)
        assert (log_of(reverse) / VOTE).read_bytes().split(b"\n")[1:] == [VOTE.encode()]
        assert (swap.source / ".lock").is_dir()
        assert not swap.has_partial_copy()
        assert len(swap.old_logs()) == (command == HAND_BACK)
        for folder in swap.old_logs():
            assert read_swap_mark(folder).peer == str(swap.source)
            assert (folder / LOG / SEGMENT).exists()
