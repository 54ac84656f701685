"""`quorate docs` prints the pages and sections that messages cite."""

import re

import pytest

from quorate.admin.entry import main
from quorate.admin.text import manual
from tests import ROOT
from tools.check_package import source_files

_PAGE = (ROOT / "docs/command-line.md").read_text()


def test_without_a_page_it_lists_all_pages(capsys):
    assert main(["docs"]) == 0
    listed = re.findall(r"^(\S+)  ", capsys.readouterr().out, re.MULTILINE)
    assert set(listed) == {path.stem.lower() for path in ROOT.glob("docs/*.md")}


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
    for path in manual.pages().values():
        anchors = ["", *(f"#{heading.anchor}" for heading in manual.headings(path.read_text()))]
        installed |= {f"docs/{path.name}{anchor}" for anchor in anchors}

    assert cited
    assert cited - installed == set()
