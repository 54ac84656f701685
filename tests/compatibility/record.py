"""Prints a release's commands, JSON members, keys and metrics. Run it with that release's Python, in its checkout:

git archive COMMIT | tar -x -C DIR; cd DIR; python3 -m venv .venv; .venv/bin/pip install .
.venv/bin/python -P …/tests/compatibility/record.py > …/tests/compatibility/NUMBER.json
"""

import json
import os
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

_EXAMPLE = re.compile(r"^### (.+?)\n.*?^```json\n(.+?)^```", re.MULTILINE | re.DOTALL)


def commands(words: tuple[str, ...] = ()) -> Iterator[tuple[str, list[str]]]:
    """Each command, and the options that its help shows."""
    shown = subprocess.run(
        [sys.executable, "-P", "-m", "quorate", *words, "--help"],
        capture_output=True,
        text=True,
        check=True,
        env={**os.environ, "COLUMNS": "80"},
    ).stdout
    _, _, below = shown.partition("\nCommands:\n")
    names = re.findall(r"^ {2,4}([\w-]+)(?:  |$)", below, re.MULTILINE)
    for name in names:
        yield from commands((*words, name))
    if not names:
        columns = re.findall(r"^  (-.*?)(?:  |$)", shown, re.MULTILINE)
        yield (
            " ".join(words),
            sorted({one for text in columns for one in re.findall(r"(?<![\w-])--?[\w-]+", text)}),
        )


def members(value: Any, path: str = "") -> set[str]:
    """The paths of all members; of a list, those of its first item."""
    match value:
        case dict():
            inner = [members(below, f"{path}.{key}") for key, below in value.items()]
            return {f"{path}.{key}" for key in value}.union(*inner)
        case [first, *_]:
            return members(first, f"{path}[]")
        case _:
            return set()


def examples(page: str) -> dict[str, str]:
    """The JSON examples of a page, by heading. `"…": "HEADING"` is replaced by the members of that example."""
    texts = dict(_EXAMPLE.findall(page))
    return {
        heading: re.sub(r'"…": "(.+?)"', lambda match: texts[match[1]].strip()[1:-1], text)
        for heading, text in texts.items()
    }


def documents(page: str) -> dict[str, list[str]]:
    """The members of each JSON document that a page shows, by the words of its heading."""
    return {
        words: sorted(members(json.JSONDecoder().raw_decode(text)[0]))
        for words, text in examples(page).items()
    }


def metrics(page: str) -> list[str]:
    """Those in the tables of docs/metrics.md, with their labels."""
    return sorted(set(re.findall(r"^\| `(quorate_\w+(?:\{[\w, ]+\})?)`", page, re.MULTILINE)))


def keys(page: str) -> dict[str, str]:
    """The keys in the tables of docs/configuration.md, each with its default; empty if the table has none."""
    found = {}
    for row in re.findall(r"^\| (`.*) \|$", page.partition("\n## Keys\n")[2], re.MULTILINE):
        names, *cells = row.split(" | ")
        default = cells[1].strip("`") if len(cells) > 2 and cells[1].startswith("`") else ""
        found |= dict.fromkeys(re.findall(r"`([\w.]+)`", names), default)
    return found


def main(checkout: pathlib.Path) -> None:
    docs = checkout / "docs"
    promised = {
        "commands": dict(commands()),
        "documents": documents((docs / "json.md").read_text()),
        "keys": keys((docs / "configuration.md").read_text()),
        "metrics": metrics((docs / "metrics.md").read_text()),
    }
    sys.stdout.write(json.dumps(promised, indent=1, sort_keys=True) + "\n")


if __name__ == "__main__":
    main(pathlib.Path.cwd())
