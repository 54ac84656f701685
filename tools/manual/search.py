"""A Sphinx extension that gives the search page the index of `quorate docs --search`.

Sphinx's own index knows only which pages have a word, so it cannot rank sections. This index replaces it.
It is a script because a page that was opened from disk may not fetch data.
"""

import json
from collections.abc import Iterator

from sphinx import addnodes
from sphinx.application import Sphinx

from quorate.cli.terminal import manual_search
from quorate.cli.terminal.manual_search import Entry


def _linked_entries(app: Sphinx, docname: str) -> Iterator[tuple[Entry, str]]:
    """Yields a page's entries, each with the id of its HTML element."""
    page = docname.removeprefix("docs/").lower()
    slugs = app.env.metadata[docname]["myst_slugs"]
    markdown = app.env.doc2path(docname).read_text(encoding="utf-8")
    for entry in manual_search.entries(page, markdown):
        yield entry, slugs[entry.anchor][1]
    if page == "python-api":
        for description in app.env.get_doctree(docname).findall(addnodes.desc):
            paragraphs = (node.astext() for node in description[-1] if not isinstance(node, addnodes.desc))
            text = " ".join(" ".join(paragraphs).split())
            for name in description[0]["ids"][:1]:
                title = description[0]["fullname"]  # without its module
                yield Entry(page, name, title, (app.env.titles[docname].astext(),), text, is_row=True), name


def _write_index(app: Sphinx, error: Exception | None) -> None:
    if error is not None:
        return
    linked = [
        (entry, f"{docname}.html#{html_id}")
        for docname in sorted(app.env.found_docs)
        for entry, html_id in _linked_entries(app, docname)
    ]
    index = manual_search.Index([entry for entry, _ in linked])
    vocabulary = {
        token for entry in index.entries for token in manual_search.tokens(f"{entry.title} {entry.text}")
    }
    data = {
        "entries": [{**entry._asdict(), "link": link} for entry, link in linked],
        "weights": index.weights,
        "synonyms": index.synonyms,
        "optionalParts": index.optional_parts,
        # Sphinx's stemmer for the browser may be another release of Snowball, so it gets only the unknown words.
        "stems": {token: manual_search.stem(token) for token in vocabulary},
        "stopWords": sorted(manual_search.STOP_WORDS),
        "spellings": manual_search.SPELLINGS,
        "namePattern": manual_search.NAME.pattern,
        "wordPattern": manual_search.WORD.pattern,
        "inexactWeight": manual_search.INEXACT_WEIGHT,
        "phraseWeight": manual_search.PHRASE_WEIGHT,
        "unnamedPartWeight": manual_search.UNNAMED_PART_WEIGHT,
    }
    script = f"const INDEX = {json.dumps(data, separators=(',', ':'), sort_keys=True)};\n"
    (app.outdir / "sections.js").write_text(script)


def setup(app: Sphinx) -> None:
    app.connect("build-finished", _write_index)
