"""The stages of `.ci/run`."""

import re
import subprocess
import tomllib

import yaml

from tests import PACKAGES, ROOT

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


def test_pyright_includes_each_linked_source_folder():
    included = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["pyright"]["include"]

    assert sorted((ROOT / path).resolve().name for path in included) == sorted(PACKAGES)


def test_coverage_measures_each_source_folder():
    measured = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["coverage"]["run"]["source"]

    assert sorted(measured) == sorted(PACKAGES)
