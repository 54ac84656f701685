"""Tables and documents."""

import io
import json
import sys

from quorate.admin.text.table import Table
from quorate.admin.text.wording import plural
from quorate.cli.terminal.output import OutputFormat, Printer


def test_columns_are_as_wide_as_their_widest_cell_and_nothing_is_cut():
    table = Table(("NAME", "N"), [("a" * 120, 1), ("b", None)])

    assert list(table.lines()) == [
        "NAME" + " " * 118 + "N",
        "a" * 120 + "  1",
        "b" + " " * 121 + "-",
    ]


def test_json_output_prints_only_the_document(monkeypatch):
    monkeypatch.setattr(sys, "stdout", out := io.StringIO())
    printer = Printer(OutputFormat.JSON)

    printer.show({"topics": [{"name": "größe"}]}, "for people", Table(("A",), [("b",)]))

    assert json.loads(out.getvalue()) == {"topics": [{"name": "größe"}]}
    assert printer.printed


def test_table_output_prints_only_text_and_tables(monkeypatch):
    monkeypatch.setattr(sys, "stdout", out := io.StringIO())

    Printer(OutputFormat.TABLE).show({"n": 1}, "first", Table(("A",), []), Table(("B",), [("[x]",)]))

    assert out.getvalue() == "first\nB\n[x]\n"


def test_a_terminal_styles_few_tables_but_not_many(monkeypatch):
    def shown(tables: int) -> str:
        monkeypatch.setattr(sys, "stdout", out := io.StringIO())
        monkeypatch.setattr(out, "isatty", lambda: True)
        Printer(OutputFormat.TABLE).show({}, *[Table(("A",), [("b",)])] * tables)
        return out.getvalue()

    assert "─" in shown(2)
    assert shown(300) == "A\nb\n" * 300


def test_a_long_document_is_written_in_pieces(monkeypatch):
    monkeypatch.setattr(sys, "stdout", out := io.StringIO())
    pieces = []
    monkeypatch.setattr(out, "write", pieces.append)
    document = {"numbers": [*range(50_000)]}

    Printer(OutputFormat.JSON).show(document)

    assert "".join(pieces) == json.dumps(document, indent=2) + "\n"
    assert max(map(len, pieces)) < sum(map(len, pieces)) / 4


def test_json_line_output_prints_one_document_per_line(monkeypatch):
    monkeypatch.setattr(sys, "stdout", out := io.StringIO())
    printer = Printer(OutputFormat.JSON)

    printer.line({"n": 1}, "one")
    printer.line({"n": 2}, "two")

    assert [json.loads(line) for line in out.getvalue().splitlines()] == [{"n": 1}, {"n": 2}]


def test_progress_is_silent_in_a_pipe(monkeypatch):
    monkeypatch.setattr(sys, "stderr", err := io.StringIO())

    with Printer(OutputFormat.TABLE).progress("Reading", 10) as result:
        result(5)

    assert err.getvalue() == ""


def test_plural_formats_the_count_and_the_noun():
    assert [plural(n, "topic") for n in (0, 1, 2000)] == ["0 topics", "1 topic", "2,000 topics"]
    assert plural(2, "entry", "entries") == "2 entries"
