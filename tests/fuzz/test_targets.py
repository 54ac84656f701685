"""Every target accepts its seeds, and survives the inputs that once broke it. This needs no atheris."""

from pathlib import Path

import pytest

from quorate.server.config import files
from tests import SOURCE
from tests.fuzz import findings
from tests.fuzz.target import NAMES, load


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_every_parser_accepts_its_seeds(name: str, tmp_path: Path) -> None:
    for parser in load(name).parsers:
        seeds = [*parser.seeds()]

        assert seeds
        assert [seed for seed in seeds if not parser.accepts(seed, tmp_path)] == [], parser.name


@pytest.mark.parametrize("finding", findings.read(), ids=lambda finding: finding.title)
def test_an_input_that_once_broke_a_parser_raises_no_unexpected_exception(
    finding: findings.Finding, tmp_path: Path
) -> None:
    load(finding.target).parser(finding.parser).accepts(finding.data, tmp_path)


def test_an_escaped_surrogate_pair_is_one_character(tmp_path: Path) -> None:
    path = tmp_path / "node.properties"
    path.write_text("a=\\ud83d\\ude00\\uD83D\\uDCA9")

    assert files.read(path).texts["a"].value == "\U0001f600\U0001f4a9"


@pytest.mark.parametrize("name", NAMES)
def test_the_instrumented_sources_exist(name: str) -> None:
    assert [prefix for prefix in load(name).sources if not any(SOURCE.glob(f"{prefix}*"))] == []
