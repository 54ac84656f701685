"""The stages of `.ci/run`, and the checks before a release is built or recorded."""

import os
import re
import subprocess

import pytest
import yaml

from tests import ROOT
from tests.compatibility import record_release

SCRIPT = ROOT / ".ci/run"


def test_the_workflow_has_a_job_for_each_stage():
    workflow = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())
    stages = re.search(r'all_stages="(.*)"', SCRIPT.read_text())[1].split()

    assert workflow["jobs"]["checks"]["strategy"]["matrix"]["stage"] == stages


def test_a_misspelt_stage_fails_before_anything_runs(tmp_path):
    copy = tmp_path / ".ci/run"
    copy.parent.mkdir()
    copy.write_text(SCRIPT.read_text())
    result = subprocess.run(["bash", copy, "lint", "test"], capture_output=True, text=True, check=False)

    assert (result.returncode, result.stderr) == (2, "error: there is no stage 'test'\n")
    assert "mypy and pyright" in result.stdout
    assert list(tmp_path.iterdir()) == [copy.parent]


def test_an_older_python_fails_before_anything_runs(tmp_path):
    older = tmp_path / "python3"
    older.write_text('#!/bin/sh\n[ "$1" = --version ] && echo Python 3.11.2\n')
    older.chmod(0o755)
    copy = tmp_path / ".ci/run"
    copy.parent.mkdir()
    copy.write_text(SCRIPT.read_text())
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    result = subprocess.run(["bash", copy], env=environment, capture_output=True, text=True, check=False)

    assert (result.returncode, result.stdout) == (1, "")
    assert result.stderr == "error: python3 must be Python 3.15 or newer, but it is Python 3.11.2\n"


def commit_release(folder, *, chart="1.2.3", changelog="1.2.3"):
    """Commits the release script and the files that name the version. Nothing could be built from them."""
    files = {
        ".ci/release": (ROOT / ".ci/release").read_text(),
        "quorate/__init__.py": '__version__ = "1.2.3"\n',
        "configs/deploy/chart/Chart.yaml": f"version: 1.2.3\nappVersion: {chart}\n",
        "CHANGELOG.md": f"## {changelog}\n",
    }
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"]
    for words in (["init", "-q"], ["add", "--force", "."], ["commit", "-q", "-m", "Release"]):
        subprocess.run([*git, *words], cwd=folder, check=True, capture_output=True)


def release_errors(folder, *args):
    command = ["bash", folder / ".ci/release", *args]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (1, "")
    return result.stderr.splitlines()


@pytest.mark.parametrize(
    ("versions", "args", "error"),
    [
        (
            {},
            ["--publish", "1.2.3"],
            "the tag is 1.2.3, but the version in quorate/__init__.py needs the tag v1.2.3",
        ),
        ({}, ["--publish", "v1.2.3"], "the current commit does not have the tag v1.2.3"),
        ({"chart": "1.2.2"}, [], "appVersion in Chart.yaml is not 1.2.3"),
        ({"changelog": "1.2.2"}, [], "CHANGELOG.md has no section for 1.2.3"),
    ],
)
def test_a_release_with_a_wrong_tag_or_version_fails_before_the_build(tmp_path, versions, args, error):
    commit_release(tmp_path, **versions)

    assert release_errors(tmp_path, *args) == [f"error: {error}"]


def test_a_release_warns_that_it_leaves_out_uncommitted_changes(tmp_path):
    commit_release(tmp_path, changelog="1.2.2")
    (tmp_path / "CHANGELOG.md").write_text("## 1.2.3\n## 1.2.2\n")

    assert release_errors(tmp_path) == [
        "warning: uncommitted changes are left out; the current commit has version 1.2.3",
        "error: CHANGELOG.md has no section for 1.2.3",
    ]


@pytest.mark.parametrize(
    ("release", "error"),
    [("99.0.0", "add 99.0.0 and its commit to COMMITS"), ("0.6.0", "0.6.0 is already recorded")],
)
def test_a_release_that_cannot_be_recorded_is_refused_with_the_reason(capsys, monkeypatch, release, error):
    monkeypatch.delattr(record_release, "record")

    with pytest.raises(SystemExit):
        record_release.main([release])

    assert error in capsys.readouterr().err
