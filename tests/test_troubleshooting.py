"""The messages that docs/troubleshooting.md quotes exist in the source."""

import ast
import re
from collections.abc import Iterator

from tests import PACKAGES, ROOT


def _strings(node: ast.AST) -> Iterator[str]:
    """Yields the string literals other than docstrings, with `…` for each field of an f-string."""
    match node:
        case ast.Expr(value=ast.Constant()):
            return
        case ast.Constant(value=str(text)):
            yield text
        case ast.JoinedStr(values=parts):
            yield "".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in parts)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _strings(child)


def _contains(source: str, message: str) -> bool:
    # Parsing is slow, so search the text first, with the literals of consecutive lines joined.
    if max(message.split(), key=len) not in source:
        return False
    joined = re.sub(r'"\s+f?"', "", source)
    return all(part in joined for part in message.split("…")) and any(
        message in text for text in _strings(ast.parse(source))
    )


def test_every_quoted_message_exists_in_the_source() -> None:
    page = (ROOT / "docs/troubleshooting.md").read_text()
    tables = "".join(re.findall(r"^\| message \|.*\n((?:\|.*\n)+)", page, re.MULTILINE))
    cells = re.findall(r"^\| `?(.+?)`? \|", tables, re.MULTILINE)
    messages = [message for cell in cells for message in cell.split("`, `")]
    sources = [path.read_text() for package in PACKAGES for path in (ROOT / package).rglob("*.py")]
    assert messages
    assert [
        message for message in messages if not any(_contains(source, message) for source in sources)
    ] == []


def test_comments_and_docstrings_do_not_count_as_messages() -> None:
    assert _contains('fail(f"disk {name} " "is full")', "disk … is full")
    assert not _contains('"""disk is full"""  # disk is full', "disk is full")
