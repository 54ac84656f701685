"""The first snapshot of a directory from other data: equal trees, crashes at every step, and the refusals."""

import contextlib
import errno
import itertools
import random
from pathlib import Path
from typing import Final

import attrs
import pytest

from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.limits import MAX_REQUEST_BYTES
from quorate.ensemble.settings import MemberSettings, Server
from quorate.ensemble.storage.conversion import PRE_CONVERSION_DIR, import_tree, prepare_directory
from quorate.ensemble.storage.old_journal import FENCE, old_files, read_old_directory
from quorate.ensemble.storage.source import SourceRefused
from quorate.metadata.files import Files, RealFiles, read_whole, replace_file
from quorate.metadata.ids import NodeId
from quorate.raft.core.log_interface import StorageFailed
from quorate.raft.log.errors import AlreadyFormatted, DirectoryLocked, IdentityLost
from quorate.raft.log.identity import DirectoryLock
from quorate.raft.log.layout import META_PROPERTIES
from quorate.zookeeper.acls import OPEN
from quorate.zookeeper.transactions import Created, Deleted, Transaction
from tests.ensemble.storage import artefacts
from tests.ensemble.storage.artefacts import picture
from tests.ensemble.storage.building import first_state, journal, old_snapshot
from tests.ensemble.storage.conversion_rig import (
    CONFIG,
    HISTORY,
    HOME,
    NestedFiles,
    finishes,
    open_as_member,
    source,
    state_after,
)

FIRST: Final = f"journal.{0:016x}"


OLD: Final = {
    f"journal.{1:016x}": journal(HISTORY[1:2]),
    f"journal.{2:016x}": journal(HISTORY[2:]),
    f"snapshot.{1:016x}": old_snapshot(state_after(1)),
    "snapshot.new": b"unfinished",
}


def old_disk() -> NestedFiles:
    disk = NestedFiles()
    for name, content in OLD.items():
        replace_file(disk, HOME / name, content)
    return disk


def check_has_the_tree(disk: Files) -> None:
    open_as_member(HOME, disk)
    state = first_state(HOME, disk)
    assert (picture(state), state.sessions[7].password) == (picture(state_after()), b"password")
    assert FENCE in disk.names(HOME)


def check_former_release_is_right_or_refuses(disk: Files) -> None:
    names = disk.names(HOME)
    if FENCE not in names:
        assert META_PROPERTIES not in names
        assert picture(read_old_directory(disk, HOME).state) == picture(state_after())
    if PRE_CONVERSION_DIR in names:
        assert {
            name: read_whole(disk, HOME / PRE_CONVERSION_DIR / name)
            for name in disk.names(HOME / PRE_CONVERSION_DIR)
        } == OLD


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(6))
def test_a_conversion_survives_a_power_failure_at_every_step_and_another_one_later(seed: int) -> None:
    rng = random.Random(seed)
    for step in itertools.count(1):
        disk = old_disk()
        is_done = finishes(disk, lambda disk=disk: prepare_directory(CONFIG, disk), step, rng)
        check_former_release_is_right_or_refuses(disk)
        finishes(disk, lambda disk=disk: prepare_directory(CONFIG, disk), rng.randint(1, step), rng)
        check_former_release_is_right_or_refuses(disk)
        prepare_directory(CONFIG, disk)

        check_has_the_tree(disk)
        check_former_release_is_right_or_refuses(disk)
        assert PRE_CONVERSION_DIR in disk.names(HOME)
        assert old_files(disk.names(HOME)) == []
        if is_done:
            break
    assert step > 30


@pytest.mark.parametrize("seed", range(3))
def test_an_import_can_be_repeated_after_a_power_failure_at_every_step(seed: int) -> None:
    rng = random.Random(seed)
    for step in itertools.count(1):
        disk = NestedFiles()
        if finishes(disk, lambda disk=disk: import_tree(CONFIG, source, disk), step, rng):
            break
        with contextlib.suppress(AlreadyFormatted):
            import_tree(CONFIG, source, disk)
        check_has_the_tree(disk)
    check_has_the_tree(disk)


@pytest.mark.parametrize("kind", ["write", "fsync", "rename"])
def test_a_conversion_that_fails_leaves_the_directory_to_the_former_release(kind: str) -> None:
    disk = old_disk()
    disk.fail = {kind: errno.ENOSPC}

    with pytest.raises(StorageFailed, match="ENOSPC"):
        prepare_directory(CONFIG, disk)
    assert FENCE not in disk.names(HOME)
    disk.crash(random.Random(1))
    check_former_release_is_right_or_refuses(disk)


def test_writes_of_the_former_release_after_an_interrupted_conversion_are_kept() -> None:
    disk = old_disk()
    prepare_directory(CONFIG, done := old_disk())
    (name,) = [name for name in done.names(HOME) if name.endswith(".checkpoint")]
    replace_file(disk, HOME / name, read_whole(done, HOME / name))
    replace_file(disk, HOME / f"journal.{3:016x}", journal([Transaction(4, 7, 7, (Deleted("/a/mine"),))]))
    prepare_directory(CONFIG, disk)

    assert first_state(HOME, disk).tree.children("/a") == []


