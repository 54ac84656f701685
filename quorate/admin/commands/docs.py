"""`quorate docs`: prints the installed manual."""

import difflib
import pathlib
import sys
from typing import Annotated

import typer

from quorate.admin.cli.output import warn
from quorate.admin.errors import WrongUsage
from quorate.admin.text import manual


def docs(
    page: Annotated[
        str | None,
        typer.Argument(
            metavar="PAGE",
            help="A page name such as recovery, or a reference from a message such as docs/recovery.md#new-addresses.",
        ),
    ] = None,
) -> None:
    """Print a page of the manual, or list the pages.

    The manual is installed with Quorate. Pages are printed as Markdown; PAGE#SECTION prints one section.
    """
    texts = {name: path.read_text(encoding="utf-8") for name, path in manual.pages().items()}
    sys.stdout.write(_contents(texts) if page is None else _excerpt(texts, page))


def _contents(texts: dict[str, str]) -> str:
    width = max(map(len, texts), default=0)
    rows = "".join(f"{name:{width}}  {next(manual.headings(text)).title}\n" for name, text in texts.items())
    return f"{rows}\nRead a page with `quorate docs PAGE | less`.\n"


def _excerpt(texts: dict[str, str], reference: str) -> str:
    # A reference that was copied from a sentence may include its punctuation.
    path, _, anchor = reference.lower().strip("().,;:` ").partition("#")
    name = pathlib.PurePath(path).name.removesuffix(".md")
    if name not in texts:
        raise WrongUsage(f"The manual has no page {name!r}.", remedy=_remedy(texts, name))
    if not anchor:
        return texts[name]
    section = manual.section(texts[name], anchor)
    if section is None:  # the reference may come from a node that runs another release
        warn([f"{name} has no section {anchor!r}; printing the whole page"])
    return section or texts[name]


def _remedy(texts: dict[str, str], name: str) -> str:
    """Suggests pages with a similar name, or else the pages that mention the name most often."""
    mentions = {
        page: text.lower().count(name) for page, text in texts.items() if name and name in text.lower()
    }
    matches = difflib.get_close_matches(name, texts, cutoff=0.8) or sorted(
        mentions, key=lambda page: -mentions[page]
    )
    suggestions = " or ".join(f"`quorate docs {page}`" for page in matches[:3])
    return (f"try {suggestions};\n" if matches else "") + "`quorate docs` lists all pages"
