"""Wraps messages between words at a terminal's width. Commands stay on one line, so that they can be pasted."""

import contextlib
import os
import re
from collections.abc import Iterator
from typing import Final, TextIO

_MIN_WIDTH: Final = 20
_COMMAND_LINE: Final = re.compile(
    r" *(\$|export|eval|source(?= \$?')|cp|scp|mv|rm|cat|kubectl|docker|helm|systemctl|\S+\.sh) "
)
_SETTING_LINE: Final = re.compile(r" *[\w.-]+(=| = )(\S+ required |[\"\[{]|\S+$)")
"""A line for a configuration file, which a line break would make invalid."""
_WORD: Final = re.compile(r"( *)((?:quorate [a-z]|kafka-[\w.-]+ --)[^`]*$|(?:`[^`]*`|[^ ])+)")
"""Spaces and a word. A word includes any text in backticks, and a command without them runs to the line's end."""
_LABEL: Final = re.compile(r" *(warning|note|where|why|what to do|read more): | *- ")


def for_stream(text: str, stream: TextIO) -> str:
    """Returns the text wrapped for a terminal, or unchanged if the stream is a pipe or a file."""
    width = 0
    with contextlib.suppress(OSError, ValueError):
        width = os.get_terminal_size(stream.fileno()).columns
    return wrapped(text, width) if width >= _MIN_WIDTH else text


def wrapped(text: str, width: int) -> str:
    """Wraps each line. Its continuation has the same indentation, or more after a label such as `why:`."""
    return "\n".join(part for line in text.split("\n") for part in _wrapped_line(line, width))


def _wrapped_line(line: str, width: int) -> Iterator[str]:
    if len(line) <= width or _COMMAND_LINE.match(line) or _SETTING_LINE.match(line):
        yield line
        return
    indent = " " * (len(line) - len(line.lstrip(" ")) + (2 if _LABEL.match(line) else 0))
    current = ""
    for spaces, word in _WORD.findall(line.rstrip(" ")):
        if current and len(current) + len(spaces) + len(word) > width:
            yield current
            current = indent + word
        else:
            current += spaces + word
    yield current