def test_a_directory_in_use_by_the_former_release_is_not_converted() -> None:
    disk = old_disk()
    DirectoryLock.take(disk, HOME)

    with pytest.raises(DirectoryLocked):
        prepare_directory(CONFIG, disk)


@pytest.mark.parametrize("release", artefacts.RELEASES)
def test_a_released_directory_gives_the_tree_that_its_server_served(release: str, tmp_path: Path) -> None:
    served, data = artefacts.unpack(release, tmp_path), tmp_path / "data"
    before = {name: (data / name).read_bytes() for name in old_files(RealFiles().names(data))}
    (note,) = prepare_directory(MemberConfig(directory=data))

    assert picture(first_state(data)) == served["tree"]
    assert {path.name: path.read_bytes() for path in (data / PRE_CONVERSION_DIR).iterdir()} == before
    assert {name.partition(".")[0] for name in before} == {"journal", "snapshot"}
    assert PRE_CONVERSION_DIR in note
    assert prepare_directory(MemberConfig(directory=data)) == ()


def test_a_new_directory_is_fenced_too(tmp_path: Path) -> None:
    assert prepare_directory(MemberConfig(directory=tmp_path / "new")) == ()
    assert (tmp_path / "new" / FENCE).exists()


class TestRefusals:
    @pytest.fixture
    def converted(self, tmp_path: Path) -> MemberConfig:
        (tmp_path / FIRST).write_bytes(journal(HISTORY))
        prepare_directory(config := MemberConfig(directory=tmp_path))
        open_as_member(tmp_path)
        return config

    def test_old_files_beside_a_members_log(self, converted: MemberConfig) -> None:
        (converted.directory / FIRST).write_bytes(journal(HISTORY))

        with pytest.raises(SourceRefused, match="files of two releases"):
            prepare_directory(converted)

    def test_a_log_without_its_identity_is_not_replaced(self, converted: MemberConfig) -> None:
        (converted.directory / META_PROPERTIES).unlink()
        (converted.directory / PRE_CONVERSION_DIR).rename(converted.directory / "elsewhere")
        (converted.directory / FIRST).write_bytes(journal(HISTORY))

        with pytest.raises(IdentityLost):
            prepare_directory(converted)

    def test_a_converted_directory_that_was_emptied(self, converted: MemberConfig) -> None:
        for path in converted.directory.iterdir():
            if path.is_file():
                path.unlink()

        with pytest.raises(SourceRefused, match="converted before"):
            prepare_directory(converted)

    def test_an_import_into_a_directory_with_a_tree(self, converted: MemberConfig) -> None:
        with pytest.raises(AlreadyFormatted):
            import_tree(converted, source)

    @pytest.mark.parametrize(
        ("file", "text"),
        [
            ("data/version-2/snapshot.0", "was not imported"),
            ("logs/version-2/log.1", "was not imported"),
            ("logs/log.1", "has the files of Apache ZooKeeper"),
        ],
    )
    def test_a_start_that_would_hide_a_tree(self, tmp_path: Path, file: str, text: str) -> None:
        (tmp_path / file).parent.mkdir(parents=True)
        (tmp_path / file).touch()

        with pytest.raises(SourceRefused, match=text):
            prepare_directory(MemberConfig(directory=tmp_path / "logs", data_dir=tmp_path / "data"))

    @pytest.mark.parametrize("name", ["log.1", "log.a"])
    def test_a_start_after_apaches_server_has_written_again(self, tmp_path: Path, name: str) -> None:
        (apaches := tmp_path / "version-2").mkdir()
        (apaches / "log.1").write_bytes(b"read")
        import_tree(config := MemberConfig(directory=tmp_path), source)
        prepare_directory(config)
        (apaches / name).write_bytes(b"more")

        with pytest.raises(SourceRefused, match="lacks those writes"):
            prepare_directory(config)
        apaches.rename(tmp_path / "version-2.old")
        prepare_directory(config)

    def test_a_file_in_place_of_the_directory(self, tmp_path: Path) -> None:
        (tmp_path / "file").touch()

        with pytest.raises(SourceRefused, match="is a file"):
            prepare_directory(MemberConfig(directory=tmp_path / "file" / "data"))

    def test_an_observer_with_data(self) -> None:
        servers = {NodeId(1): Server(host="localhost", port=1, election_port=2, is_observer=True)}

        with pytest.raises(SourceRefused, match="is an observer"):
            prepare_directory(attrs.evolve(CONFIG, settings=MemberSettings(servers=servers)), old_disk())

    def test_a_znode_that_is_too_large_for_a_batch(self, tmp_path: Path) -> None:
        large = Transaction(1, 5, 0, (Created("/large", bytes(MAX_REQUEST_BYTES + 1), OPEN, 0),))
        (tmp_path / FIRST).write_bytes(journal([large]))

        with pytest.raises(SourceRefused, match="/large has 11,534,337 bytes of data"):
            prepare_directory(MemberConfig(directory=tmp_path))
        assert not (tmp_path / FENCE).exists()
