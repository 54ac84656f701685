"""An interrupted recovery or restore can be repeated with the same arguments."""

import itertools
import os

import pytest

from quorate.cli.entry import main
from quorate.disks.metadata_logs.new_directory import is_unfinished
from quorate.metadata.files import RealFiles


def is_interrupted(args, rename_number):
    """Runs the command, and interrupts it before that rename. Each file is committed by one."""
    numbers, rename = itertools.count(1), RealFiles.rename

    def rename_or_stop(files, source, target):
        if next(numbers) == rename_number:
            raise KeyboardInterrupt
        rename(files, source, target)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(RealFiles, "rename", rename_or_stop)
        return main([*map(str, args)]) != 0


def command_for(site, case):
    config = site.controller_config()
    if case == "restore":
        return ["storage", "restore", site.backup(), config]
    recover = [
        "storage",
        "recover",
        site.copied_log(1),
        "--yes",
        "--ignore-live-voters",
        "--accept-message-loss",
    ]
    if case == "old directory":
        site.run(*recover, "--config", config)
        return [*recover[:2], site.directory, *recover[3:]]
    return [*recover, "--config", config, *([site.directory] if case == "target as a source" else [])]


@pytest.mark.sampled(2)
@pytest.mark.parametrize("case", ["new directory", "target as a source", "old directory", "restore"])
def test_a_command_can_be_repeated_after_each_of_its_steps(site, case):
    site.cluster.add_topic("orders", [1])
    for rename_number in range(1, 20):
        args = command_for(site, case)
        if not is_interrupted(args, rename_number):
            break
        site.run(*args)
        assert site.partition("orders").replicas == (1,)
        assert len(site.image().recoveries) == (2 if case == "old directory" else 1)
    assert 5 < rename_number < 19


@pytest.mark.parametrize("has_segment", [False, True])
def test_a_log_without_its_identity_is_not_replaced(site, has_segment):
    args = command_for(site, "new directory")
    if has_segment:
        assert is_interrupted(args, 4)
        assert is_unfinished(RealFiles(), site.directory)
        (site.directory / f"{0:020}.log").touch()
    else:
        site.run(*args)
        (site.directory / "meta.properties").unlink()
    names = os.listdir(site.directory)

    assert main([*map(str, args)]) != 0
    assert os.listdir(site.directory) == names
