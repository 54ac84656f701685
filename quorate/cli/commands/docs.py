"""`quorate docs`: shows and searches the installed manual."""

import difflib
import pathlib
import shlex
import shutil
import sys
import textwrap
from typing import Annotated, Final

import typer

from quorate.cli.terminal import manual, manual_search
from quorate.cli.terminal.manual_layout import Layout
from quorate.cli.terminal.output import warn
from quorate.cli.terminal.pager import Pager
from quorate.metadata.command_errors import WrongUsage

_MAX_RESULTS: Final = 8
_MAX_WIDTH: Final = 100


def docs(
    page: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="PAGE",
            help="A page name such as recovery, or a reference from a message such as docs/recovery.md#new-addresses.",
        ),
    ] = None,
    search: Annotated[
        str | None,
        typer.Option(
            metavar="TEXT",
            help="List the sections that match a task, a key or an error message, in PAGE or in all pages.",
        ),
    ] = None,
) -> None:
    """Read or search the manual.

    The manual is installed with Quorate. Without arguments, this lists its pages. PAGE#SECTION selects a section.
    Several words start a search.

    In a terminal, a page is formatted and shown with $PAGER, or else with less. An empty PAGER turns paging off,
    and NO_COLOR turns styles off. A pipe or a file receives Markdown.
    """
    texts = {name: path.read_text(encoding="utf-8") for name, path in manual.pages().items()}
    reference = " ".join(page or ())
    if search is None and " " in reference.strip() and ".md" not in reference:
        reference, search = "", reference
    name, anchor = _resolve(texts, reference) if reference else (None, "")
    if search is not None:
        _show_text(_results(texts, search, name))
    elif name is None:
        _show_text(_contents(texts))
    elif sys.stdout.isatty():
        _show_page(name, texts[name], anchor)
    else:
        sys.stdout.write(manual.section(texts[name], anchor) or texts[name])


def _width() -> int:
    return max(20, min(shutil.get_terminal_size().columns, _MAX_WIDTH))


def _show_text(text: str) -> None:
    if sys.stdout.isatty():
        Pager.from_environment().show(text.splitlines())
    else:
        sys.stdout.write(text)


def _show_page(name: str, text: str, anchor: str) -> None:
    """Opens the page at the anchor. If the pager cannot do that, shows only that section."""
    pager = Pager.from_environment()
    layout = Layout(page=name, width=_width(), styled=pager.shows_styles)
    if anchor and pager.is_less:
        above = layout.lines("\n".join(text.splitlines()[: manual.anchors(text)[anchor].line]))
        pager.show(layout.lines(text), start=len(above) + 1 if above else 0)
    else:
        pager.show(layout.lines(manual.section(text, anchor) or text))


def _contents(texts: dict[str, str]) -> str:
    width = max(map(len, texts), default=0)
    rows = "".join(f"{name:{width}}  {next(manual.headings(text)).title}\n" for name, text in texts.items())
    if sys.stdout.isatty():
        return f"Read a page with `quorate docs PAGE`.\nSearch with `quorate docs --search TEXT`.\n\n{rows}"
    return f"{rows}\nRead a page with `quorate docs PAGE | less`.\n"


def _results(texts: dict[str, str], query: str, page: str | None) -> str:
    if not query.strip():
        raise WrongUsage("--search is empty.", remedy="give it some words, as in --search 'delete topic'")
    names = [name for name in texts if page in (None, name, name.partition("/")[0])]
    index = manual_search.Index(
        [entry for name in names for entry in manual_search.entries(name, texts[name])]
    )
    results = []
    for entry in index.search(query)[:_MAX_RESULTS]:
        excerpt = manual_search.excerpt(entry, query)
        lines = [
            *textwrap.wrap(" > ".join((*entry.parents[:1], entry.title)), _width(), break_on_hyphens=False),
            *(f"  {line}" for line in textwrap.wrap(excerpt, _width() - 2, max_lines=2, placeholder=" …")),
            f"  quorate docs {shlex.quote(f'{entry.page}#{entry.anchor}')}",
        ]
        results.append("\n".join(lines) + "\n")
    return "\n".join(results) or f"No section matches {query!r}. `quorate docs` lists all pages.\n"


def _resolve(texts: dict[str, str], reference: str) -> tuple[str, str]:
    """Returns the page and the anchor that a reference means. The anchor is empty for a whole page."""
    # A reference that was copied from a sentence may include its punctuation.
    location, _, anchor = reference.lower().strip("().,;:` ").partition("#")
    path = pathlib.PurePath(location.removesuffix(".md"))
    candidates = (f"{path.parent.name}/{path.name}", path.name, f"commands/{path.name}")
    name = next((candidate for candidate in candidates if candidate in texts), None)
    if name is None:
        raise WrongUsage(f"The manual has no page {path.name!r}.", remedy=_remedy(texts, path.name))
    if anchor and anchor not in manual.anchors(texts[name]):
        # The reference may come from a node that runs another release.
        warn([f"{name} has no section {anchor!r}; printing the whole page"])
        return name, ""
    return name, anchor


def _remedy(texts: dict[str, str], name: str) -> str:
    """Suggests pages with a similar name, or else the pages that mention the name most often."""
    mentions = {
        page: text.lower().count(name) for page, text in texts.items() if name and name in text.lower()
    }
    matches = difflib.get_close_matches(name, texts, cutoff=0.8) or sorted(
        mentions, key=lambda page: -mentions[page]
    )
    suggestions = " or ".join(f"`quorate docs {page}`" for page in matches[:3])
    return (
        f"try {suggestions};\n" if matches else ""
    ) + "`quorate docs` lists all pages, and `quorate docs --search TEXT` searches them"
