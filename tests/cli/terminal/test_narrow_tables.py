"""A table in a narrow terminal keeps its config keys whole."""

import sys

import pytest

from quorate.admin.text.table import Table
from quorate.cli.terminal.output import OutputFormat, Printer
from quorate.metadata.configs.keys import BROKER_KEYS, TOPIC_KEYS


@pytest.mark.parametrize("width", [40, 72, 80, 120])
@pytest.mark.parametrize("key", [max(TOPIC_KEYS, key=len), max(BROKER_KEYS, key=len), "producer_byte_rate"])
def test_a_table_splits_no_key_or_number(key, width, capsys, monkeypatch):
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", str(width))
    row = (key, 2**63 - 1, "DYNAMIC_DEFAULT_BROKER_CONFIG")
    Printer(OutputFormat.TABLE).show({}, Table(("KEY", "VALUE", "SOURCE"), [row]))
    output = capsys.readouterr().out
    assert {key, str(row[1])} <= set(output.split())
    assert row[2] in "".join(output.split())
