"""A Sphinx extension that derives the sidebar from the sections and links of docs/README.md.

The pages of a folder, such as commands/, appear below the page of the same name. Sphinx warns about any other
page that is not listed.
"""

import re
from typing import Final

from sphinx.application import Sphinx

_ENTRY: Final = re.compile(r"^- \[([^]]+)\]\(([^)#]+)\.md\)", re.MULTILINE)
_REDIRECT: Final = """<!doctype html>
<meta charset="utf-8">
<meta http-equiv="refresh" content="0; url={page}.html">
<title>Quorate</title>
<a href="{page}.html">Quorate documentation</a>
"""


def _append_toctrees(app: Sphinx, docname: str, source: list[str]) -> None:
    if any(page.startswith(f"{docname}/") for page in app.env.found_docs):
        source[0] += f"\n```{{toctree}}\n:hidden:\n:glob:\n\n/{docname}/*\n```\n"
    if docname != app.config.root_doc:
        return
    for section in source[0].split("\n## ")[1:]:
        caption = section.partition("\n")[0]
        entries = "".join(f"{title} <{page}>\n" for title, page in _ENTRY.findall(section))
        if entries:
            source[0] += f'\n```{{toctree}}\n:hidden:\n:caption: "{caption}"\n\n{entries}```\n'


def _write_index(app: Sphinx, error: Exception | None) -> None:
    if error is None:
        (app.outdir / "index.html").write_text(_REDIRECT.format(page=app.config.root_doc))


def setup(app: Sphinx) -> None:
    app.connect("source-read", _append_toctrees)
    app.connect("build-finished", _write_index)
