"""This repository keeps the rules of CONTRIBUTING.md, which `house_rules.py` defines."""

import subprocess
from typing import Final

import pytest

from tests import PACKAGES, ROOT, house_rules
from tests.house_rules import RULES, Repository, Rule

_SLOW: Final = (
    house_rules.functions_have_at_most_60_lines,
    house_rules.names_use_krafts_words_and_not_the_raft_papers,
    house_rules.no_name_is_a_placeholder,
    house_rules.no_test_module_is_imported,
    house_rules.only_a_benchmarks_own_tests_import_it,
)
"""These rules parse the tests too."""


@pytest.fixture(scope="module")
def repository() -> Repository:
    tracked = []
    if (ROOT / ".git").exists():
        listed = subprocess.run(
            ["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=True
        )
        tracked = [name for name in listed.stdout.split("\0") if name]
    return Repository(ROOT, PACKAGES, tracked)


@pytest.mark.parametrize(
    "rule", [pytest.param(rule, marks=pytest.mark.slow) if rule in _SLOW else rule for rule in RULES]
)
def test_the_repository_keeps_the_rule(repository: Repository, rule: Rule) -> None:
    if rule is house_rules.no_file_names_a_local_path_or_a_package_index and not repository.tracked:
        pytest.skip("this is not a git clone, so the tracked files are unknown")

    assert list(rule(repository)) == []
