"""Groups with lazy commands: a command's module is imported only when the command is called, not for the help.

Importing all modules of the command takes a second. So a group is a table: each `Entry` has a command's name, its
summary and its location. `--help`, completion and suggestions for misspelt names need no more. It is click's lazy
group, for typer.
"""

import importlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import attrs
import typer
import typer.main

from quorate.cli.terminal.alias_group import AliasGroup
from quorate.cli.terminal.help_text import App


@attrs.frozen
class Entry:
    """A command, or a group of them."""

    name: str
    summary: str
    where: str
    """The location of the command's function or typer app, as MODULE:NAME relative to `package`."""
    package: str = attrs.field(default="commands", kw_only=True)

    def load(self) -> Any:
        """Imports the module, and converts its function or group for the parser."""
        module, _, name = self.where.partition(":")
        target = getattr(importlib.import_module(f"quorate.cli.{self.package}.{module}"), name)
        if not isinstance(target, typer.Typer):
            app = App(rich_markup_mode=None, add_completion=False)
            app.command(self.name)(target)
            target = app
        command = typer.main.get_command(target)
        command.name = self.name
        return command


def lazy_group(
    entries: Sequence[Entry], *, sections: Mapping[str, Sequence[Entry]] | None = None, **settings: Any
) -> typer.Typer:
    """Returns a typer app that imports its commands on demand. `settings` are passed to typer.

    With `sections`, the help lists the entries under these headings.
    """
    by_name = {entry.name: entry for entry in entries}

    class LazyGroup(AliasGroup):
        """A group of placeholder commands, each of which is replaced by the real command when it is called."""

        def load(self, name: str, command: Any) -> Any:
            return by_name[name].load() if name in by_name else command

        def format_commands(self, ctx: Any, formatter: Any) -> None:
            if sections is None:
                super().format_commands(ctx, formatter)
            else:
                _format_sections(sections, formatter)

    app = App(cls=LazyGroup, rich_markup_mode=None, no_args_is_help=True, **settings)
    for entry in entries:
        app.command(entry.name, help=entry.summary)(_placeholder)
    return app


def walk(group: Any, path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """Yields every command and group below a group, with its path. Imports all their modules."""
    for name, placeholder in group.commands.items():
        command = group.load(name, placeholder)
        yield (*path, name), command
        if hasattr(command, "commands"):
            yield from walk(command, (*path, name))


def _format_sections(sections: Mapping[str, Sequence[Entry]], formatter: Any) -> None:
    """Writes the list of commands. Names are padded, so that the summaries of all sections share one column."""
    width = max(len(entry.name) for entries in sections.values() for entry in entries)
    with formatter.section("Commands"):
        for heading, entries in sections.items():
            with formatter.section(heading):
                formatter.write_dl([(entry.name.ljust(width), entry.summary) for entry in entries])


def _placeholder() -> None:
    """Represents a command that is not imported yet. It is never called."""
