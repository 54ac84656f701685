"""Each planted bug still fits the code that it patches, and makes the judge fail its seed."""

import os
import pathlib
import re
import subprocess
import sys

import pytest

from tests.e2e.disasters.drawing import draw
from tests.e2e.disasters.planted import BUGS


@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_patches_functions_that_exist(bug: str) -> None:
    for patch in BUGS[bug].patches:
        original, _ = patch.get_original()
        assert callable(original)


@pytest.mark.parametrize(
    ("bug", "scenario"),
    [
        ("producer-ids", "a controller that was behind"),
        ("leader-epochs", ", elections.*a controller that was behind"),
        ("backup-isr", "starts first.*a controller that was behind"),
        ("no-successor-rule", "two old controllers return"),
        ("outdated-inventory", "with inventories.*begins again with the same files"),
        ("lost-isr-change", "its leader loses power"),
        ("rebooted-leader", "loses its unflushed writes, and reboots"),
    ],
)
def test_seed_of_planted_bug_has_the_scenario_that_exposes_it(bug: str, scenario: str) -> None:
    assert re.search(scenario, draw(BUGS[bug].seed).text())


@pytest.mark.full
@pytest.mark.parametrize("bug", BUGS)
def test_planted_bug_fails_its_seed_by_the_verdict_of_the_clients(
    bug: str, tmp_path: pathlib.Path, pytestconfig: pytest.Config
) -> None:
    command = [sys.executable, "-m", "tests.e2e.disasters", "--planted", bug]
    environment = os.environ | {"TMPDIR": str(tmp_path)}  # a failing seed keeps its directory

    done = subprocess.run(
        command, cwd=pytestconfig.rootpath, env=environment, capture_output=True, text=True, check=False
    )

    verdicts = [line for line in done.stdout.splitlines() if line.startswith("  judge: ")]
    assert done.returncode == 1, done.stdout + done.stderr
    assert any(re.search(BUGS[bug].verdict, line) for line in verdicts), done.stdout + done.stderr
