"""`quorate docs` prints, pages and searches the manual."""

import re
import shlex
import sys

import pytest

from quorate.cli.entry import main
from quorate.cli.terminal import manual, manual_search
from quorate.cli.terminal.manual_layout import Layout
from tests import ROOT
from tools.check_package import source_files

_PAGE = (ROOT / "docs/command-line.md").read_text()


def test_without_a_page_it_lists_all_pages(capsys):
    assert main(["docs"]) == 0
    listed = re.findall(r"^(\S+)  ", capsys.readouterr().out, re.MULTILINE)
    assert set(listed) == {
        str(path.relative_to(ROOT / "docs"))[:-3].lower() for path in ROOT.glob("docs/**/*.md")
    }


@pytest.mark.parametrize("reference", ["command-line", "command-line.md", "(docs/command-line.md)."])
def test_it_prints_a_page(reference, capsys):
    assert main(["docs", reference]) == 0
    assert capsys.readouterr() == (_PAGE, "")


def test_it_prints_one_section(capsys):
    assert main(["docs", "docs/command-line.md#quorum-status"]) == 0
    assert re.findall(r"^##? .*", capsys.readouterr().out, re.MULTILINE) == ["## Quorum status"]


def test_a_section_includes_subsections_and_comments_in_code():
    section = "## The `a.b` key\n```sh\n# comment\n```\n### Inner\ntext\n"
    assert manual.section(f"# Title\n{section}\n## Next\n", "the-ab-key") == section


def test_an_unknown_section_prints_the_whole_page_with_a_warning(capsys):
    assert main(["docs", "command-line#gone"]) == 0
    out, err = capsys.readouterr()
    assert out == _PAGE
    assert "no section 'gone'" in err


@pytest.mark.parametrize(
    ("reference", "advice"),
    [("recovry", "`quorate docs recovery`"), ("SCRAM", "try `quorate docs "), ("zzzzzz", "lists all pages")],
)
def test_an_unknown_page_gets_suggestions(reference, advice, capsys):
    assert main(["docs", reference]) == 2
    assert advice in capsys.readouterr().err


def test_an_error_that_cites_a_page_says_how_to_read_it(capsys):
    assert main(["topics", "list", "--cacert", "ca.pem"]) == 2
    assert capsys.readouterr().err.endswith("\n  read more: `quorate docs docs/security.md`\n")


def test_every_page_and_section_that_the_source_cites_is_installed():
    sources = ((ROOT / path).read_text() for path in source_files() if path.endswith(".py"))
    cited = {citation for source in sources if "docs/" in source for citation in manual.citations(source)}
    installed = set()
    for name, path in manual.pages().items():
        anchors = ["", *(f"#{heading.anchor}" for heading in manual.headings(path.read_text()))]
        installed |= {f"docs/{name}.md{anchor}" for anchor in anchors}

    assert cited
    assert cited - installed == set()


@pytest.mark.parametrize(
    ("reference", "page", "anchor"),
    [
        ("topics#topics-create", "commands/topics", "topics-create"),
        ("topics", "commands/topics", ""),
        ("console", "console", ""),
        ("docs/commands/console.md", "commands/console", ""),
    ],
)
def test_short_names_lead_to_their_page(reference, page, anchor, capsys):
    text = (ROOT / f"docs/{page}.md").read_text()
    assert main(["docs", reference]) == 0
    assert capsys.readouterr() == (manual.section(text, anchor) if anchor else text, "")


# ---- in a terminal


@pytest.fixture
def in_terminal(monkeypatch, capfd, tmp_path):
    """Runs `quorate docs` on a small terminal that has only the programs in `tmp_path`, and returns its output."""

    def run(*args, **variables):
        with monkeypatch.context() as patch:
            patch.setattr(sys.stdout, "isatty", lambda: True)
            patch.delenv("PAGER", raising=False)
            defaults = {"PATH": str(tmp_path), "TERM": "xterm", "COLUMNS": "50", "LINES": "5", "NO_COLOR": ""}
            for name, value in (defaults | variables).items():
                patch.setenv(name, value)
            assert main(["docs", *args]) == 0
        return capfd.readouterr().out

    return run


def test_less_gets_the_whole_page_and_the_line_of_the_anchor(in_terminal, tmp_path):
    (tmp_path / "less").write_text('#!/bin/sh\necho "$@"; /bin/cat\n')
    (tmp_path / "less").chmod(0o755)

    options, *lines = in_terminal("concepts#when-to-choose-quorate", NO_COLOR="1").splitlines()

    assert lines[0] == "Concepts and guarantees"
    assert options == f"-R +{lines.index('When to choose Quorate') + 1}g"


def test_another_pager_gets_the_section_without_styles(in_terminal):
    assert in_terminal("concepts#roles", PAGER="echo paged; /bin/cat").startswith("paged\nRoles\n-----\n")


@pytest.mark.parametrize(
    ("variables", "title"),
    [
        ({}, "\x1b[1mRoles\x1b[22m"),
        ({"NO_COLOR": "1"}, "Roles"),
        ({"TERM": "dumb"}, "Roles"),
        ({"PAGER": "not-installed"}, "Roles"),
    ],
)
def test_without_a_pager_the_section_is_printed(in_terminal, variables, title):
    assert in_terminal("concepts#roles", **variables).splitlines()[0] == title


