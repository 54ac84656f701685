"""An interrupted `storage import-kraft` can be repeated, and never removes the log of a node that has run."""

import itertools
import os

import pytest

from quorate.disks.metadata_logs import kraft_import
from quorate.disks.metadata_logs.offline_log import LogFiles
from quorate.metadata.files import RealFiles
from quorate.metadata.image.writer import digest
from quorate.raft.log.errors import AlreadyFormatted, IdentityLost, StorageRefused
from quorate.raft.log.identity import read_meta
from quorate.raft.log.layout import META_PROPERTIES, QUORUM_STATE, STAGED_META
from tests.disks.directories import Disk
from tests.disks.metadata_logs.kraft_imports import imported
from tests.disks.metadata_logs.swap_rig import Host

_RENAMES = 5
"""Of the staged identity, the snapshot, the bootstrap records, the quorum-state and the identity."""


@pytest.fixture
def source(tmp_path):
    return kraft_import.read_source([Host(tmp_path).kafka])


def interrupt(source, directory, rename_number):
    numbers, rename = itertools.count(1), RealFiles.rename

    def rename_or_stop(files, old, new):
        if next(numbers) == rename_number:
            raise KeyboardInterrupt
        rename(files, old, new)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RealFiles, "rename", rename_or_stop)
        with pytest.raises(KeyboardInterrupt):
            imported(source, directory)


@pytest.mark.parametrize("rename_number", range(1, _RENAMES + 1))
def test_an_interrupted_import_can_be_repeated(source, tmp_path, rename_number):
    interrupt(source, tmp_path / "new", rename_number)

    result = imported(source, tmp_path / "new")

    assert read_meta(RealFiles(), tmp_path / "new") == result.meta
    assert digest(LogFiles.at(tmp_path / "new").image()) == digest(source.image)


@pytest.mark.parametrize("has_snapshot", [True, False])
def test_a_start_on_an_unfinished_directory_asks_for_the_repetition(source, tmp_path, has_snapshot):
    interrupt(source, tmp_path / "new", _RENAMES)
    for file in () if has_snapshot else (tmp_path / "new").glob("0*"):
        file.unlink()

    with pytest.raises(StorageRefused, match="run that command again"):
        read_meta(RealFiles(), tmp_path / "new")


@pytest.mark.parametrize("lost", [[META_PROPERTIES], [META_PROPERTIES, QUORUM_STATE]])
def test_an_import_keeps_the_log_of_a_node_that_has_run_after_an_interrupted_one(source, tmp_path, lost):
    interrupt(source, tmp_path / "new", 2)
    assert (tmp_path / "new" / STAGED_META).exists()
    directory = Disk(tmp_path / "new").path
    for name in lost:
        (directory / name).unlink()
    names = sorted(os.listdir(directory))

    with pytest.raises(AlreadyFormatted):
        imported(source, directory)

    assert sorted(os.listdir(directory)) == names
    with pytest.raises(IdentityLost, match=f"{META_PROPERTIES} is missing"):
        read_meta(RealFiles(), directory)


def test_an_import_keeps_a_finished_one_that_has_lost_its_identity(source, tmp_path):
    imported(source, tmp_path / "new")
    (tmp_path / "new" / META_PROPERTIES).unlink()

    with pytest.raises(AlreadyFormatted):
        imported(source, tmp_path / "new")
