"""The command, its lists and their page in the manual, with a script in place of the JVM."""

import pathlib
import re
import sys

import pytest

from tests import ROOT
from tests.e2e.junit.verdicts import Expectation
from tests.e2e.zookeeper_suite import suite
from tests.e2e.zookeeper_suite.__main__ import main

_JVM = r"""
import sys
for line in sys.stdin:
    verb, _, *rest = line.split("\t")
    if verb == "list":
        print("method\tgood\nmethod\tours")
    elif rest[0] == "ours" and sys.argv[1] == "False":
        print("failed\twrong version")
    else:
        print("passed\t")
    print("done\t", flush=True)
"""
_DIFFERS = {"Suite.ours": Expectation("differs", "Versions differ.", "wrong version")}


@pytest.fixture
def run(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]):
    monkeypatch.setattr(suite, "java_command", lambda _, control: [sys.executable, "-Sc", _JVM, str(control)])
    monkeypatch.setattr(suite, "write_stores", lambda _: None)
    monkeypatch.setattr(suite, "classes", lambda: [("Suite", ".*")])

    def run(expected: dict[str, Expectation], *options: str) -> tuple[int, str]:
        monkeypatch.setattr(suite, "expectations", lambda control: {} if control else expected)
        code = main(["--workers", "1", "--directory", str(tmp_path), *options])
        return code, "".join(capsys.readouterr())

    return run


@pytest.mark.parametrize(
    ("expected", "options", "code", "text"),
    [
        ({}, (), 1, "UNEXPECTED Suite.ours (expected: passes): failed: wrong version"),
        (_DIFFERS, (), 0, "2 methods: 1 passed, 1 expected to differ, 0 unexpected"),
        (_DIFFERS, ("--control",), 0, "2 methods: 2 passed, 0 unexpected"),
        ({}, ("--only", "good"), 0, "1 methods: 1 passed"),
        ({"Suite.gone": Expectation("differs")}, (), 2, "do not run: Suite.gone"),
    ],
)
def test_a_run_passes_only_if_every_result_is_as_listed(run, expected, options, code, text) -> None:
    found, said = run(expected, *options)

    assert found == code
    assert text in said


def test_every_expectation_names_its_failure_and_a_method_that_is_selected() -> None:
    patterns = dict(suite.classes())

    for method, expectation in suite.expectations().items():
        class_name, _, name = method.rpartition(".")
        assert re.fullmatch(patterns[class_name], name), method
        assert expectation.says, method


def test_the_control_is_excused_only_where_it_fails_itself() -> None:
    assert {one.kind for one in suite.expectations(control=True).values()} == {"fails-in-control"}


def test_the_manual_has_each_reason_with_the_number_of_its_methods() -> None:
    page = (ROOT / "docs/testing.md").read_text()
    section = page.partition("## ZooKeeper's own tests\n")[2].partition("\n## ")[0]
    rows = {text: int(count) for count, text in re.findall(r"^\| (\d+) \| (.*) \|$", section, re.MULTILINE)}
    reasons = [expectation.reason for expectation in suite.expectations().values()]
    total = sum(rows.values())
    del rows["They pass."]

    assert f"| of {total} methods |" in section
    assert rows == {reason: reasons.count(reason) for reason in reasons}


def test_the_digest_of_a_run_covers_files_that_exist() -> None:
    assert [pattern for pattern in suite.CODE if not any(ROOT.glob(pattern))] == []
