"""Lays out a Markdown page of the manual for a terminal.

Code is never wrapped, so that commands can be pasted. A table that is too wide becomes a list of its rows.
rich's renderer is not used because it wraps code and truncates table cells.
"""

import posixpath
import re
from collections.abc import Iterable
from typing import Final

import attrs
from markdown_it import MarkdownIt
from markdown_it.tree import SyntaxTreeNode

# The ANSI codes that turn a style on and off.
_BOLD: Final = (1, 22)
_ITALIC: Final = (3, 23)
_CYAN: Final = (36, 39)
_STYLE: Final = re.compile(r"\x1b\[\d+m")
_FIXED_SPACE: Final = "\0"
"""Stands for a space inside code until the lines are wrapped."""


@attrs.frozen(kw_only=True)
class Layout:
    """How to lay out one page. `page` is its name, to which its links are relative."""

    page: str
    width: int
    styled: bool

    def lines(self, markdown: str) -> list[str]:
        tree = SyntaxTreeNode(MarkdownIt().enable("table").parse(markdown))
        lines = _separated(self._block(node, "") for node in tree.children)
        return [line.replace(_FIXED_SPACE, " ") for line in lines]

    def _block(self, node: SyntaxTreeNode, indent: str) -> list[str]:
        match node.type:
            case "heading":
                lines = self._wrap(self._style(self._inline(node), _BOLD), indent)
                rule = {"h1": "=", "h2": "-"}.get(node.tag, "~")
                return [*lines, rule * max(map(_length, lines))]
            case "paragraph":
                return self._wrap(self._inline(node), indent)
            case "fence" | "code_block":
                # Indentation would break a pasted Python program or here-document.
                margin = "" if node.info == "python" or "<<" in node.content else f"{indent}    "
                lines = node.content.replace(" ", _FIXED_SPACE).splitlines()
                return [line and margin + self._style(line, _CYAN) for line in lines]
            case "bullet_list" | "ordered_list":
                items = [self._item(item, indent) for item in node.children]
                is_loose = any("" in item for item in items)
                return _separated(items) if is_loose else [line for item in items for line in item]
            case "table":
                return self._table(node, indent)
            case _:  # a quotation; comments have no children
                return _separated(self._block(child, f"{indent}  ") for child in node.children)

    def _item(self, item: SyntaxTreeNode, indent: str) -> list[str]:
        marker = f"{indent}{item.info}{item.markup} "
        first, *rest = _separated(self._block(child, " " * len(marker)) for child in item.children) or [""]
        return [marker + first.lstrip(), *rest]

    def _table(self, table: SyntaxTreeNode, indent: str) -> list[str]:
        titles, *rows = [
            [self._inline(cell) for cell in row.children] for part in table.children for row in part.children
        ]
        titles = [self._style(title, _BOLD) for title in titles]
        widths = [max(map(_length, column)) for column in zip(titles, *rows, strict=True)]
        if len(indent) + sum(widths) + 2 * (len(widths) - 1) <= self.width:
            rules = ["-" * width for width in widths]
            return [
                indent + "  ".join(map(_padded, row, widths, strict=False)).rstrip()
                for row in (titles, rules, *rows)
            ]
        return _separated(self._labelled(titles, row, indent) for row in rows)

    def _labelled(self, titles: list[str], row: list[str], indent: str) -> list[str]:
        cells = [
            f"{title}: {cell}" if title else cell for title, cell in zip(titles, row, strict=True) if cell
        ]
        return [line for cell in cells for line in self._wrap(cell, indent, hanging="  ")]

    def _inline(self, node: SyntaxTreeNode) -> str:
        text = "".join(map(self._inline, node.children))
        match node.type:
            case "text" | "html_inline":
                return node.content
            case "softbreak" | "hardbreak":
                return " "
            case "code_inline":
                is_whole = node.content.startswith("quorate ") or len(node.content) < self.width - 8
                code = node.content.replace(" ", _FIXED_SPACE) if is_whole else node.content
                return self._style(code, _CYAN) if self.styled else f"`{code}`"
            case "strong":
                return self._style(text, _BOLD)
            case "em":
                return self._style(text, _ITALIC)
            case "link":
                return f"{text} [{self._target(str(node.attrs['href']))}]"
            case "image":
                return f"[Picture: {text}]"
            case _:
                return text

    def _target(self, link: str) -> str:
        """Returns a link as an argument of `quorate docs`, or else as a URL or a path in the repository."""
        if "://" in link:
            return link
        path, separator, anchor = link.partition("#")
        path = posixpath.normpath(posixpath.join(posixpath.dirname(self.page), path)) if path else self.page
        name = path.removeprefix("../") if path.startswith("../") else path.removesuffix(".md")
        return name + separator + anchor

    def _style(self, text: str, codes: tuple[int, int]) -> str:
        """Styles each word separately, because less resets the style at the end of a line."""
        on, off = codes
        return re.sub("[^ ]+", f"\x1b[{on}m\\g<0>\x1b[{off}m", text) if self.styled else text

    def _wrap(self, text: str, indent: str, hanging: str = "") -> list[str]:
        first, *rest = text.split() or [""]
        lines = [indent + first]
        for word in rest:
            if _length(f"{lines[-1]} {word}") <= self.width:
                lines[-1] += f" {word}"
            else:
                lines.append(indent + hanging + word)
        return lines


def _length(text: str) -> int:
    return len(_STYLE.sub("", text))


def _padded(text: str, width: int) -> str:
    return text + " " * (width - _length(text))


def _separated(blocks: Iterable[list[str]]) -> list[str]:
    """Joins blocks of lines, with an empty line between two blocks."""
    return [line for block in blocks if block for line in ("", *block)][1:]
