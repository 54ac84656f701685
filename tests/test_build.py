"""The build of a miniature repository whose links are text files. `.ci/run package` builds the real one."""

import shutil
import subprocess
import sys

import pytest

from tests import PACKAGES, ROOT, SOURCE

pytestmark = pytest.mark.slow  # pip downloads setuptools


@pytest.fixture
def source(tmp_path):
    for name in ("setup.py", "pyproject.toml", "MANIFEST.in", "README.md", "LICENSE", "NOTICE"):
        shutil.copy(ROOT / name, tmp_path)
    for name in ("docs/README.md", *(f"{package}/__init__.py" for package in PACKAGES)):
        (tmp_path / name).parent.mkdir()
        shutil.copy(ROOT / name, tmp_path / name)
    for path in SOURCE.iterdir():
        if path.is_symlink():
            (tmp_path / "quorate" / path.name).write_text(str(path.readlink()))
    return tmp_path


def installation_error(source, *options):
    pip = [sys.executable, "-m", "pip", "install", "--no-deps", "--target", source / "installed"]
    result = subprocess.run([*pip, *options, source], capture_output=True, text=True, check=False)
    assert result.returncode != 0
    return result.stderr


def test_an_editable_installation_without_links_fails_with_the_reason(source):
    assert "needs quorate/raft to be a symbolic link" in installation_error(source, "--editable")


def test_a_build_without_a_mapped_folder_fails_with_the_reason(source):
    shutil.rmtree(source / "docs")

    assert "docs/ is missing" in installation_error(source)
