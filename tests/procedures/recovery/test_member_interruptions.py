"""An ensemble's interrupted `recover --into` or `restore` can be repeated, and no member starts empty meanwhile."""

import itertools
import shutil

import pytest

from quorate.cli.entry import main
from quorate.disks.metadata_logs.member_log import read_state
from quorate.disks.metadata_logs.set_aside import set_aside
from quorate.ensemble.config.member_config import MemberConfig
from quorate.ensemble.storage.conversion import import_tree, prepare_directory
from quorate.ensemble.storage.source import SourceRefused
from quorate.metadata.files import RealFile, RealFiles
from quorate.raft.log.layout import META_PROPERTIES, STAGED_META, occupants
from tests.ensemble.storage.artefacts import picture
from tests.ensemble.storage.conversion_rig import source


@pytest.fixture
def old(tmp_path):
    config = MemberConfig(directory=tmp_path / "old")
    import_tree(config, source)
    (config.directory / "myid").write_text(f"{config.member_id}\n")
    return config.directory


def recover_args(old, new):
    return ["storage", "recover", str(old), "--yes", "--ignore-live-voters", f"--into={new}"]


def restore_args(old, new):
    backup, zoo_cfg = old.with_name("backup"), old.with_name("zoo.cfg")
    zoo_cfg.write_text(f"dataDir={new}\nclientPort=2181\n")
    assert main(["snapshot", "save", str(backup), f"--directory={old}"]) == 0
    return ["storage", "restore", str(backup), str(zoo_cfg)]


def is_interrupted(args, step):
    """Runs the command, and interrupts it before that write, rename or removal."""
    steps = itertools.count()

    def interrupting(method):
        def call(*arguments):
            if next(steps) >= step:
                raise KeyboardInterrupt
            return method(*arguments)

        return call

    with pytest.MonkeyPatch.context() as patch:
        for owner, name in ((RealFile, "pwritev"), (RealFiles, "rename"), (RealFiles, "remove")):
            patch.setattr(owner, name, interrupting(getattr(owner, name)))
        return main(args) != 0


def contents(directory):
    return {name: (directory / name).read_bytes() for name in occupants(RealFiles().names(directory))}


@pytest.mark.parametrize("make_args", [recover_args, restore_args])
def test_a_command_can_be_repeated_after_two_interruptions_at_each_step(old, tmp_path, make_args):
    new = tmp_path / "new"
    args, old_contents = make_args(old, new), contents(old)
    for step in itertools.count(2):  # after the locks, which only a process's exit would release
        if not is_interrupted(args, step):
            break
        if contents(new):
            with pytest.raises(SourceRefused, match="unfinished"):
                prepare_directory(MemberConfig(directory=new))
        assert is_interrupted(args, 3)
        assert main(args) == 0
        assert prepare_directory(MemberConfig(directory=new)) == ()
        assert picture(read_state(new)) == picture(read_state(old))
        assert make_args is restore_args or contents(new)["myid"] == old_contents["myid"]
        shutil.rmtree(new)
    assert step > 10
    assert contents(old) == old_contents


@pytest.mark.parametrize("name", [META_PROPERTIES, f"{0:020}.log", "myid", "notes.txt", None])
def test_other_files_than_partial_output_are_never_replaced(old, tmp_path, capsys, name):
    new = tmp_path / "new"
    assert is_interrupted(recover_args(old, new), 10)
    if name is None:
        (new / STAGED_META).unlink()
    else:
        (new / name).write_text("7\n")
    before = contents(new)

    assert main(recover_args(old, new)) == 1
    assert "not empty" in capsys.readouterr().err
    assert contents(new) == before


def test_set_aside_gives_up_an_interrupted_attempt(old, tmp_path):
    new = tmp_path / "new"
    assert is_interrupted(restore_args(old, new), 6)

    assert set_aside(RealFiles(), new) is not None
    assert prepare_directory(MemberConfig(directory=new)) == ()
