"""Groups with lazy commands: a command's module is imported only when the command is called, not for the help.

Importing all modules of the command takes a second. So a group is a table: each `Entry` has a command's name, its
summary and its location. `--help`, completion and suggestions for misspelt names need no more. It is click's lazy
group, for typer.
"""

import importlib
from collections.abc import Sequence
from typing import Any

import attrs
import typer
import typer.main

from quorate.admin.cli.alias_group import AliasGroup


@attrs.frozen
class Entry:
    """A command, or a group of them."""

    name: str
    summary: str
    where: str
    """MODULE:NAME below `package`: of the command's function, or of a typer app."""
    package: str = attrs.field(default="commands", kw_only=True)

    def load(self) -> Any:
        """Imports the module, and converts its function or group for the parser."""
        module, _, name = self.where.partition(":")
        found = getattr(importlib.import_module(f"quorate.admin.{self.package}.{module}"), name)
        if not isinstance(found, typer.Typer):
            app = typer.Typer(rich_markup_mode=None, add_completion=False)
            app.command(self.name)(found)
            found = app
        command = typer.main.get_command(found)
        command.name = self.name
        return command


def lazy_group(entries: Sequence[Entry], **settings: Any) -> typer.Typer:
    """The `app` of such a group; `settings` are typer's."""
    by_name = {entry.name: entry for entry in entries}

    class LazyGroup(AliasGroup):
        """Lists placeholders; the command that is called replaces its own."""

        def load(self, name: str, command: Any) -> Any:
            return by_name[name].load() if name in by_name else command

    app = typer.Typer(cls=LazyGroup, rich_markup_mode=None, no_args_is_help=True, **settings)
    for entry in entries:
        app.command(entry.name, help=entry.summary)(_placeholder)
    return app


def _placeholder() -> None:
    """Never called."""
