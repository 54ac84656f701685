"""The interfaces that a release's manual shows. Each function takes the folder with its README.md and docs/."""

import json
import pathlib
import re
import shlex
from collections.abc import Iterator

from tests.rigs.json_examples import examples, members, reference_text

_OPTION = r"`(--?[\w-]+)"


def _page(root: pathlib.Path, name: str) -> str:
    return (root / "docs" / name).read_text()


def _table_options(text: str) -> list[list[str]]:
    """The spellings of each option in the text's tables."""
    return [re.findall(_OPTION, cell) for cell in re.findall(r"^\| (`-.*?) \| ", text, re.MULTILINE)]


def options(root: pathlib.Path) -> set[str]:
    """Each command of the reference, alone and with each of its options: `topics list --bootstrap`."""
    common = {name: names for names in _table_options(_page(root, "commands.md")) for name in names}
    shown = set()
    for path in (root / "docs/commands").glob("*.md"):
        for section in path.read_text().split("**Usage:** `quorate ")[1:]:
            command = section.partition(" [OPTIONS]")[0]
            listed = "".join(re.findall(r"^\[Common options\].*", section, re.MULTILINE))
            groups = [*_table_options(section), *(common[name] for name in re.findall(_OPTION, listed))]
            shown |= {command, *(f"{command} {name}" for names in groups for name in names)}
    return shown


def json_members(root: pathlib.Path) -> set[str]:
    """Each member of the JSON examples, after their heading: `acls list .acls[].host`."""
    return {
        f"{heading} {member}"
        for heading, text in examples(reference_text(root)).items()
        for member in members(json.JSONDecoder().raw_decode(text)[0])
    }


def metrics(root: pathlib.Path) -> set[str]:
    """Each metric, with its labels: `quorate_build_info{version, python}`."""
    return set(re.findall(r"^\| `(quorate_\w+(?:\{[\w, ]+\})?)`", _page(root, "metrics.md"), re.MULTILINE))


def defaults(root: pathlib.Path) -> dict[str, str]:
    """Each configuration key and its default, which is empty if the table gives no value."""
    tables = _page(root, "configuration.md").partition("\n## Keys\n")[2]
    shown = {}
    for row in re.findall(r"^\| (`.*) \|$", tables, re.MULTILINE):
        names, *cells = row.split(" | ")
        default = cells[1].strip("`") if len(cells) > 2 and cells[1].startswith("`") else ""
        shown |= dict.fromkeys(re.findall(r"`([\w.]+)`", names), default)
    return shown


def keys(root: pathlib.Path) -> set[str]:
    return set(defaults(root))


def command_lines(root: pathlib.Path) -> set[str]:
    """Each `quorate` command in a code block, without prompt, comment, redirection or pipe."""
    pages = [root / "README.md", *(root / "docs").rglob("*.md")]
    return {line for page in pages for line in _commands_in(page.read_text())}


def _commands_in(page: str) -> Iterator[str]:
    text = re.sub(r"\\\n\s*", "", page)
    fenced = re.findall(r"^```sh\n(.+?)^```", text, re.MULTILINE | re.DOTALL)
    indented = re.findall(r"^ {4,}(?:\$ )?(.+)", re.sub(r"(?ms)^```.+?^```", "", text), re.MULTILINE)
    for line in (*"".join(fenced).splitlines(), *indented):
        if line.startswith("quorate "):
            yield shlex.join(shlex.split(re.split(r" (?:2?>|[|&#])", line)[0]))
