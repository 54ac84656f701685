"""Reads the commands' examples from examples.txt, for `--help` and for the generated command reference.

In that file, an example is a comment line that says what it does, followed by its command line.
tests/cli/commands/test_examples.py runs them in the file's order.
"""

import pathlib
import re
import textwrap
from collections.abc import Collection
from typing import NamedTuple


class Example(NamedTuple):
    """A command line, and a sentence that says what it does."""

    purpose: str
    line: str

    def comment(self, width: int) -> list[str]:
        return [f"# {line}" for line in textwrap.wrap(self.purpose, width - 2, break_on_hyphens=False)]


def all_examples() -> list[Example]:
    text = pathlib.Path(__file__).with_suffix(".txt").read_text(encoding="utf-8")
    return [Example(*pair) for pair in re.findall(r"^# (.+)\n(quorate .+)", text, re.MULTILINE)]


def examples_of(path: str, subcommands: Collection[str]) -> list[Example]:
    """Returns the examples of a command such as `quorate lab`, without those of its subcommands."""
    below = tuple(f"{path} {name} " for name in subcommands)
    return [
        example
        for example in all_examples()
        if f"{example.line} ".startswith(f"{path} ") and not f"{example.line} ".startswith(below)
    ]
