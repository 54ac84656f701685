"""How pytest finds the plugin, and what the plugin costs a project that does not use it."""

import inspect
import os
import pathlib
import subprocess
import sys
import tomllib

import pytest

from quorate.testing import pytest_configure

PROJECT = tomllib.loads((pathlib.Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
NAMED = 'pytest_plugins = ["quorate.testing"]\n'
IMPORTED = "from quorate.testing import cluster\n"
TEST = "import pytest\n@pytest.mark.quorate(brokers=1)\ndef test_a(quorate_cluster): pass\n"


def run_pytest(directory, test, *options, conftest="", installed=True, before=""):
    """The entry points come from pyproject.toml, so that an older editable installation does not matter."""
    info = directory / "entry_points-0.dist-info"
    info.mkdir()
    points = [f"{name} = {module}" for name, module in PROJECT["entry-points"]["pytest11"].items()]
    (info / "METADATA").write_text("Name: entry_points\nVersion: 0\n")
    (info / "RECORD").write_text("quorate/__init__.py,,\n")
    (info / "entry_points.txt").write_text("\n".join(["[pytest11]", *points]))
    (directory / "conftest.py").write_text(conftest)
    (directory / "test_a.py").write_text(test)
    others = [f"-pno:{name}" for name in ("hypothesispytest", "trio", "anyio", "xdist", "xdist.looponfail")]
    program = f"{before}\nimport pytest; raise SystemExit(pytest.main())"
    done = subprocess.run(
        [sys.executable, "-c", program, "-Werror", "--strict-markers", *others, *options],
        cwd=directory,
        env=os.environ | ({} if installed else {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}),
        capture_output=True,
        text=True,
        check=False,
    )
    return done.returncode, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    ("test", "layout"),
    [
        pytest.param(TEST, {}, id="entry point"),
        pytest.param(NAMED + TEST, {}, id="also named in the test module"),
        pytest.param(TEST, {"conftest": IMPORTED + NAMED}, id="also imported and named in conftest"),
        pytest.param(TEST, {"before": "import quorate.testing"}, id="imported before pytest"),
        pytest.param(TEST, {"conftest": NAMED, "installed": False}, id="only named in conftest"),
    ],
)
def test_pytest_finds_the_fixture_and_the_marker_without_a_warning(tmp_path, test, layout):
    code, output = run_pytest(tmp_path, test, "--setup-plan", **layout)

    assert code == 0, output
    assert "SETUP    F quorate_cluster" in output


def test_the_plugin_imports_nothing_until_the_fixture_is_used(tmp_path):
    test = (
        "import sys\n"
        "def test_a():\n"
        "    found = {name for name in sys.modules if name.startswith(('quorate', 'trio', 'kio', 'structlog'))}\n"
        "    assert found == {'quorate', 'quorate.testing', 'quorate.testing.plugin'}\n"
    )
    code, output = run_pytest(tmp_path, test, conftest=NAMED)

    assert code == 0, output


@pytest.mark.slow
def test_the_fixture_fails_with_one_sentence_on_another_system(tmp_path):
    code, output = run_pytest(tmp_path, TEST + "import sys; sys.platform = 'freebsd14'")

    assert code == 1
    assert "\nQuorate runs on Linux and macOS, not on freebsd14: " in output


def test_the_annotations_of_the_hook_can_be_evaluated():
    """pluggy 1.6 does that, and an error would stop every run of pytest in the environment."""
    assert list(inspect.signature(pytest_configure).parameters) == ["config"]
