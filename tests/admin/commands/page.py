"""docs/commands.md, from the command tree.

python -m tests.admin.commands.page --rewrite
"""

import functools
import inspect
import sys
from collections.abc import Iterator
from typing import Any, Final

from quorate.admin import app
from tests import ROOT

PAGE: Final = ROOT / "docs" / "commands.md"
_COMMON: Final = frozenset({"--bootstrap", "--command-config", "--output", "--timeout"})
_HEAD: Final = """\
# All commands

This page is generated from the code. `quorate COMMAND --help` explains each option. The tables leave out `--bootstrap`,
`--command-config`, `--output` and `--timeout`, which [command-line.md](command-line.md) explains.
[json.md](json.md) shows the output of the commands that have JSON.
"""


@functools.cache
def commands() -> dict[str, Any]:
    """Everything that can be run, by its words."""
    return dict(_below(app.root(), (), None))


def _below(group: Any, words: tuple[str, ...], parent: Any) -> Iterator[tuple[str, Any]]:
    context = group.make_context("quorate", [], parent=parent, resilient_parsing=True)
    for name in group.commands:
        _, command, _ = group.resolve_command(context, [name])
        is_group = hasattr(command, "commands")
        if not is_group or command.invoke_without_command:
            yield " ".join((*words, name)), command
        if is_group:
            yield from _below(command, (*words, name), context)


def has_json(command: Any) -> bool:
    return any("--output" in parameter.opts for parameter in command.params)


def page() -> str:
    lines = [_HEAD]
    for group in app.GROUPS:
        lines += [f"## {group.name}", "", "| command | does | options | JSON |", "|---|---|---|---|"]
        lines += [
            _row(words, command) for words, command in commands().items() if words.split()[0] == group.name
        ]
        lines.append("")
    return "\n".join(lines)


def _row(words: str, command: Any) -> str:
    usage, options = [words], []
    for parameter in command.params:
        if parameter.param_type_name == "argument":
            name = (parameter.metavar or parameter.name.upper()).strip("[]")
            usage.append(name if parameter.required else f"[{name}]")
        elif not parameter.hidden and _COMMON.isdisjoint(parameter.opts):
            name = next((name for name in parameter.opts if name.startswith("--")), parameter.opts[0])
            options.append(f"`{name}`")
    summary = " ".join(inspect.cleandoc(command.help).partition("\n\n")[0].split())
    cells = (f"`{' '.join(usage)}`", summary, ", ".join(options), "yes" if has_json(command) else "no")
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


if __name__ == "__main__":
    if sys.argv[1:] != ["--rewrite"]:
        sys.exit(__doc__)
    PAGE.write_text(page())
