"""The command lines of the previous release's manual work, apart from those in removed.toml."""

import re

import pytest

from tests.cli.commands.example_lines import (
    build_each_command_once,  # noqa: F401 - a fixture
    check_on_a_cluster,
    parse,
)
from tests.compatibility.interfaces import command_lines
from tests.compatibility.releases import REMOVED

pytestmark = pytest.mark.slow

UUID = "MkU3OEVBNTcwNTJENDM2Qg"
PLACEHOLDERS = {
    r"\$ID|\bEPOCH\b": "1",
    r"\$KAFKA\b|HOST:PORT": "host:9092",
    r"\$VOTERS": f"1@host:9093:{UUID}",
    r"\$?\b(CLUSTER_)?ID\b|DIR1,…": UUID,
    r" \.\.\. ": f" --cluster-id {UUID} ",
}


def error_of(line):
    for placeholder, value in PLACEHOLDERS.items():
        line = re.sub(placeholder, value, line)
    try:
        parse(line)
    except Exception as error:  # noqa: BLE001 - typer and each parser have their own classes
        return error
    return None


def test_every_command_line_is_accepted(previous):
    lines = command_lines(previous)
    errors = {line: error for line in lines if (error := error_of(line))}

    assert len(lines) > 300
    assert sorted(errors) == sorted(REMOVED["command_lines"]), errors


@pytest.mark.e2e
def test_the_examples_of_the_reference_run_on_a_cluster(previous, tmp_path, monkeypatch):
    """The reference is generated from examples.txt, which has them in an order that can be run."""
    (examples,) = previous.glob("quorate/**/examples.txt")
    lines = re.findall(r"^quorate .+", examples.read_text(), re.MULTILINE)

    check_on_a_cluster(
        [line for line in lines if line not in REMOVED["command_lines"]], tmp_path, monkeypatch
    )
