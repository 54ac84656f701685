"""Confirmation on a terminal: the plan is shown first, and only yes changes anything."""

import os
import pty
import subprocess

import pytest

from quorate.local.cluster import QUORATE
from tests.disks.directories import Disk
from tests.rigs.commands import environment

_CLOSED_PORT = 9  # discard: nobody listens on it here


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "code", "asides"), [("n", 1, 0), ("y", 0, 1)])
def test_recover_on_a_terminal_changes_nothing_unless_confirmed(tmp_path, answer, code, asides):
    Disk(tmp_path / "one", port=_CLOSED_PORT)
    ours, theirs = pty.openpty()
    try:
        os.write(ours, f"{answer}\n".encode())
        done = subprocess.run(
            [*QUORATE, "storage", "recover", str(tmp_path / "one")],
            stdin=theirs,
            capture_output=True,
            text=True,
            env=environment(),
            timeout=60,
            check=False,
        )
    finally:
        os.close(ours)
        os.close(theirs)

    assert done.returncode == code, done.stderr
    assert "Chosen: " in done.stderr
    assert len([path for path in tmp_path.iterdir() if "before" in path.name]) == asides
    assert ("Created a single-voter quorum" in done.stdout) is bool(asides)
