"""A Sphinx extension that gives each linked source file, sample file and folder a page on the site."""

import html
import os
import pathlib
from collections.abc import Iterator

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx

_LEXERS = {
    ".py": "python",
    ".toml": "toml",
    ".properties": "properties",
    ".cfg": "properties",
    ".yml": "yaml",
}


def _page_name(path: pathlib.PurePath) -> str:
    return f"files/{path.as_posix()}"


def _redirect_links(app: Sphinx, doctree: nodes.document) -> None:
    """Points links at the files' pages. A link to a missing file is left for MyST to report."""
    docname = app.env.docname
    linked = app.env.metadata[docname].setdefault("linked_files", [])
    for link in [*doctree.findall(addnodes.download_reference), *doctree.findall(addnodes.pending_xref)]:
        target = link["reftarget"].partition("#")[0]
        if link.get("reftype") != "myst" or not target:
            continue
        if link.get("refdomain") != "doc":
            path = pathlib.Path(os.path.normpath(pathlib.Path(docname).parent / target))
        elif target in app.env.found_docs:
            continue
        else:
            path = pathlib.Path(f"{target}.md")
        if (app.srcdir / path).exists() and ".." not in path.parts:
            linked.append(path)
            uri = app.builder.get_relative_uri(docname, _page_name(path))
            link.replace_self(nodes.reference("", "", *link.children, refuri=uri, internal=True))


def _files_in(root: pathlib.Path, folder: pathlib.Path) -> list[pathlib.Path]:
    return sorted(
        pathlib.Path(parent, name).relative_to(root)
        for parent, _, names in os.walk(root / folder)
        if not parent.endswith("__pycache__")
        for name in names
    )


def _folder_body(app: Sphinx, folder: pathlib.Path) -> str:
    items = []
    for path in _files_in(app.srcdir, folder):
        uri = app.builder.get_relative_uri(_page_name(folder), _page_name(path))
        items.append(f'<li><a href="{uri}">{html.escape(str(path.relative_to(folder)))}</a></li>')
    return f"<ul>{''.join(items)}</ul>"


def _file_body(app: Sphinx, path: pathlib.Path) -> str:
    text = (app.srcdir / path).read_text(encoding="utf-8", errors="replace")
    return app.builder.highlighter.highlight_block(text, _LEXERS.get(path.suffix, "none"), force=True)


def _pages(app: Sphinx) -> Iterator[tuple[str, dict[str, str], str]]:
    linked = {path for metadata in app.env.metadata.values() for path in metadata.get("linked_files", ())}
    in_folders = {path for folder in linked for path in _files_in(app.srcdir, folder)}
    for path in sorted(linked | in_folders):
        body = _folder_body(app, path) if (app.srcdir / path).is_dir() else _file_body(app, path)
        title = html.escape(path.as_posix())
        yield _page_name(path), {"title": title, "body": f"<h1>{title}</h1>{body}"}, "page.html"


def setup(app: Sphinx) -> None:
    app.connect("doctree-read", _redirect_links, priority=400)  # before Sphinx collects downloads
    app.connect("html-collect-pages", _pages)