@pytest.mark.parametrize(
    ("markdown", "expected"),
    [
        ("1. A **long** sentence wraps here.", ["1. A long sentence", "   wraps here."]),
        ("    quorate topics  list --output json", ["    quorate topics  list --output json"]),
        ("Run `quorate topics list -o json`.", ["Run", "`quorate topics list -o json`."]),
        ("    cat <<EOF\n    EOF", ["cat <<EOF", "EOF"]),
        ("<!-- hidden -->\n\n[JSON](../apis.md#a)", ["JSON [apis#a]"]),
        ("| a | b |\n|-|-|\n| one | two |", ["a    b", "---  ---", "one  two"]),
        ("| a | b |\n|-|-|\n| one | too wide for one table |", ["a: one", "b: too wide for one", "  table"]),
    ],
)
def test_text_fits_a_narrow_terminal_and_commands_stay_whole(markdown, expected):
    assert Layout(page="commands/topics", width=20, styled=False).lines(markdown) == expected


# ---- search

_PAGES = {
    "benchmarks": "# Figures\n## Delete a topic\n## Runs\n",
    "commands/topics": "# Commands\n## Delete a topic\n",
    "guide": f"""# Guide
## Chatter
{"Delete a topic with log.dir. " * 20}
## Delete a topic
## Under-replicated partitions
## Roll back
## Errors
It is not the controller.
## Errors
It responds with NOT_CONTROLLER.
""",
    "configuration": "# Keys\n| key | meaning |\n|---|---|\n| `log.dir` | A folder. |\n",
}


def _search(query):
    entries = [entry for page, text in _PAGES.items() for entry in manual_search.entries(page, text)]
    return [f"{entry.page}#{entry.anchor}" for entry in manual_search.Index(entries).search(query)]


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("how do I delete my topics?", "guide#delete-a-topic"),
        ("removing", "guide#delete-a-topic"),
        ("under replicated", "guide#under-replicated-partitions"),
        ("underreplicated", "guide#under-replicated-partitions"),
        ("parti", "guide#under-replicated-partitions"),
        ("rollback", "guide#roll-back"),
        ("NotControllerException", "guide#errors-1"),
        ("log.dir", "configuration#keys"),
    ],
)
def test_search_ranks_the_matching_section_first(query, expected):
    assert _search(query)[0] == expected


def test_guides_rank_above_the_reference_and_the_benchmarks():
    pages = [link.partition("#")[0] for link in _search("delete topic") if link.endswith("#delete-a-topic")]
    assert pages == ["guide", "commands/topics", "benchmarks"]


@pytest.fixture(scope="module")
def index():
    texts = {page: path.read_text() for page, path in manual.pages().items()}
    return manual_search.Index(
        [entry for page in texts for entry in manual_search.entries(page, texts[page])]
    )


@pytest.mark.parametrize(
    ("query", "anchor"),
    [
        ("increase log verbosity", "change-the-log-level-and-rotate-logs"),
        ("NOT_CONTROLLER", "a-client-gets-not_controller"),
    ],
)
def test_search_finds_the_section_that_says_what_to_do(query, anchor, index):
    assert index.search(query)[0].anchor == anchor


def test_an_excerpt_from_a_table_begins_with_a_word():
    (entry,) = manual_search.entries("guide", "# Guide\n| They are down. | Start them. | none | yes |\n")

    assert manual_search.excerpt(entry, "start") == "Start them. none · yes"


@pytest.mark.parametrize(
    "query", ["restore a backup", "leader election", "migration rollback", "recover brokers"]
)
def test_search_keeps_zookeeper_and_lightweight_brokers_off_a_kafka_operators_path(query, index):
    optional = re.compile(r"ensemble|zoo-cfg|commands/zookeeper|coordination|lightweight|^migration")
    first = [f"{entry.page}#{entry.anchor}" for entry in index.search(query)[:8]]

    assert list(filter(optional.search, first)) == []


@pytest.mark.parametrize(
    ("query", "page"),
    [
        ("restore a zookeeper backup", "ensemble-recovery"),
        ("live migration of lightweight brokers", "migration"),
        ("migrate from zookeeper to kraft", "offline-migration"),
        ("dataLogDir", "zoo-cfg"),
    ],
)
def test_search_finds_an_optional_part_that_the_query_names(query, page, index):
    assert index.search(query)[0].page == page


def test_several_words_start_a_search(capsys):
    assert main(["docs", "change", "retention"]) == 0
    assert "quorate docs 'daily-tasks#change-retention'" in capsys.readouterr().out


def test_a_result_has_the_command_that_opens_it(capsys):
    assert main(["docs", "concepts", "--search", "split-brain"]) == 0
    first, *_ = re.findall(r"^  quorate (docs .*)", capsys.readouterr().out, re.MULTILINE)
    assert main(shlex.split(first)) == 0
    assert capsys.readouterr().out.startswith("## Split brain\n")


@pytest.mark.parametrize(
    ("query", "exit_code", "message"),
    [("zzzz", 0, "No section"), ("the (", 0, "No section"), (" ", 2, "empty")],
)
def test_a_search_without_results_says_so(query, exit_code, message, capsys):
    assert main(["docs", "concepts", "--search", query]) == exit_code
    assert message in "".join(capsys.readouterr())
