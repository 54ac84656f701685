"""The verdicts and the continuing of a run, with a script in place of the JVM."""

import collections
import pathlib
import re
import sys

import pytest

from tests import ROOT
from tests.e2e.junit import runner
from tests.e2e.junit.verdicts import Expectation, Result
from tests.e2e.kafka_suites import __main__ as command
from tests.e2e.kafka_suites import suite

_JVM = r"""
import os, sys
for line in sys.stdin:
    verb, _, *rest = line.split("\t")
    if verb == "list":
        print(*(f"method\t{name}" for name in "bad exits flaky good traceback".split()), sep="\n")
    elif rest[0] == "exits":
        os._exit(1)
    elif rest[0] == "bad" or rest[0] == "flaky" and rest[1].endswith("-1"):
        print("passed\t\nfailed\twrong leader")
    else:
        with open(f"{rest[1]}/controller.log", "w") as log:
            log.write("Traceback (most recent call last):" * rest[1].endswith("traceback-1"))
        print("passed\t")
    print("done\t", flush=True)
"""


@pytest.fixture
def run(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]):
    def run(pattern: str, *options: str, part: str = "whole", **expected: Expectation) -> tuple[int, str]:
        listed = {f"Suite.{name}": one for name, one in expected.items()}
        monkeypatch.setattr(suite, "java_command", lambda **_: [sys.executable, "-Sc", _JVM])
        monkeypatch.setattr(suite, "part", lambda _: [("Suite", pattern)])
        monkeypatch.setattr(suite, "expectations", lambda **_: listed)
        code = command.main([part, "--workers", "1", "--directory", str(tmp_path), *options])
        return code, "".join(capsys.readouterr())

    return run


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    ("pattern", "expected", "code", "text"),
    [
        ("good", {}, 0, "1 passed"),
        ("bad", {}, 1, "UNEXPECTED Suite.bad (expected: passes): failed: wrong leader"),
        ("bad", {"bad": Expectation("differs", says="leader")}, 0, "1 expected to differ"),
        ("bad", {"bad": Expectation("differs", says="epoch")}, 1, "1 unexpected"),
        ("good", {"good": Expectation("differs")}, 1, "(expected: differs): passed"),
        ("good", {"good": Expectation("wording")}, 1, "(expected: wording): passed"),
        ("good", {"good": Expectation("not-applicable")}, 1, "(expected: not-applicable): passed"),
        ("bad", {"bad": Expectation("not-applicable", says="leader")}, 0, "1 not applicable"),
        ("good", {"good": Expectation("races", says="leader")}, 0, "1 may fail by a race"),
        ("bad", {"bad": Expectation("races", says="leader")}, 0, "1 may fail by a race"),
        ("bad", {"bad": Expectation("races", says="epoch")}, 1, "1 unexpected"),
        ("traceback", {}, 1, "a node logged a traceback"),
        ("exits|good", {}, 1, "2 methods: 1 passed"),
        ("misspelt", {}, 2, "no method matches misspelt"),
        ("good", {"gone": Expectation("differs")}, 2, "do not run: Suite.gone"),
    ],
)
def test_a_run_passes_only_if_every_result_is_as_listed(run, pattern, expected, code, text) -> None:
    found, said = run(pattern, **expected)

    assert found == code
    assert text in said


def test_a_continued_run_repeats_only_what_was_unexpected(run, tmp_path: pathlib.Path) -> None:
    assert run("flaky|good")[0] == 1
    with (tmp_path / "quorate/results.jsonl").open("a") as file:
        file.write('{"method": "Sui')

    code, said = run("flaky|good")

    assert code == 0
    assert "needed 2 tries: Suite.flaky" in said
    assert "Suite.good" not in said
    assert run("flaky|good")[0] == 0
    assert "Suite.good" in run("good", "--control")[1]


def test_more_tries_do_not_excuse_a_steady_failure(run) -> None:
    assert run("flaky", "--tries", "2")[0] == 0
    assert run("bad", "--tries", "2")[0] == 1


def test_more_tries_do_not_excuse_a_traceback(run) -> None:
    assert run("traceback", "--tries", "3")[0] == 1


def test_a_run_is_not_continued_on_other_code(run, monkeypatch: pytest.MonkeyPatch) -> None:
    assert run("good")[0] == 0
    monkeypatch.setattr(runner, "code_digest", lambda _: "changed")

    code, said = run("good")

    assert code == 2
    assert "has results of other code" in said


def test_the_part_with_kills_fails_without_a_kill(run) -> None:
    assert run("good", part="kills")[0] == 1


def test_a_method_without_a_variant_that_ran_does_not_pass() -> None:
    assert Result.of("Suite.disabled", [], 0).outcome == "not applicable"
    assert not Expectation("not-applicable", says="combined").is_met(Result.of("Suite.disabled", [], 0))


def test_a_run_without_a_network_namespace_is_refused(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "unshare").write_text("#!/bin/sh\necho not permitted >&2; exit 1\n")
    (tmp_path / "unshare").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))

    assert command.main(["gate"]) == 2
    assert "cannot make a network namespace (not permitted)" in capsys.readouterr().err


def test_every_expectation_has_a_reason_and_a_class_that_runs() -> None:
    classes = dict(suite.part("whole")).keys()

    assert dict(suite.part("gate") + suite.part("sample")).keys() <= classes
    for method, one in suite.expectations().items():
        assert method.rpartition(".")[0] in classes
        assert one.reason, method
        assert one.says or one.kind == "wording", method


def test_the_readme_counts_the_methods_that_apply_and_those_that_fail() -> None:
    kinds = collections.Counter(expectation.kind for expectation in suite.expectations().values())
    failing = kinds.total() - kinds["not-applicable"]
    section = (ROOT / "docs/testing.md").read_text().partition("## Kafka's own tests\n")[2]
    passing = int(re.findall(r"^\| (\d+) \| pass \|$", section, re.MULTILINE)[0])
    readme = (ROOT / "README.md").read_text()

    assert f"Of {passing + failing} Kafka integration tests that apply" in readme
    assert f"{passing} pass and {failing} fail." in readme
    assert f"{kinds['wording']} expect Kafka's wording" in readme
    assert f"{kinds['differs']} meet a documented difference" in readme
    assert f"{kinds['fails-in-control']} fails under Kafka's controller too" in readme
    assert f"Another {kinds['not-applicable']} of that selection do not apply" in readme
