"""A Sphinx extension that lets autodoc describe the names of docs/python-api.md.

Unlike the Markdown page, it shows the types, and gives each method an anchor.
"""

import inspect
import re

from sphinx.application import Sphinx

from tools.pages import python_api


def _directive(name: str) -> str:
    documented = python_api.resolve(name)
    if not inspect.isclass(documented):
        lines = [f".. autofunction:: {name}"]
    elif issubclass(documented, BaseException):
        lines = [f".. autoexception:: {name}()"]
        if name != "quorate.Error":  # its base class is private
            lines.append(":show-inheritance:")
    else:
        # A class that documents no arguments is created by Quorate, so its constructor is not public.
        signature = "" if "Args:" in (documented.__doc__ or "") else "()"
        lines = [f".. autoclass:: {name}{signature}", ":members:", ":undoc-members:"]
    return "```{eval-rst}\n" + "\n   ".join(lines) + "\n```\n"


def _expand(app: Sphinx, docname: str, source: list[str]) -> None:
    if docname == "docs/python-api":
        source[0] = "```{highlight} python\n```\n\n" + python_api.page(_directive)


def _link_guides(app: Sphinx, kind: str, name: str, value: object, options: object, lines: list[str]) -> None:
    lines[:] = [re.sub(r"\b(docs/[\w-]+)\.md", r":doc:`/\1`", line) for line in lines]


def _quote_code(app: Sphinx, kind: str, name: str, value: object, options: object, lines: list[str]) -> None:
    """Marks code with a colon as literal. In an attribute's docstring, napoleon would split it into type and text."""
    lines[:] = [
        re.sub("`[^`]+`", lambda code: f"`{code[0]}`" if ":" in code[0] else code[0], line) for line in lines
    ]


def setup(app: Sphinx) -> None:
    app.connect("autodoc-process-docstring", _quote_code, priority=400)  # before napoleon
    app.connect("autodoc-process-docstring", _link_guides)
    app.connect("source-read", _expand)
