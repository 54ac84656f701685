"""`quorate acls`: the commands that list, check, add and remove ACLs."""

from quorate.cli.commands.acls.group import app

__all__ = ["app"]
